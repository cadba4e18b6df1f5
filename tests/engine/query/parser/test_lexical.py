"""Literals are lifted exactly where they are plain ones."""

import random
from decimal import Decimal

import pytest

from exdbsql.engine.query.parser.lexical import find_literals, lift_literals
from exdbsql.schema.lexer.tokens import scan


def values(text: str) -> list[object]:
    return [literal.value for literal in find_literals(text)]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT 1, 'a', 2.50, t1.a2", [1, "a", Decimal("2.50")]),
        ("SELECT 'it''s'", ["it's"]),
        ("SELECT .5, 1., 1e3", [Decimal("0.5"), Decimal(1), Decimal(1000)]),
        ("SELECT $1, ?, :a1", []),
        ("SELECT \"a 1 'x'\" FROM t WHERE a = 7", [7]),
        ("SELECT 1 -- 2 'x'\n, 3", [1, 3]),
        ("SELECT 1 /* 2 */ , 3", [1, 3]),
        ("SELECT E'a\\'1', 5", [5]),
        ("SELECT $$ 1 'x' $$, 2", [2]),
        ("SELECT $a$ 1 $$ $a$, 2", [2]),
        ("SELECT a1, a_2, 3", [3]),
        ("SELECT 9223372036854775807, 9223372036854775809", [9223372036854775807, Decimal(9223372036854775809)]),
        ("SELECT 9223372036854775808, 00000000000000000007, 1", [1]),
        ("SELECT E'a\\\\''b', 'a\\\\'", ["a\\'b", "a\\\\"]),
        ("SELECT 'today 10:00', 'a'\n'b', 1::numeric(9, 2)", [1, 9, 2]),
        ("SELECT 1::numeric(9, 2)", [1]),
        ("SELECT é1, 2", [2]),
    ],
)
def test_values(text: str, expected: list[object]) -> None:
    assert values(text) == expected


def test_offsets_point_at_the_literal() -> None:
    for text in ("SELECT 'x', 12", "SELECT \"q\", 'x', 12"):
        assert [text[lit.start] for lit in find_literals(text)] == ["'", "1"]


def test_shapes_differ_where_types_do() -> None:
    one, two, long, text = (lift_literals(f"SELECT {x}")[0] for x in ("1", "22", "3000000000", "'1'"))
    assert one == two
    assert len({one, long, text}) == 3
    assert lift_literals("SELECT 1, 2")[0] != lift_literals("SELECT 1 , 2")[0]


def test_nested_comments_hide_their_literals() -> None:
    assert values("SELECT /* a /* 1 */ 2 */ 3") == [3]


def test_each_lifted_literal_is_a_token_of_the_lexer() -> None:
    rng = random.Random(1)
    parts = [*"''\"\" ,(.\\$-/*:&\neEUNx1120é€\xa0", "--", "/*", "*/", "$$", " E'", "'a'", "::a(", "now", " 1"]
    for _ in range(4000):
        text = "".join(rng.choices(parts, k=rng.randint(1, 10)))
        tokens = {token.start + (text[token.start] == "N"): token.value for token in scan(text)}
        for literal in find_literals(text):
            assert literal.start in tokens, text
            assert literal.value == (tokens[literal.start] if literal.type is None else Decimal(tokens[literal.start]))
