"""Definitions of earlier releases get today's spelling where that keeps their meaning."""

import pytest
from sql_scripts import run_script

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.upgrade import text_ddl
from exdbsql.engine.upgrade.respelling import respell
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.shell.execution.dump import write_dump
from logged_ddl import execute_ddl, replay_text

from ..exdbsql.real_nodes import nodes

TABLE = "CREATE TABLE t (id int PRIMARY KEY, a int, b text, items int[])"
ROWS = "INSERT INTO t (id, a, b, items) VALUES (1, NULL, 'ab', '{1}'), (2, 5, NULL, NULL)"


@pytest.fixture
def database():
    with Database("old", Engine(new_dictionary())) as made:
        yield made


def replay(database, *texts):
    for text in texts:
        assert replay_text(database.engine, text) is None, text


def run(database, sql):
    with database.connect() as con:
        con.autocommit = True
        cursor = con.execute(sql)
        return cursor.description and (cursor.description, cursor.fetchall())


def respelled(database):
    return respell(database.dictionary, database.engine.execute_ddl)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (
            "SELECT a ?? 1 + 2 AS x, (a) ?? (1) = 1 FROM t",
            "SELECT coalesce(a, 1 + 2) AS x, coalesce((a), (1)) = 1 FROM t",
        ),
        ("SELECT b ?? 'p' || '??' ?? 'r' FROM t", "SELECT coalesce(coalesce(b, 'p') || '??', 'r') FROM t"),
        ("SELECT items::ARRAY<bigint> FROM t", "SELECT items::bigint ARRAY FROM t"),
        ("SELECT id FROM (FROM t) x", "SELECT id FROM (SELECT * FROM t) x"),
        ("SELECT id FROM (FROM t SELECT id WHERE id > 1) x", "SELECT id FROM (SELECT id FROM t WHERE id > 1) x"),
        ("SELECT like('a!%', b, '!')::int AS x FROM t", "SELECT ((b) LIKE ('a!%') ESCAPE ('!'))::int AS x FROM t"),
        ("SELECT id FROM t ORDER BY id ASC DESC LIMIT 1", "SELECT id FROM t ORDER BY id DESC LIMIT 1"),
        ("SELECT CASE WHEN id BETWEEN 2 3 1 END FROM t", "SELECT CASE WHEN id BETWEEN 2 AND 3 THEN 1 END FROM t"),
        ("SELECT u.id FROM t OUTER JOIN t u ON u.id > t.id", "SELECT u.id FROM t JOIN t u ON u.id > t.id"),
        ("SELECT t.id FROM t JOIN t u", "SELECT t.id FROM t CROSS JOIN t u"),
        ("SELECT b ~ 'a' || 'c' AS x FROM t", "SELECT b ~ ('a' || 'c') AS x FROM t"),
        ('SELECT DISTINCT b FROM t ORDER BY b COLLATE "C"', "SELECT DISTINCT b FROM t ORDER BY b"),
        ("SELECT DISTINCT b FROM t ORDER BY b COLLATE 'C'", "SELECT DISTINCT b FROM t ORDER BY b"),
    ],
)
def test_a_view_keeps_its_columns_and_rows(database, old, new):
    replay(database, TABLE, f"CREATE VIEW v AS {old}")
    run(database, ROWS)
    before = run(database, "TABLE v")
    assert respelled(database) == []
    assert database.dictionary.views["v"].query == new
    assert run(database, "TABLE v") == run(database, new) == before
    version = database.dictionary.version
    assert (respelled(database), database.dictionary.version) == ([], version)


def test_a_prefix_operator_of_level_0_gets_parentheses(database):
    for position, text in enumerate((TABLE, "CREATE VIEW v AS SELECT ~5 * 1.5 AS x, ~ ~id + 1 AS y FROM t"), 1):
        assert text_ddl.apply_statement(database.engine, position, "ddl", text) is None
    run(database, ROWS)
    before = run(database, "TABLE v")
    assert respelled(database) == []
    assert run(database, "TABLE v") == run(database, database.dictionary.views["v"].query) == before


def test_the_dump_of_a_respelled_table_loads(database):
    replay(
        database,
        "CREATE DOMAIN d AS int CHECK (VALUE ?? 1 > 0)",
        "CREATE TABLE t (id int PRIMARY KEY, a d DEFAULT (NULL ?? 4), b text CHECK (like('a%', b ?? 'a')), items int[],"
        " g int GENERATED ALWAYS AS (a ?? id) STORED)",
        "CREATE UNIQUE INDEX ON t ((a ?? id)) WHERE id BETWEEN 0 100",
        "CREATE VIEW v AS SELECT a ?? 0 AS x FROM t",
        "CREATE VIEW w AS SELECT x ?? 1 AS y FROM v",
    )
    run(database, ROWS)
    before = run(database, "TABLE t"), run(database, "TABLE w")
    assert respelled(database) == []
    assert (run(database, "TABLE t"), run(database, "TABLE w")) == before
    with exdbsql.connect() as con:
        for statement, _ in split_statements(database.dictionary.to_sql()):
            con.execute(statement)
    assert run(database, "INSERT INTO t (id) VALUES (7) RETURNING g")[1] == [(4,)]
    for values in ("(8, 5, 'a')", "(8, 0, 'a')", "(8, 8, 'x')"):
        with pytest.raises(exdbsql.IntegrityError):
            run(database, f"INSERT INTO t (id, a, b) VALUES {values}")


def test_a_dump_has_the_new_spelling_before_the_migration(database):
    replay(database, TABLE, "CREATE VIEW v AS SELECT a ?? 7 AS x FROM t", "CREATE VIEW w AS SELECT x ?? 1 FROM v")
    parts = []
    with database.connect() as con, exdbsql.connect() as loaded:
        con.autocommit = loaded.autocommit = True
        write_dump(con, parts.append, lambda done, total: None)
        for statement in filter(None, b"".join(parts).decode().split(";\n\n")):
            run_script(loaded, statement)
        loaded.execute(ROWS.replace("INTO t", "INTO public.t"))
        assert sorted(loaded.execute("TABLE public.w")) == [(5,), (7,)]


@pytest.mark.parametrize(("old", "state"), [("1 ?? 2", "42601"), ("(~1 * 1.5)::int", "42883")])
@pytest.mark.parametrize(
    "statement",
    [
        "CREATE POLICY p ON t USING ({} > 0)",
        "ALTER POLICY q ON t WITH CHECK ({} > 0)",
        "ALTER VIEW v ALTER a SET DEFAULT {}",
        "CREATE DOMAIN e int DEFAULT {}",
        "CREATE DOMAIN e int CHECK (VALUE > {})",
        "ALTER DOMAIN d ADD CHECK (VALUE > {})",
        "ALTER DOMAIN d SET DEFAULT {}",
        "ALTER TABLE t ADD CHECK (a > {})",
        "CREATE VIEW w AS SELECT {}",
    ],
)
def test_a_new_definition_gets_no_fallback(database, statement, old, state):
    for one in (TABLE, "CREATE VIEW v AS SELECT a FROM t", "CREATE DOMAIN d int", "CREATE POLICY q ON t"):
        run(database, one)
    with pytest.raises(exdbsql.ProgrammingError) as raised:
        run(database, statement.format(old))
    assert raised.value.sqlstate == state
    run(database, statement.format("coalesce(1, 2)"))


def test_the_error_in_a_body_has_its_position_in_the_client_s_text(database):
    run(database, "CREATE SCHEMA s")
    statement = "CREATE FUNCTION s.f() RETURNS int LANGUAGE sql AS $$SELECT 1 FROM a JOIN b$$"
    with pytest.raises(exdbsql.ProgrammingError) as raised:
        run(database, statement)
    assert (raised.value.statement, raised.value.position) == (statement, statement.index("JOIN"))


def test_a_policy_stays_because_its_meanings_are_not_compared(database):
    run(database, TABLE)
    with database.connect() as con:
        con._session.perform(lambda transaction: execute_ddl(transaction, "CREATE POLICY p ON t USING (~a * 1.5 > 0)"))
    policies = database.dictionary.policies
    (warning,) = respelled(database)
    assert ("~ a * 1.5" in warning, database.dictionary.policies) == (True, policies)


def test_a_text_with_another_meaning_today_stays_and_is_listed(database, caplog):
    """Level 1 refuses a long element, which today's cast would cut."""
    replay(database, TABLE, "CREATE VIEW v AS SELECT ARRAY[b]::ARRAY<varchar(1)> AS x FROM t")
    run(database, ROWS)
    views = database.dictionary.views
    (warning,) = respelled(database)
    assert '"v" keeps the rules of an earlier release' in warning
    assert caplog.messages == [warning]
    assert database.dictionary.views == views
    with pytest.raises(exdbsql.DataError, match="too long"):
        run(database, "TABLE v")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["REPLICATED", "LOCAL", "DISTRIBUTED"])
def test_the_activation_respells_on_all_nodes_and_keeps_their_rows(tmp_path, kind):
    stored = f"""
        CREATE {kind} TABLE s (id int PRIMARY KEY, b text CHECK (b ~ 'a' || 'b'),
            m boolean GENERATED ALWAYS AS (b ~ 'ab' || 'c') STORED);
        CREATE UNIQUE INDEX ON s (b) WHERE b ~ 'a' || 'b';
        CREATE VIEW v AS SELECT s.id FROM s JOIN s u"""
    with nodes(tmp_path, (1, 1), is_disk=True) as cluster:
        with cluster.connect(0) as con:
            con._session.perform(lambda transaction: execute_ddl(transaction, stored))
        for node in (0, 1):
            cluster.connect(node).execute(f"INSERT INTO s VALUES ({node}, 'abc{node}')")
        before = [cluster.connect(node).execute("TABLE s ORDER BY id").fetchall() for node in (0, 1)]
        cluster.connect(1).execute("ALTER CLUSTER UPGRADE")
        cluster.connect(0).execute("TABLE t")
        cluster.crash(0)
        cluster.start(0)
        cluster.ready()
        for node in (0, 1):
            con = cluster.connect(node)
            assert con.execute("TABLE s ORDER BY id").fetchall() == before[node]
            text = cluster.databases[node].dictionary.to_sql()
            assert (text.count("b ~ ('a"), text.count("CROSS JOIN")) == (3, 1)
            for value in (f"abc{node}", "x"):
                with pytest.raises(exdbsql.IntegrityError):
                    con.execute(f"INSERT INTO s VALUES (9, '{value}')")
