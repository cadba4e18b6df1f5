"""Implements the settings ``read_consistency`` and ``synchronous_commit``.

read_consistency
- ``local`` (default): a transaction reads this node's latest state, which may lag behind other nodes.
- ``linearizable``: the node applies all committed transactions before it takes a snapshot. This needs a quorum and one
  log round trip. A multi-statement transaction always does so, because its statements share the snapshot.

synchronous_commit
- ``quorum`` (default): a commit returns when it is decided and applied on this node.
- ``all``: a commit returns when all active nodes have applied it.
- ``off``: like ``quorum``, but node-local writes (all writes in a standalone database) may be flushed shortly after the
  commit returns. They survive a process crash immediately, and a machine crash after the flush.

Otherwise, work on LOCAL and DISTRIBUTED tables does not contact the cluster. Standalone databases and detached nodes
meet both guarantees without communication.
"""

from typing import TYPE_CHECKING, Final

from exdbsql.commands.settings import Settings
from exdbsql.common.notifications import Sent
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.txn.transaction import READ_COMMITTED, Transaction
from exdbsql.schema.model.table import TableKind

if TYPE_CHECKING:
    from exdbsql.session.owner import SessionOwner
    from exdbsql.session.transaction_block import TransactionBlock

NAMES: Final = ("read_consistency", "synchronous_commit")


class Consistency:
    """The read and commit guarantees of one session.

    Attributes:
        linearizable: reads see everything that was committed anywhere before they began.
        everywhere: a commit waits for all active nodes.
        sync: a commit waits for the disk.
    """

    __slots__ = ("_database", "everywhere", "linearizable", "sync")

    def __init__(self, database: "SessionOwner") -> None:
        self._database = database
        self.linearizable = self.everywhere = False
        self.sync = True

    def refresh(self, settings: Settings) -> None:
        """The settings have changed."""
        in_cluster = self._database.replication is not None
        self.linearizable = in_cluster and settings.get("read_consistency") == "linearizable"
        self.everywhere = in_cluster and settings.get("synchronous_commit") == "all"
        self.sync = settings.get("synchronous_commit") != "off"

    def before_statement(self, block: "TransactionBlock", *, uses_replicated: bool) -> None:
        """A statement is about to run, and may take a snapshot.

        A snapshot that later statements share is for whatever these use.

        Raises:
            NoQuorumError: what others have committed cannot be known now.
        """
        replication = self._database.replication
        if not self.linearizable or replication is None:
            return
        is_its_own = block.autocommitting or block.modes.isolation == READ_COMMITTED
        if uses_replicated if is_its_own else block.transaction is None:
            replication.read_mark()

    def after_query(self) -> None:
        """A statement has changed no rows, under autocommit: what it has taken of sequences is not given again after a crash.

        Raises:
            OperationalError: the disk refuses: :meth:`Storage.settle`.
        """
        storage = self._database.storage
        if self.sync and isinstance(storage, Storage):
            storage.settle_sequences()

    def commit(self, transaction: Transaction, sent: Sent | None = None) -> None:
        """Commit, and wait for as many nodes as the session asks for; errors as ``Database.commit``."""
        replicated = self.everywhere and (
            sent is not None or transaction.catalog is not None or TableKind.REPLICATED in transaction.written_kinds
        )
        self._database.commit(transaction, self.sync, sent)
        if replicated:
            self.after_replicated_commit()

    def after_replicated_commit(self) -> None:
        """Wait for all active nodes if the session asks for that."""
        if self.everywhere and self._database.replication is not None:
            self._database.replication.wait_applied_everywhere()
