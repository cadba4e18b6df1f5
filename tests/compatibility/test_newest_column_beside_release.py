"""The policy "newest_column" needs level 5. It then merges the rows that release 0.4.0 has stored, for its clients too."""

import pytest
import released

import exdbsql

SCHEMA = """
CREATE DISTRIBUTED TABLE v (id int PRIMARY KEY, a int, b int) WITH (on_conflict = 'newest');
CREATE DISTRIBUTED TABLE w (id int PRIMARY KEY, a int, b int, n int NOT NULL) WITH (counters = 'n');
"""
SWITCH = "ALTER TABLE {} SET (on_conflict = 'newest_column')"
CLIENT = """
import sys, exdbsql
with exdbsql.connect(sys.argv[1]) as con:
    print(con.session.dictionary().tables["v"].on_conflict, con.execute("TABLE v").fetchall())
"""


@pytest.mark.slow
def test_a_table_of_the_release_switches_after_the_upgrade(tmp_path):
    def run(node, *statements):
        with cluster.connect_consistent(node) as con:
            for statement in statements:
                cursor = con.execute(statement)
            return cursor.fetchall() if cursor.description else None

    with released.running(tmp_path, SCHEMA, is_disk=True, upgraded=[0], commit=released.LEVEL_4_COMMIT) as cluster:
        run(1, "INSERT INTO v VALUES (1, 0, 0)", "INSERT INTO w VALUES (1, 0, 0, 10)", "SCATTER v, w TO 0, 2")
        with pytest.raises(exdbsql.NotSupportedError, match=r"newest_column.*level 5"):
            run(0, SWITCH.format("v"))
        for node in 1, 2:
            cluster.upgrade(node)
        run(0, SWITCH.format("v"), SWITCH.format("w"), "UPDATE v SET a = 1", "UPDATE w SET a = 1, n = n - 1")
        run(1, "UPDATE v SET b = 2", "UPDATE w SET b = 2, n = n - 2", "SCATTER v, w TO 0")
        assert run(0, "SELECT * FROM v, w") == [(1, 1, 2, 1, 1, 2, 7)]
        url = f"exdb://{cluster.address(0)}"
        assert released.run(CLIENT, url, commit=released.LEVEL_4_COMMIT) == "newest [(1, 1, 2)]\n"
        with cluster.connect(0) as con:
            assert con.session.dictionary().tables["v"].merges_columns
