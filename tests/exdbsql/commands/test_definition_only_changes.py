"""ALTER TABLE and TRUNCATE on tables that are too large to be copied or deleted row by row."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.mvcc.builds.build import Build
from exdbsql.engine.mvcc.memory.store import MemoryStore

ROWS = 1500
TABLES = f"""
    CREATE {{0}} TABLE p (id serial PRIMARY KEY);
    CREATE {{0}} TABLE t (id varchar(9) PRIMARY KEY, old int, a int NOT NULL, u int UNIQUE, s varchar(9), tags int[]);
    INSERT INTO p SELECT nextval('p_id_seq') FROM generate_series(1, {ROWS});
    INSERT INTO t SELECT id, id, id, id, 'S' || id, ARRAY[id] FROM p;
    CREATE UNIQUE INDEX e ON t (lower(s)); CREATE INDEX ON t (a, id) WHERE a > 5; CREATE INDEX ON t USING gin (tags);
    CREATE FUNCTION first() RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM p WHERE id = 1'
"""
ACTIONS = (
    "ADD x int REFERENCES p",
    "ADD y timestamptz NOT NULL DEFAULT now(), ADD z text DEFAULT current_user, ADD f int DEFAULT first()",
    "DROP old, ALTER a DROP NOT NULL, ALTER a SET DEFAULT 1",
    "RENAME s TO name",
    "RENAME CONSTRAINT t_u_key TO k",
    "ALTER name TYPE text USING name::text, ALTER id TYPE varchar(20)",
    "ADD CONSTRAINT c CHECK (a > 0) NOT VALID, ADD FOREIGN KEY (a) REFERENCES p NOT VALID",
    "DROP CONSTRAINT c, DROP CONSTRAINT t_x_fkey",
)


def run(con, script):
    return [con.execute(statement) for statement in script.split(";")][-1]


@pytest.fixture
def database():
    exdbsql.init_runtime()
    with closing(exdbsql.open_database("altered", exdbsql.load_dictionary(""))) as database:
        yield database


def connect(database):
    con = database.connect()
    con.autocommit = True
    return con


@pytest.fixture
def con(database, request):
    run(con := connect(database), TABLES.format(getattr(request, "param", "")))
    return con


@pytest.fixture
def copied(con, monkeypatch):
    """The number of rows of each build, and of each copy of a table."""
    counts, begin_pass, rows_at = [], Build.begin_pass, MemoryStore.rows_at
    monkeypatch.setattr(Build, "begin_pass", lambda one, **how: begin_pass(one, **how) or counts.append(one.total))
    monkeypatch.setattr(
        MemoryStore, "rows_at", lambda one, *a, **k: counts.append(one.count()) or rows_at(one, *a, **k)
    )
    return counts


@pytest.mark.sampled
@pytest.mark.parametrize(("con", "in_block"), [("", False), ("", True), ("DISTRIBUTED", True)], indirect=["con"])
def test_no_row_is_copied(con, copied, in_block):
    con.autocommit = not in_block
    for statement in (*(f"ALTER TABLE t {action}" for action in ACTIONS), "ALTER INDEX e RENAME TO f"):
        run(con, f"{statement}; UPDATE t SET u = -u WHERE id = '7'")
    con.commit()
    assert not any(copied)
    assert run(con, "SELECT u, x, z = current_user, f FROM t WHERE lower(name) = 's7'").fetchall() == [(-7, None, 1, 1)]
    assert run(con, "SELECT count(y), count(DISTINCT y) FROM t").fetchone() == (ROWS, 1)
    for change, name in (("u = 2", "k"), ("name = 's2'", "f")):
        with pytest.raises(exdbsql.IntegrityError, match=f'constraint "{name}"'):
            run(con, f"UPDATE t SET {change} WHERE id = '1'")
        con.rollback()


def test_a_rename_that_changes_a_routine_keeps_unrelated_indexes(con, copied):
    run(con, "CREATE FUNCTION everything() RETURNS SETOF t LANGUAGE sql AS 'TABLE t'; ALTER TABLE t RENAME TO renamed")
    assert not any(copied)
    assert run(con, "SELECT u FROM renamed WHERE lower(s) = 's7'").fetchall() == [(7,)]


def test_an_index_is_kept_if_a_changed_routine_is_not_among_its_own(con, copied):
    run(con, "CREATE FUNCTION fee(n int) RETURNS int IMMUTABLE RETURN -n; CREATE INDEX ON t (fee(u))")
    run(con, "CREATE FUNCTION other(x int) RETURNS int RETURN (SELECT a FROM t WHERE u = x)")
    copied.clear()
    run(con, "ALTER TABLE t RENAME a TO b; ALTER TABLE t ADD x int")
    assert not any(copied)
    assert run(con, "SELECT other(u) FROM t WHERE fee(u) = -7").fetchall() == [(7,)]


def test_a_cast_that_changes_values_is_no_widening(con):
    run(con, "DROP INDEX e; ALTER TABLE t ALTER s TYPE text USING s::varchar(2)")
    assert run(con, "SELECT max(length(s)) FROM t").fetchone() == (2,)


def test_a_new_reference_checks_the_rows_of_its_own_transaction(con):
    run(con, "BEGIN; ALTER TABLE t ADD x int; UPDATE t SET x = -1 WHERE u = 1")
    with pytest.raises(exdbsql.IntegrityError):
        run(con, "ALTER TABLE t ADD FOREIGN KEY (x) REFERENCES p")


def test_an_index_on_a_replaced_column_is_built_again(con):
    run(con, "BEGIN; ALTER TABLE t DROP u, ADD u int UNIQUE; COMMIT")
    assert run(con, "SELECT id FROM t WHERE u = 3").fetchall() == []


@pytest.mark.parametrize("con", ["", "LOCAL"], indirect=True)
def test_truncate_reads_no_row(database, con, copied):
    run(con, "ALTER TABLE t ADD x int REFERENCES p; PREPARE n AS SELECT count(*) FROM p; EXECUTE n")
    run(con, "BEGIN; INSERT INTO p VALUES (-1); SAVEPOINT a; TRUNCATE p CASCADE")
    run(connect(database), "CREATE TABLE other (id int)")
    assert run(con, "EXECUTE n").fetchone() == (0,)
    assert run(con, "ROLLBACK TO a; EXECUTE n").fetchone() == (ROWS + 1,)
    run(con, "TRUNCATE p RESTART IDENTITY CASCADE; INSERT INTO p DEFAULT VALUES; COMMIT")
    assert not any(copied)
    assert run(con, "SELECT id, (SELECT count(*) FROM t) FROM p").fetchall() == [(1, 0)]


@pytest.mark.parametrize("statement", ["TRUNCATE p", "DO 'BEGIN PERFORM count(*) FROM p; TRUNCATE p; END'"])
def test_triggers_see_the_table_before_and_after_truncate(con, statement):
    run(con, "CREATE TABLE seen (n int)")
    con.execute("""CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN INSERT INTO seen SELECT count(*) FROM p; INSERT INTO p VALUES (0); RETURN NULL; END $$""")
    for when in ("BEFORE", "AFTER"):
        run(con, f"CREATE TRIGGER on_{when} {when} TRUNCATE ON p EXECUTE FUNCTION note()")
    con.execute(statement)
    assert run(con, "SELECT n, id FROM seen, p ORDER BY n").fetchall() == [(0, 0), (ROWS, 0)]


def test_an_older_snapshot_keeps_the_truncated_rows(database, con):
    run(reader := connect(database), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM p")
    run(con, "TRUNCATE t; INSERT INTO t (id, a, s) VALUES ('1', 1, 'S2')")
    assert run(reader, "SELECT id, (SELECT count(*) FROM t) FROM t WHERE lower(s) = 's2'").fetchall() == [("2", ROWS)]


@pytest.mark.parametrize("order", [1, -1])
def test_the_later_of_an_optimistic_writer_and_truncate_fails(database, con, order):
    other = connect(database)
    for one, statement in ((con, "TRUNCATE p"), (other, "INSERT INTO p VALUES (0)")):
        run(one, f"SET row_locks = optimistic; BEGIN ISOLATION LEVEL REPEATABLE READ; {statement}")
    first, second = (con, other)[::order]
    run(first, "COMMIT")
    with pytest.raises(exdbsql.ConflictError):
        run(second, "COMMIT")
