"""Runs a short form that takes ordered sequence values (:mod:`.ordered_sequences`).

A trial run with placeholders finds its locks, so that one request gets them together with the values.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.txn.lock_needs import Need, Needs, grouped
from exdbsql.engine.txn.row_locker import RowLocker
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import Error
from exdbsql.schema.model.table import Sequence
from exdbsql.session.locking.lock_owner import Wanted
from exdbsql.session.locking.ordered_sequences import OrderedSequences, placeholders

Short = Callable[[Any, Any, Transaction], Any]


class _Trial:
    """The locker of a trial run. It records the locks and refuses them, so the short form writes nothing."""

    ordered = None

    def __init__(self, sequence: Sequence) -> None:
        self.sequence = sequence
        self.needs: list[Need] = []
        self.taken: list[int] = []

    def lock(self, transaction: Transaction, needs: list[Need], children: object) -> bool:
        self.needs, self.taken = needs, [*(transaction.given_values.statement or {}).get(self.sequence.id, ())]
        return False


def run_drawing(
    ordered: OrderedSequences,
    wanted: Callable[[Needs], list[Wanted]] | None,
    short: Short,
    planned: PlannedStatement,
    parameters: Any,
    transaction: Transaction,
) -> Any:
    """Return what `short` returns. If it gives up, the general form reuses its values.

    `wanted` turns its locks into requests. It is None for a form without locks.
    """
    session, unused = transaction.given_values, {}

    def run() -> Any:
        sequence, ordered.trial_sequence = ordered.trial_sequence, None
        if sequence is not None and wanted is not None:
            trial, values = _Trial(sequence), session.for_trial(sequence.id, placeholders(sequence))
            try:
                transaction.given_values, values.locker = values, cast(RowLocker, trial)
                with suppress(Error):  # the real values may not cause it
                    short(planned, parameters, transaction)
            finally:
                transaction.given_values = session
            if trial.taken:
                ordered.draw_with_locks(sequence, trial.taken, wanted(grouped(trial.needs)))
        outcome = short(planned, parameters, transaction)
        unused.update(session.former)
        return outcome

    outcome = ordered.run(session, planned, None, run)
    if outcome is None:
        session.former = unused
    return outcome
