"""R10 broken on purpose, each of its parts by itself: what the simulator of exchanges must find (``runs.BROKEN`` has them by name)."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from exdbsql.cluster.exchange.replies import Replies
from exdbsql.engine.database import Database
from exdbsql.engine.ddl import definitions
from exdbsql.engine.distributed.exchange import Exchange
from exdbsql.engine.distributed.prepared_exchange import Incoming
from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.mvcc.dots.memory_dots import MemoryDots
from exdbsql.engine.mvcc.dots.version_vectors import Dots, KeyDots, merged

# ---- a dot is used twice ----


def dots_of_a_former_life() -> AbstractContextManager[object]:
    """A node that begins anew without its rows numbers its changes as in its incarnation before."""
    enter = Database.enter_cluster

    def forgetful(database: Database, node_id: int, incarnation: int) -> None:
        enter(database, node_id, 0)

    return patch.object(Database, "enter_cluster", forgetful)


def dots_of_rows_given_up() -> AbstractContextManager[object]:
    """A node that gives up the rows of a table numbers its changes as before."""
    return patch.object(definitions, "another_origin", lambda store, origin: origin)


def settled_with_a_dot_that_is_used() -> AbstractContextManager[object]:
    """Who settles a conflict looks at its own vector only when it counts, and not beyond what it has itself."""

    def dots_for(self: Incoming, origin: int) -> KeyDots:
        distributed = self.store.distributed
        assert distributed is not None
        counter = distributed.vector.get(origin, 0)
        numbered = [(origin, counter) if dot[0] < 0 else dot for dot in self.dots.values()]
        return sorted(zip(self.dots, numbered, strict=True), key=lambda keyed: keyed[1])

    return patch.object(Incoming, "dots_for", dots_for)


# ---- a vector runs ahead of the rows ----


def vector_of_what_was_dropped() -> AbstractContextManager[object]:
    """The vectors are merged although the verdict was to drop the rows."""
    finish = Exchange.finish

    def hasty(self: Exchange, operation: str, commit: bool) -> Any:
        pending = self._pending.get(operation)
        yield from finish(self, operation, commit)
        for one in () if pending is None or commit else pending.incoming.values():
            if one.store.distributed is not None:
                one.store.distributed.vector = merged(one.store.distributed.vector, one.gained)

    return patch.object(Exchange, "finish", hasty)


def conflicts_passed_over() -> AbstractContextManager[object]:
    """A row that both sides changed stays as it is here, in silence, and counts as taken."""
    return patch.object(RowMerge, "_settle", lambda *arguments: True)


def vector_without_its_last_row() -> AbstractContextManager[object]:
    """A shipment says that its source has one change more than it brings."""
    read = Exchange.read_changes

    def ahead(self: Exchange, *wanted: Any) -> Any:
        return (one if one.more else replace(one, changes=one.changes[:-1]) for one in read(self, *wanted))

    return patch.object(Exchange, "read_changes", ahead)


def rest_taken_for_all() -> AbstractContextManager[object]:
    """A node that lost sight of an origin forgets what had arrived of its shipments and tells nobody; the rest comes, and is taken for all of it."""
    return patch.object(Replies, "doubt", lambda self, origin, begun: None)


# ---- a dot is lost ----


def last_change_is_overlooked() -> AbstractContextManager[object]:
    """Who looks for what a vector does not cover begins one change too late."""
    unknown_to = Dots.blocks_unknown_to

    def late(self: Dots, vector: Mapping[int, int]) -> Any:
        return unknown_to(self, {origin: counter + 1 for origin, counter in vector.items()})

    return patch.object(Dots, "blocks_unknown_to", late)


def compacted_too_far() -> AbstractContextManager[object]:
    """When a log of dots is compacted its oldest standing one goes as well."""
    compact = MemoryDots._compact

    def hasty(self: MemoryDots, origin: int, number: int) -> None:
        compact(self, origin, number)
        block = self._logs[origin][number]
        del block[min(block)]

    return patch.object(MemoryDots, "_compact", hasty)


def deleted_without_a_trace() -> AbstractContextManager[object]:
    """A deleted row leaves no dot."""
    publish = Database.publish

    def untold(self: Database, changes: Any, *others: Any, **options: Any) -> None:
        publish(self, changes, *others, **options)
        for store, writes in changes:
            if store.distributed is not None:
                store.distributed.forget([key for key, row in writes.items() if row is None])

    return patch.object(Database, "publish", untold)
