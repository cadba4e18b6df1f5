# One slot streams the changes of all nodes, and resumes on another node.
VERSION=15
install() {
    from_debian postgresql-client-15
}
. "$(dirname "$0")/../common.sh"

slot() {
    /usr/lib/postgresql/15/bin/pg_recvlogical --dbname "$URL" --slot post "$@"
}

# Otherwise the private PostgreSQL reports a position before the last commit.
export PGOPTIONS='-c synchronous_commit=on'
sql -c 'CREATE TABLE parcel (id int PRIMARY KEY, state text)' -c 'CREATE PUBLICATION parcels FOR TABLE parcel'
slot --create-slot --plugin pgoutput
for node in 0 1 2; do
    sql -c "INSERT INTO parcel VALUES ($node, 'sent$node')" -c "UPDATE parcel SET state = 'lost$node' WHERE id = $node"
    use_node $(((node + 1) % 3))
    slot --start --no-loop --endpos "$(sql -c 'SELECT pg_current_wal_lsn()')" --file changes \
        --option proto_version=1 --option publication_names=parcels
    await expect 'SELECT active FROM pg_replication_slots' f
done
diff <(grep -aoE '(sent|lost)[0-2]' changes) <(printf '%s\n' {sent,lost}0 {sent,lost}1 {sent,lost}2)
slot --drop-slot
expect 'SELECT count(*) FROM pg_replication_slots' 0
