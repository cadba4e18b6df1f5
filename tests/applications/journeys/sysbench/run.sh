# Four workloads, each from all nodes at once.
VERSION=1.0.20
install() {
    from_debian sysbench
}
. "$(dirname "$0")/../common.sh"

bench() {
    sysbench --db-driver=pgsql --pgsql-host="$PGHOST" --pgsql-port="$PGPORT" --pgsql-user="$PGUSER" \
        --pgsql-db="$PGDATABASE" --tables=2 --table-size=2000 --time=3 "$@"
}

bench oltp_read_write prepare
for workload in oltp_read_write oltp_update_index select_random_ranges oltp_insert; do
    on_every_node bench --threads=2 "$workload" run
done
bench oltp_read_write cleanup
