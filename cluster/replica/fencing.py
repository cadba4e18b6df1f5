"""A node's part in R4's order of incarnations: it proposes nothing before the log says that its incarnation has begun.

The entry that says so (FENCE) names the incarnation before, as this node knows it from the log, and counts only where that is the newest
still (`deduplication.py`). So what an earlier incarnation of this node has on its way, to a leader or in the queue of one, can never come behind
it and be applied: its fate is settled on every node with that entry, whoever knows of the node's death or not. A node that is merely cut off
stays the newest of its id and is fenced off by nobody; only its own next start, or the committed word that it is no member, does that.

1. It is proposed by the node itself, when it is a normal member: then it holds the log up to a mark that was made for it, and knows the newest.
2. It is proposed again when the leader changes, when another newest one shows, and after a while.
3. An incarnation that was allowed to propose never begins again. One that sees itself over ends: the node was taken off the list, or another
   process has started with its id.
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
        """What is to be proposed now, so that this incarnation begins: one entry, or nothing."""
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
        """Incarnations have begun or ended, by the log that is applied here. Whether this one may propose since."""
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
