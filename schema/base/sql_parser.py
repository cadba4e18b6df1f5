"""sqlglot's PostgreSQL parser, extended to read deeply nested text."""

from inspect import isfunction
from itertools import accumulate
from typing import Final

from sqlglot import Dialect, Parser, exp
from sqlglot.tokenizer_core import Token, TokenType

from exdbsql.schema.base.recursion import MOST_NESTED, recursive, too_complex

_POSTGRES: Final = Dialect.get_or_raise("postgres")
_DEPTH_CHANGES: Final = {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}
_RECURSIVE_METHODS: Final = ("_parse_unary", "_parse_range", "_parse_select", "_parse_table", "_parse_statement")


def _parser_class() -> type[Parser]:
    base: type[Parser] = _POSTGRES.parser_class
    if not isfunction(base.parse):  # Calls within sqlglot's compiled build do not count towards the recursion limit.
        return base
    return type("DeepParser", (base,), {name: recursive(getattr(base, name), 2) for name in _RECURSIVE_METHODS})


_PARSER: Final = _parser_class()


def parse_tokens(tokens: list[Token], text: str) -> list[exp.Expr | None]:
    """Return a syntax tree for each statement in the `tokens` of `text`. Raises sqlglot's errors."""
    return _PARSER(dialect=_POSTGRES).parse(tokens, text)


def parse_text(text: str) -> list[exp.Expr | None]:
    """Return a syntax tree for each statement in `text`. Raises sqlglot's errors and OperationalError (54001)."""
    tokens = _POSTGRES.tokenize(text)
    if max(accumulate(_DEPTH_CHANGES.get(token.token_type, 0) for token in tokens), default=0) > MOST_NESTED:
        raise too_complex()
    return parse_tokens(tokens, text)
