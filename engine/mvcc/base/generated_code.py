"""Compiles generated Python source. This module contains the only `exec` whose source depends on SQL."""

import itertools
from collections.abc import Callable, Sequence
from functools import lru_cache
from types import CodeType
from typing import Any, Final

_NUMBERS: Final = itertools.count(1)


def indented(lines: list[str], by: int = 1) -> list[str]:
    """Return the lines indented by `by` levels."""
    return ["    " * by + line for line in lines]


def define(name: str, lines: Sequence[str], scope: dict[str, Any]) -> Callable[..., Any]:
    """Compile the function `name` of a statement, with `scope` as its globals."""
    return _function(name, _compiled("\n".join(lines), f"<statement {next(_NUMBERS)}>"), scope)


def define_cached(name: str, lines: Sequence[str], scope: dict[str, Any]) -> Callable[..., Any]:
    """Like `define`, for source that many tables or statements share."""
    function = _function(name, _cached("\n".join(lines), "<generated>"), scope)
    del scope[name]  # a reference cycle would keep dropped indexes alive
    function.__code__ = function.__code__.replace()  # the interpreter specializes code for one set of globals
    return function


def _compiled(source: str, file: str) -> CodeType:
    if not source.isascii() or "'" in source or '"' in source or "#" in source:
        raise AssertionError("generated source contains text that is not bound as a constant")
    return compile(source, file, "exec")


_cached: Final = lru_cache(512)(_compiled)


def _function(name: str, code: CodeType, scope: dict[str, Any]) -> Callable[..., Any]:
    exec(code, scope)  # noqa: S102  # holds no user text
    function: Callable[..., Any] = scope[name]
    return function
