"""Random transactions with triggers, writing functions, errors and savepoints leave the rows that PostgreSQL has."""

import os
import random
import uuid
from contextlib import closing

import psycopg
import pytest

import exdbsql

SCHEMA = [
    "CREATE TABLE audit (source text, id int)",
    "CREATE TABLE parent (id int PRIMARY KEY, n int CHECK (n < 50), tag int UNIQUE)",
    "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE late (parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE plain (id int PRIMARY KEY, n int CHECK (n < 50))",
    """CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN INSERT INTO audit VALUES (tg_name, 0); RETURN coalesce(new, old); END'""",
    """CREATE FUNCTION noted(x int) RETURNS int LANGUAGE sql AS
        $$INSERT INTO audit VALUES ('function', x) RETURNING id$$""",
    """CREATE FUNCTION attempt(x int) RETURNS int LANGUAGE plpgsql AS $$BEGIN
        PERFORM noted(x);
        BEGIN INSERT INTO parent VALUES (x, x); EXCEPTION WHEN others THEN PERFORM noted(-x); END;
        BEGIN INSERT INTO plain VALUES (x, x * 6); EXCEPTION WHEN others THEN NULL; END;
        RETURN x; END$$""",
    "CREATE FUNCTION stable_caller(x int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN noted(x); END'",
    "CREATE TRIGGER after_row AFTER INSERT OR UPDATE OR DELETE ON parent FOR EACH ROW EXECUTE FUNCTION note()",
    "CREATE TRIGGER before_row BEFORE INSERT OR UPDATE ON child FOR EACH ROW EXECUTE FUNCTION note()",
    "CREATE TRIGGER after_statement AFTER DELETE ON child EXECUTE FUNCTION note()",
    """CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON late DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION note()""",
]
STATEMENTS = [
    "INSERT INTO parent VALUES ({0}, {0}, {1})",
    "INSERT INTO parent VALUES ({0}, 1), ({1}, 2)",
    "UPDATE parent SET n = n + 20 WHERE id = {0}",
    "UPDATE parent SET id = {1} WHERE id = {0}",
    "DELETE FROM parent WHERE id = {0}",
    "INSERT INTO child VALUES ({0}, {1})",
    "DELETE FROM child WHERE parent IN ({0}, {1})",
    "INSERT INTO late VALUES ({0})",
    "DELETE FROM late",
    "SELECT noted({0})",
    "SELECT attempt({0})",
    "SELECT stable_caller({0})",
    "INSERT INTO plain VALUES ({0}, {1})",
    "INSERT INTO plain VALUES (noted({0}), {1})",
    "UPDATE plain SET n = n + 15",
    "INSERT INTO plain SELECT id + {0}, 1 FROM plain WHERE id < 4 ON CONFLICT DO NOTHING",
    "WITH gone AS (DELETE FROM plain WHERE id = {0} RETURNING id) INSERT INTO parent SELECT id, 1 FROM gone",
    "SELECT noted(id) FROM plain WHERE id = {0} FOR UPDATE",
    "SET CONSTRAINTS ALL IMMEDIATE",
    "DO 'BEGIN PERFORM attempt({0}); INSERT INTO child VALUES ({0}, {1}); END'",
]


@pytest.fixture
def postgresql():
    """A connection with an empty schema of its own."""
    if not (target := os.environ.get("EXDBSQL_POSTGRESQL")):
        pytest.skip("EXDBSQL_POSTGRESQL is not set")
    schema = f"test_{uuid.uuid4().hex}"
    with closing(psycopg.connect(target, autocommit=True)) as con:
        con.execute(f"CREATE SCHEMA {schema}; SET search_path = {schema}")
        yield con
        con.execute(f"ROLLBACK; DROP SCHEMA {schema} CASCADE")


def outcome(con, sql):
    """The sorted rows, or the class of the error. A statement may violate several constraints."""
    try:
        cursor = con.execute(sql)
    except (psycopg.Error, exdbsql.Error) as error:
        return error.sqlstate[:2]
    return sorted(map(repr, cursor.fetchall())) if cursor.description else None


@pytest.mark.slow
@pytest.mark.parametrize("row_locks", ["wait", "optimistic"])
@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(3, 40))])
def test_the_same_rows_remain(postgresql, seed, row_locks):
    def fails(sql):
        expected = outcome(postgresql, sql)
        assert outcome(ours, sql) == expected, sql
        return isinstance(expected, str)

    draw = random.Random(seed)
    with closing(exdbsql.connect()) as ours:
        ours.autocommit = True
        ours.execute(f"SET row_locks = {row_locks}")
        assert not any(map(fails, SCHEMA))
        for _ in range(60):
            fails(f"BEGIN ISOLATION LEVEL {draw.choice(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])}")
            for step in range(draw.randint(1, 9)):
                if step == 0 or draw.random() < 0.5:
                    fails("SAVEPOINT s")
                if fails(draw.choice(STATEMENTS).format(draw.randint(1, 9), draw.randint(1, 9))) or draw.random() < 0.1:
                    fails("ROLLBACK TO s")
            fails("COMMIT")
            for table in ("audit", "parent", "child", "late", "plain"):
                fails(f"SELECT * FROM {table}")
