"""Parses the clause structure of a statement with sqlglot.

The readers reduce a SELECT, an UPDATE or a DELETE to its *outline*: the keywords of its clauses, each with a placeholder
for its content. sqlglot decides whether the clauses form a statement, and which operand of a set operation each belongs
to. It never sees a name or an expression, because it would rewrite them by the rules of other dialects.

No clause can be lost: `arrange` raises an error unless it finds each placeholder under its own keyword in sqlglot's
tree.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from sqlglot import Dialect, exp
from sqlglot.errors import ErrorLevel, ParseError
from sqlglot.tokens import Token, TokenType  # type: ignore[attr-defined, unused-ignore]  # exports vary by version

from exdbsql.schema.base.caches import text_cache

_CONTENT: Final = TokenType.VAR
_TOKENS: Final[dict[str, tuple[TokenType, ...]]] = {
    "select": (TokenType.SELECT, _CONTENT),
    "update": (TokenType.UPDATE, _CONTENT),
    "delete": (TokenType.DELETE, TokenType.FROM, _CONTENT),
    "into": (TokenType.INTO, _CONTENT),
    "set": (TokenType.SET, _CONTENT, TokenType.EQ, _CONTENT),
    "from": (TokenType.FROM, _CONTENT),
    "using": (TokenType.USING, _CONTENT),
    "where": (TokenType.WHERE, _CONTENT),
    "group": (TokenType.GROUP_BY, _CONTENT),
    "having": (TokenType.HAVING, _CONTENT),
    "window": (TokenType.WINDOW, _CONTENT, TokenType.ALIAS, TokenType.L_PAREN, TokenType.R_PAREN),
    "order": (TokenType.ORDER_BY, _CONTENT),
    "limit": (TokenType.LIMIT, _CONTENT),
    "offset": (TokenType.OFFSET, _CONTENT),
    "for": (TokenType.FOR, TokenType.UPDATE, TokenType.VAR, _CONTENT),
    "returning": (TokenType.RETURNING, _CONTENT),
    "union": (TokenType.UNION,),
}
_ARGUMENTS: Final = {
    **{name: name for name in ("into", "using", "where", "group", "having", "order", "limit", "offset", "returning")},
    "from_": "from",
    "windows": "window",
    "locks": "for",
}
_HEADS: Final[dict[type, dict[str, str]]] = {
    exp.Select: {"expressions": "select"},
    exp.Update: {"this": "update", "expressions": "set"},
    exp.Delete: {"this": "delete"},
    exp.Union: {},
}
_POSTGRES: Final = Dialect.get_or_raise("postgres")


class Arrangement(NamedTuple):
    """The positions in the outline of the clauses of each operand, and of those that apply to the whole statement."""

    operands: tuple[Mapping[str, int], ...]
    whole: Mapping[str, int]


class MisplacedClause(Exception):
    """The clause at this position of the outline cannot stand there."""

    def __init__(self, position: int) -> None:
        super().__init__(position)
        self.position = position


@text_cache(512)
def arrange(outline: tuple[str, ...]) -> Arrangement:
    """Parse an outline, in which ``union`` stands for any set operator. Raises MisplacedClause."""
    root = _parsed(outline)
    whole = _clauses(root) if isinstance(root, exp.Union) else {}
    operands = []
    while isinstance(root, exp.Union):
        operands.append(_clauses(root.expression))
        root = root.this
    operands.append(_clauses(root))
    placed = {position: word for clauses in (whole, *operands) for word, position in clauses.items()}
    for position, word in enumerate(outline):
        if word != "union" and placed.get(position) != word:
            raise MisplacedClause(position)
    return Arrangement(tuple(reversed(operands)), whole)


def _parsed(outline: tuple[str, ...]) -> exp.Expression:
    tokens = []
    for position, word in enumerate(outline):
        texts = [f"c{position}" if kind is _CONTENT else kind.name for kind in _TOKENS[word]]
        if word == "for":
            texts[2] = "OF"
        tokens += [Token(kind, text, 1, position) for kind, text in zip(_TOKENS[word], texts, strict=True)]
    try:
        (root,) = _POSTGRES.parser(error_level=ErrorLevel.IMMEDIATE).parse(tokens, "")
    except ParseError as error:
        raise MisplacedClause(error.errors[0]["col"]) from None
    assert isinstance(root, exp.Expression)
    return root


def _clauses(node: exp.Expression) -> dict[str, int]:
    """The clauses of one node. What this function skips is missing from the result, and `arrange` reports it."""
    found = {}
    for argument, value in node.args.items():
        word = _HEADS.get(type(node), {}).get(argument) or _ARGUMENTS.get(argument)
        parts = value if isinstance(value, list) else [value]
        if word is not None and len(parts) == 1 and isinstance(parts[0], exp.Expression):
            names = {name.name for name in parts[0].find_all(exp.Identifier)}
            if len(names) == 1:
                found[word] = int(names.pop()[1:])
    return found
