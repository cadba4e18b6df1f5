"""Submits the commands for replication slots, drops abandoned temporary slots, and invalidates those without history.

A node does that for its own slots, and the leader for those of the cluster.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.system.commands import SLOT
from exdbsql.engine.txn.system.slots import Slot, all_slots, follow_slots
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.supervisor import Task

if TYPE_CHECKING:
    from exdbsql.replication.replicator import Replication

PATIENCE_S = 60.0
"""How long the leader waits for a copy of missing history, or for the node of a temporary slot."""
_POLL_S: Final = 0.5


class SlotKeeper:
    """Maintains the slots for one node. Its thread runs only while there are slots.

    Attributes:
        live: the tokens of the temporary slots of this process's sessions.
        flush: waits until the commands of a standalone database are on disk.
    """

    def __init__(
        self,
        engine: Engine,
        replication: Replication | None,
        submit: Callable[..., None],
        can_submit: Callable[[], bool],
    ) -> None:
        self.live: set[bytes] = set()
        self.flush: Callable[[], object] = bool
        self._engine, self._replication, self._submit, self.can_submit = engine, replication, submit, can_submit
        self._since: dict[object, float] = {}
        self.task = Task("replication-slots", self._poll, engine.supervisor)
        with engine.commit_lock:
            engine.is_site = replication is not None and replication.hub_only
            follow_slots(engine)

    @property
    def cluster(self) -> str:
        """`Slot.cluster` for this database."""
        return str(0 if self._replication is None else self._replication.node.status().cluster)

    def submit(self, *command: Any) -> None:
        """Apply a command on all nodes."""
        self._submit(SLOT, list(command))
        self.flush()
        self.task.start(_POLL_S)

    def change(self, action: str, slot: Slot) -> None:
        """Submit "confirm", "lose" or "drop"."""
        self.submit(action, slot.token, slot.confirmed)

    def status(self, slot: Slot) -> str | None:
        """``wal_status``. "unreserved" means that only other nodes may have the history. None: this one keeps none."""
        if slot.is_lost or slot.cluster != self.cluster:
            return "lost"
        if not slot.is_kept_by(self._engine):
            return None
        return "reserved" if self._gap(slot) is None else "lost" if slot.run else "unreserved"

    def _gap(self, slot: Slot) -> int | None:
        return slot.reader(self._engine, slot.confirmed).first_gap()

    def _poll(self) -> float | None:
        before, self._since, now = self._since, {}, monotonic()

        def has_lasted(*fact: object) -> bool:
            return now - self._since.setdefault(fact, before.get(fact, now)) >= PATIENCE_S

        slots, own = all_slots(self._engine), self._engine.node_id
        with suppress(Error):  # The next poll tries again.
            for slot in slots if self.can_submit() else ():
                cluster = None if self._replication is None else self._replication.node.status()
                leads = cluster is None or cluster.leader == own
                if slot.node == own or cluster is None:
                    is_abandoned = slot.token not in self.live
                else:
                    is_abandoned = leads and slot.node not in cluster.awaited and has_lasted(slot.node)
                status = None if slot.is_lost else self.status(slot)
                if slot.is_temporary and is_abandoned:
                    self.change("drop", slot)
                elif status == "lost" or (status == "unreserved" and leads and has_lasted(slot)):
                    self.change("lose", slot)
        return _POLL_S if slots else None
