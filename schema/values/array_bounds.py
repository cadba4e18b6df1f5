"""Decides whether a new array may have a lower bound other than 1.

A node of feature level 4 cannot read such an array. Below level 5, a session therefore sets `current`, and makes none.
What level 4 refuses fails with 0A000. What it accepts keeps its result, with a warning. A start-up schema also keeps
those results, because it runs before the level is known. Code without a session has no restriction.

The routines of an index have none either, so their keys reach such a node only `without_bounds`.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, TypeVar

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record
from exdbsql.schema.versioning.overrides import overridable

T = TypeVar("T")


class Restriction(NamedTuple):
    """The state of a session that began below level 5, or that runs a start-up schema."""

    has_level_5: Callable[[], bool]
    is_startup: bool
    notice: Callable[[str], None]


current: Final[ContextVar[Restriction | None]] = ContextVar("exdbsql_array_bounds", default=None)


def with_restriction(restriction: Restriction | None, work: Callable[..., T], *arguments: Any) -> T:
    """Call `work` with `restriction` as the value of `current`."""
    if current.get() is restriction:
        return work(*arguments)
    token = current.set(restriction)
    try:
        return work(*arguments)
    finally:
        current.reset(token)


@overridable
def are_allowed() -> bool:
    """Whether an array may get a lower bound other than 1."""
    restriction = current.get()
    return restriction is None or restriction.has_level_5()


def require_allowed(*lower_bounds: int) -> None:
    """Raise 0A000 unless an array may get these bounds."""
    if any(lower != 1 for lower in lower_bounds) and not are_allowed():
        message = "an array with a lower bound other than 1 requires feature level 5"
        raise NotSupportedError(message, hint="Upgrade all nodes, and run ALTER CLUSTER UPGRADE.")


def keeps_former_result(effect: str = "") -> bool:
    """Whether the result of level 4 applies. If so, warn of its `effect`."""
    restriction = current.get()
    if restriction is None or (restriction.has_level_5() and not restriction.is_startup):
        return False
    if effect:
        place = "in a start-up schema" if restriction.is_startup else "below feature level 5"
        restriction.notice(f"WARNING: the lower bound of an array stays 1 {place}, so {effect}")
    return True


def zero_based(array: Array) -> Array:
    """The value of TG_ARGV, or of a catalog's vector as an ordinary array."""
    return array if keeps_former_result() or not are_allowed() else array.with_bounds(0)


def without_bounds(value: Any) -> Any:
    """A value or a tuple of values, in which all arrays have the lower bound 1."""
    if type(value) is Array:
        return Array.of_elements(without_bounds(value.elements))
    if type(value) is Record:
        return Record(without_bounds(value.values), value.shape)
    return tuple(map(without_bounds, value)) if type(value) is tuple else value
