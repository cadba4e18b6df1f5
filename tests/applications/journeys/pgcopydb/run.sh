# Parallel jobs clone a database from one node into a new database on another. The third finds equal dumps.
VERSION=0.10
install() {
    from_debian pgcopydb
}
. "$(dirname "$0")/../common.sh"

sql <<'EOF'
CREATE TYPE grain AS ENUM ('rye', 'oats');
CREATE TABLE mill (id serial PRIMARY KEY, name text NOT NULL UNIQUE, stones int[], plan oid);
CREATE TABLE sack (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, mill int REFERENCES mill, kind grain, kg numeric CHECK (kg > 0)
);
CREATE INDEX ON sack (mill, kg DESC);
CREATE VIEW stock AS SELECT kind, sum(kg) FROM sack GROUP BY kind;
INSERT INTO mill (name, stones, plan) VALUES ('Mühle', '{1, 2}', lo_from_bytea(0, 'wheel')), ('post', NULL, NULL);
INSERT INTO sack (mill, kind, kg) SELECT n % 2 + 1, 'rye', n FROM generate_series(1, 2000) n;
CREATE DATABASE clone;
EOF

# pgcopydb signals its process group when it ends.
setsid --wait pgcopydb clone --dir "$PWD/state" --source "$URL" --target "${NODES[1]%/*}/clone" --table-jobs 2 --index-jobs 2

use_node 2
contents() {
    pg_dump --restrict-key journey --dbname "$1" | sed 's/public\.//g' | sort
}
diff <(contents "$PGDATABASE") <(contents clone)
PGDATABASE=clone expect 'SELECT * FROM stock' 'rye|2001000'
PGDATABASE=clone expect "INSERT INTO mill (name) VALUES ('tide') RETURNING id > 2" t
