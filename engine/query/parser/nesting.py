"""Limits on the nesting of statements.

The depth of a statement is checked on its tokens, before it is parsed. The parser, the binder and the rules then
recurse in bounded stack segments (`exdbsql.schema.base.recursion`). If the caller has left too little stack, the work
is repeated in a new thread. DDL from the cluster's log always runs in a new thread, because its outcome must not depend
on one node's stack depth (deterministic certification, docs/safety-rules.md).
"""

from __future__ import annotations

import contextvars
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, TypeVar

from sqlglot.tokenizer_core import Token, TokenType

from exdbsql.engine.mvcc.empty_stack import with_room
from exdbsql.schema.base.recursion import MOST_NESTED, too_complex

MOST_BRACKETS: Final = 10
"""So many square brackets: an array has six dimensions at most, and sqlglot's time doubles with each."""

_OPENING: Final = frozenset({TokenType.L_PAREN, TokenType.L_BRACKET, TokenType.CASE})
_CLOSING: Final = frozenset({TokenType.R_PAREN, TokenType.R_BRACKET, TokenType.END})
_PREFIXES: Final = frozenset({TokenType.NOT, TokenType.DASH, TokenType.PLUS, TokenType.TILDE})
T = TypeVar("T")


def require_depth(tokens: Sequence[Token]) -> None:
    """Refuse tokens that are nested too deeply (54001)."""
    depth = prefixes = brackets = 0
    for token in tokens:
        kind = token.token_type
        if kind in _PREFIXES:
            prefixes += 1
        else:
            prefixes = 0
            if kind in _OPENING:
                depth += 1
            elif kind in _CLOSING:
                depth -= 1
            if kind == TokenType.L_BRACKET:
                brackets += 1
            elif kind == TokenType.R_BRACKET:
                brackets -= 1
        if depth + prefixes > MOST_NESTED or brackets > MOST_BRACKETS:
            raise too_complex()


def deeply(work: Callable[[], T]) -> T:
    """What `work` gives; where it needs more calls within each other than there are, it is done again where there are more.

    Raises:
        OperationalError: 54001, even that was not enough.
    """
    try:
        return work()
    except RecursionError:
        pass
    try:
        return with_room(partial(contextvars.copy_context().run, work))
    except (RecursionError, MemoryError):
        raise too_complex() from None
