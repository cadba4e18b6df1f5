"""The time to which the input ``now``, ``today``, ``tomorrow`` and ``yesterday`` refers.

A session sets `current` while it runs. Without a session, such input is invalid.
"""

import re
from collections.abc import Callable
from contextvars import ContextVar, copy_context
from datetime import datetime
from typing import Any, Final

current: Final[ContextVar[Callable[[], datetime | None]]] = ContextVar("exdbsql_input_clock", default=lambda: None)

_WORD: Final = "(?:now|today|tomorrow|yesterday)(?![a-z])"
_OTHER_WORD: Final = "(?:[a-z][a-z/_]*+[^a-z]*+)"
_SCALAR: Final = rf"\W*+(?:\d\d?:[^a-z]*+{_OTHER_WORD}{{0,2}}?)?{_WORD}[^a-z]*+{_OTHER_WORD}{{0,4}}$"
_CONTAINER: Final = rf'\s*+(?=[\[({{])(?![\[\s]*+\{{\s*"[^"]*+"\s*:)[^a-z]*+(?>(?!{_WORD})[a-z]++[^a-z]*+)*+{_WORD}'
is_relative: Final = re.compile(rf"(?=[\Wnty]|\d\d?:)(?:{_SCALAR}|{_CONTAINER})", re.IGNORECASE | re.ASCII).match
"""Matches all input that reads the clock, including arrays, ranges and rows. It soon rejects prose and JSON objects."""


def at_time[T](moment: datetime | None, work: Callable[..., T], *arguments: Any) -> T:
    """Call `work` with a stopped clock, or with none."""
    context = copy_context()
    context.run(current.set, lambda: moment)
    return context.run(work, *arguments)
