"""A `Module` can supply aggregates, and casts from and to arrays."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.query.functions.registry import REGISTRY, Cast, CastContext
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, TEXT, array_of

ROWS = "(VALUES (1, 'b'), (1, 'a'), (1, 'b'), (2, NULL), (2, 'c')) t(g, v)"


@pytest.fixture
def con(monkeypatch):
    with closing(exdbsql.connect()) as made:
        made.execute("SELECT 1")
        for name in ("joined", "sum"):
            entry = Function(name, (TEXT,), TEXT, "joined({0})", names=(("joined", lambda v: "".join(v) or None),))
            monkeypatch.setitem(REGISTRY.aggregates, name, [entry])
        yield made


@pytest.mark.parametrize(
    ("query", "rows"),
    [
        (f"SELECT joined(v), sum(v), sum(g) FROM {ROWS}", [("babc", "babc", 7)]),
        (f"SELECT joined(v) FROM {ROWS} WHERE false", [(None,)]),
        (f"SELECT joined(v ORDER BY v) FROM {ROWS} GROUP BY g ORDER BY g", [("abb",), ("c",)]),
        (f"SELECT joined(DISTINCT v ORDER BY v DESC) FROM {ROWS}", [("cba",)]),
        (f"SELECT joined(v) FILTER (WHERE g = 2) FROM {ROWS}", [("c",)]),
        (f"SELECT DISTINCT sum(v) OVER (ORDER BY g) FROM {ROWS} ORDER BY 1", [("bab",), ("babc",)]),
    ],
)
def test_clauses(con, query, rows):
    assert con.execute(query).fetchall() == rows


def test_other_types_are_refused(con):
    with pytest.raises(exdbsql.ProgrammingError, match=r"joined\(integer\)"):
        con.execute("SELECT joined(1)")


def test_a_cast_from_an_array(con, monkeypatch):
    cast = Cast(array_of(INTEGER), BIGINT, CastContext.ASSIGNMENT, "sum({0})")
    monkeypatch.setitem(REGISTRY.casts, ("integer[]", "bigint"), cast)
    con.execute("CREATE TABLE total (n bigint)")
    assert con.execute("INSERT INTO total VALUES (ARRAY[1, 2]) RETURNING n, ARRAY[4, 5]::bigint").fetchall() == [(3, 9)]
