"""Surrounds the commit that publishes a bulk change, and records its dots afterwards."""

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import islice

from exdbsql.engine.builds.builder import BULK_CHANGE
from exdbsql.engine.bulk import costs, preparation
from exdbsql.engine.mvcc.dots.version_vectors import DotRun
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.large.late_dots import STEP_DOTS
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import OperationalError


@contextmanager
def long_commit(transaction: Transaction) -> Iterator[None]:
    """List a transaction among the long commits of its database during the block."""
    running = transaction._database.long_commits
    try:
        running.add(transaction)
        yield
    finally:
        running.discard(transaction)


@contextmanager
def prepared_locally(database: EngineState, transaction: Transaction) -> Iterator[None]:
    """Log and prepare the spilled writes of the commit in the block, which does not use the replicated log."""
    changes, builder = changes_of(transaction), transaction.online_builder()
    spilled = [writes for _, writes in changes if type(writes) is SpilledWrites]

    def work() -> None:
        # A TRUNCATE of a few wide rows can spill too.
        if any(one.row_count if type(one) is SpilledWrites else any(one.values()) for _, one in changes):
            database.disk.require_room(sum(writes.size for writes in spilled))
        if database.redo is not None:
            run = partial(builder.run, "logging rows", sum(map(len, spilled)))
            stack.enter_context(database.redo.parts_ahead(changes, database.commit_lock, run))
        preparation.prepare_on_origin(database, transaction, builder)

    with large_commit(database, transaction) as stack:
        for writes in spilled:
            stack.callback(writes.drop_derived)
        costs.run_cancellable(transaction, work)
        yield


@contextmanager
def large_commit(database: EngineState, transaction: Transaction) -> Iterator[ExitStack]:
    """After the commit in the block, record its dots, and then close its preparation and the yielded stack.

    The last committer also records the dots that others have left.
    """
    late = database.late_dots
    with closing(transaction.own_builds()) as builds, ExitStack() as stack:
        spilled = [writes for _, writes in changes_of(transaction) if type(writes) is SpilledWrites]
        for writes in spilled:
            stack.callback(writes.forget_prevalidations)
        stack.callback(late.committers.discard, transaction)
        late.committers.add(transaction)
        yield stack
        while late.runs:
            with database.commit_lock:
                progress = late.progress_of(spilled)
                if progress is None and len(late.committers) > 1:  # The remaining runs are left to the others.
                    late.committers.discard(transaction)
                    break
                builds.job.report("recording changes", *progress or ())
                database.record_late_dots()
            with suppress(OperationalError):  # It is too late for a cancellation.
                builds.job.pause()


def late_run_to_await(database: EngineState, transaction: Transaction) -> DotRun | None:
    """Return the last run of `LateDots` if an unspilled write needs row states that are not recorded yet.

    On finding such a write it calls `spill_for_commit`, because spilled writes queue behind the runs without a wait.
    """
    job = database.jobs.job(BULK_CHANGE)
    for overlay in transaction.overlays:
        keys = iter(overlay.writes if overlay.store.definition.has_row_states and not overlay.is_spilled else ())
        while not overlay.is_spilled and (some := dict.fromkeys(islice(keys, STEP_DOTS))):
            with database.commit_lock:
                late = database.late_dots
                run = late.runs[-1][1] if late.has_states_for(overlay.store.distributed, some) else None
            if run is not None:
                costs.spill_for_commit(transaction)
                if not overlay.is_spilled:
                    return run
            # Few writes may commit in the event loop, which must not sleep.
            if len(overlay.writes) > costs.MOST_ON_DISK:
                job.pause()
    return None
