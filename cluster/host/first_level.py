"""Activates a feature level that this version can write, before the node becomes ready.

A new cluster starts at the lowest level that a member has announced. Its leader proposes the entry, because all members
connect to it. Any other log below `LOWEST_LEVEL` gets that level, so that its members can still be downgraded. Every
node proposes that entry, because a leader of release 0.2.0 is content with level 1.

Such a leader may also serve a member that is too old, and the activation would stop that member. It therefore waits
while one is known. A leader of a later release serves none, so an old member that is down does not delay it.
"""

from collections.abc import Callable
from functools import partial

from exdbsql.cluster.core.entries import COMMAND
from exdbsql.cluster.features import LOWEST_LEVEL, REFUSES_OLD_PEERS, MemberLevels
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
        too_old = self._levels.below(LOWEST_LEVEL, members)
        if too_old and (status.leader is None or self._levels.lacking(REFUSES_OLD_PEERS, [status.leader])):
            return f"nodes {too_old} to be upgraded or removed: they do not support feature level {LOWEST_LEVEL}"
        is_new = not too_old and self._is_new()
        if not self._is_proposing and (status.leader == self._replica.core.id or not is_new):
            level = self._levels.lowest(members) if is_new else LOWEST_LEVEL
            self._is_proposing = True
            self._ask(partial(self._replica.submit_feature_level, level), self._settled)
        return "the feature level to be activated"

    def _is_new(self) -> bool:
        log = self._replica.core.log
        if self._replica.feature_level or log.base_index:
            return False
        return all(entry.kind != COMMAND for entry in log.entries_from(1))

    def _settled(self, outcome: object) -> None:
        del outcome
        self._is_proposing = False
