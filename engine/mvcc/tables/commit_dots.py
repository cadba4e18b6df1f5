"""Gives dots (:mod:`.dots.version_vectors`) to the rows of a commit."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots import version_vectors
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.row_states import Edits, RowStates
from exdbsql.engine.mvcc.dots.version_vectors import DotRun, KeyDots, commit_provenance
from exdbsql.engine.mvcc.tables.column_groups import column_groups
from exdbsql.engine.mvcc.tables.overlay import LargeWrites
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.changes.relabelling import former_keys
from exdbsql.schema.distribution.hybrid_clock import next_counter
from exdbsql.schema.model.dictionary import Dictionary

type TableDots = tuple[StoredTable, KeyDots | DotRun]
type LoggedRuns = Mapping[int, tuple[int, int, int]]
"""The origin, the first counter and the provenance of each `DotRun` of a commit, by table id."""


def new_dots(
    origin: int,
    changes: Iterable[tuple[StoredTable, Mapping[Key, Row | None]]],
    dictionary: Dictionary,
    time_us: int,
    predecessors: Mapping[StoredTable, StoredTable] | None = None,
) -> list[TableDots]:
    """Dots for changes made here to DISTRIBUTED tables at this time; ask before the changes are applied.

    A table that the same commit alters already lacks the rows that the changes replace. Its predecessor has them.
    """
    made: list[TableDots] = []
    for store, writes in changes:
        dots = store.distributed
        if dots is None:
            continue
        uses_clock = store.definition.on_conflict.uses_clock
        counter = next_counter(dots.vector.get(origin, 0), dots.highest, time_us if uses_clock else None) - 1
        provenance = 0
        is_site = node_of(origin) in dictionary.access.admissions
        if dots._knowledge.evicted or (is_site and not store.definition.has_row_states):
            provenance = commit_provenance(origin, counter, store.key_of is not None)
        if not isinstance(writes, dict):  # they have spilled
            made.append((store, dot_run(store, dictionary, origin, counter + 1, writes, provenance)))
            continue
        keyed: KeyDots = []
        states = row_states_of(store, dictionary, origin)
        for (key, row), former in zip(writes.items(), dots.get_many(list(writes)), strict=True):
            if row is None and store.newest(key) is None and not (former and _had_row(store, predecessors or {}, key)):
                continue  # came and went within the transaction
            counter += 1
            if states is None:
                dot = version_vectors.next_dot(origin, counter, former, provenance)
            else:
                edit = states.edits.of(former, store.newest(key), row)
                dot = states.next_dot(origin, counter, former, row, edit, provenance)
            keyed.append((key, dot))
        made.append((store, keyed))
    return made


def as_logged(made: Iterable[TableDots], logged: LoggedRuns) -> list[TableDots]:
    """Give the runs of a recovered entry their former dots.

    The entry's record overwrites listed dots, but computes those of a run from the stored ones. If recovery had
    stored new dots, each change of a counter would count twice.
    """
    restored: list[TableDots] = []
    for store, dots in made:
        if isinstance(dots, DotRun) and store.definition.id in logged:
            origin, first, provenance = logged[store.definition.id]
            dots = replace(dots, origin=origin, first=first, provenance=provenance)
        restored.append((store, dots))
    return restored


def _had_row(store: StoredTable, predecessors: Mapping[StoredTable, StoredTable], key: Key) -> bool:
    if (old := predecessors.get(store)) is None:
        return False
    return any(old.newest(one) is not None for one in former_keys(old.definition, store.definition, (key,)))


def dot_run(
    store: StoredTable,
    dictionary: Dictionary,
    origin: int,
    first: int,
    writes: Mapping[Key, Row | None],
    provenance: int = 0,
) -> DotRun:
    """Return the dots of a large commit. Ask before its writes are applied."""
    if (states := row_states_of(store, dictionary, origin)) is None:
        return DotRun(origin, first, writes, provenance)
    edits = writes.prevalidated_edits() if isinstance(writes, LargeWrites) else None
    return DotRun(origin, first, writes, provenance, states, edits or edits_of(store, writes))


def edits_of(store: StoredTable, writes: Mapping[Key, Row | None]) -> bytes:
    """Return `DotRun.edits` for writes that are not applied yet."""
    edits = Edits(store.definition)
    return b"".join([edits.packed(edits.of(None, store.newest(key), row)) for key, row in writes.items()])


def row_states_of(store: StoredTable, dictionary: Dictionary, origin: int) -> RowStates | None:
    """Return the rules for the dots of a table on the node of `origin`, or None if they carry no row states."""
    table, dots = store.definition, store.distributed
    if dots is None or not table.has_row_states:
        return None
    if dots.row_states is None or dots.row_states[0] is not dictionary or dots.row_states[1].table is not table:
        ids = (column.id for column in dictionary.layouts.of(table).columns)
        groups = column_groups(table, dictionary, node_of(origin)) if table.merges_columns else None
        dots.row_states = dictionary, RowStates(table, ids, groups)
    return dots.row_states[1]
