"""Implements ``pg_export_snapshot()`` and SET TRANSACTION SNAPSHOT.

Row versions belong to one node, so only that node can import a snapshot. An identifier has 64 random bits. Another node,
or the same node after a restart, therefore cannot mistake it for one of its own.
"""

import secrets
from collections.abc import Iterable

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.shared_snapshots import ExportedSnapshot, export_snapshot, import_snapshot
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, NotSupportedError, OperationalError, invalid_argument
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, SERIALIZABLE
from exdbsql.session.transactions.transaction_block import TransactionBlock


class SessionSnapshots:
    """The snapshots that one session has exported, and its access to those of the other sessions."""

    def __init__(self, engine: Engine, block: TransactionBlock) -> None:
        self._engine, self._block = engine, block
        self._exported: dict[str, ExportedSnapshot] = {}

    def export(self) -> str:
        """``pg_export_snapshot``. Outside a transaction block, the snapshot ends with the statement."""
        block = self._block
        if block.has_savepoints:
            raise OperationalError(
                "cannot export a snapshot from a subtransaction", sqlstate=states.ACTIVE_SQL_TRANSACTION
            )
        earlier = next(iter(self._exported.values()), None)
        if earlier is not None and earlier.open_exporter() is None:
            self._exported = {}
        identifier = f"{secrets.randbits(32):08X}-{secrets.randbits(32):08X}-{len(self._exported) + 1}"
        if block.transaction is not None:
            self._exported[identifier] = export_snapshot(self._engine, block.transaction)
        return identifier

    def adopt(self, identifier: str, sessions: Iterable[SessionSnapshots]) -> None:
        """Execute SET TRANSACTION SNAPSHOT with a snapshot that one of `sessions` has exported.

        Raises:
            OperationalError: the transaction has run a statement or set a savepoint (25001).
            NotSupportedError: the modes or databases of the two transactions do not fit.
            DataError: no open transaction of this node has exported the snapshot (22023).
        """
        block = self._block
        if block.transaction is not None or block.has_savepoints:
            raise OperationalError(
                "SET TRANSACTION SNAPSHOT must be called before any query", sqlstate=states.ACTIVE_SQL_TRANSACTION
            )
        if block.modes.isolation == READ_COMMITTED:
            raise NotSupportedError(
                "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ"
            )
        exported = self._find(identifier, sessions)
        if not block.autocommitting and not import_snapshot(self._engine, block.enter(), exported):
            raise _unknown(identifier)

    def _find(self, identifier: str, sessions: Iterable[SessionSnapshots]) -> ExportedSnapshot:
        modes = self._block.modes
        for other in sessions:
            exported = other._exported.get(identifier)
            if exported is None or (exporter := exported.open_exporter()) is None:
                continue
            if modes.isolation == SERIALIZABLE and exporter.isolation != SERIALIZABLE:
                raise NotSupportedError(
                    "a serializable transaction cannot import a snapshot from a non-serializable transaction"
                )
            if modes.isolation == SERIALIZABLE and exporter.is_read_only and not modes.read_only:
                raise NotSupportedError(
                    "a non-read-only serializable transaction cannot import a snapshot from a read-only transaction"
                )
            if other._block.given_values.path.database != self._block.given_values.path.database:
                raise NotSupportedError("cannot import a snapshot from a different database")
            return exported
        raise _unknown(identifier)


def _unknown(identifier: str) -> DataError:
    return invalid_argument(
        f'invalid snapshot identifier: "{identifier}"',
        hint="The exporting transaction must still be open, and on the same node.",
    )
