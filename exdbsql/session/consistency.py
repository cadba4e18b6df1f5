"""What a session asks of the cluster and of the disk beyond the defaults: ``read_consistency`` and ``synchronous_commit``.

read_consistency
    ``local`` (the default): a transaction reads the newest that this node has, which may be older than what others have
    committed. ``linearizable``: before a transaction takes its snapshot, the node gets everything that was committed
    anywhere by then; that costs a round through the log, and needs a quorum. The snapshot of a transaction of several statements is for
    them all, so it asks whatever the first of them uses.
synchronous_commit
    ``quorum`` (the default): a commit returns when it is decided, and applied here. ``all``: it returns when all active
    nodes have applied it, so that whoever is told of it finds it on any of them. ``off``: as ``quorum``, but what this node alone keeps
    (in a database of one process, everything) may come to the disk a moment after the commit has returned: it survives the end of the
    process at once, and that of the machine a moment later.

Otherwise both ask the cluster for replicated tables alone; what touches only LOCAL and DISTRIBUTED ones is as fast as ever. Outside of a cluster,
and on a detached node, there is nobody to ask, and both hold as they are.
"""

from typing import TYPE_CHECKING, Final

from exdbsql.commands.settings import Settings
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.txn.transaction import READ_COMMITTED, Transaction
from exdbsql.schema.model.table import TableKind

if TYPE_CHECKING:
    from exdbsql.session.owner import SessionOwner
    from exdbsql.session.transaction_block import TransactionBlock

NAMES: Final = ("read_consistency", "synchronous_commit")


class Guarantees:
    """The wishes of one session.

    Attributes:
        linearizable: reads see everything that was committed anywhere before they began.
    """

    __slots__ = ("_database", "_everywhere", "_sync", "linearizable")

    def __init__(self, database: "SessionOwner") -> None:
        self._database = database
        self.linearizable = self._everywhere = False
        self._sync = True

    def refresh(self, settings: Settings) -> None:
        """The settings have changed."""
        in_cluster = self._database.replication is not None
        self.linearizable = in_cluster and settings.get("read_consistency") == "linearizable"
        self._everywhere = in_cluster and settings.get("synchronous_commit") == "all"
        self._sync = settings.get("synchronous_commit") != "off"

    def before_statement(self, block: "TransactionBlock", *, uses_replicated: bool) -> None:
        """A statement is about to run, and may take a snapshot.

        A snapshot that later statements share is for whatever these use.

        Raises:
            NoQuorumError: what others have committed cannot be known now.
        """
        replication = self._database.replication
        if not self.linearizable or replication is None:
            return
        is_its_own = block.alone or block.modes.isolation == READ_COMMITTED
        if uses_replicated if is_its_own else block.transaction is None:
            replication.read_mark()

    def after_query(self) -> None:
        """A statement has changed no rows, and is alone: what it has taken of sequences is not given again after a crash.

        Raises:
            OperationalError: the disk refuses: :meth:`Storage.settle`.
        """
        storage = self._database.storage
        if self._sync and isinstance(storage, Storage):
            storage.settle_sequences()

    def commit(self, transaction: Transaction) -> None:
        """Commit, and wait for as many nodes as the session asks for; errors as ``Database.commit``."""
        replicated = self._everywhere and TableKind.REPLICATED in transaction.written_kinds
        self._database.commit(transaction, sync=self._sync)
        if replicated and self._database.replication is not None:
            self._database.replication.wait_applied_everywhere()
