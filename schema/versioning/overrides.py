"""Lets one package replace functions of the front end and the library for the duration of a call.

:mod:`exdbsql.engine.upgrade` uses this to apply logged DDL as the version that wrote it did. All other code implements
the current behaviour only. There are two kinds of replaceable functions: those that are marked `overridable`, and those
that generated code calls. A cache of their results needs `active_overrides()` in its key.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from functools import cache, wraps
from types import FunctionType
from typing import Any, Final

from exdbsql.schema.errors import Error
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

_FUNCTIONS: Final = (FunctionType, type(cache(id)))


@lazy_dataclass(frozen=True, eq=False)
class Overrides:
    """The replacement of each function. `fallback` applies to a stored definition that does not bind with these."""

    functions: Mapping[Callable[..., Any], Callable[..., Any]]
    fallback: Overrides | None = None


_active: Final[ContextVar[Overrides | None]] = ContextVar("overrides", default=None)
_fallback: Overrides | None = None

active_overrides: Final = _active.get


def overridable[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Mark a function that `Overrides` can replace."""

    @wraps(function)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        active = _active.get()
        chosen = function if active is None else active.functions.get(call, function)
        result: T = chosen(*arguments, **options)
        return result

    return call


def has_current_rules() -> bool:
    """Whether no overrides are active. Overrides, even empty ones, also accept all DDL that earlier versions did."""
    return _active.get() is None


@cache
def _without_replacements(fallback: Overrides | None) -> Overrides:
    return Overrides({}, fallback)


def former_rules() -> AbstractContextManager[None]:
    """Make `has_current_rules` false, and replace no further function."""
    return overriding(_active.get() or _without_replacements(_fallback))


def with_overrides(scope: dict[str, Any]) -> dict[str, Any]:
    """The globals of generated code, with the replacements that are active."""
    active = _active.get()
    if active is None:
        return scope
    return {name: active.functions.get(one, one) if isinstance(one, _FUNCTIONS) else one for name, one in scope.items()}


@contextmanager
def overriding(overrides: Overrides | None) -> Iterator[None]:
    """Activate `overrides`. None selects the current behaviour."""
    token = _active.set(overrides)
    try:
        yield
    finally:
        _active.reset(token)


def register_fallback(overrides: Overrides) -> None:
    """Set the overrides for stored definitions that do not bind with the current behaviour."""
    global _fallback
    _fallback = overrides


def fallbacks() -> Iterator[Overrides]:
    """The other overrides with which a stored definition may have been written, newest first."""
    active = _active.get()
    fallback = _without_replacements(_fallback) if active is None else active.fallback
    while fallback is not None:
        yield fallback
        fallback = fallback.fallback


def bind_stored[T](bind: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call `bind` for a stored definition. If it fails, try each fallback, and then raise the first error."""
    try:
        return bind(*arguments, **options)
    except Error:
        for fallback in fallbacks():
            with overriding(fallback), suppress(Error):
                return bind(*arguments, **options)
        raise
