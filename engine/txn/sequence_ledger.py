"""The replicated record of the ranges that nodes hold of a sequence. `exdbsql.replication.ranges` maintains it."""

from collections.abc import Mapping
from typing import Any, NamedTuple

Interval = tuple[int, int]
"""The lowest and the highest value of a range."""


class Holding(NamedTuple):
    """The outcome of a node's latest request.

    Attributes:
        serial: the number of the request.
        intervals: the ranges that the node may still use, including their used parts.
        granted: the range that the request has added. It may be empty.
        used: the values that a confined site has taken or skipped since the latest reset.
    """

    serial: int = 0
    intervals: tuple[Interval, ...] = ()
    granted: range = range(0)
    used: int = 0


class Ledger(NamedTuple):
    """The ranges of one sequence. A *reset* is the creation of the sequence, a setval or a RESTART.

    Attributes:
        cluster: the ID of the cluster that handled the latest request, or 0.
        resets: the number of resets.
        reset_by: the node that made the latest reset, or -1 if it could not go back to the new value.
        reset_to: the next value according to that reset.
        is_owed: whether that node has yet to get the first range after the reset.
        free: values before the sequence's position that no other node holds.
        holdings: by node ID.
    """

    cluster: int = 0
    resets: int = 0
    reset_by: int = 0
    reset_to: int = 0
    is_owed: bool = True
    free: range = range(0)
    holdings: Mapping[int, Holding] = {}

    def to_wire(self) -> list[Any]:
        """The form in a snapshot."""
        holdings = [
            [node_id, one.serial, one.intervals, range_to_wire(one.granted), *([one.used] if one.used else [])]
            for node_id, one in sorted(self.holdings.items())
        ]
        return [*self[:-2], range_to_wire(self.free), holdings]


def ledger_from_wire(wire: list[Any]) -> Ledger:
    """The inverse of `Ledger.to_wire`."""
    cluster, resets, reset_by, reset_to, is_owed, free, held = wire
    holdings = {
        node_id: Holding(serial, tuple((low, high) for low, high in intervals), range(*granted), *used)
        for node_id, serial, intervals, granted, *used in held
    }
    return Ledger(cluster, resets, reset_by, reset_to, is_owed, range(*free), holdings)


def range_to_wire(values: range) -> list[int]:
    """The arguments of `range`."""
    return [values.start, values.stop, values.step]
