"""A view of the release with a nested join is kept by every node. Reading it joins all its tables."""

import pytest
import released

import exdbsql

pytestmark = pytest.mark.slow

TABLE = "CREATE TABLE t (id integer PRIMARY KEY, spare integer)"
VIEW = "CREATE VIEW v AS SELECT a.id FROM t a JOIN t b JOIN t c ON false ON b.id = a.id"
LATER = ["CREATE VIEW above AS SELECT id FROM v", "ALTER TABLE t ADD more integer"]
STORE = """
from pathlib import Path
from exdbsql.engine.storage import Storage
connection = exdbsql.connect(sys.argv[1])
connection.autocommit = True
for statement in sys.argv[3:]:
    connection.execute(statement)
connection.close()
if sys.argv[2] == "checkpoint":
    storage = Storage.open(Path(sys.argv[1]))
    storage.write_checkpoint()
    storage.close()
"""


def assert_kept(connection):
    connection.execute("INSERT INTO t (id) VALUES (1)")
    for view in ("v", "above"):
        assert connection.execute(f"SELECT * FROM {view}").fetchall() == []  # The release gave one row.
    columns = "SELECT table_name FROM information_schema.columns WHERE column_name = 'id' AND table_schema = 'public'"
    assert sorted(connection.execute(columns).fetchall()) == [("above",), ("t",), ("v",)]


@pytest.mark.parametrize("source", ["log", "checkpoint"])
def test_stored_view(tmp_path, source):
    released.run(STORE, tmp_path, source, TABLE, VIEW, *LATER)
    with exdbsql.connect(str(tmp_path)) as connection:
        connection.autocommit = True
        assert_kept(connection)
        connection.execute("ALTER TABLE t ADD extra integer")
        connection.execute("CREATE OR REPLACE VIEW v AS SELECT a.id FROM t a JOIN (t b JOIN t c ON false) ON true")
        assert connection.execute("SELECT * FROM above").fetchall() == []


def test_view_in_the_log_of_a_cluster(tmp_path):
    with released.running(tmp_path, TABLE, is_disk=True, commit=released.COMMIT) as cluster:
        with cluster.connect_consistent(0) as old:
            for statement in (VIEW, *LATER):
                old.execute(statement)
        cluster.upgrade_together()
        with cluster.connect_consistent(2) as new:
            assert_kept(new)
