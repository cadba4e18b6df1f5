"""Views are updatable beside nodes of the release. Their check options and defaults wait for feature level 3."""

import pytest
import released

import exdbsql

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY); CREATE VIEW v AS SELECT id FROM t WHERE id > 0"


@pytest.mark.slow
def test_only_the_stored_options_need_level_3(tmp_path):
    with released.running(tmp_path / "cluster", SCHEMA, upgraded={0}, commit=released.LEVEL_2_COMMIT) as cluster:
        with cluster.connect_consistent(0) as con:
            con.autocommit = True
            for action in ("SET (check_option = local)", "ALTER id SET DEFAULT 1"):
                with pytest.raises(exdbsql.NotSupportedError):
                    con.execute(f"ALTER VIEW v {action}")
            con.execute("INSERT INTO v VALUES (-1)")
        with cluster.connect_consistent(1) as con:
            assert con.execute("SELECT id FROM t").fetchall() == [(-1,)]
