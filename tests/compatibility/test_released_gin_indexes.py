"""The release of feature level 1 stored GIN indexes as btree indexes. These serve searches now, and all nodes agree on their definitions."""

import frozen

import exdbsql

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, name text, tags text[], doc jsonb);
CREATE INDEX by_doc ON t USING gin (doc jsonb_path_ops) WITH (fastupdate = off);
CREATE INDEX by_tags ON t USING gin (tags);
CREATE INDEX by_name ON t USING gin (name gin_trgm_ops);
CREATE INDEX by_both ON t (id, name) WITH (fillfactor = 80);
ALTER INDEX by_both SET (fillfactor = 70);
"""
ROWS = """INSERT INTO t VALUES (1, 'x', '{a,b}', '{"k": [1]}'), (2, 'y', '{b}', '{"k": [2]}');"""
SERVED = {
    """doc @> '{"k": [1]}'""": "Bitmap Index Scan on by_doc",
    """doc = '{"k": [1]}'""": "Index Scan using by_doc",
    "tags && '{a}'": "Bitmap Index Scan on by_tags",
    "name = 'x'": "Index Scan using by_name",
}


def check(connection, served):
    for condition, path in served.items():
        assert path in str(connection.execute(f"EXPLAIN SELECT id FROM t WHERE {condition}").fetchall())
        assert connection.execute(f"SELECT id FROM t WHERE {condition}").fetchall() == [(1,)]


@frozen.log_and_checkpoint("gin-indexes", "0.1.1", (SCHEMA + ROWS).split(";")[:-1])
def test_stored_indexes_gain_searches(tmp_path, stored):
    with exdbsql.connect(stored.unpack(tmp_path)) as connection:
        check(connection, SERVED)
