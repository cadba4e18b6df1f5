"""The transaction ID of a session, and what SQL can ask about the IDs of others."""

from contextlib import suppress

from exdbsql.engine.txn.system.transaction_ids import FIRST_SITE_ID, Assignment, IdSnapshot, TransactionIds, current_ids
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ClusterError, NotSupportedError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.session.owner import SessionOwner


class SessionIds:
    """The state of the open transaction.

    Attributes:
        own: its ID, which outlasts savepoints, and new attempts after a conflict.
        is_used: whether `end` must be called after it.
    """

    def __init__(self, database: SessionOwner) -> None:
        self.own: Assignment | None = None
        self.is_used = False
        self._known: tuple[int, IdSnapshot] | None = None
        self._database, self._keeper = database, database.system_keeper

    def end(self) -> None:
        """Give up the ID. The keeper aborts it unless it has committed."""
        if self.own is not None:
            self._keeper.live.discard(self.own.token)
        self.own, self._known, self.is_used = None, None, False

    @property
    def _has_site_id(self) -> bool:
        return self.own is not None and self.own.id >= FIRST_SITE_ID

    def current(self, transaction: Transaction) -> int:
        """``pg_current_xact_id()``."""
        if self.own is None:
            self.own = self._keeper.assign()
        return self.own.id

    def if_assigned(self, transaction: Transaction) -> int | None:
        """In PostgreSQL, every transaction that has written has an ID."""
        return self.current(transaction) if self.own is not None or transaction.has_writes else None

    def snapshot(self, transaction: Transaction) -> IdSnapshot:
        """``pg_current_snapshot()``. Under READ COMMITTED, it does not wait for the keeper to notice a rollback."""
        if self._has_site_id or self._keeper.gives_site_ids:
            raise NotSupportedError(
                "snapshots of transaction IDs on a confined or offline site are not supported",
                detail="A snapshot would lack the transactions of this site.",
            )
        version = (transaction.statement_start or transaction).snapshot
        if self._known is None or self._known[0] != version:  # All rows of a statement must get the same result.
            seen, aborted = TransactionIds(self._database.engine, version), []
            if seen.running and transaction.isolation == READ_COMMITTED:
                newest = self._settled()
                aborted = [one for one in seen.running if newest.status(one) == "aborted"]
            self._known = version, seen.as_snapshot(None if self.own is None else self.own.id, aborted)
        return self._known[1]

    def status(self, transaction: Transaction, transaction_id: int) -> str | None:
        """``pg_xact_status()``, which is independent of the snapshot."""
        if self.own is not None and self._has_site_id and transaction_id == self.own.id:
            return "in progress"
        with suppress(ClusterError):
            self._database.catch_up()
        return self._settled().status(transaction_id)

    def upcoming(self, transaction: Transaction) -> int:
        """The ID from which ``age()`` counts."""
        own = None if self._has_site_id else self.own
        return current_ids(self._database.engine).upcoming if own is None else own.id

    def _settled(self) -> TransactionIds:
        with suppress(ClusterError):
            self._keeper.abort_abandoned()
        return current_ids(self._database.engine)
