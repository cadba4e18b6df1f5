"""A transaction replaces all values of a column and then changes its type. The committed rows keep the former type."""

import pytest

import exdbsql

WRITES = {
    "UPDATE t SET v = v + 1": ["11", "21", None],
    "UPDATE t SET v = v + 1 WHERE v IS NOT NULL": ["11", "21", None],
    "DELETE FROM t": [],
    "TRUNCATE t": [],
}
TYPES = {"text": "v", "char(2)": "v", "citext": "v::text", "jsonb": "to_jsonb(v)", "numeric": "v"}


@pytest.fixture
def reopen(tmp_path):
    """Return a connection after a recovery. Only a database with a memory limit measures its rows."""
    opened = []

    def reopen():
        if opened:
            opened.pop().close()
        opened.append(exdbsql.api.open_durable("db", exdbsql.load_dictionary(""), None, tmp_path, 1 << 26, True))
        return opened[0].connect()

    yield reopen
    opened.pop().close()


@pytest.mark.sampled
@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("columns", ["id int PRIMARY KEY, v int", "id int UNIQUE, v int", "id int, v int UNIQUE"])
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def test_commits_and_recovers(reopen, storage, columns, write):
    con = reopen()
    con.execute("CREATE EXTENSION citext")
    for number, (name, using) in enumerate(TYPES.items()):
        con.execute(f"CREATE TABLE t ({columns}) WITH (storage = {storage})")
        con.execute("INSERT INTO t VALUES (1, 10), (2, 20), (3, NULL)")
        con.commit()
        con.execute(write)
        con.execute(f"ALTER TABLE t ALTER v TYPE {name} USING {using}")
        con.commit()
        con.execute(f"ALTER TABLE t RENAME TO t{number}")
        con.commit()
    con = reopen()
    for number in range(len(TYPES)):
        assert [v for (v,) in con.execute(f"SELECT v::text FROM t{number} ORDER BY id")] == WRITES[write]


@pytest.mark.sampled
@pytest.mark.parametrize("name", TYPES)
def test_a_referenced_column(reopen, name):
    con = reopen()
    con.execute("CREATE EXTENSION citext")
    con.execute("CREATE TABLE t (id int PRIMARY KEY, v int UNIQUE)")
    con.execute("CREATE TABLE child (v int CONSTRAINT fk REFERENCES t (v))")
    con.execute("INSERT INTO t VALUES (1, 10)")
    con.execute("INSERT INTO child VALUES (10)")
    con.commit()
    con.execute("ALTER TABLE child DROP CONSTRAINT fk")
    for table in "t", "child":
        con.execute(f"UPDATE {table} SET v = v + 1")
        con.execute(f"ALTER TABLE {table} ALTER v TYPE {name} USING {TYPES[name]}")
    con.execute("ALTER TABLE child ADD CONSTRAINT fk FOREIGN KEY (v) REFERENCES t (v)")
    con.commit()
    assert reopen().execute("SELECT v::text FROM t JOIN child USING (v)").fetchall() == [("11",)]
