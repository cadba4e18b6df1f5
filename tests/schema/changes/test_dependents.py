"""What no session can set up or PostgreSQL cannot show. The transcript bound_definitions has the other cases."""

import pytest

from exdbsql import NotSupportedError, ProgrammingError
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.dictionary import Dictionary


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
