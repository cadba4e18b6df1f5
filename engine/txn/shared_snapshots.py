"""Lets a transaction read the snapshot of another open transaction in the same engine.

The snapshot has the commits that its exporter saw, and none of the exporter's own changes.
"""

from weakref import ref

from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class ExportedSnapshot:
    """A snapshot, which can be imported until its exporter ends."""

    exporter: ref[Transaction]
    version: int
    position: int
    began_during_ddl: bool

    def open_exporter(self) -> Transaction | None:
        """The exporter, unless it has ended."""
        exporter = self.exporter()
        return exporter if exporter is not None and exporter.is_open else None


def export_snapshot(engine: EngineState, transaction: Transaction) -> ExportedSnapshot:
    """Preserve the transaction's current snapshot until its end, even if READ COMMITTED takes a newer one."""
    engine.snapshots.keep(transaction, transaction.snapshot)
    transaction.shares_snapshot = True
    return ExportedSnapshot(ref(transaction), transaction.snapshot, transaction.position, transaction.began_during_ddl)


def import_snapshot(engine: EngineState, transaction: Transaction, exported: ExportedSnapshot) -> bool:
    """Move a transaction that has not read yet to an exported snapshot. Return False if the exporter has ended."""
    with engine.commit_lock:  # no version is pruned meanwhile
        exporter = exported.open_exporter()
        if exporter is None:
            return False
        engine.snapshots.keep(transaction, exported.version)
        transaction.snapshot, transaction.position = exported.version, exported.position
    transaction.shares_snapshot, transaction.streamed_kinds = True, exporter.streamed_kinds
    if exported.began_during_ddl:
        transaction.began_during_ddl, transaction.is_plain = True, False
    return True
