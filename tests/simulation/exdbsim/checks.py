"""What must hold at every step, checked from outside with knowledge of all nodes.

1. At most one leader per term (of a cluster).
2. Logs match: an entry of one index and term is the same everywhere, and follows the same entry.
3. Nothing committed is lost: whoever leads holds it; at one index only one entry is ever committed (and the core
   asserts that it never truncates what it knows to be committed; nobody may halt).
4. Equal state at equal position; equal verdicts (the digest covers them).
5. Entries are applied once (the model asserts it), and what a writer was told is what the log says; what a node says of a
   transaction that somebody has given up, or whose node has died over it, is so, and stays so: what one node says to be void takes
   effect nowhere. At rest every node knows what became of those whose node has started again or is no member.
6. A cluster is founded anew only where nobody holds state.
7. Nobody is fenced off while it lives, but by an operator's word (R4).
8. A forced recovery goes on from what its node held as committed, under another id.
9. A durable node applies what its disk has, and begins with what was committed, not more.
10. There is one cluster at a time: where another one begins, nobody holds state as a member of an earlier one, and none of these
    goes on; but for an operator's word, and for nodes that have left and forgotten that (`Excused`).

Everything is recorded by cluster id, because founding anew begins another history.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import msgpack

from exdbsql.cluster.core.entries import CONFIG, Entry
from exdbsql.cluster.core.message_codec import configuration_from_wire
from exdbsql.cluster.core.phases import HALTED, IN_CLUSTER, LEFT
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import Founded, Left, PhaseChanged, Ready, Refused
from exdbsql.cluster.state_machine import Origin

if TYPE_CHECKING:
    from exdbsim.node import SimNode


class Violation(AssertionError):
    """Something that must hold does not."""


class Excused(Exception):
    """What came about may come about, as docs/internals/consensus.md says ("What is not proved"); what follows from it is not judged."""


class Checks:
    """The memory of one simulation."""

    def __init__(self) -> None:
        self.leaders: dict[tuple[int, int], int] = {}
        self.entries: dict[tuple[int, int, int], tuple[Entry, int]] = {}
        self.committed: dict[tuple[int, int], Entry] = {}
        self.last_committed: dict[tuple[int, int], int] = {}
        """(Cluster, term) -> the last index that was committed in this term."""
        self.states: dict[tuple[int, int], int] = {}
        self.verdicts: dict[tuple[int, Origin], bool] = {}
        """(Cluster, origin) -> whether it took effect: a forced recovery may judge anew what it was not sure of."""
        self.told: dict[Origin, bool] = {}
        self.never: set[Origin] = set()
        self.given_up: list[Origin] = []
        """Whose outcome nobody knew when their writers timed out, or when their nodes died."""
        self.left_open: set[tuple[int, Origin]] = set()
        """(Cluster, origin): what incarnations that had begun had under way when they ended."""
        self._void: set[tuple[int, Origin]] = set()
        self._forced: set[int] = set()
        self._members: dict[int, frozenset[int]] = {}
        """Of each cluster, by the newest of its lists that is committed."""
        self._newest: dict[int, int] = {}
        """Of each cluster, the last index that is committed."""
        self._succession: list[int] = []
        """The clusters that have committed something, in this order."""
        self._told_of = 0
        self._off: set[int] = set()
        """Nodes that have left a cluster, or were taken off its list, and have heard of it."""

    def watch(self, node: SimNode) -> None:
        """Look over the core's shoulder where it appends and where it begins to lead."""
        core = node.replica.core
        append, commit_to, start = core.append, core.commit_to, core.leading.start

        pending = node.unseen
        pending.clear()

        def checked_append(entry: Entry) -> None:
            previous = core.log.last_term
            append(entry)
            index = core.log.last_index
            pending.append(lambda: self.appended(core, index, entry, previous))

        def checked_commit(index: int) -> None:
            before = core.commit
            commit_to(index)
            if core.commit > before:
                entries = [core.log.entry(i) for i in range(before + 1, core.commit + 1)]
                place = core.cluster, core.term
                pending.append(lambda: self.commits(node, place, before, entries))

        def checked_start() -> None:
            term, base, log = core.term, core.log.base_index, core.log.entries_from(1)
            pending.append(lambda: self.elected(node, core.cluster, term, base, log))
            start()

        core.append = checked_append  # type: ignore[method-assign]
        core.commit_to = checked_commit  # type: ignore[method-assign]
        core.leading.start = checked_start  # type: ignore[method-assign]

    def started(self, node: SimNode) -> None:
        """Check 9, after a start. (What was applied then is looked at with the first turn.)"""
        core = node.replica.core
        for index in range(core.log.base_index + 1, core.commit + 1):
            if self.committed.get((core.cluster, index)) != core.log.entry(index):
                raise Violation(f"node {node.id} begins with entry {index} as committed, which never was")

    def applied_behind(self, node: SimNode, saved: int) -> None:
        """Check 9, after each turn."""
        for index, _, _ in node.machine.calls:
            if index > saved and node.replica.core.phase != LEFT:
                raise Violation(f"node {node.id} has applied entry {index}, and its disk ends with {saved}")

    def appended(self, core: Core, index: int, entry: Entry, previous: int) -> None:
        """Check 2."""
        known = self.entries.setdefault((core.cluster, index, entry.term), (entry, previous))
        if known[0] != entry or known[1] != previous:
            raise Violation(f"logs do not match at {index}, term {entry.term}: {known} and {(entry, previous)}")

    def elected(self, node: SimNode, cluster: int, term: int, base: int, log: Sequence[Entry]) -> None:
        """Checks 1 and 3."""
        first = self.leaders.setdefault((cluster, term), node.incarnation)
        if first != node.incarnation:
            raise Violation(f"two leaders in term {term}: node {node.id} is the second")
        # One that wins late, when the voters have gone on to a later term, need not know of that.
        last = max((i for (c, t), i in self.last_committed.items() if c == cluster and t < term), default=0)
        if last > base and log[last - base - 1 : last - base] != (self.committed[cluster, last],):
            raise Violation(f"the leader of term {term}, node {node.id}, lacks the committed entry {last}")

    def stepped(self, node: SimNode, ready: Ready, world: list[SimNode]) -> None:
        """After each turn of a node. (A turn that a crash undoes, before anything was saved or sent, never was.)"""
        core = node.replica.core
        for check in node.unseen:
            check()
        node.unseen.clear()
        if self._told_of < len(self._succession):
            self._begins(self._succession[-1], self._succession[:-1], world)
        if node.machine.calls:
            self._applied(node, core.cluster)
        for event in ready.events:
            if isinstance(event, Left):
                self._off.add(node.id)
            if isinstance(event, PhaseChanged) and event.phase == HALTED:
                raise Violation(f"node {node.id} halted: {ready.events}")
            if isinstance(event, Refused) and event.reason == "duplicate":
                raise Violation(f"node {node.id} was fenced off while it lives: {event.text}")
            if isinstance(event, Founded) and event.anew and event.cluster not in self._forced:
                self._founded_anew(event.cluster, world)

    def commits(self, node: SimNode, place: tuple[int, int], before: int, entries: Sequence[Entry]) -> None:
        """Check 3: only one entry is ever committed at one index. `place`: the node's cluster and term."""
        cluster = place[0]
        for index, entry in enumerate(entries, before + 1):
            first = self.committed.setdefault((cluster, index), entry)
            if first != entry:
                raise Violation(f"two entries committed at {index}: {first} and {entry} (node {node.id})")
            if entry.kind == CONFIG and index > self._newest.get(cluster, 0):
                self._members[cluster] = configuration_from_wire(msgpack.unpackb(entry.data)).ids()
        last = before + len(entries)
        self.last_committed[place] = max(self.last_committed.get(place, 0), last)
        if last > self._newest.get(cluster, 0):
            self._newest[cluster] = last
            self._goes_on(cluster)

    def _goes_on(self, cluster: int) -> None:
        """Check 10: something new is committed."""
        if cluster not in self._succession:
            self._succession.append(cluster)
        elif cluster != self._succession[-1] and not self._forced:
            raise Violation(f"cluster {cluster:016x} goes on beside a later one, {self._succession[-1]:016x}")

    def _begins(self, cluster: int, earlier: Sequence[int], world: list[SimNode]) -> None:
        """Check 10: a cluster has committed something for the first time."""
        self._told_of = len(self._succession)
        for node in world:
            core = node.replica.core if node.up else None
            if core is None or core.cluster not in earlier or core.phase not in IN_CLUSTER or self._forced:
                continue
            if core.commit and node.id in self._members[core.cluster]:
                if self._have_forgotten_that_they_left(cluster, node.id, world):
                    raise Excused
                raise Violation(
                    f"cluster {cluster:016x} begins beside {core.cluster:016x}, of which node {node.id} holds state"
                )

    def _have_forgotten_that_they_left(self, cluster: int, holder: int, world: list[SimNode]) -> bool:
        """Whether the nodes of a new cluster have left an earlier one, lost all memory of that, and reach nobody who could tell them."""
        founders = [node for node in world if node.up and node.replica.core.cluster == cluster]
        return all(
            founder.id in self._off
            and founder.replica.config.marker is None
            and holder not in founder.replica.core.present
            for founder in founders
        )

    def _applied(self, node: SimNode, cluster: int) -> None:
        for _, origin, took_effect in node.machine.calls:
            if self.verdicts.setdefault((cluster, origin), took_effect) != took_effect:
                raise Violation(f"verdicts differ for {origin}: node {node.id} says {took_effect}")
            if origin in self.never:
                raise Violation(f"{origin} was withdrawn as surely not committed, and was applied")
            if took_effect and (cluster, origin) in self._void:
                raise Violation(f"{origin} was said to be void, and took effect")
        node.machine.calls.clear()
        mine = node.machine.digest()
        digest = self.states.setdefault((cluster, node.machine.position), mine)
        if digest != mine:
            raise Violation(f"states differ at position {node.machine.position}: node {node.id}")

    def ended(self, node: SimNode) -> None:
        """An incarnation is over, and nobody has heard what becomes of what it had under way."""
        replica = node.replica
        for number in node.waiting:
            origin = Origin(node.id, node.incarnation, number)
            if replica._own.may_propose or replica._own.is_over:
                self.given_up.append(origin)
                self.left_open.add((replica.core.cluster, origin))
            else:
                self.never.add(origin)
        node.waiting.clear()

    def leaves(self, node: SimNode) -> None:
        """A node was told to leave: nobody waits for what it has under way, which goes on."""
        replica = node.replica
        for number in node.waiting:
            origin = Origin(node.id, node.incarnation, number)
            self.given_up.append(origin)
            if replica._own.may_propose:
                self.left_open.add((replica.core.cluster, origin))
        node.waiting.clear()

    def definite(self, node: SimNode, lives: dict[int, int]) -> None:
        """Check 5 at rest, for a node: `lives` are the incarnations of the members, by node."""
        for cluster, origin in self.left_open:
            if cluster != node.replica.core.cluster or lives.get(origin.node_id) == origin.incarnation:
                continue
            if node.replica.transaction_status(origin) == "unknown":
                raise Violation(f"node {node.id} does not know what became of {origin}, whose incarnation is over")

    def outcome(self, node: SimNode, origin: Origin, took_effect: bool) -> None:
        """Check 5: a writer is told an outcome."""
        self.told[origin] = took_effect
        cluster = node.replica.core.cluster
        said = self.verdicts.get((cluster, origin))
        if said is None and not took_effect and node.replica._own.is_over:
            self._void.add((cluster, origin))  # it came too late, if it comes at all
        elif said is not took_effect:
            raise Violation(f"{origin} was told {took_effect}, the log says {said}")

    def asked(self, node: SimNode) -> None:
        """Check 5: a node is asked what became of what was given up."""
        cluster = node.replica.core.cluster
        for origin in self.given_up:
            status = node.replica.transaction_status(origin)
            if status == "void":
                self._void.add((cluster, origin))
            said = {"committed": True, "void": False}.get(status)
            if said is not None and self.verdicts.get((cluster, origin), False) is not said:
                raise Violation(f"node {node.id} says that {origin} is {status}, the log says otherwise")

    def forked(self, before: int, node: SimNode) -> None:
        """Check 8: what the old cluster (0: it held nothing) has committed, and this node holds, is the new one's past."""
        cluster, log = node.replica.core.cluster, node.replica.core.log
        self._forced.add(cluster)
        if not before:
            return
        for (old, index), entry in list(self.committed.items()):
            held = log.entry(index) == entry if log.base_index < index <= log.last_index else index <= log.base_index
            if old == before and held:
                self.committed[cluster, index] = entry
        for (old, origin), took_effect in list(self.verdicts.items()):
            if old == before and origin in node.machine.applied:
                self.verdicts[cluster, origin] = took_effect
        self.states[cluster, node.machine.position] = node.machine.digest()

    def _founded_anew(self, cluster: int, world: list[SimNode]) -> None:
        if self._forced:
            return  # there are several clusters then, and what this one's members held is not easily told
        for node in world:
            core = node.replica.core if node.up else None
            if core is None or core.cluster == cluster:
                continue
            if node.id not in self._members.get(core.cluster, core.configuration.ids()):
                continue  # it was taken off, and may not have heard of that
            if core.phase in IN_CLUSTER and core.commit:
                raise Violation(f"founded anew while node {node.id} holds state")
