# pg_partman is loaded as plain SQL. It creates, fills, drops and merges partitions on changing nodes.
VERSION=4.7.2
install() {
    unpack_debian postgresql-15-partman
}
. "$(dirname "$0")/../common.sh"

# These are the steps of CREATE EXTENSION.
sed -e 's/@extschema@/partman/g' -e /pg_extension_config_dump/d \
    "$DIR/root/usr/share/postgresql/15/extension/pg_partman--$VERSION.sql" >partman.sql
sql -c 'CREATE SCHEMA partman' -c 'SET search_path = partman' -c 'SET check_function_bodies = off' --file partman.sql

use_node 1
sql <<'EOF'
CREATE TABLE tide (measured timestamptz NOT NULL, age int) PARTITION BY RANGE (measured);
CREATE INDEX ON tide (measured);
SELECT partman.create_parent('public.tide', 'measured', 'native', 'daily');
INSERT INTO tide SELECT now() - make_interval(days => age), age FROM unnest('{-1, 0, 1, 6, 7, 9}'::int[]) age;
CREATE TABLE berth (id bigint PRIMARY KEY) PARTITION BY RANGE (id);
SELECT partman.create_parent('public.berth', 'id', 'native', '100');
INSERT INTO berth SELECT generate_series(1, 250);
EOF
expect 'SELECT * FROM partman.check_default()' 'public.tide_default|3'

use_node 2
sql -c "CALL partman.partition_data_proc('public.tide', p_wait := 0)"
expect 'SELECT count(*) FROM tide_default' 0
sql -c "UPDATE partman.part_config SET retention = '4 days', retention_keep_table = false WHERE control = 'measured'"
sql -c 'CALL partman.run_maintenance_proc()'
expect 'SELECT array_agg(age ORDER BY age) FROM tide' '{-1,0,1}'
expect "SELECT count(*) FROM partman.show_partitions('public.berth')" 7

use_node 0
sql -c 'CREATE TABLE merged (LIKE berth)' \
    -c "SELECT partman.undo_partition('public.berth', 10, p_target_table := 'public.merged', p_keep_table := false)"
expect 'SELECT count(*) FROM merged' 250
