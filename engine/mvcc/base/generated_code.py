"""Compiles generated Python source. This module contains the only `compile` whose source depends on SQL."""

import itertools
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from types import CodeType, FrameType
from typing import Any, Final

MOST_AT_ONCE: Final = 100_000
"""Source of more characters is compiled in parts (`code_parts`), so one call of `compile` takes about 0.2 s at most."""

_SOURCE_LINES: Final = "_source_lines"
_NUMBERS: Final = itertools.count(1)


def indented(lines: list[str], by: int = 1) -> list[str]:
    """Return the lines indented by `by` levels."""
    return ["    " * by + line for line in lines]


def define(name: str, lines: Sequence[str], scope: dict[str, Any]) -> Callable[..., Any]:
    """Compile the function `name` of a statement, with `scope` as its globals."""
    source, file = "\n".join(lines), f"<statement {next(_NUMBERS)}>"
    if len(source) <= MOST_AT_ONCE:
        return _function(name, _compiled(source, file), scope)
    from exdbsql.engine.mvcc.base.code_parts import define_in_parts  # Few programs need it.

    _check(source)
    most = MOST_AT_ONCE // 4  # A part also lists its variables, and is slower to compile than other source.
    function, scope[_SOURCE_LINES] = define_in_parts(name, source, scope, most, partial(_compiled, file=file))
    return function


def define_cached(name: str, lines: Sequence[str], scope: dict[str, Any]) -> Callable[..., Any]:
    """Like `define`, for source that many tables or statements share."""
    if len(source := "\n".join(lines)) > MOST_AT_ONCE:
        return define(name, lines, scope)
    function = _function(name, _cached(source, "<generated>"), scope)
    del scope[name]  # a reference cycle would keep dropped indexes alive
    function.__code__ = function.__code__.replace()  # the interpreter specializes code for one set of globals
    return function


def is_part(frame: FrameType) -> bool:
    """Whether a frame runs a part of a long function."""
    return frame.f_code.co_name in frame.f_globals.get(_SOURCE_LINES, ())


def source_line(frame: FrameType, line: int) -> int:
    """The number in the generated source of a line of a frame."""
    return int(frame.f_globals[_SOURCE_LINES][frame.f_code.co_name][line - 1]) if is_part(frame) else line


def _check(source: str) -> None:
    if not source.isascii() or "'" in source or '"' in source or "#" in source:
        raise AssertionError("generated source contains text that is not bound as a constant")


def _compiled(source: str, file: str) -> CodeType:
    _check(source)
    return compile(source, file, "exec")


_cached: Final = lru_cache(512)(_compiled)


def _function(name: str, code: CodeType, scope: dict[str, Any]) -> Callable[..., Any]:
    exec(code, scope)  # noqa: S102  # holds no user text
    function: Callable[..., Any] = scope[name]
    return function
