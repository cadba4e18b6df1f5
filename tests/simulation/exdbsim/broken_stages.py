"""Deliberate bugs in stepwise exchanges, which the worlds of ``staged_exchanges.py`` must find."""

from unittest.mock import patch

from exdbsql.cluster.exchange.operations import Operation
from exdbsql.cluster.exchange.scatter import Scatter
from exdbsql.cluster.exchange.tasks import Tasks
from exdbsql.engine.distributed import installation
from exdbsql.engine.distributed.exchange_log import ExchangeLog
from exdbsql.engine.distributed.installation import Installation
from exdbsql.engine.distributed.merge_target import MergeTarget
from exdbsql.engine.durability import image
from exdbsql.engine.log.redo import Redo
from exdbsql.engine.mvcc.base.reservations import Reservations
from exdbsql.engine.mvcc.dots.dot_moves import DotsMove
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.staged_batch import StagedBatch
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.upgrade import text_changes


def _nothing(*arguments):
    pass


def _without_snapshot():
    apply = Installation._apply

    def unprotected(self, *arguments):
        self._reader.end()
        apply(self, *arguments)

    return patch.object(Installation, "_apply", unprotected)


def _abort_at_any_time(scatter, reason):
    scatter._cancel()
    scatter.finish(reason)


def _forget_the_targets(scatter):
    scatter._targets.clear()
    scatter._go_on()


BUGS = {
    "cancel-overrides-the-verdict": lambda: patch.object(Scatter, "cancel", _abort_at_any_time),
    "cancel-awaits-the-targets": lambda: patch.object(Scatter, "cancel", Operation.cancel),
    "cancel-hides-the-targets": lambda: patch.object(Scatter, "_stop_waiting", _forget_the_targets),
    "no-version-gap": lambda: patch.object(installation, "VERSION_GAP", 1),
    "preimages-are-pruned": _without_snapshot,
    "scans-stay-cached": lambda: patch.object(MemoryStore, "note_unordered_changes", _nothing),
    "dots-are-not-allocated": lambda: patch.object(Installation, "_allocate_dots", _nothing),
    "keys-are-not-reserved": lambda: patch.object(MergeTarget, "reserve", _nothing),
    "ships-the-newest-rows": lambda: patch.object(Reads, "get_each", lambda _, store, keys: [*map(store.newest, keys)]),
    "ddl-ignores-the-installation": lambda: patch.object(text_changes, "complete_installation", _nothing),
    "tasks-are-not-cancelled": lambda: patch.object(Tasks, "cancel", _nothing),
    "pieces-are-not-logged": lambda: patch.object(Redo, "staged", _nothing),
    "commit-is-not-logged": lambda: patch.object(Redo, "installed", _nothing),
    "logging-ignores-checkpoints": lambda: patch.object(ExchangeLog, "_log_state", _nothing),
    "batch-is-not-applied": lambda: patch.object(StagedBatch, "open_generation", _nothing),
    "dots-stay-behind": lambda: patch.object(DotsMove, "step", _nothing),
    "spilled-keys-are-free": lambda: patch.object(Reservations, "_spilled_by_others", lambda *_: []),
    "saved-dots-are-lost": lambda: patch.object(image, "open_dots", _nothing),
}
