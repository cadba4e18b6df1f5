"""Keeps received rows out of the cyclic garbage collector (:mod:`exdbsql.schema.base.gc_untracking`)."""

import gc
from collections.abc import Sequence
from typing import Any, Final

from exdbsql.schema.base.gc_untracking import untrack_each

_is_tracked: Final = getattr(gc, "is_tracked", None)
_SAMPLE_EVERY: Final = 61


def untrack_nested(values: Sequence[Any]) -> None:
    """Untrack rows or keys with all that they contain, if a sample shows that the collector would not do so."""
    sample = [part for value in values[::_SAMPLE_EVERY] for part in (value if type(value) is tuple else (value,))]
    if _is_tracked is None or not any(map(_is_tracked, sample)):
        return
    found = [part for value in values for part in (value if type(value) is tuple else (value,)) if _is_tracked(part)]
    untrack_each(values)
    while found:
        untrack_each(found)
        found = [part for part in gc.get_referents(*found) if type(part) in (tuple, list, dict) and _is_tracked(part)]
