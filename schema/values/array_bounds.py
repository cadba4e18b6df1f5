"""Decides whether a new array may have a lower bound other than 1.

While another node may be unable to read such an array, a session sets `current`, and makes none. An operation that has a
former result without bounds keeps it, with a warning. Any other fails with 0A000. Code without a session has no
restriction.

The routines of an index have none either, so their keys reach such a node only `without_bounds`.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record


class Restriction(NamedTuple):
    """Forbids other bounds until `is_met` returns True. Messages name the `requirement`."""

    requirement: str
    is_met: Callable[[], bool]
    notice: Callable[[str], None]


current: Final[ContextVar[Restriction | None]] = ContextVar("exdbsql_array_bounds", default=None)


def with_restriction[T](restriction: Restriction | None, work: Callable[..., T], *arguments: Any) -> T:
    """Call `work` with `restriction` as the value of `current`."""
    if current.get() is restriction:
        return work(*arguments)
    token = current.set(restriction)
    try:
        return work(*arguments)
    finally:
        current.reset(token)


def require_allowed(*lower_bounds: int) -> None:
    """Raise 0A000 unless an array may get these bounds."""
    if (restriction := current.get()) and any(lower != 1 for lower in lower_bounds) and not restriction.is_met():
        message = f"an array with a lower bound other than 1 requires {restriction.requirement}"
        raise NotSupportedError(message, hint="Upgrade all nodes, and run ALTER CLUSTER UPGRADE.")


def keeps_former_result(effect: str = "") -> bool:
    """Whether the former result applies. If so, warn of its `effect`."""
    restriction = current.get()
    if restriction is None or restriction.is_met():
        return False
    if effect:
        restriction.notice(f"WARNING: the lower bound of an array stays 1 below {restriction.requirement}, so {effect}")
    return True


def zero_based(array: Array) -> Array:
    """The value of TG_ARGV, or of a catalog's vector as an ordinary array."""
    return array if keeps_former_result() else array.with_bounds(0)


def without_bounds(value: Any) -> Any:
    """A value or a tuple of values, in which all arrays have the lower bound 1."""
    if type(value) is Array:
        return Array.of_elements(without_bounds(value.elements))
    if type(value) is Record:
        return Record(without_bounds(value.values), value.shape)
    return tuple(map(without_bounds, value)) if type(value) is tuple else value
