"""Removes long-lived acyclic containers from Python's cyclic garbage collector.

The collector untracks tuples of plain values, but no dict, no named tuple and no tuple that contains a Decimal. A full
collection visits every tracked object, which pauses the process for 100 ms with half a million objects. It also visits
each entry of a tracked dict.

The dicts of tables and indexes are therefore untracked once, and rows before they are stored.
:mod:`exdbsql.engine.mvcc.base.sharing` untracks their numerics, UUIDs and documents.

Untracking is safe for any container. The collector treats an untracked object as reachable, so at worst a cycle leaks.
"""

import ctypes
import gc
from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import chain, islice
from typing import Any, Final

BULK: Final = 64
"""One collection of the youngest generation untracks so many rows in 2 to 12 µs. Untracking one row takes 0.13 µs."""

MANY: Final = 500
"""A table untracks a smaller batch of rows itself. The collector has already seen most rows of a larger one."""

_SAMPLED_ROWS: Final = 8
_SAMPLE_EVERY: Final = 61

_is_tracked: Final = getattr(gc, "is_tracked", None)
"""Not in other implementations of Python, where `untrack` does nothing."""


def _find(*, converts: bool) -> Callable[[Any], None]:
    try:
        found = ctypes.pythonapi["PyObject_GC_UnTrack"]
    except AttributeError:  # another implementation of Python, with another collector
        return lambda container: None
    if converts:
        found.argtypes = (ctypes.py_object,)
    found.restype = None
    return found


untrack: Final = _find(converts=True)
"""Untrack one container. It may be untracked already. Another value, such as an int, can crash the process."""


def untrack_source(variable: str, scope: dict[str, Any]) -> str:
    """Source that untracks a variable of generated code with the globals `scope`, for one thread at a time.

    It reuses one ctypes argument, which is faster than a conversion and keeps the last container alive.
    """
    scope.update(untrack=_find(converts=False), untracked=ctypes.py_object())
    return f"untracked.value = {variable}; untrack(untracked)"


def untrack_each(containers: Iterable[Any]) -> None:
    """Untrack several values, which need not all be containers."""
    deque(map(untrack, filter(_is_tracked, containers)), 0)  # The test costs a third as much as the call.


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


def untrack_rows(rows: Collection[Any]) -> None:
    """Untrack rows by the cheapest method for their number. The caller must hold no lock."""
    if len(rows) < BULK or gc.get_count()[1] > gc.get_threshold()[1]:
        untrack_each(rows)
    elif gc.isenabled():
        gc.collect(0)
        # The collector keeps a row with an untracked object. A new object is left to `Sharing`, with its row.
        kept = list(filter(gc.is_tracked, islice(rows, 0, None, len(rows) // _SAMPLED_ROWS)))
        if kept and not any(map(gc.is_tracked, chain(*kept))):
            untrack_each(rows)
