"""What no session can set up or PostgreSQL cannot show. The transcript bound_definitions has the other cases."""

import pytest

from exdbsql import NotSupportedError, ProgrammingError
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.dictionary import Dictionary
from exdbsql.schema.errors import ConflictError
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
def test_an_overload_that_no_cast_avoids_is_refused(old, new):
    function = "CREATE FUNCTION f({}) RETURNS int LANGUAGE sql AS 'SELECT 1'"
    made = after(Dictionary(), f"{function.format(old)}; CREATE VIEW v AS SELECT f(1)")
    with pytest.raises(NotSupportedError, match="while view v depends"):
        after(made, function.format(new))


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
