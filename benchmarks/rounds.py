"""The length of a measurement."""

import time
from collections.abc import Iterator

ROUND_S = 5
"""Shorter rounds miss periodic work, such as checkpoints and garbage collections."""


def turns(at_least: int, seconds: float) -> Iterator[int]:
    """Count from 0 until both the number and the time are reached."""
    turn, end = 0, time.monotonic() + seconds
    while turn < at_least or time.monotonic() < end:
        yield turn
        turn += 1
