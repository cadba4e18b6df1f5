"""A statement that inserts many rows takes their sequence values at once."""

import shutil
from contextlib import closing

import exdbsql


def test_a_crash_does_not_repeat_the_values_of_a_batch(tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id serial PRIMARY KEY, n integer)")
        con.execute("INSERT INTO t (n) VALUES (1)")
        con.execute("INSERT INTO t (n) SELECT generate_series(2, 500)")
        shutil.copytree(tmp_path / "db", tmp_path / "crashed")
    with closing(exdbsql.connect(tmp_path / "crashed")) as con:
        assert con.execute("SELECT count(*) FROM t WHERE id = n").fetchone() == (500,)
        assert con.execute("SELECT nextval('t_id_seq')").fetchone()[0] > 500
