"""Activates the first feature level of a log, before any node of the cluster becomes ready.

A new cluster starts at the lowest level that a member has announced. It does not wait for members that
have not connected; the handshake refuses them if they turn out to be older. A log that already has commands gets the
lowest level, so that its members can still be downgraded.

The leader proposes the entry, because all members connect to it. A leader of level 1 does not, so each node of this
version then proposes it.
"""

from collections.abc import Callable
from functools import partial

from exdbsql.cluster.core.entries import COMMAND
from exdbsql.cluster.features import LOWEST_LEVEL, MemberLevels
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.replica.status import ReplicaStatus

Ask = Callable[[Callable[[], int], Callable[[object], None]], None]


class FirstLevel:
    """One incarnation's part in the activation. `ask` proposes an entry."""

    def __init__(self, replica: Replica, levels: MemberLevels, ask: Ask) -> None:
        self._replica = replica
        self._levels = levels
        self._ask = ask
        self._is_proposing = False

    def awaited(self, status: ReplicaStatus) -> str:
        """Propose the level if that is this node's task. Return what a synchronised node waits for, or ""."""
        if self._replica.feature_level >= LOWEST_LEVEL:
            return ""
        members = [member.node_id for member in status.members]
        if too_old := self._levels.below(LOWEST_LEVEL, members):
            return f"nodes {too_old} to be upgraded or removed: they do not support feature level {LOWEST_LEVEL}"
        passive = self._levels.below(LOWEST_LEVEL + 1, members)
        if not self._is_proposing and (status.leader == self._replica.core.id or status.leader in passive):
            level = self._levels.lowest(members) if self._is_new() else LOWEST_LEVEL
            self._is_proposing = True
            self._ask(partial(self._replica.submit_feature_level, level), self._settled)
        return "the feature level to be activated"

    def _is_new(self) -> bool:
        log = self._replica.core.log
        return log.base_index == 0 and all(entry.kind != COMMAND for entry in log.entries_from(1))

    def _settled(self, outcome: object) -> None:
        del outcome
        self._is_proposing = False
