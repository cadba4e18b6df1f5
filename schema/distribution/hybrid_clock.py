"""Dot counters as a hybrid logical clock (R10 in docs/internals/consensus.md).

Each origin normally counts its changes of a table from 1. A counter from `FIRST_TIMESTAMP` on is a *timestamp*, in
microseconds since 1970. Once a node has seen a timestamp in a table, each of its new counters there exceeds all that it
has seen, from any origin. A change that replaces a timestamp therefore has a greater one, whatever the clocks say.
"""

import time
from typing import Final

FIRST_TIMESTAMP: Final = 1 << 48
"""A time in 1978, which counting from 1 does not reach."""

TOLERANCE_US: Final = 60_000_000
"""How far the clock of a confined site may be ahead."""
_FOLLOWING_CHANGES: Final = 1_000_000


def wall_clock_us() -> int:
    """Return the microseconds since 1970."""
    return time.time_ns() // 1000


def is_timestamp(counter: int) -> bool:
    """Whether a counter can be compared with those of other origins."""
    return counter >= FIRST_TIMESTAMP


def next_counter(own: int, highest: int, time_us: int | None) -> int:
    """Return the counter of a new dot.

    Args:
        own: the last counter of its origin.
        highest: the highest counter that the node has seen in the table.
        time_us: unless None, the result is a timestamp, and not earlier than this.
    """
    if time_us is not None:
        return max(time_us, highest + 1, FIRST_TIMESTAMP)
    return (highest if is_timestamp(highest) else own) + 1


def latest_plausible(time_us: int, highest: int) -> int:
    """Return the highest counter that a voter accepts from a confined site. `highest` is that of the other nodes.

    A counter beyond twice the tolerance comes from the clock of a trusted node, and the site has to follow it.
    """
    time_us = max(time_us, FIRST_TIMESTAMP)
    return highest + _FOLLOWING_CHANGES if highest > time_us + 2 * TOLERANCE_US else time_us + TOLERANCE_US
