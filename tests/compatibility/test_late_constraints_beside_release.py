"""Late constraints need level 5, and then keep the rows that release 0.4.0 has stored."""

from contextlib import closing

import psycopg
import pytest
import released

SCHEMA = "CREATE DISTRIBUTED TABLE v (id int PRIMARY KEY, n int, code text) WITH (on_error = 'quarantine')"
CHANGES = "ALTER TABLE v ALTER n SET NOT NULL", "CREATE UNIQUE INDEX ON v (code)"


@pytest.mark.slow
def test_late_constraints_wait_for_the_upgrade(tmp_path):
    def run(node, sql):
        with closing(psycopg.connect(f"postgresql://exdb@{cluster.address(node)}/exdb", autocommit=True)) as con:
            cursor = con.execute(sql)
            return cursor.description and cursor.fetchall()

    with released.running(tmp_path, SCHEMA, is_disk=True, upgraded=[0], commit=released.LEVEL_4_COMMIT) as cluster:
        run(1, "INSERT INTO v VALUES (1, NULL, 'a'), (2, 2, 'a')")
        for change in CHANGES:
            with pytest.raises(psycopg.NotSupportedError, match="level 5"):
                run(0, change)
        run(1, "SCATTER v TO 2")
        for node in 1, 2:
            cluster.upgrade(node)
        for change in CHANGES:
            run(0, change)
        assert run(2, "SELECT sqlstate FROM exdb_violations, v WHERE n IS NULL ORDER BY 1") == [("23502",), ("23505",)]
