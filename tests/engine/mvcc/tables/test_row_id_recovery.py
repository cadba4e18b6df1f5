"""Hidden row ids continue after recovery."""

from contextlib import closing

import exdbsql


def test_a_table_whose_primary_key_was_dropped(tmp_path):
    steps = ["CREATE TABLE t (id int PRIMARY KEY)", "ALTER TABLE t DROP CONSTRAINT t_pkey", "SELECT 1"]
    for count, statement in enumerate(steps, 1):
        with closing(exdbsql.connect(tmp_path / "db")) as con:
            con.autocommit = True
            con.execute(statement)
            con.execute("INSERT INTO t VALUES (1)")
            assert con.execute("SELECT count(*) FROM t").fetchone() == (count,)
