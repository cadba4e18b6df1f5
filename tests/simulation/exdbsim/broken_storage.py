"""R10 and R11 of durable nodes broken on purpose: what the simulator of their exchanges must find (``runs.BROKEN`` has them by name)."""

from __future__ import annotations

from contextlib import AbstractContextManager
from unittest.mock import patch

from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.engine.distributed.exchange_log import ExchangeLog
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log.redo import Redo
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.replication.durability.in_doubt_recovery import InDoubtRecovery
from exdbsql.replication.durability.node_local_writes import LocalWriteTokens
from exdbsql.replication.durability.node_storage import NodeStorage

# ---- R11: what was said to be prepared ----


def prepared_before_it_is_synced() -> AbstractContextManager[object]:
    """A target says that it has prepared when that is written, and not on the disk yet."""
    return patch.object(EngineTables, "keep", lambda self, operation: self._exchange.keep(operation))


def prepared_is_forgotten() -> AbstractContextManager[object]:
    """A start leaves out what the former life had prepared."""
    return patch.object(Replay, "_shipped", lambda *arguments: None)


def prepared_is_left_alone() -> AbstractContextManager[object]:
    """A start prepares it again, and nobody asks for its verdict."""
    return patch.object(ExchangeCoordinator, "take_up", lambda self: None)


def prepared_is_not_in_checkpoints() -> AbstractContextManager[object]:
    """A checkpoint takes the place of the record that had it."""
    return patch.object(ExchangeLog, "kept_records", lambda self: [])


def end_is_not_written() -> AbstractContextManager[object]:
    """The next life has prepared again what had its verdict."""
    return patch.object(Redo, "settled", lambda *arguments: None)


# ---- commits with a part on one node's disk alone ----


def own_part_is_not_kept() -> AbstractContextManager[object]:
    """A commit is proposed, and its own part is in memory alone."""
    return patch.object(NodeStorage, "keep_prepared", lambda *arguments: None)


def own_part_is_dropped_at_once() -> AbstractContextManager[object]:
    """A start takes commits that were under way for void."""
    return patch.object(InDoubtRecovery, "expect", lambda self, token, prepared: self._engine.abort_prepared(prepared))


def own_part_is_not_in_snapshots() -> AbstractContextManager[object]:
    """Who gets the state of another node does not hear which of its commits took place."""
    return patch.object(LocalWriteTokens, "add", lambda *arguments: None)


# ---- R10: dots over several lives ----


def shipped_before_it_is_synced() -> AbstractContextManager[object]:
    """Others have rows by dots that a crash takes back."""
    return patch.object(EngineTables, "read_changes", lambda self, *wanted: self._exchange.read_changes(*wanted))
