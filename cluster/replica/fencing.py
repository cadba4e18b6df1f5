"""Holds back a node's proposals until the log records the start of its incarnation (exactly-once application, R4).

The FENCE entry names the previous incarnation and is valid only if that is still the newest (deduplication.py). No
delayed proposal of an earlier incarnation can be applied after it, whether or not other nodes noticed the restart. A
partition does not fence a node; only its own restart or its committed removal does.

1. The node proposes the entry once it is a normal member. Its log then includes its recovery entry, so it knows the
   newest incarnation.
2. It proposes again when the leader or the newest incarnation changes, and after a timeout.
3. An incarnation begins only once. It stops when it finds itself over, which means that the node was removed or another
   process started with its id.
"""

import msgpack

from exdbsql.cluster.core.entries import FENCE, Proposal
from exdbsql.cluster.core.phases import ENDED, LEADER, LEFT, NORMAL
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import Refused
from exdbsql.cluster.replica.deduplication import Deduplicator


class OwnIncarnation:
    """Whether this node's incarnation may propose, and what it does until then.

    Attributes:
        may_propose: the log that is applied here says so.
        is_over: it says that nothing of this incarnation counts any more.
    """

    def __init__(self, core: Core) -> None:
        self.may_propose = self.is_over = False
        self._core = core
        self._asked: tuple[int | None, int, int] | None = None
        self._again_ms = 0

    def wish(self, duplicates: Deduplicator, retry_ms: int) -> tuple[Proposal, ...]:
        """The FENCE entry to propose now, if any."""
        core = self._core
        if core.phase != NORMAL or core.id not in core.configuration.ids() or self.is_over:
            return ()
        if core.leader not in core.present and not (core.role == LEADER and core.leading.accepts()):
            return ()
        before = duplicates.newest(core.id)
        asked = (core.leader, core.term, before)
        if asked == self._asked and core.now < self._again_ms:
            return ()
        self._asked, self._again_ms = asked, core.now + retry_ms
        return (Proposal(FENCE, 0, 0, msgpack.packb(before)),)

    def look(self, duplicates: Deduplicator) -> bool:
        """Update the state from the applied log, and return whether this incarnation has just become able to propose."""
        core, before = self._core, self.may_propose
        self.may_propose = duplicates.may_propose(core.id, core.incarnation)
        self.is_over = duplicates.is_over(core.id, core.incarnation)
        if self.is_over and core.phase not in ENDED:
            self._end(taken_off=duplicates.newest(core.id) == core.incarnation)
        return self.may_propose and not before

    def _end(self, *, taken_off: bool) -> None:
        core = self._core
        if taken_off:
            core.end_membership()
            return
        text = f"another process has started as node {core.id} and has replaced this one"
        core.events.append(Refused("duplicate", text))
        core.enter(LEFT)
