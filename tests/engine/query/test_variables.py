"""Statements of routines see variables and transition tables."""

import pytest

from exdbsql.engine.query.binder.simple_expressions import bind_expression
from exdbsql.engine.query.ir.expressions import Const, Param
from exdbsql.engine.txn.routine_host import Variable
from exdbsql.schema.errors import Error
from exdbsql.schema.types.composite_types import Attribute, composite_type
from exdbsql.schema.types.sql_types import INTEGER, TEXT, array_of, record_of
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Shape
from tests.engine.query.golden import Session

PAIR = record_of([("id", INTEGER), ("name", TEXT)])
ROW_TYPE = composite_type("t", [Attribute(*one) for one in PAIR.attributes])
VALUES = {
    "n": (INTEGER, 2),
    "name": (TEXT, "variable"),
    "list": (array_of(INTEGER), Array([5, 6, 7])),
    "r": (PAIR, Shape(PAIR.attributes)(3, "c")),
}


class Variables:
    has_stored_names = is_stored_text = False

    def __init__(self, on_conflict="error"):
        self.on_conflict, self.row_limit, self.reads_statement_start = on_conflict, None, False

    def named(self, parts):
        return (Variable(parts[0], VALUES[parts[0]][0]), 1) if parts[0] in VALUES else None

    def numbered(self, number):
        return Variable("n", INTEGER) if number == 1 else None


@pytest.fixture
def session():
    session = Session()
    session.run("CREATE TABLE t (id integer PRIMARY KEY, name text)")
    session.run("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
    return session


def run(session, sql, on_conflict="error"):
    bound, uses = session.planner.prepare_nested(sql, Variables(on_conflict), {"added": ROW_TYPE})
    txn = session.database.begin()
    try:
        return bound.statement.run(txn, ([(2, "x"), (9, "y")], *(VALUES[one.key][1] for one in uses)))
    finally:
        txn.rollback()


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        ("SELECT t.name FROM t WHERE id = n", [("b",)]),
        ("SELECT id FROM t ORDER BY id LIMIT $1 - 1 OFFSET n - 1", [(2,)]),
        ("SELECT r.*, r.name, (r).id, r::text, r.* IS NULL", [(3, "c", "c", 3, "(3,c)", False)]),
        ("SELECT list[:n]::text, list[n:n]::text, '{\"a\": 1}'::jsonb ? 'a'", [("{5,6}", "{6}", True)]),
        ("INSERT INTO t VALUES (r.*) RETURNING id + n", [(5,)]),
        ("INSERT INTO t VALUES (n) ON CONFLICT (id) DO UPDATE SET name = r.name RETURNING t.name", [("c",)]),
        ("SELECT a.name FROM added a JOIN t USING (id)", [("x",)]),
    ],
)
def test_variables_are_parameters(session, sql, rows):
    assert run(session, sql) == rows


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        ("SELECT name FROM t", "42702"),
        ("SELECT r.id FROM t AS r", "42702"),
        ("SELECT r.* FROM t AS r", "42702"),
        ("SELECT r.missing", "42703"),
        ("SELECT n.id", "42P01"),
        ("SELECT $2", "42P02"),
        ("SELECT ?", "42601"),
        ("SELECT :n", "42601"),
        ("DELETE FROM added", "0A000"),
    ],
)
def test_errors(session, sql, state):
    with pytest.raises(Error) as caught:
        run(session, sql)
    assert caught.value.sqlstate == state


def test_the_routine_decides_a_conflict(session):
    sql = "SELECT name, r.* FROM t AS r WHERE id = 1"
    assert run(session, sql, "use_column") == [("a", 1, "a")]
    assert run(session, sql, "use_variable") == [("variable", 3, "c")]


def test_only_a_simple_expression_is_bound_alone(session):
    names = session.planner.current().visible
    assert bind_expression("SELECT n", Variables(), names)[:2] == (Param(INTEGER, True, 0), (Variable("n", INTEGER),))
    assert bind_expression("SELECT '4'", Variables(), names, target=INTEGER).expr == Const(INTEGER, False, 4)
    for rest in ("id FROM t", "(SELECT 1)", "count(*)", "generate_series(1, n)", "n WHERE false", "1, 2"):
        assert bind_expression(f"SELECT {rest}", Variables(), names) is None
