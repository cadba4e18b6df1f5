"""Gives dots (:mod:`.dots.version_vectors`) to the rows of a commit."""

from collections.abc import Callable, Iterable, Mapping
from typing import TypeAlias

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots import version_vectors
from exdbsql.engine.mvcc.dots.version_vectors import DotRun, KeyDots, commit_lineage
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.hybrid_clock import next_counter

StoreDots: TypeAlias = tuple[StoredTable, KeyDots | DotRun]


def new_dots(
    origin: int,
    changes: Iterable[tuple[StoredTable, Mapping[Key, Row | None]]],
    time_us: int,
    has_lineages: Callable[[], bool],
) -> list[StoreDots]:
    """Dots for changes made here to DISTRIBUTED tables at this time; ask before the changes are applied."""
    made: list[StoreDots] = []
    for store, writes in changes:
        dots = store.distributed
        if dots is None:
            continue
        uses_clock = store.definition.on_conflict.rule == "newest"
        counter = next_counter(dots.vector.get(origin, 0), dots.highest, time_us if uses_clock else None) - 1
        lineage = 0
        if dots._knowledge.evicted and has_lineages():
            lineage = commit_lineage(origin, counter, store.key_of is not None)
        if not isinstance(writes, dict):  # they have spilled
            made.append((store, DotRun(origin, counter + 1, writes, lineage)))
            continue
        keyed: KeyDots = []
        for (key, row), former in zip(writes.items(), dots.get_many(list(writes)), strict=True):
            if row is None and store.newest(key) is None:
                continue  # came and went within the transaction
            counter += 1
            keyed.append((key, version_vectors.next_dot(origin, counter, former, lineage)))
        made.append((store, keyed))
    return made
