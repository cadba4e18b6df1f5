"""The text[] paths of ``#>``, ``#-``, ``jsonb_set`` and others. A step is an object's key or an array's index."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from exdbsql.schema.errors import subscript_error
from exdbsql.schema.values.array import Array
from exdbsql.schema.versioning.overrides import overridable

_INDEX: Final = re.compile(r"\s*([+-]?)0*([0-9]{1,10})", re.ASCII)


def array_index(step: str) -> int | None:
    """The index that a step names, or None if the step is not a 32-bit integer."""
    found = _INDEX.fullmatch(step)
    return index if found and -(2**31) <= (index := int(found[1] + found[2])) < 2**31 else None


@overridable
def index_to_read(step: str) -> int | None:
    """`array_index` for the functions that extract a value."""
    return array_index(step)


@overridable
def steps(path: Sequence[str | None]) -> Iterable[str | None]:
    """The steps of a path to read, which may have any number of dimensions."""
    return path.flat() if isinstance(path, Array) else path


@overridable
def require_one_dimension(path: Sequence[str | None]) -> None:
    """Raise 2202E for a multidimensional array."""
    if path and isinstance(path[0], Array):
        raise subscript_error("wrong number of array subscripts")
