"""An old snapshot reads its own rows under the newest definitions, as in PostgreSQL."""

import pytest

import exdbsql

SETUP = """CREATE TYPE e AS ENUM ('a');
CREATE TABLE t (id int PRIMARY KEY, v int, m e) PARTITION BY LIST (id) WITH (storage = {0});
CREATE TABLE rest PARTITION OF t DEFAULT; CREATE INDEX ON t (v); INSERT INTO t VALUES (1, NULL, 'a'), (2, 5, 'a');
CREATE TABLE u (LIKE t) WITH (storage = {0}); INSERT INTO u VALUES (3, 0, NULL);
CREATE FUNCTION total() RETURNS bigint LANGUAGE sql AS 'SELECT sum(v + 1) FROM t WHERE id < 3'"""
ROWS = [(1, None, "a"), (2, 5, "a")]


def commit(con, script):
    for sql in script.split(";"):
        con.execute(sql)
    con.commit()


@pytest.fixture(params=["memory", "disk"])
def sessions(request, tmp_path):
    with exdbsql.connect(str(tmp_path)) as admin, exdbsql.connect(str(tmp_path)) as reader:
        commit(admin, SETUP.format(request.param))
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        reader.execute("SELECT count(*) FROM u")
        yield admin, reader
        reader.rollback()


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("change", "rows"),
    [
        ("ALTER TABLE t ADD c int DEFAULT 7; UPDATE t SET c = 8; CREATE INDEX ON t (c)", [(*row, 7) for row in ROWS]),
        ("UPDATE t SET v = 0; ALTER TABLE t ALTER v SET NOT NULL, DROP m", [row[:2] for row in ROWS]),
        ("CREATE TABLE p PARTITION OF t FOR VALUES IN (3); INSERT INTO t VALUES (3, 3)", ROWS),
        ("ALTER TABLE t ATTACH PARTITION u FOR VALUES IN (3)", [*ROWS, (3, 0, None)]),
        ("ALTER TYPE e RENAME VALUE 'a' TO 'b'", [(1, None, "b"), (2, 5, "b")]),
    ],
)
def test_the_reader_keeps_its_rows(sessions, change, rows):
    admin, reader = sessions
    for script in change, "DELETE FROM t WHERE id = 2; ALTER TABLE t ADD CHECK (v < 5) NOT VALID":
        commit(admin, script)
        assert reader.execute("SELECT total()").fetchall() == [(6,)]
        assert reader.execute("TABLE t ORDER BY id").fetchall() == rows
        for condition in ("v = 5", "id = 2") * 2:
            assert reader.execute(f"SELECT * FROM rest WHERE {condition}").fetchall() == rows[1:2]
    reader.commit()
    assert reader.session.engine.table("rest").identity.past == ()
    assert reader.execute("SELECT * FROM rest WHERE id = 2").fetchall() == []


@pytest.mark.sampled
@pytest.mark.parametrize("sql", ["UPDATE t SET v = 1", "TABLE t FOR UPDATE", "SELECT table_digest('rest')"])
def test_other_uses_conflict(sessions, sql):
    admin, reader = sessions
    commit(admin, "ALTER TABLE t ADD c int")
    reader.execute("TABLE t")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute(sql)


def test_a_conversion_that_fits_only_the_newest_rows_conflicts(sessions):
    admin, reader = sessions
    commit(admin, "UPDATE t SET v = NULL")
    commit(admin, "ALTER TABLE t ALTER v TYPE text")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute("TABLE t")


def test_a_copied_definition_has_the_newest_constraints(sessions):
    admin, reader = sessions
    commit(admin, "ALTER TABLE u ALTER v SET NOT NULL")
    commit(reader, "TABLE u; CREATE TABLE copied (LIKE u)")
    with pytest.raises(exdbsql.IntegrityError):
        reader.execute("INSERT INTO copied VALUES (1, NULL)")
