"""Removes the tombstones of a DISTRIBUTED table. Every function and step needs the commit lock.

A tombstone that all members have cleared (clearances.py) is *forgotten*, which raises the table's floor. A node without
links to some members cannot ask them. It *evicts* the tombstones that it has handed to its neighbours, which pass them on.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from exdbsql.engine.distributed.clearances import Clearances
from exdbsql.engine.distributed.eviction import altered_during, evict_keys
from exdbsql.engine.distributed.pieces import pieces
from exdbsql.engine.distributed.shipments import form_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers, covers_all
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import merged
from exdbsql.schema.distribution.shipment import Inventory
from exdbsql.schema.model.objects.conflict_policy import NEWEST_WINS
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_COST_ON_DISK: Final = 4
"""Looking up or removing a tombstone on disk costs as much as so many narrow rows of an exchange."""


def inventory_of(database: "EngineState", store: StoredTable, dots: Dots) -> Inventory:
    """Return what this node has of a table."""
    knowledge = dots.knowledge
    absent = {}
    if knowledge.evicted:
        absent = dots.vector | {origin: counter - 1 for origin, counter in dots.storage.oldest().items()}
    return Inventory(knowledge, form_of(store, database.dictionary), absent)


def check_unaltered(store: StoredTable, dots: Dots) -> None:
    """Raise ConflictError if DDL has replaced a table."""
    if store.dropped or store.distributed is not dots:
        raise altered_during("a sweep", store)


def sweep(
    database: "EngineState",
    store: StoredTable,
    clearances: Clearances,
    asked_at: Mapping[int, int],
    members: Mapping[int, Inventory | None],
    neighbours: Collection[int],
) -> Steps[None]:
    """Remove the tombstones that the members' answers, and their earlier ones, permit."""
    dots, forms = store.distributed, (None, form_of(store, database.dictionary))
    assert dots is not None
    answers = {node: one if one is not None and one.form in forms else None for node, one in members.items()}
    yield from clearances.learn(
        answers,
        asked_at,
        dots.knowledge,
        defers_all=store.definition.on_conflict == NEWEST_WINS or bool(store.definition.counters),
        confined=database.dictionary.access.admissions,
    )
    cleared = DotSet.up_to(dots.vector)
    for node in members:
        cleared &= clearances.cleared_by(node, dots.epoch)
    yield from forget(database, store, [(yield from _cleared_prefix(store, dots, cleared))])
    linked = [node for node in members if node in neighbours]
    if len(linked) < len(members) and database.features.sends_keys:  # feature level 3
        handed = yield from _cleared_prefix(store, dots, clearances.handed_to(linked))
        yield from _evict(database, store, dots, handed)


def _cleared_prefix(store: StoredTable, dots: Dots, cleared: DotSet) -> Steps[dict[int, int]]:
    """Return a vector that covers only cleared tombstones. It crosses the gaps of `cleared` that have no tombstone."""
    epoch, cleared = dots.epoch, cleared | DotSet.up_to(dots.swept)
    prefix = cleared.bound
    for origin, gaps in (DotSet.up_to(prefix) - cleared).edges.items():
        for _, block in dots.storage.blocks_between({origin: gaps[0]}, {origin: gaps[-1]}):
            needed = [at for at, key in block.items() if (origin, at) not in cleared and store.newest(key) is None]
            yield len(block)
            if needed:
                prefix[origin] = min(prefix[origin], min(needed) - 1)
                break
    return prefix if dots.epoch == epoch else {}


def forget(database: "EngineState", store: StoredTable, vectors: Iterable[Mapping[int, int]]) -> Steps[int]:
    """Forget the tombstones that all vectors cover, and return their number."""
    dots, total = store.distributed, 0
    assert dots is not None
    known = dict(dots.vector)
    for vector in vectors:
        known = {origin: min(counter, vector.get(origin, 0)) for origin, counter in known.items()}
    if covers_all(dots.swept, known):
        return 0

    def log(vector: Mapping[int, int]) -> None:
        if database.redo is not None:
            database.redo.tombstones(store, vector)

    for cost, count in dots.forget_tombstones(store, known, log):
        total += count
        yield (cost + count) * _COST_ON_DISK if store.is_on_disk else cost
    return total


def _evict(database: "EngineState", store: StoredTable, dots: Dots, handed: Mapping[int, int]) -> Steps[None]:
    if covers_all(dots.swept, handed):
        return
    epoch = dots.epoch
    for keys in pieces(key for _, block in dots.storage.blocks_between(dots.swept, handed) for key in block.values()):
        found = zip(keys, dots.get_many(keys), strict=True)
        gone = {key: dot for key, dot in found if dot and covers(handed, dot) and store.newest(key) is None}
        evict_keys(database, store, gone, ())
        yield len(keys)
        if dots.epoch != epoch:
            return
    dots.swept = merged(dots.swept, handed)
