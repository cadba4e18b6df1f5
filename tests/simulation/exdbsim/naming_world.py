"""A world whose clients name their commits, as sessions over the network do, and ask any node what became of them (exdbsql/replication/commit_ids.py).

Each session has one commit under way at a time. Some commits are named under the incarnation before the one that proposes them, as where
a node has left and joined again between the statement and the commit. What must hold, whichever node is asked, and whenever:

1. A name that a node says to be void takes effect nowhere; one that it says to be committed has taken effect.
2. A name takes effect under the incarnation that gave it alone.
3. At rest the latest name of each session of an incarnation that is over is known, where no node has forgotten any.

Most questions find no quorum, so that they do not end every commit that is under way; the others have the name closed.
"""

from __future__ import annotations

from functools import partial
from random import Random
from typing import Any

from exdbsim.checks import Violation
from exdbsim.engine_machine import EngineMachine
from exdbsim.node import SimNode
from exdbsim.world import Breaker, World
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.cluster.replica.reports import read_transaction_id
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication import commit_ids
from exdbsql.replication.commit_ids import BoundCommitId, CommitRegistry, refusal
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema.errors import Error, NoQuorumError
from exdbsql.schema.types import codec

FEW = 4
STALE = 0.1
CLOSES = 0.1
"""So many of the questions after a name that is not there have it closed."""
LATE = 0.1
"""So many commits lie in a socket for a while, as where their node is paused."""


class _Asked:
    """The cluster node of a `Replication`, as far as the question needs it."""

    feature_level = EngineMachine.first_level

    def __init__(self, node: SimNode, rng: Random) -> None:
        self._node = node
        self._rng = rng

    def transaction_status(self, transaction_id: str) -> str:
        return self._node.replica.transaction_status(read_transaction_id(transaction_id))

    def require_quorum(self) -> None:
        if self._node.replica.core.phase not in IN_CLUSTER or self._rng.random() > CLOSES:
            raise NoQuorumError("not now")

    def ask(self, command: bytes) -> None:
        """Nobody waits for it here: a later question has the answer."""
        self._node.replica.submit(command)


class NamingMachine(EngineMachine):
    """An engine whose commits have names."""

    world: NamingWorld | None = None
    node: SimNode

    def __init__(self, node_id: int, kept: int) -> None:
        super().__init__(node_id)
        self.replication.log.named = CommitRegistry(kept)
        self._idle: list[bytes] = []
        """Sessions that wait for nothing."""
        self._requests: dict[bytes, int] = {}
        self._late: list[bytes] = []
        """Commits that were asked for, and have not reached the node."""
        self.replayed: list[tuple[Origin, bytes, bool]] = []
        """What it has applied from its disk, before it was in the world."""

    def command(self, rng: Random) -> bytes | None:
        if self._late and rng.random() < 0.1:
            return self._late.pop()
        command = super().command(rng)
        if command is None or command[:1] != b"T" or rng.random() > LATE:
            return command
        self._late.append(command)
        return None

    def _commit(self, transaction: Transaction) -> bytes | None:
        try:
            prepared = self.engine.prepare_commit(transaction)
        except Error:
            transaction.rollback()
            return None
        self._prepared.append(prepared)
        name = self.world.name(self)
        self.replication._prepared[name] = prepared
        return transaction_command(name, prepared)

    def new_name(self, rng: Random, incarnation: int, *, is_stale: bool) -> bytes:
        """The name of the next commit of some session."""
        if is_stale or not self._idle or rng.random() < 0.3:
            session = commit_ids.bound_session(next(self.world.sessions), incarnation)
            if is_stale:
                return commit_ids.name_of(session, 1)
        else:
            session = self._idle.pop(rng.randrange(len(self._idle)))
        self._requests[session] = self._requests.get(session, 0) + rng.randrange(1, 4)
        return commit_ids.name_of(session, self._requests[session])

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        result = super().apply(index, origin, command)
        if self._is_transaction(command):
            name = command[1 : 1 + commit_ids.NAME_BYTES] if command[:1] == b"T" else codec.unpack(command)[1]
            if origin.node_id == self.node_id and name[: commit_ids.SESSION_BYTES] in self._requests:
                self._idle.append(name[: commit_ids.SESSION_BYTES])
            took_effect = not isinstance(result, Exception)
            if self.world is None:
                self.replayed.append((origin, name, took_effect))
            else:
                self.world.applied(self.node, origin, name, took_effect)
        return result


class NamingWorld(World):
    """One cluster's life, with names.

    Attributes:
        asked: how often a node said of a name that it is committed, void, unknown.
    """

    def __init__(self, seed: int, breaker: Breaker | None = None, trace: bool = False) -> None:
        self._kept = FEW if seed % 2 else 1000
        super().__init__(seed, breaker, trace, machine=partial(NamingMachine, kept=self._kept))
        self.sessions = iter(range(2**30))
        self.asked = {"committed": 0, "void": 0, "unknown": 0}
        self._question_rng = Random(seed)
        self._lives: dict[int, list[int]] = {}
        self._begun: set[int] = set()
        self._names: list[tuple[int, BoundCommitId]] = []
        """(Cluster, name), of those that were given while their incarnation might propose."""
        self._took_effect: set[tuple[int, bytes]] = set()
        self._void: set[tuple[int, bytes]] = set()

    def equip(self, node: SimNode) -> None:
        machine: Any = node.machine
        machine.world, machine.node = self, node
        machine.replication.attach_node(_Asked(node, self._question_rng))
        for replayed in machine.replayed:
            self.applied(node, *replayed)
        self._lives.setdefault(node.id, []).append(node.incarnation)

    def name(self, machine: NamingMachine) -> bytes:
        """Of a commit that a node is about to propose; mostly under its own incarnation."""
        node, lives = machine.node, self._lives[machine.node_id]
        is_stale = len(lives) > 1 and self.rng.random() < STALE
        incarnation = lives[-2] if is_stale else lives[-1]
        name = machine.new_name(self.rng, incarnation, is_stale=is_stale)
        if node.replica._own.may_propose:
            self._begun.add(node.incarnation)
        if incarnation in self._begun:
            bound = BoundCommitId(node.id, incarnation, node.replica.core.applied, name)
            self._names.append((node.replica.core.cluster, bound))
        return name

    def applied(self, node: SimNode, origin: Origin, name: bytes, took_effect: bool) -> None:
        """Checks 1 and 2."""
        if not took_effect:
            return
        cluster = node.replica.core.cluster
        if (cluster, name) in self._void:
            raise Violation(f"{name.hex()} was said to be void, and took effect")
        if refusal(name, origin.incarnation) is not None:
            raise Violation(f"{name.hex()} took effect under an incarnation that did not give it: {origin}")
        self._took_effect.add((cluster, name))

    def client(self) -> None:
        super().client()
        if self.faults:
            able = [n for n in self.nodes if n.up]
            if able:
                self.ask(self.rng.choice(able))

    def ask(self, node: SimNode) -> list[BoundCommitId]:
        """Check 1 of all names at one node; those of which it does not know."""
        unknown = []
        for cluster, bound in self._names:
            if cluster != node.replica.core.cluster:
                continue
            told = commit_ids.bound_text(bound.node_id, bound.incarnation, bound.position, bound.name[:8])
            request_id = int.from_bytes(bound.name[8:], "big")
            machine: Any = node.machine
            status = machine.replication.transaction_status(commit_ids.text_of_bound(told, request_id))
            self.asked[status] += 1
            if status == "void":
                self._void.add((cluster, bound.name))
            if status == "unknown":
                unknown.append(bound)
            elif ((cluster, bound.name) in self._took_effect) != (status == "committed"):
                raise Violation(f"node {node.id} says that {bound} is {status}, the log says otherwise")
        return unknown

    def compare(self, forced: bool) -> None:
        super().compare(forced)
        alive = self.alive()
        for node in alive:
            lives = self.lives(alive)
            latest = {b.name[: commit_ids.SESSION_BYTES]: b for _, b in self._names}.values()
            over = [b for b in self.ask(node) if lives.get(b.node_id) != b.incarnation and b in latest]
            if over and not forced and self._kept > FEW:
                raise Violation(f"node {node.id} does not know what became of {over[0]}, whose incarnation is over")
