"""A view of the release with a nested join is kept by every node. Reading it joins all its tables."""

import frozen
import pytest

import exdbsql

pytestmark = pytest.mark.slow

TABLE = "CREATE TABLE t (id integer PRIMARY KEY, spare integer)"
VIEW = "CREATE VIEW v AS SELECT a.id FROM t a JOIN t b JOIN t c ON false ON b.id = a.id"
LATER = ["CREATE VIEW above AS SELECT id FROM v", "ALTER TABLE t ADD more integer"]
LOGGED = frozen.ClusterScript("nested-join", "0.1.0", TABLE, [VIEW, *LATER])


def assert_kept(connection):
    connection.execute("INSERT INTO t (id) VALUES (1)")
    for view in ("v", "above"):
        assert connection.execute(f"SELECT * FROM {view}").fetchall() == []  # The release gave one row.
    columns = "SELECT table_name FROM information_schema.columns WHERE column_name = 'id' AND table_schema = 'public'"
    assert sorted(connection.execute(columns).fetchall()) == [("above",), ("t",), ("v",)]


@frozen.log_and_checkpoint("nested-join", "0.1.0", [TABLE, VIEW, *LATER])
def test_stored_view(tmp_path, stored):
    with exdbsql.connect(stored.unpack(tmp_path)) as connection:
        connection.autocommit = True
        assert_kept(connection)
        connection.execute("ALTER TABLE t ADD extra integer")
        connection.execute("CREATE OR REPLACE VIEW v AS SELECT a.id FROM t a JOIN (t b JOIN t c ON false) ON true")
        assert connection.execute("SELECT * FROM above").fetchall() == []


def test_view_in_the_log_of_a_cluster(tmp_path):
    with LOGGED.running(tmp_path) as cluster, cluster.connect_consistent(2) as connection:
        assert_kept(connection)
