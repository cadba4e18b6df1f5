"""Keeps the readable rows of damaged LOCAL and DISTRIBUTED tables (R20). All functions need the commit lock.

A node cannot tell which earlier changes a lost row had replaced. It therefore stops claiming every dot that it does not
store. No receiver then takes the absence of a row for its deletion, and the next exchange brings the row back.
"""

import os
import secrets

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.damaged_stores import ReadableCopy, uses_damaged_file
from exdbsql.engine.mvcc.dots.origins import origin_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.received_tables import replace_rows
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import MAX_RANGES, Knowledge
from exdbsql.schema.files.bad_sectors import Retries
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.objects.table import REPLICATED


def node_local_stores(engine: Engine) -> list[StoredTable]:
    """Return the LOCAL and DISTRIBUTED tables."""
    return [store for store in engine.tables.values() if store.kind is not REPLICATED]


def rewrite_damaged(engine: Engine, *, reads_all: bool = False) -> dict[int, str]:
    """Move the node-local tables out of damaged files, without logging. Describe the losses by table ID."""
    engine.exchange.complete_installation()
    losses, retries = {}, Retries(lambda: engine.disk.is_closing)
    for store in node_local_stores(engine):
        if uses_damaged_file(store, reads_all=reads_all) and (loss := _rewrite(engine, store, retries)):
            losses[store.definition.id] = f"table {without_prefixes(store.name)} has lost {loss}"
    return losses


def _rewrite(engine: Engine, store: StoredTable, retries: Retries) -> str:
    before, copy = store.count(), ReadableCopy(store, origin_of(engine.node_id, secrets.randbits(32)), retries)
    replace_rows(engine, store, copy.staged)
    copy.install_dots()
    if copy.has_lost_dots:
        claim_only_stored(engine, store)
    engine.publish([], engine.head[1], is_written=True)
    engine.history.restart()
    if store.count() < before:
        return f"{before - store.count()} of {before} rows"
    return "the versions of some rows or deletions" if copy.has_lost_dots else ""


def forget_rowless_dots(store: StoredTable) -> None:
    """Drop the dots of lost rows. Tombstones look the same, and go too."""
    if (dots := store.distributed) is not None:
        for batch in dots.batches_unknown_to({}):
            dots.forget([key for key, _ in batch if store.newest(key) is None])


def claim_only_stored(engine: Engine, store: StoredTable) -> None:
    """Reduce a table's knowledge to its stored and evicted dots. The vector stays, so no dot is issued again."""
    if (dots := store.distributed) is None:
        return
    known = dots.knowledge
    kept = DotSet.up_to(known.evicted)
    for batch in dots.batches_unknown_to({}):
        kept = (kept | DotSet.of(dot for _, dot in batch)).limited(MAX_RANGES)
    gaps = DotSet.up_to(known.bound) - (kept & known.received)
    dots.knowledge, dots.epoch = Knowledge(known.bound, gaps, evicted=known.evicted, due=known.due), os.urandom(8)
    for incoming in engine.exchange.incoming_to(store):  # its sender has omitted the rows that are lost now
        gained = incoming.gained
        incoming.gained = Knowledge(gained.bound, DotSet.up_to(gained.bound), evicted=gained.evicted, due=gained.due)
