"""The states of a node's health. docs/reference/faults.md describes them."""

from typing import Final

HEALTHY: Final = "healthy"
FULL: Final = "full"
SLOW: Final = "slow"
CATCHING_UP: Final = "catching up"
DAMAGED: Final = "damaged"
STALLED: Final = "stalled"

STATES: Final = (HEALTHY, FULL, SLOW, CATCHING_UP, DAMAGED, STALLED)
"""From best to worst."""

KEEPING_UP: Final = frozenset({HEALTHY, FULL})
"""A node in these states delays no other. A full one needs its locks for DROP and TRUNCATE."""
