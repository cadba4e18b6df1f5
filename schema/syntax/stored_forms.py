"""Translates between the grammar of stored definitions and that of new text, which is PostgreSQL's.

A stored definition keeps its text and its reading, because nodes compare the digests of definitions. The grammars
differ only in these `Departure`s:

1. A JOIN without a condition is a cross join.
2. An operand of UNION, INTERSECT or EXCEPT can have clauses of a whole query without parentheses.
3. The last assignment to a column wins.
4. The pattern operators bind after ``||`` and all other operators of its precedence.

`as_stored` turns new text into text that both grammars read alike. `as_new` does so for stored text. Both take any SQL:
an expression, a statement, or the body of a routine.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.lexer.tokens import Token, TokenKind, tokenize
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.syntax.operators import read_expression
from exdbsql.schema.syntax.queries import read_statement
from exdbsql.schema.syntax.reader import END, Departure, Edit, Reader, syntax_error
from exdbsql.schema.versioning.overrides import has_current_rules

_MAY_DEPART: Final = re.compile(r"~|\b(?:join|union|intersect|except|set(?! (?:null|default|not)\b))\b", re.IGNORECASE)
_STATEMENT_WORDS: Final = frozenset({"select", "with", "values", "table", "insert", "update", "delete", "merge"})
_BEFORE_EXPRESSIONS: Final = frozenset(
    {"return", "if", "elsif", "elseif", "while", "assert", "default", "reverse", "by"}
)
"""Words of DDL and PL/pgSQL that the reader of expressions would take for the left operand of ``~``."""


def as_stored(text: str) -> str:
    """New text in a spelling that keeps its meaning in a definition. Raises 42601 for the forms 1 to 3."""
    while has_current_rules() and (departures := _departures(text)):
        for one in departures:
            if one.refusal is not None:
                raise one.refusal
        text = _edited(text, (edit for one in departures for edit in one.as_stored))
    return text


def as_stored_body(body: str, statement: str) -> str:
    """Like `as_stored`, for a string in a statement. An error gets its position in the statement."""
    try:
        return as_stored(body)
    except ProgrammingError as error:
        if body in statement and error.position is not None:
            error.position, error.statement = statement.index(body) + error.position, statement
        else:
            error.internal_query, error.internal_position = body, error.position
            error.position = error.statement = None
        raise


@text_cache(1024)
def as_new(text: str) -> str:
    """Stored text in a spelling that keeps its meaning in a new statement.

    A column that is assigned twice has no such spelling if it is in a list, or if its last assignment is partial.
    """
    return _edited(text, (edit for one in _departures(text) for edit in one.as_new))


def _edited(text: str, edits: Iterable[Edit]) -> str:
    parts, done = [], 0
    for start, end, new in sorted(edits):
        if start >= done:  # Otherwise it is in a deleted part.
            blank = " " * (new[:1].isalpha() and not text[start - 1].isspace())
            parts += [text[done:start], blank, new]
            done = end
    return "".join(parts) + text[done:]


class _Scanner(Reader):
    """Tries to read at many places, so its errors are cheap."""

    __slots__ = ()

    def error(self, hint: str | None = None, *, expected: str | None = None) -> ProgrammingError:
        """An error without details."""
        return syntax_error(self.text, self.start, "syntax error")

    def placeholder(self) -> int:
        """Consume a placeholder of any style."""
        self.take()
        return 0


def _departures(text: str) -> list[Departure]:
    """Read each statement and expression in a text, and skip the tokens that begin neither."""
    if not _MAY_DEPART.search(text):
        return []
    try:
        reader = _Scanner(text, list(_without_plpgsql(tokenize(text))))
    except Error:
        return []
    found: list[Departure] = []
    while reader.key != END:
        first, reader.departures, reader.distances = reader.at, (own := list[Departure]()), 0
        if reader.accept("return", "next", "~") or (reader.key in _BEFORE_EXPRESSIONS and reader.peek() == "~"):
            reader.move_to(reader.keys.index("~", first))
            continue
        try:
            (read_statement if reader.key in _STATEMENT_WORDS else read_expression)(reader)
        except Error:
            reader.move_to(first + 1)
        else:
            found += {one.as_new or one.refusal: one for one in own}.values()  # `<=>` is read twice.
    return found


def _without_plpgsql(tokens: list[Token]) -> Iterator[Token]:
    """The tokens, with the queries of PL/pgSQL as plain ones: without INTO, PERFORM and a following LOOP."""
    values = [one.value if one.kind in (TokenKind.WORD, TokenKind.SYMBOL) else "" for one in tokens] + [""] * 3
    at = 0
    while at < len(tokens):
        token, before, after = tokens[at], values[at - 1], values[at + 1]
        word = "" if before in (".", "as") else values[at]
        at += 1
        if word == "into" and before not in ("insert", "merge"):
            while values[at] in ("strict", "temp", "temporary", "unlogged", "table") and values[at + 1] != "from":
                at += 1
            at += 1
            while at < len(tokens) and values[at] in (".", ","):
                at += 2
        elif word == "perform" and before in (";", "begin", "then", "else", "loop"):
            yield token._replace(value="select")
        elif word == "loop" and after not in ("on", "using", "."):
            yield token._replace(kind=TokenKind.SYMBOL, value=";")
        else:
            yield token
