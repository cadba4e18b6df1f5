"""Release 0.3.0 stops at a commit that updates all rows and changes their type. Its directories open whole."""

import pytest
import released

import exdbsql

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, zip int); INSERT INTO t VALUES (1, 10);"
MIGRATION = "BEGIN", "UPDATE t SET zip = zip + 1", "ALTER TABLE t ALTER zip TYPE text", "COMMIT"
WRITER = """
con = exdbsql.connect(sys.argv[1])
con.autocommit = True
for text in sys.argv[2:]:
    con.execute(text)
import os; os._exit(0)
"""


@pytest.mark.parametrize("commit", [released.LEVEL_2_COMMIT, released.LEVEL_3_COMMIT])
def test_a_directory_opens_under_a_memory_limit(tmp_path, commit):
    released.run(WRITER, tmp_path, *SCHEMA.split(";")[:2], *MIGRATION, commit=commit)
    with exdbsql.api.open_durable("db", exdbsql.load_dictionary(""), None, tmp_path, 1 << 26, True) as database:
        assert database.connect().execute("TABLE t").fetchall() == [(1, "11")]


def test_stopped_nodes_continue_after_an_upgrade(tmp_path):
    with released.running(tmp_path, SCHEMA, is_disk=True, upgraded=[0], commit=released.LEVEL_3_COMMIT) as cluster:
        with cluster.connect(0) as con:
            for text in MIGRATION:
                con.execute(text)
        assert all(cluster.processes[node].wait(60) for node in (1, 2))
        cluster.upgrade_together()
        for node in range(3):
            with cluster.connect_consistent(node) as con:
                assert con.execute("TABLE t").fetchall() == [(1, "11")]
