"""Observes what a statement does besides returning rows: its calls, its sequence values and its row locks."""

import os
from contextlib import ExitStack, closing, contextmanager

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine

SCHEMA = """
CREATE TABLE job (id integer PRIMARY KEY, n integer, note text)
INSERT INTO job VALUES (1, 2, '7'), (2, 1, '8'), (3, 0, 'none'), (4, NULL, '9')
CREATE TABLE heap (id integer, n integer, note text)
INSERT INTO heap SELECT * FROM job ORDER BY id
CREATE TABLE nothing (id integer)
CREATE TABLE sink (id bigint PRIMARY KEY, a bigint, b bigint)
INSERT INTO sink VALUES (1, 0, 0), (2, 0, 0)
CREATE TABLE taken (id bigint)
CREATE SEQUENCE s
CREATE SEQUENCE calls
CREATE FUNCTION f(x bigint) RETURNS bigint LANGUAGE plpgsql AS $$BEGIN PERFORM nextval('calls'); RETURN x; END$$
"""
STEP = " ;; "
"""Separates the statements of one case."""


class Observer:
    """Two sessions of one database. The second finds the rows that the first has locked."""

    def __init__(self, actor, witness, errors):
        self.actor, self.witness, self.errors = actor, witness, errors
        for statement in SCHEMA.strip().splitlines():
            actor.execute(statement)

    def observe(self, case):
        """Run a case in a transaction that is rolled back. Return its SQLSTATE, or its last rows and its effects."""
        run = self.actor.execute
        run("SELECT setval('s', 1, false), setval('calls', 1, false)")
        run("BEGIN")
        try:
            for statement in case.split(STEP):
                cursor = run(statement)
            found = {"rows": sorted(" ".join(map(str, row)) for row in cursor) if cursor.description else []}
            found["calls"], found["values"] = run("SELECT nextval('calls') - 1, nextval('s') - 1").fetchone()
            found |= {f"locked in {table}": self._locked(table) for table in ("job", "heap")}
            return {name: value for name, value in found.items() if value}
        except self.errors as error:
            return error.sqlstate
        finally:
            run("ROLLBACK")

    def _locked(self, table):
        free = self.witness.execute(f"SELECT id FROM {table} FOR UPDATE SKIP LOCKED").fetchall()
        return [key for key in range(1, 5) if (key,) not in free]


@contextmanager
def of_exdbsql():
    with ExitStack() as stack:
        database = stack.enter_context(Database("effects", Engine(exdbsql.load_dictionary(""))))
        sessions = [stack.enter_context(closing(database.connect())) for _ in range(2)]
        for session in sessions:
            session.autocommit = True
            session.execute("SET row_locks = wait")
            session.execute("SET default_transaction_isolation = 'read committed'")
        yield Observer(*sessions, exdbsql.Error)


@contextmanager
def of_postgresql():
    import psycopg

    schema = f"effects_{os.getpid()}"
    options = {"autocommit": True, "prepare_threshold": None, "options": f"-c search_path={schema} -c jit=off"}
    target = os.environ["EXDBSQL_POSTGRESQL"]
    with psycopg.connect(target, **options) as actor, psycopg.connect(target, **options) as witness:
        actor.execute(f"CREATE SCHEMA {schema}")
        try:
            yield Observer(actor, witness, psycopg.Error)
        finally:
            actor.execute(f"DROP SCHEMA {schema} CASCADE")
