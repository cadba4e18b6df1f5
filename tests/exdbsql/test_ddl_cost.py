"""The work of a statement does not depend on the number of other objects. Work is counted in lines of Python."""

from unittest.mock import patch

import pytest

from exdbsql.api import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query import dictionary as dictionary_module
from exdbsql.replication.replicator import Replication
from tests.exdbsql.conftest import ModelLog, ModelNode
from tests.executed_lines import lines_of

FEW, MANY = 40, 240
STATEMENTS = [
    "CREATE TYPE mood AS ENUM ('ok')",
    "CREATE TABLE m (id serial PRIMARY KEY, p int REFERENCES t1, k int GENERATED ALWAYS AS IDENTITY, m mood, d date)",
    "CREATE INDEX by_p ON m (p)",
    "ALTER TABLE m ADD n int DEFAULT 0, ADD CHECK (n >= 0), ALTER d SET DEFAULT '1/2/2020'",
    "INSERT INTO m (n) VALUES (1)",
    "UPDATE m SET n = 2 WHERE id = 1",
    "CREATE VIEW w AS SELECT id, n FROM m",
    "CREATE MATERIALIZED VIEW x AS SELECT id FROM w",
    "SELECT * FROM w",
    "CREATE FUNCTION f(r m) RETURNS int RETURN r.id",
    "CREATE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
    "CREATE TRIGGER changed BEFORE UPDATE OF n ON m FOR EACH ROW EXECUTE FUNCTION g()",
    "ALTER FUNCTION g RENAME TO h",
    "CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1",
    "DROP FUNCTION pg_temp.f",
    "COMMENT ON COLUMN m.n IS 'n'",
    "ALTER TABLE m RENAME n TO amount",
    "ALTER TABLE m ALTER p TYPE bigint",
    "ALTER TYPE mood RENAME TO temper",
    "ALTER SEQUENCE m_id_seq RENAME TO counter",
    "ALTER INDEX m_pkey RENAME TO m_key",
    "CREATE ROLE bob",
    "GRANT SELECT ON m TO bob",
    "ALTER TABLE m OWNER TO bob",
    "CREATE TEMP TABLE scratch (id serial)",
    "DROP TABLE scratch",
    "TRUNCATE m",
    "DROP INDEX by_p",
    "ALTER TABLE m RENAME TO renamed",
    "CREATE SCHEMA s",
    "ALTER TABLE renamed SET SCHEMA s",
    "ALTER SCHEMA s RENAME TO gone",
    "DROP SCHEMA gone CASCADE",
    "DROP TYPE temper",
    "DROP FUNCTION h",
    "DROP ROLE bob",
]


def schema(tables):
    yield "CREATE TABLE t0 (id serial PRIMARY KEY); CREATE TABLE t1 (id serial PRIMARY KEY)"
    for n in range(2, tables):
        yield f"CREATE TABLE t{n} (id serial PRIMARY KEY, p int REFERENCES t0); CREATE INDEX ON t{n} (p)"
        yield f"CREATE VIEW v{n} AS SELECT id FROM t{n}; COMMENT ON TABLE t{n} IS 'table'"
    for n in range(2, tables, 2):
        yield f"CREATE FUNCTION f{n}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'"
        yield f"CREATE TRIGGER changed BEFORE UPDATE ON t{n} EXECUTE FUNCTION f{n}()"


@pytest.fixture(scope="module")
def dictionaries():
    return [load_dictionary(";".join(schema(tables))) for tables in (FEW, MANY)]


def costs(dictionary, nodes, in_transaction):
    log, databases = ModelLog(), []
    for node_id in range(nodes):
        engine = Engine(dictionary)
        replication = Replication(engine, node_id) if nodes > 1 else None
        if replication is not None:
            replication.attach_node(ModelNode(log, node_id, replication))
        databases.append(Database(f"node{node_id}", engine, replication))
    with databases[0], databases[0].connect() as con:
        con.autocommit = True
        for setting in ("SET row_locks = 'wait'", "GRANT SELECT ON ALL TABLES IN SCHEMA public TO public"):
            con.execute(setting)
        for statement in STATEMENTS:  # fills the caches of the process
            con.execute(statement)
        return [lines_of(con, *(("BEGIN", one, "COMMIT") if in_transaction else (one,))) for one in STATEMENTS]


@pytest.mark.parametrize(("nodes", "in_transaction"), [(1, False), (3, True)])
@pytest.mark.slow
def test_the_work_of_a_statement_does_not_grow_with_the_dictionary(dictionaries, nodes, in_transaction):
    few, many = (costs(dictionary, nodes, in_transaction) for dictionary in dictionaries)
    grown = {
        statement: (large - small).most_common(3)
        for statement, small, large in zip(STATEMENTS, few, many, strict=True)
        if max((large - small).values(), default=0) >= MANY - FEW
    }
    assert grown == {}


def test_a_statement_reuses_the_dictionary_that_was_made_to_find_its_locks(database):
    statements = ["CREATE TABLE m (name text)", "CREATE INDEX ON m (name)", "ALTER TABLE m ADD n int", "DROP TABLE m"]
    with database.connect() as con:
        con.autocommit = True
        con.execute("SET row_locks = 'wait'")
        for statement in statements:
            with patch.object(dictionary_module, "apply_ddl", wraps=dictionary_module.apply_ddl) as applied:
                con.execute(statement)
            assert applied.call_count == 1, statement


@pytest.mark.sampled
def test_the_work_of_alter_table_is_about_proportional_to_its_actions(database):
    def cost(name, count):
        con.execute(f"CREATE TABLE {name} (n int)")
        actions = ", ".join(f"ADD CONSTRAINT {name}{n} CHECK (n <> {count}{n})" for n in range(count))
        return lines_of(con, f"ALTER TABLE {name} {actions}").total()

    with database.connect() as con:
        con.autocommit = True
        cost("warm", 2)  # The first use of some code costs more.
        assert cost("long", 40) < 5 * cost("short", 10)


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("kind", "storage"), [("", "disk"), ("LOCAL", "disk"), ("DISTRIBUTED", "disk"), ("DISTRIBUTED", "memory")]
)
def test_the_work_of_alter_table_does_not_grow_with_the_earlier_ones(nodes, kind, storage):
    cycle = "ALTER TABLE m ADD c int DEFAULT 7", "SELECT * FROM m WHERE id = 1", "ALTER TABLE m DROP c"
    with nodes[0].connect() as con:
        con.autocommit = True
        con.execute(f"CREATE {kind} TABLE m (id int PRIMARY KEY) WITH (storage = {storage})")
        con.execute("INSERT INTO m VALUES (1)")
        measured = []
        for cycles in (2, 15):
            for statement in cycle * cycles:
                con.execute(statement)
            measured.append(lines_of(con, *cycle))
    assert {name: lines for name, lines in (measured[1] - measured[0]).items() if lines >= 60} == {}
