"""The rows of replication slots, their commands, and the history that they retain.

A command names its slot by token, so a late one cannot change a newer slot of the same name.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from exdbsql.engine.history.reader import Reader
from exdbsql.engine.history.segments import Segment
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.objects.system_tables import SLOTS


class Slot(NamedTuple):
    """A row of `SLOTS`.

    Attributes:
        cluster: the cluster's ID in decimal, or "0" in a standalone database.
        node: the node that has created it.
        run: the run of that node's history that it follows, or "" if it follows the cluster's log.
        confirmed: the stream position through which its consumer has the commits.
    """

    name: str
    token: bytes
    plugin: str
    database: str
    cluster: str
    node: int
    run: str
    is_temporary: bool
    confirmed: int
    is_lost: bool

    def reader(self, database: EngineState, after: int) -> Reader:
        """A reader of the commits that the slot follows."""
        return Reader(database.history, after, cluster=int(self.cluster), run=self.run)

    def needs(self, segment: Segment) -> bool:
        """Whether the slot retains a segment."""
        is_followed = segment.run == self.run if self.run else str(segment.cluster) == self.cluster
        return is_followed and segment.stream_end(of_node=bool(self.run)) > self.confirmed

    def is_kept_by(self, database: EngineState) -> bool:
        """Whether a node retains the slot's history."""
        return not self.is_lost and (self.node == database.node_id if self.run else not database.is_site)


_TYPES: Final = list(Slot.__annotations__.values())


def all_slots(database: EngineState) -> list[Slot]:
    """The slots, by name."""
    return sorted(map(Slot._make, list(database.tables_by_id[SLOTS.id].rows_at().values())))


def find_slot(database: EngineState, name: str) -> Slot | None:
    """The slot with a name."""
    row = database.tables_by_id[SLOTS.id].newest(name)
    return None if row is None else Slot._make(row)


def needed_positions(database: EngineState) -> set[int]:
    """The stream positions after which this node needs the history for the cluster's slots."""
    return {one.confirmed for one in all_slots(database) if one.is_kept_by(database) and not one.run}


def follow_slots(database: EngineState) -> None:
    """Retain the history that the slots need, and let transactions collect events. The caller holds the commit lock."""
    database.history.followed = frozenset(
        (one.database, bool(one.run))
        for one in all_slots(database)
        if not one.is_lost and (not one.run or one.node == database.node_id)
    )
    if slots := [one for one in all_slots(database) if one.is_kept_by(database)]:
        database.history.retain(SLOTS.name, lambda segment: any(one.needs(segment) for one in slots))
    else:
        database.history.release(SLOTS.name)


def changing(database: EngineState, command: Sequence[Any], position: int | None) -> Changes:
    """The changes of a command. `position` is that of its log entry."""
    writes: dict[Any, Any] = {}
    match command:
        case ["create", *row] if list(map(type, row)) == _TYPES:
            slot = Slot._make(row)
            if find_slot(database, slot.name) is None:
                start = slot.confirmed if slot.run else database.history.log_weights.position(position or 0)
                writes[slot.name] = tuple(slot._replace(confirmed=start))
        case ["confirm" | "lose" | "drop" as action, bytes(token), int(confirmed)]:
            for slot in all_slots(database):
                if slot.token == token:
                    is_lost = slot.is_lost or (action == "lose" and confirmed == slot.confirmed)
                    changed = slot._replace(confirmed=max(slot.confirmed, confirmed), is_lost=is_lost)
                    writes[slot.name] = None if action == "drop" else tuple(changed)
        case _:
            raise ProtocolError("malformed log entry for a replication slot")
    return [(database.tables_by_id[SLOTS.id], writes)]
