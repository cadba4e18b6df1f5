"""Normalizes expressions and queries to canonical text.

The text is built from the original tokens. Stored definitions and the log depend on it, so it must not change.
Comments are removed and spacing is uniform. Keywords are in upper case, and other unquoted names are in lower
case. A name keeps its quotes only if it needs them. Normalization is idempotent.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from exdbsql.schema.lexer.identifiers import RESERVED_WORDS, quote_name
from exdbsql.schema.lexer.tokens import Token, TokenKind, closing_token, scan, tokenize, top_level
from exdbsql.schema.memory.caches import text_cache

_OPERATOR_CHARACTERS: Final = frozenset("+-*/<>=~!@#%^&|`?")
_OPERATOR_MAY_END_IN_SIGN: Final = frozenset("~!@#%^&|`?")
_SEPARATOR: Final = " : "
KEYWORDS: Final = RESERVED_WORDS | frozenset(
    [
        "at",
        "by",
        "cascade",
        "cube",
        "day",
        "escape",
        "exclude",
        "filter",
        "first",
        "following",
        "groups",
        "hour",
        "last",
    ]
    + ["minute", "month", "nulls", "of", "over", "partition", "preceding", "range", "recursive", "rollup", "rows"]
    + ["second", "sets", "ties", "unbounded", "unknown", "within", "without", "year", "zone", "ordinality"]
)
_LIKE_FUNCTIONS: Final = frozenset(
    ["coalesce", "nullif", "greatest", "least", "extract", "position", "overlay", "substring", "trim", "left", "right"]
    + ["normalize", "row", "grouping", "cast", "treat", "char", "character", "varchar", "dec", "decimal", "numeric"]
    + ["float", "bit", "time", "timestamp", "interval", "overlaps", "localtime", "localtimestamp", "current_time"]
    + ["current_timestamp", "year", "month", "day", "hour", "minute", "second", "int", "integer", "bigint", "smallint"]
    + ["real", "precision", "boolean", "exists", "any", "some", "all", "array", "first", "last", "range", "similar"]
)
"""Keywords that stand right before a parenthesis, as functions and types do."""
_NAMES_OF_TYPES: Final = frozenset(
    ["bigint", "bit", "boolean", "char", "character", "dec", "decimal", "float", "int", "integer", "interval", "nchar"]
    + ["national", "numeric", "precision", "real", "smallint", "time", "timestamp", "varchar", "zone", "without", "day"]
    + ["year", "month", "hour", "minute", "second", "to", "with"]
)


def canonical_tokens(text: str) -> list[Token]:
    """The tokens of an expression or a query, with each operator in one piece."""
    return list(_with_operators(text, _with_separators(text, tokenize(text))))


def _without_qualifier(tokens: list[Token], own_name: str) -> list[Token]:
    """The tokens without the name of the own table before a column."""
    kept: list[Token] = []
    is_own = False
    for token in tokens:
        if is_own and token.is_symbol("."):
            kept.pop()
        else:
            kept.append(token)
        is_name = token.value == own_name and token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME)
        is_own = is_name and not (len(kept) > 1 and kept[-2].is_symbol("."))
    return kept


def canonical_text(text: str, own_name: str | None = None) -> str:
    """The canonical text.

    Args:
        text: an expression or a query.
        own_name: of the table whose columns an expression names; None for a query.

    Raises ProgrammingError 42601 where a string, a quoted name or a comment has no end.
    """
    tokens = canonical_tokens(text)
    if own_name is not None:
        tokens = _without_outer_parentheses(_without_qualifier(tokens, own_name))
    parts: list[str] = []
    for i in range(len(tokens)):
        if i and _needs_blank(tokens, i):
            parts.append(" ")
        parts.append(_shown(text, tokens, i))
    return "".join(parts)


def _shown(text: str, tokens: Sequence[Token], i: int) -> str:
    token = tokens[i]
    if token.kind is TokenKind.QUOTED_NAME:
        return quote_name(token.value)
    if token.kind is TokenKind.WORD:
        return token.value.upper() if _is_keyword(tokens, i) else token.value
    if token.kind is TokenKind.SYMBOL:
        return token.value
    return text[token.start : token.end]


def _is_keyword(tokens: Sequence[Token], i: int) -> bool:
    token = tokens[i]
    if token.kind is not TokenKind.WORD or token.value not in KEYWORDS:
        return False
    if (i and tokens[i - 1].is_symbol(".", "::")) or token.value in _NAMES_OF_TYPES - {"to"}:
        return False
    following = tokens[i + 1] if i + 1 < len(tokens) else None
    if following is not None and following.is_symbol("."):
        return False
    return not (following is not None and following.is_symbol("(") and token.value in _LIKE_FUNCTIONS)


def _needs_blank(tokens: Sequence[Token], i: int) -> bool:
    """Whether a blank stands before token `i`."""
    before, token = tokens[i - 1], tokens[i]
    if token.is_symbol(_SEPARATOR) or before.is_symbol(_SEPARATOR):
        return False
    if token.is_symbol(",", ")", "]", ".", "::", ";", ":") or before.is_symbol("(", "[", ".", "::", ":"):
        return False
    if token.kind is TokenKind.PARAMETER and token.value[0] == ":":
        return False  # the upper bound of a slice
    if token.is_symbol("("):
        return not (
            before.kind is TokenKind.QUOTED_NAME or (before.kind is TokenKind.WORD and (not _is_keyword(tokens, i - 1)))
        ) and not before.is_symbol("(")
    if token.is_symbol("["):
        is_operand = before.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME, TokenKind.PARAMETER)
        return not (is_operand or before.is_symbol(")", "]"))
    return not (_is_sign(tokens, i - 1) and not _is_operator(token))


def _is_operator(token: Token) -> bool:
    return token.kind is TokenKind.SYMBOL and token.value[0] in _OPERATOR_CHARACTERS


def _is_sign(tokens: Sequence[Token], i: int) -> bool:
    """Whether token `i` is a + or - before its only operand."""
    if not tokens[i].is_symbol("+", "-"):
        return False
    before = tokens[i - 1] if i else None
    return (
        before is None
        or _is_operator(before)
        or before.is_symbol("(", ",", "[", ":", _SEPARATOR)
        or (before.value not in ("end", "null", "true", "false", "unknown") and _is_keyword(tokens, i - 1))
    )


def _without_outer_parentheses(tokens: list[Token]) -> list[Token]:
    while len(tokens) > 2 and tokens[0].is_symbol("(") and closing_token(tokens) is tokens[-1]:
        inner = tokens[1:-1]
        if any(token.is_symbol(",") for token in top_level(inner)):  # a row
            break
        tokens = inner
    return tokens


def _with_separators(text: str, tokens: Sequence[Token]) -> Iterator[Token]:
    """The tokens, with blanks around each colon of JSON_OBJECT. psql and the lexer take ``:name`` for a variable."""
    in_object = [False]
    for i, token in enumerate(tokens):
        if token.is_symbol("(", "["):
            in_object.append(token.value == "(" and tokens[i - 1].is_word("json_object", "json_objectagg"))
        elif token.is_symbol(")", "]") and len(in_object) > 1:
            in_object.pop()
        elif in_object[-1] and text[token.start] == ":" and token.value != "::":
            yield Token(TokenKind.SYMBOL, _SEPARATOR, token.start, token.start + 1)
            yield from scan(text[: token.end], token.start + 1)
            continue
        yield token


def _with_operators(text: str, tokens: Iterable[Token]) -> Iterator[Token]:
    """The tokens, with operator characters that stand side by side made one operator, as PostgreSQL reads them."""
    runs: list[Token] = []
    for token in tokens:
        if runs and runs[-1].end == token.start and _is_operator_piece(token) and _is_operator_piece(runs[-1]):
            runs[-1] = runs[-1]._replace(end=token.end)
        else:
            runs.append(token)
    for run in runs:
        yield from _operators(text, run.start, run.end) if _is_operator_piece(run) else [run]


def _is_operator_piece(token: Token) -> bool:
    return _OPERATOR_CHARACTERS.issuperset(token.value) and token.kind in (TokenKind.SYMBOL, TokenKind.PARAMETER)


def _operators(text: str, start: int, end: int) -> Iterator[Token]:
    """PostgreSQL's rule (manual, section 4.1.3): an operator of several characters ends in + or - only if it has one of ~!@#%^&|`?."""
    length = end - start
    word = text[start:end]
    while length > 1 and word[length - 1] in "+-" and not _OPERATOR_MAY_END_IN_SIGN & set(word[:length]):
        length -= 1
    yield Token(TokenKind.SYMBOL, word[:length], start, start + length)
    if start + length < end:
        yield from _operators(text, start + length, end)


@text_cache(1024)
def called_function(text: str) -> str | None:
    """The name of the function that an expression consists of a call to, or None."""
    tokens = tokenize(text)
    if len(tokens) < 3 or tokens[0].kind is not TokenKind.WORD or not tokens[1].is_symbol("("):
        return None
    if tokens[0].is_word("cast", "array", "row", "not", "exists") or closing_token(tokens[1:]) is not tokens[-1]:
        return None
    return tokens[0].value
