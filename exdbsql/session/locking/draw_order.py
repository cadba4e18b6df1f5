"""Keeps sequence values in the order of the row locks under which they are stored.

A statement draws its values before it has its locks. The previous holder of a lock may have drawn later ones meanwhile.
The statement then runs again with new values. If nobody has drawn, it keeps its values, which avoids a gap.
"""

from exdbsql.engine.txn.lock_needs import LockNeeds
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.lock_modes import KEY_SHARE, UPDATED
from exdbsql.schema.errors import ConflictError, Error, IntegrityError


class Overtaken(ConflictError):
    """The statement must run again only for new sequence values. It may keep its snapshot, so no client sees this."""


def overtaken(transaction: Transaction, needs: LockNeeds) -> Overtaken | None:
    """Check a statement that has just taken locks, and whose locked rows are unchanged."""
    is_first = needs.attempt == 1 and not needs.has_locked
    if is_first and _guards_other_rows(transaction, needs) and _drop_overtaken(transaction):
        return Overtaken("the previous holder of a lock may have drawn later sequence values")
    return None


def before_rerun(transaction: Transaction, stale: Error) -> None:
    """Choose the values that the next attempt reuses. One row that has waited for its key keeps them, as in PostgreSQL."""
    session = transaction.given_values
    if not isinstance(stale, IntegrityError) or any(len(values) > 1 for values in (session.statement or {}).values()):
        _drop_overtaken(transaction)
    session.former = {}
    session.run_again()


def _guards_other_rows(transaction: Transaction, needs: LockNeeds) -> bool:
    """Whether a statement's locks may guard rows other than the locked ones."""
    if needs.has_claims:  # SKIP LOCKED and NOWAIT lock before the statement draws
        return False
    if any(mode != KEY_SHARE for _, _, mode in needs.selected):
        return True
    return any(mode == UPDATED for _, mode in needs.keys) and len(transaction.written_since(needs.start)) > 1


def _drop_overtaken(transaction: Transaction) -> bool:
    """Forget the statement's values of each sequence that another session has used since. Return whether there is one."""
    drawn, has_dropped = transaction.given_values.statement or {}, False
    for sequence_id, values in list(drawn.items()):
        sequence = transaction.dictionary.sequence_by_id(sequence_id)
        if sequence is not None and values:
            last, _ = transaction.sequences.position(sequence)
            if last != values[0] + (len(values) - 1) * sequence.increment:
                del drawn[sequence_id]
                has_dropped = True
    return has_dropped
