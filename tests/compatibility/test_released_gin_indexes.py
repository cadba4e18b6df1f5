"""The release of feature level 1 stored GIN indexes as btree indexes. These serve searches now, and all nodes agree on their definitions."""

import pytest
import released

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
STORE = """
from pathlib import Path
from exdbsql.engine.durability.storage import Storage
with exdbsql.connect(sys.argv[1]) as connection:
    connection.autocommit = True
    for statement in sys.argv[3].split(";")[:-1]:
        connection.execute(statement)
if sys.argv[2] == "checkpoint":
    storage = Storage.open(Path(sys.argv[1]))
    storage.write_checkpoint()
    storage.close()
"""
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


@pytest.mark.slow
@pytest.mark.parametrize("source", ["checkpoint", "log"])
def test_stored_indexes_gain_searches(tmp_path, source):
    released.run(STORE, tmp_path, source, SCHEMA + ROWS, commit=released.LEVEL_1_COMMIT)
    with exdbsql.connect(str(tmp_path)) as connection:
        check(connection, SERVED)
