"""Removes long-lived acyclic containers from Python's cyclic garbage collector.

The collector untracks tuples of plain values, but not named tuples or tuples that contain a dict. A full collection
visits every tracked object, which pauses the process for 100 ms with half a million objects.

Untracking is safe for any value. The collector treats an untracked object as reachable, so at worst a cycle leaks.
"""

import ctypes
import gc
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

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
"""Take one container away from the collector's sight; nothing happens where it is not in it."""


def untrack_source(variable: str, scope: dict[str, Any]) -> str:
    """Source that untracks a variable of generated code with the globals `scope`, for one thread at a time.

    It reuses one ctypes argument, which is faster than a conversion and keeps the last container alive.
    """
    scope.update(untrack=_find(converts=False), untracked=ctypes.py_object())
    return f"untracked.value = {variable}; untrack(untracked)"


def untrack_each(containers: Iterable[Any]) -> None:
    """Untrack several values, which need not all be containers."""
    deque(map(untrack, filter(_is_tracked, containers)), 0)  # to ask takes a third of the time that to untrack takes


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
