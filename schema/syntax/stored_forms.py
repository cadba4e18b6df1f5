"""Translates between the grammar of stored definitions and that of new text, which is PostgreSQL's.

A stored definition keeps its text and its reading, because nodes compare the digests of definitions. The grammars
differ only in these `Departure`s:

1. A JOIN without a condition is a cross join.
2. An operand of UNION, INTERSECT or EXCEPT can have clauses of a whole query without parentheses.
3. The last assignment to a column wins.
4. The pattern operators bind after ``||`` and all other operators of its precedence.
5. Some keywords and parentheses can be omitted, as in ``FILTER (a)``. Some tokens have no effect, as in ``ARRAY[1,]``.
6. A string can be a name, IN can have brackets, and ``NOT ~`` is an operator.

`as_stored` turns new text into text that both grammars read alike. `as_new` does so for stored text. Both take any SQL:
an expression, a statement, or the body of a routine. `as_new` and `as_stored_body` also translate the bodies of DO,
CREATE FUNCTION and CREATE PROCEDURE that the text has in strings. A leading ``VALUES 1`` is not found, because it can
be an expression on a column of that name.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_text
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan, tokenize
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.syntax.operators import read_expression
from exdbsql.schema.syntax.queries import read_statement
from exdbsql.schema.syntax.reader import END, Departure, Edit, Reader, syntax_error
from exdbsql.schema.versioning.overrides import has_current_rules

_MAY_DEPART: Final = re.compile(
    r"[~\[]|\b(?:select|with|values|table(?=\s*')|insert|delete(?=\s+from)|merge|array|filter|over|collate"
    r"|join|union|intersect|except|set(?! (?:null|default|not)\b))\b",
    re.IGNORECASE,
)
_MAY_HAVE_BODY: Final = re.compile(r"\b(?:do|function|procedure)\b", re.IGNORECASE)
_STATEMENT_WORDS: Final = frozenset({"select", "with", "table", "insert", "update", "delete", "merge"})
_BEFORE_EXPRESSIONS: Final = frozenset(
    {"return", "if", "elsif", "elseif", "while", "assert", "default", "reverse", "by"}
)
"""Words of DDL and PL/pgSQL that the reader of expressions would take for the left operand of ``~``."""


def as_stored(text: str, *, is_body: bool = False) -> str:
    """New text in a spelling that keeps its meaning in a definition. Raises 42601 where it finds any form but 4.

    Without `is_body`, strings stay as they are. The parser finds the body of a CREATE FUNCTION for `as_stored_body`.
    """
    while has_current_rules() and (departures := _departures(text) + (_in_bodies(text) if is_body else [])):
        for one in departures:
            if one.refusal is not None:
                raise one.refusal
        text = _edited(text, (edit for one in departures for edit in one.as_stored))
    return text


def as_stored_body(body: str, statement: str) -> str:
    """Like `as_stored`, for the body of a routine or of DO. An error gets its position in the statement."""
    try:
        return as_stored(body, is_body=True)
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
    return _edited(text, (edit for one in _departures(text) + _in_bodies(text) for edit in one.as_new))


def _edited(text: str, edits: Iterable[Edit]) -> str:
    parts, done = [], 0
    for start, end, new in sorted(edits, key=lambda edit: edit[:2]):  # Insertions at one offset keep their order.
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
        is_statement = reader.key in _STATEMENT_WORDS or _is_values_list(reader)
        if not is_statement and _may_be_keyword(reader):
            reader.take()
            continue
        try:
            (read_statement if is_statement else read_expression)(reader)
        except Error:
            reader.move_to(first + 1)
        else:
            found += {one.as_new or one.refusal: one for one in own}.values()  # `<=>` is read twice.
    return found


def _in_bodies(text: str) -> list[Departure]:
    """A departure for each nested body that has any."""
    found = []
    for token in _nested_bodies(text):
        if _departures(token.value) or _in_bodies(token.value):
            new = (_with_value(text, token, as_new(token.value)),)
            try:
                found.append(Departure(new, None, (_with_value(text, token, as_stored_body(token.value, text)),)))
            except ProgrammingError as refusal:
                found.append(Departure(new, refusal))
    return found


def _nested_bodies(text: str) -> Iterator[Token]:
    """The strings after DO, and after AS in CREATE FUNCTION or CREATE PROCEDURE."""
    words, in_routine = [""] * 3, False
    for token in scan(text) if _MAY_HAVE_BODY.search(text) else ():
        follows_do = words[-1] == "do" or words[-3:-1] == ["do", "language"]
        if token.kind is TokenKind.STRING and (follows_do or (in_routine and words[-1] == "as")):
            yield token
        word = token.value if token.kind in (TokenKind.WORD, TokenKind.SYMBOL) and words[-1] != "." else ""
        begins_routine = word in ("function", "procedure") and words[-1] in ("create", "replace")
        words, in_routine = [*words[1:], word], begins_routine or (in_routine and word != ";")


def _with_value(text: str, string: Token, value: str) -> Edit:
    """The edit that gives a string constant another value. Dollar quotes stay."""
    if text[string.start] == "$":
        tag = text[string.start : text.index("$", string.start + 1) + 1]
        return string.start, string.end, tag + value + tag
    return string.start, string.end, quote_text(value)


def _is_values_list(reader: Reader) -> bool:
    """Whether VALUES comes next, and not a column or table of that name."""
    return reader.next_is("values", "(") and reader.keys[reader.at - 1] not in (",", "references", "analyze")


def _may_be_keyword(reader: Reader) -> bool:
    """Whether a word comes next that may be no function or operand, as in ``RETURN (SELECT 1)`` or ``IF NOT ~a = 1``."""
    if (reader.peek(), reader.peek(2)) not in (("(", "select"), ("not", "~")) or reader.key in ("array", "exists"):
        return False
    if reader.at == 0:  # The text can be a stored expression.
        return reader.key in ("return", "copy", "explain")
    return reader.is_label() and reader.keys[reader.at - 1] != ":="


def _without_plpgsql(tokens: list[Token]) -> Iterator[Token]:
    """The tokens, with the queries of PL/pgSQL as plain ones: without INTO, PERFORM, LOOP and the label of WHILE."""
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
        elif word == "<<" and values[at + 1] == ">>" and values[at + 2] == "while":
            at += 2
            yield token._replace(value=";")
        elif word == "perform" and before in (";", "begin", "then", "else", "loop"):
            yield token._replace(value="select")
        elif word == "loop" and after not in ("on", "using", "."):
            yield token._replace(kind=TokenKind.SYMBOL, value=";")
        else:
            yield token
