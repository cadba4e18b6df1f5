"""Activates a feature level that this version can write, before the node becomes ready.

The leader proposes the entry, because all members connect to it. A new cluster starts at the lowest level that a member
has announced. An older log gets `LOWEST_LEVEL`, and needs no absent member for that.

A leader of the previous release would go on writing the older forms. A node therefore stops if an older log still has
a running voter of that release.
"""

from collections.abc import Callable
from functools import partial

from exdbsql.cluster.core.entries import COMMAND
from exdbsql.cluster.features import LOWEST_LEVEL, PREVIOUS_RELEASE, SUPPORTED_LEVEL, MemberLevels
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.schema.errors import ProtocolError

Ask = Callable[[Callable[[], int], Callable[[object], None]], None]


class FirstLevel:
    """One incarnation's part in the activation. `ask` proposes an entry."""

    def __init__(self, replica: Replica, levels: MemberLevels, ask: Ask) -> None:
        self._replica = replica
        self._levels = levels
        self._ask = ask
        self._is_proposing = False

    def awaited(self, status: ReplicaStatus) -> str:
        """Propose the level if that is this node's task. Return what a synchronised node waits for, or "".

        Raises:
            ProtocolError: the node must stop.
        """
        if self._replica.feature_level >= LOWEST_LEVEL:
            return ""
        if self._replica.logged_level < LOWEST_LEVEL:
            self._propose(status)
        return "the feature level to be activated"

    def _propose(self, status: ReplicaStatus) -> None:
        outdated = {member.node_id for member in status.members if self._levels.is_outdated(member.node_id)}
        is_new = self._is_new()
        if not is_new and (voters := (outdated & status.present) - status.learners):
            raise ProtocolError(
                f"node {min(voters)} runs {PREVIOUS_RELEASE} at feature level {self._replica.feature_level}, "
                f"but a rolling upgrade needs level {LOWEST_LEVEL}",
                hint=f"Start this node with {PREVIOUS_RELEASE} again, and run ALTER CLUSTER UPGRADE before you upgrade "
                "it. Alternatively, stop all voters of a durable cluster, and start them with this version.",
            )
        if not self._is_proposing and status.leader == self._replica.core.id:
            level = SUPPORTED_LEVEL if is_new and not outdated else LOWEST_LEVEL
            self._is_proposing = True
            self._ask(partial(self._replica.submit_feature_level, level), self._settled)

    def _is_new(self) -> bool:
        """Whether the log has had no command. A snapshot may already have replaced its first entries."""
        replica = self._replica
        if replica.feature_level or replica.applier.duplicates.has_outcomes:
            return False
        return all(entry.kind != COMMAND for entry in replica.core.log.entries_from(1))

    def _settled(self, outcome: object) -> None:
        del outcome
        self._is_proposing = False
