"""Foreign keys under ``DISABLE TRIGGER ALL`` and ``session_replication_role = replica`` (R1).

A statement skips the checks and actions of a table whose keys are not enforced. It records a waiver for each value that
it writes to the referencing columns or removes from the referenced ones. Later checks of the transaction, and
certification, ignore these values of that foreign key. No other node needs to know why they were waived.

A commit may leave no orphan in a DISTRIBUTED table, because an exchange could not tell it from one that a merge causes.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import NO_WAIVERS, Reference, Value, Waivers
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.objects.table import TableKind

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

Waiver = tuple[Reference, list[Value]]
"""A foreign key and its unchecked values."""


def is_enforced(transaction: Transaction, store: StoredTable) -> bool:
    """Whether a write to the table runs the checks and actions of foreign keys."""
    return store.definition.enforces_references and not transaction.given_values.is_replica


def waive(transaction: Transaction, reference: Reference, values: Iterable[Value]) -> None:
    """Record values that the running statement has not checked."""
    if unchecked := [value for value in values if not reference.is_null(value)]:
        if transaction.waivers is None:
            transaction.waivers = []
        transaction.waivers.append((reference, unchecked))
        if transaction.journal is not None:
            transaction.journal.append((transaction.waivers.pop,))


def waivers_of(transaction: Transaction, kind: TableKind | None = None) -> Waivers:
    """The waived values of a transaction, for tables of one kind or of all kinds but DISTRIBUTED."""
    if not transaction.waivers:
        return NO_WAIVERS
    found: dict[tuple[str, str], dict[Value, None]] = {}
    for reference, values in transaction.waivers:
        if kind in (None, reference.child.kind) and reference.child.kind is not TableKind.DISTRIBUTED:
            found.setdefault(reference.name, {}).update(dict.fromkeys(values))
    return found


def refuse_distributed_orphans(transaction: Transaction) -> None:
    """Raise NotSupportedError if a waived value leaves a row of a DISTRIBUTED table without its parent."""
    for reference, values in transaction.waivers or ():
        if reference.child.kind is TableKind.DISTRIBUTED:
            store = transaction.definitions.tables.get(reference.child_name)
            for current in () if store is None else transaction.links.outgoing.get(store, ()):
                if current.name == reference.name:
                    _refuse_orphans(transaction, current, values)


def _refuse_orphans(transaction: Transaction, reference: Reference, values: list[Value]) -> None:
    missing = {value: None for value in values if reference.parent_key_seen(transaction, value) is None}
    for value, _, _ in reference.children_seen(transaction, missing) if missing else ():
        raise NotSupportedError(
            f'rows of DISTRIBUTED table "{reference.child_name}" cannot violate foreign key constraint '
            f'"{reference.key.name}", even while its triggers are disabled',
            detail=reference.missing_parent(value).detail,
            hint="Write the referenced rows first, or in the same transaction.",
        )
