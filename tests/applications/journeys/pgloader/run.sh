# Loads a SQLite database and a CSV file with bad rows, and copies a database from one node to another.
VERSION=3.6.9
install() {
    from_debian pgloader
}
. "$(dirname "$0")/../common.sh"

# pgloader exits with 0 after most errors.
load() {
    pgloader --root-dir "$PWD/rejected" "$@" 2>&1 | tee log
    ! grep -E 'ERROR|FATAL' log
}

check_copy() {
    expect 'SELECT name, born, photo FROM keeper ORDER BY id' $'Ann|1990-01-02|\\x00ff\nBjörn||'
    expect 'SELECT count(*), sum(kg) FROM hive' '2000|500250.00'
    expect "SELECT contype FROM pg_constraint WHERE conrelid = 'hive'::regclass ORDER BY 1" $'f\np'
    expect "SELECT count(*) FROM pg_indexes WHERE tablename = 'hive'" 2
    expect "BEGIN; INSERT INTO keeper (name) VALUES ('Cy') RETURNING id; ROLLBACK" 3
}

python3 -c 'import sqlite3, sys; sqlite3.connect("farm.db").executescript(sys.stdin.read())' <sqlite.sql
load farm.db "${NODES[0]}"
load farm.db "${NODES[1]}"
use_node 2
check_copy

sql -c 'CREATE DATABASE second'
load "${NODES[0]}" "${NODES[2]%/*}/second"
PGDATABASE=second check_copy

sql -c 'CREATE TABLE reading (id int PRIMARY KEY, kg int CHECK (kg > 0))'
printf '%s\n' 1,5 2,heavy 3,7 4,-1 5,9 3,8 6,1 >readings.csv
pgloader --root-dir "$PWD/rejected" --type csv --with "fields terminated by ','" readings.csv "$URL?tablename=reading"
use_node 0
expect 'SELECT array_agg(id ORDER BY id), sum(kg) FROM reading' '{1,3,5,6}|22'
