"""What no session can set up or PostgreSQL cannot show. The transcript bound_definitions has the other cases."""

from contextlib import closing

import pytest

from exdbsql import Dictionary, NotSupportedError, ProgrammingError, connect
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


def test_an_operator_that_no_cast_avoids_is_refused():
    with closing(connect()) as con:
        for kind in ("anyelement", "int"):
            con.execute(f"CREATE FUNCTION f({kind}) RETURNS int LANGUAGE sql AS 'SELECT 1'")
        con.execute("CREATE OPERATOR ## (rightarg = anyelement, function = f)")
        con.execute("CREATE VIEW v AS SELECT ## 1")
        with pytest.raises(NotSupportedError, match="while view v depends"):
            con.execute("CREATE OPERATOR ## (rightarg = int, function = f)")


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
