"""sqlglot's PostgreSQL parser, extended to read deeply nested text."""

from inspect import isfunction
from typing import Final

from sqlglot import Dialect, Parser, exp
from sqlglot.tokenizer_core import Token

from exdbsql.schema.recursion import recursive

_POSTGRES: Final = Dialect.get_or_raise("postgres")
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
    """Return a syntax tree for each statement in `text`. Raises sqlglot's errors."""
    return parse_tokens(_POSTGRES.tokenize(text), text)
