"""A quicker `dataclasses.replace`. The standard one inspects every field at each call, and DDL copies many definitions."""

from dataclasses import fields
from functools import cache
from operator import attrgetter
from typing import TYPE_CHECKING, Any

__all__ = ["replace"]

if TYPE_CHECKING:
    from dataclasses import replace
else:

    def replace(original: Any, /, **changes: Any) -> Any:
        """A copy of a dataclass instance with other values for some fields."""
        names, values = _fields_of(type(original))
        return type(original)(**dict(zip(names, values(original), strict=False), **changes))


@cache
def _fields_of(kind: type) -> tuple[list[str], Any]:
    names = [field.name for field in fields(kind) if field.init]
    return names, attrgetter(*names, "__class__")  # With a single name, the getter would not return a tuple.
