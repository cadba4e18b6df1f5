"""The engine of a durable node in an exchange world: its storage is the real one, and so is the way of its commits.

Nobody waits in a simulation. So a client is interrupted once its commit is proposed (``Replication.commit`` knows such clients), and the outcome
comes to whoever hears what nobody waits for any more.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import cast

from exdbsim.engine_machine import EngineMachine, Work
from exdbsim.exchange_machine import ExchangeMachine
from exdbsql.cluster.replica.machine import CountedMachine
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.replica.reports import read_transaction_id
from exdbsql.cluster.state_machine import Origin, StateMachine, transaction_id
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.schema.errors import CommitOutcomeUnknownError, Error, NoQuorumError

Unheard = Callable[[object], object]


class Proposed(BaseException):
    """Interrupts a client whose commit is on its way."""


class SimulatedNode:
    """The cluster node of a `Replication`, as far as that needs it here."""

    feature_level = EngineMachine.first_level

    def __init__(self, replica: Replica, begin_anew: Callable[[], None]) -> None:
        self.replica = replica
        self.begin_anew = begin_anew
        self.exchange = SimpleNamespace(voters=lambda: replica.core.configuration.ids(), announced=dict)
        self.proposed: tuple[bytes, Unheard | None] = b"", None

    def submit(self, command: bytes, *, unheard: Unheard | None = None, locks=None) -> object:
        self.proposed = command, unheard
        raise Proposed

    def status(self):
        return self.replica.status()

    def can_commit(self) -> bool:
        return self.replica.has_quorum()

    def require_quorum(self) -> None:
        if not self.replica.has_quorum():
            raise NoQuorumError(self.replica.quorum_report().text)

    def wait_ready(self, timeout: float | None = None, wait: object = None) -> None:
        raise NoQuorumError("the node is not ready")

    def detach(self, *_: object, **__: object) -> None:
        """The world stops and starts the replica."""

    attach = refuse_when_over = detach

    def transaction_status(self, name: str) -> str:
        return self.replica.transaction_status(read_transaction_id(name))


class DurableMachine(ExchangeMachine):
    """See the module.

    Args:
        node_id: the node.
        storage: what it has opened for this incarnation.
        disk: how many disks it had before.

    Attributes:
        is_settled: the node has been a synchronised member since its state was last replaced.
        about_to_sync: called before a client waits for the disk; the node may die there.
    """

    node: SimulatedNode
    schema = ExchangeMachine.schema + (
        "CREATE TABLE whole (node int, disk int, id bigint, PRIMARY KEY (node, disk, id));"
        "CREATE LOCAL TABLE part (disk int, id bigint, PRIMARY KEY (disk, id));"
    )

    def __init__(self, node_id: int, storage: NodeStorage, disk: int) -> None:
        super().__init__(node_id, storage)
        self._disk = disk
        self.storage = storage
        self.is_settled = False
        self.about_to_sync: Callable[[], None] = lambda: None
        below = SimpleNamespace(
            apply=super().apply,
            use_level=super().use_level,
            snapshot=super().snapshot,
            local_snapshot=super().local_snapshot,
            restore=super().restore,
            dictionary_text=super().dictionary_text,
            dictionary_difference=super().dictionary_difference,
        )
        self._counted = CountedMachine(node_id, cast(StateMachine, below), self.replication.synchronised)
        self._first_state = list(self._counted.snapshot())
        self._unheard: dict[int, Unheard] = {}

    def attach(self, replica: Replica, folder: Path) -> None:
        """The replica has done again what was saved of the log."""
        self.node = SimulatedNode(replica, lambda _: self._counted.begin_anew(self._first_state, lambda: None))
        self.replication.save_rows_in(folder, set())
        self.replication.attach_node(self.node)
        self._hear_outcomes(replica)

    def _hear_outcomes(self, replica: Replica) -> None:
        submit, withdraw = replica.submit, replica.withdraw

        def submit_and_note(command: bytes) -> int:
            number = submit(command)
            proposed, unheard = self.node.proposed
            if command is proposed and unheard is not None:
                self._unheard[number] = unheard
            return number

        def withdraw_and_tell(number: int) -> bool:
            never_left = withdraw(number)
            name = transaction_id(Origin(self.node_id, replica.config.incarnation, number))
            unknown = CommitOutcomeUnknownError("nobody waits", transaction_id=name)
            self.ended(number, NoQuorumError("not sent") if never_left else unknown)
            return never_left

        replica.submit = submit_and_note  # type: ignore[method-assign]
        replica.withdraw = withdraw_and_tell  # type: ignore[method-assign]

    def ended(self, number: int, result: object) -> bool:
        """The outcome of a proposal. Whether it was a commit that took effect."""
        unheard = self._unheard.pop(number, None)
        if unheard is not None:
            unheard(result)
        return unheard is not None and not isinstance(result, Exception)

    def settle(self) -> None:
        """The node is a synchronised member of a quorum."""
        self._counted.settle()
        self.is_settled = True

    # ---- clients ----

    @property
    def is_member(self) -> bool:
        """Whether the node takes writes to replicated tables."""
        return not self.replication.holds_up_writes and not self.node.replica.is_leaving

    @property
    def _would_wait(self) -> bool:
        """Whether a client would wait until the state that the node has taken over is on its disk."""
        return self.storage._is_replaced and self.engine.redo is None

    def _commit(self, transaction: Transaction) -> bytes | None:
        if self._would_wait:
            transaction.rollback()
            return None
        try:
            self.replication.commit(transaction)
        except Proposed:
            self.about_to_sync()
            return self.node.proposed[0]
        except Error:
            pass
        return None

    def change(self, rng: Random) -> None:
        """As without a disk; and the client waits for that, or does not care."""
        super().change(rng)
        if not self._would_wait:
            waits = rng.random() < 0.7
            if waits:
                self.about_to_sync()
            self.storage.settle(wait=waits)

    def _works(self) -> tuple[Work, ...]:
        return *super()._works(), *[self._mix] * 6

    def _mix(self, transaction: Transaction, rng: Random) -> None:
        super()._mix(transaction, rng)
        number = rng.getrandbits(40)
        self._run(transaction, f"INSERT INTO whole VALUES ({self.node_id}, {self._disk}, {number})")
        self._run(transaction, f"INSERT INTO part VALUES ({self._disk}, {number})")

    def _statement(self, transaction: Transaction, rng: Random, life: str) -> str:
        if rng.random() < 0.15:
            return f"INSERT INTO scratch VALUES ({rng.getrandbits(30)})"
        return super()._statement(transaction, rng, life)

    def halves(self) -> set[tuple[int, int]]:
        """Commits of which either the replicated part is there or the LOCAL one, by disk and number."""
        replicated = {
            (disk, number)
            for node, disk, number in self.engine.tables["whole"].rows_at().values()
            if node == self.node_id
        }
        return {one for one in replicated ^ set(self.engine.tables["part"].rows_at().values()) if one[0] == self._disk}

    # ---- StateMachine ----

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        return self._counted.apply(index, origin, command)

    def snapshot(self) -> Iterator[bytes]:
        return self._counted.snapshot()

    def local_snapshot(self) -> Iterator[bytes]:
        return self._counted.local_snapshot()

    def restore(self, chunks: Iterator[bytes]) -> None:
        self.is_settled = False
        self._counted.restore(chunks)
