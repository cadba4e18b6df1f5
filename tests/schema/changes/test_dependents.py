"""What no session can set up or PostgreSQL cannot show. The transcript bound_definitions has the other cases."""

from contextlib import closing

import pytest

from exdbsql import Dictionary, ProgrammingError, connect
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.lexer.stored_names import overload_id
from exdbsql.schema.model.delta import apply_delta, delta_between


def after(dictionary, script):
    return dictionary.with_all(parse_ddl(script, dictionary.all_types))


def test_a_definition_that_does_not_bind_follows_its_relation():
    made = after(Dictionary(), "CREATE TABLE t (a int); CREATE VIEW v AS SELECT removed(a) FROM t")
    made = after(made, "ALTER TABLE t ADD b int; ALTER TABLE t RENAME TO u")
    assert made.views["v"].query == "SELECT removed(a) FROM u"
    with pytest.raises(ProgrammingError, match="other objects depend on it"):
        after(made, "DROP TABLE u")


def test_a_harmless_change_keeps_the_entry():
    made = after(Dictionary(), "CREATE TABLE t (a int); CREATE VIEW v AS SELECT a FROM t")
    assert after(made, "ALTER TABLE t ADD b int").views["v"] is made.views["v"]


@pytest.mark.parametrize(("old", "new"), [("anyelement", "int"), ("int", "int, int DEFAULT 0")])
def test_a_call_names_its_overload_if_no_cast_avoids_the_new_one(old, new):
    function = "CREATE FUNCTION f({}) RETURNS int LANGUAGE sql AS 'SELECT 1'"
    made = after(Dictionary(), f"{function.format(old)}; CREATE VIEW v AS SELECT f(1)")
    (called,) = made.routines["f"]
    made = after(made, function.format(new))
    assert made.views["v"].query.startswith(f"SELECT {overload_id(called.signature)}.f(")
    assert after(made, f"DROP FUNCTION f({new.removesuffix(' DEFAULT 0')})").routines["f"] == (called,)
    with pytest.raises(ProgrammingError, match="other objects depend on it"):
        after(made, f"DROP FUNCTION f({old})")


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("query", "change"),
    [("SELECT a FROM t NATURAL JOIN u", "ADD x int"), ("SELECT (SELECT b FROM t) FROM u", "RENAME b TO x")],
)
def test_changes_that_are_harmless_only_alone_conflict(query, change, order):
    base = after(Dictionary(), f"CREATE TABLE t (a int); CREATE TABLE u (b int); CREATE VIEW v AS {query}")
    scripts = ["ALTER TABLE t ADD x int", f"ALTER TABLE u {change}"][::order]
    first, second = (delta_between(base, after(base, script)) for script in scripts)
    made = apply_delta(base, first).dictionary
    with pytest.raises(ConflictError):
        apply_delta(made, second)


def test_the_texts_in_errors_have_no_stored_names():
    with closing(connect()) as con:
        con.autocommit = True
        con.execute("CREATE SCHEMA s")
        con.execute("CREATE TABLE s.t (a int PRIMARY KEY)")
        con.execute("CREATE PROCEDURE p() BEGIN ATOMIC INSERT INTO s.t VALUES (1) ON CONFLICT (a) DO NOTHING; END")
        con.execute("ALTER TABLE s.t DROP CONSTRAINT t_pkey")
        with pytest.raises(ProgrammingError) as raised:
            con.execute("CALL p()")
        assert 'INTO "t" VALUES' in raised.value.internal_query
        with pytest.raises(ProgrammingError) as raised:
            con.execute("CREATE VIEW v AS SELECT FROM s.t WHERE b")
        assert raised.value.statement[: raised.value.position] == 'SELECT FROM "t" WHERE '


def test_the_bound_of_an_index_gets_a_time_zone_with_its_column():
    """PostgreSQL refuses this change."""
    with closing(connect()) as con:
        con.execute("SET TIME ZONE 'Asia/Tokyo'")
        con.execute("CREATE TABLE t (n int, at timestamp)")
        con.execute("CREATE UNIQUE INDEX ON t (n) WHERE at >= '2024-01-02'")
        con.execute("ALTER TABLE t ALTER at TYPE timestamptz")
        insert = "INSERT INTO t VALUES (1, '2024-01-01 23:59'), (1, '2024-01-02') ON CONFLICT DO NOTHING"
        assert [con.execute(insert).rowcount for _ in range(2)] == [2, 1]
