# Parallel dump and restore, and a restore of orphans with --disable-triggers. Each step uses another node.
VERSION=15
install() {
    from_debian postgresql-client-15
}
. "$(dirname "$0")/../common.sh"

PATH=/usr/lib/postgresql/15/bin:$PATH

sql() {
    psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"
}

text_of() {
    pg_dump "$1" | grep -vE '^(--|\\(un)?restrict)' | sort
}

restore() {
    pg_restore --exit-on-error --dbname copy "$@"
}

recreate() {
    sql -c 'DROP DATABASE IF EXISTS copy' -c 'CREATE DATABASE copy'
}

sql --file schema.sql
use_node 1
text_of "$PGDATABASE" >wanted
pg_dump --format directory --jobs 2 --file dump
use_node 2
recreate
restore --jobs 2 dump
restore --clean --if-exists dump
text_of copy | diff wanted -

# The triggers would add audit rows, and the foreign key would refuse the orphans.
sql -c 'SET session_replication_role = replica' -c 'DELETE FROM app.keeper WHERE id <= 3'
text_of "$PGDATABASE" >wanted
pg_dump --format custom --file orphans
for mode in --single-transaction --jobs=2; do
    use_node 0
    recreate
    restore --schema-only orphans
    use_node 1
    restore --data-only --disable-triggers $mode orphans
    use_node 2
    text_of copy | diff wanted -
done

# A plain dump of orphans cannot be restored, and the run after an upgrade restores one.
for database in "$PGDATABASE" copy; do
    PGDATABASE=$database sql -c 'DELETE FROM hive WHERE keeper <= 3'
done
