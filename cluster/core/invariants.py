"""Invariants of the core, checked after every turn in the simulator and on nodes with ``is_debug``.

1. Applied entries are committed, committed entries are in the log, and no entry has a later term than the node.
2. A leader is a normal member and its own leader. No follower's match index exceeds the leader's log.
3. Configurations are in log order. Consecutive ones share a member list (R7), except after forced recovery (R8).
4. Committed recovery entries and configurations have taken effect.
5. A durable node applies only entries that are on its disk, because the database logs node-local writes after them.
"""

from itertools import pairwise
from typing import TYPE_CHECKING

from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.phases import LEADER, LEFT, NORMAL
from exdbsql.schema.errors import InternalError

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


def check(core: Core) -> None:
    """Raise InternalError naming a violated invariant. It runs after every turn, so it must be cheap."""
    log = core.log
    last, applied = log.last_index, core.applied
    if not log.base_index <= applied <= core.commit <= last:
        raise _broken(core, "applied, committed and last entry")
    if core.stable > last:
        raise _broken(core, "what is saved is in the log")
    if applied > core.stable and core.config.durable and core.phase != LEFT:
        raise _broken(core, "what is applied is saved")
    if log.last_term > core.term:
        raise _broken(core, "the newest entry's term")
    if core.role == LEADER:
        if core.phase != NORMAL or core.leader != core.id:
            raise _broken(core, "a leader follows itself")
        for progress in core.leading.progress.values():
            if progress.match > last:
                raise _broken(core, "what followers hold")
    configurations = core.configurations
    if configurations[-1].log_index > last:
        raise _broken(core, "the order of the lists")
    if len(configurations) > 1:
        for before, after in pairwise(configurations):
            if before.log_index > after.log_index:
                raise _broken(core, "the order of the lists")
            if not _are_neighbours(before, after):
                raise _broken(core, "neighbouring lists (R7)")
    if core.special:
        if core.special != sorted(core.special):
            raise _broken(core, "the order of marks")
        if core.commit >= core.special[0]:
            raise _broken(core, "marks take effect when they are committed")


def _are_neighbours(before: Configuration, after: Configuration) -> bool:
    theirs = after.members, after.outgoing
    if before.members in theirs or (before.outgoing is not None and before.outgoing in theirs):
        return True
    forced = not after.is_joint and len(after.members) == 1
    return forced or not before.members


def _broken(core: Core, what: str) -> InternalError:
    return InternalError(
        f"node {core.id} is broken: {what}",
        detail=f"log {core.log.base_index} to {core.log.last_index}, commit {core.commit}, applied {core.applied},"
        f" stable {core.stable}, term {core.term}, {core.phase} {core.role}, lists {core.configurations}",
    )
