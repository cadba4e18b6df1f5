"""Converts LOCAL and DISTRIBUTED rows when a node installs another node's definitions.

A node that catches up from a snapshot has not seen the DDL between its old and new definitions. The layouts of its
tables give the exact conversion (:mod:`exdbsql.engine.ddl.layouts`). Without them, names are the only evidence.
Rows that fit no table are discarded, with the rows that reference them.
Every outcome but the exact one is reported as `DoubtfulRows`, before any row changes.

A node that discards DISTRIBUTED rows takes a new origin. Otherwise, other nodes would mistake its new changes for ones
they have seen (R10).

Tables and columns are matched by name where no layouts connect two dictionaries. That is the case below feature level
3, and for the definitions of another cluster. A match is only an assumption, so it is reported, and the original
rows are saved.
"""

import hashlib
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.ddl.alterations import first_values
from exdbsql.engine.ddl.definition_changes import checked_indexes, needs_rebuild, refuse_by_rows, without_late_kinds
from exdbsql.engine.ddl.dropped_rows import dropped_rows
from exdbsql.engine.ddl.layouts import layout_after, mapping_between
from exdbsql.engine.ddl.violations import row_check
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.dots.origins import node_of, origin_of, resolution_origin
from exdbsql.engine.mvcc.places import reset_dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows, Fate
from exdbsql.engine.txn.altering.rebuilds import (
    RowChange,
    key_change,
    moved_writes,
    rebuilt,
    same_key,
    share_history,
    takes_writes,
)
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.engine.txn.commits import Changes, DefinitionChange, PreparedCommit
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.layouts import Layout
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.types.nested_types import converts_to
from exdbsql.schema.values.date_style import ISO_ONLY

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

UNKNOWN_TABLE: Final = ""
"""The name of a table of which an in-doubt commit knows only the id. Its rows cannot follow other definitions."""


class Match(NamedTuple):
    """The table that takes the rows of an earlier one, and their conversion, or None if they stay as they are."""

    table: Table
    change: RowChange | None
    is_exact: bool

    @property
    def fate(self) -> Fate:
        """What to report unless the match is exact."""
        return "kept" if self.change is None else "converted"


class Successor(NamedTuple):
    """A table's rows under its new definition. `store` is `former` if they need no rebuild."""

    former: StoredTable
    store: StoredTable
    match: Match


@in_own_context
def successors(
    stores: Collection[StoredTable], before: Dictionary, made: Dictionary, version: int
) -> tuple[dict[int, Successor], list[DoubtfulRows]]:
    """Convert node-local tables of `before`. Return them by their ids in `made`, and the rows to report."""
    matches, dropped = match_tables(stores, before, made)
    found = {}
    for store, match in matches.items():
        try:
            found[match.table.id] = Successor(store, _converted(store, before, made, match, version), match)
        except DiskError:
            raise
        except Error:  # another cluster's table may have further unique indexes
            continue
    _discard_orphans(found, stores, made)
    doubtful = [DoubtfulRows(one.former, one.match.fate) for one in found.values() if not one.match.is_exact]
    settled = {one.former for one in found.values()} | {
        one for one in dropped if one.distributed or one.name not in made.tables
    }
    doubtful += [DoubtfulRows(store, "discarded") for store in stores if store not in settled]
    doubtful = [one for one in doubtful if one.store.count()]
    exact = {one.former: one.match.table for one in found.values() if one.match.is_exact}
    for store in (one for one in stores if one in dropped or one in exact):
        doubtful += dropped_rows(store, before, exact.get(store), made)
    return found, doubtful


@in_own_context
def match_tables(
    stores: Collection[StoredTable], before: Dictionary, made: Dictionary
) -> tuple[dict[StoredTable, Match], set[StoredTable]]:
    """Return the match of each table that has one in `made`, and the tables that recorded DDL has dropped."""
    layouts = {store: before.layouts.of(store.definition) for store in stores}
    is_exact = is_recorded(before, made)
    matches = {
        store: match
        for store, layout in layouts.items()
        if (match := _by_layout(store.definition, layout, made, [store.definition.id], is_exact))
    }
    taken = {match.table.id for match in matches.values()}
    dropped = {one for one in stores if one not in matches and layouts[one].revisions[0] in made.layouts.dropped}
    for store in (one for one in stores if one not in matches and one not in dropped):
        match = _by_name(before, store.definition, made, _assumed_table(before, store.definition, made))
        if match is not None and match.table.id not in taken:
            matches[store] = match
    return matches, dropped


def is_recorded(before: Dictionary, made: Dictionary) -> bool:
    """Whether the layouts of `made` reflect all DDL since `before`."""
    since = made.layouts.since
    return before.version == made.version or (since is not None and since <= before.version)


def _by_layout(old: Table, layout: Layout, made: Dictionary, ids: Iterable[int], is_exact: bool) -> Match | None:
    """The table among `ids` whose layout descends from `layout`."""
    for table in filter(None, map(made.table_by_id, ids)):
        mapping = mapping_between(old, layout, table, made.layouts.of(table))
        if mapping is not None:
            return Match(table, mapping.row_change(old, table), is_exact)
    return None


def _by_name(before: Dictionary, old: Table, made: Dictionary, table: Table | None) -> Match | None:
    with suppress(Error):
        if table is not None and (mapping := _assumed_mapping(before, old, made, table)) is not None:
            return Match(table, mapping.row_change(old, table), is_exact=False)
    return None


def _converted(store: StoredTable, before: Dictionary, made: Dictionary, match: Match, version: int) -> StoredTable:
    old, table = store.definition, match.table
    checked = checked_indexes(made, table)
    has_other_functions = before.types != made.types or before.routines != made.routines
    has_stale_functions = has_other_functions and not all(index.is_plain for index in checked)
    if match.change or needs_rebuild(old, table) or has_stale_functions or checked - checked_indexes(before, old):
        anew = rebuilt(store, table, made, store.rows_at(), version, match.change, may_fail=False)
        if old.has_late_constraints and not table.has_late_constraints:  # It belongs to another or a restored cluster.
            for error in filter(None, map(row_check(table, made), anew.rows_at().values())):
                raise error
        if match.is_exact and same_key(old, table, or_wider=True):
            share_history(store, anew)
        if match.is_exact or anew.distributed is store.distributed:
            carry_dots(store, anew)
        return anew
    return store


def carry_dots(old: StoredTable, store: StoredTable) -> None:
    """Keep the dots and tombstones of a table whose keys change their form, so that unshipped changes still travel."""
    new_key = key_change(old, store)
    if old.distributed is None or (old.distributed is store.distributed and new_key is None):
        return
    dots = reset_dots(store)
    for batch in old.distributed.batches_unknown_to({}):
        dots.record([(new_key(key), dot) for key, dot in batch] if new_key else batch)
    dots.knowledge, dots.floor = old.distributed.knowledge, dict(old.distributed.floor)
    dots.conflicts = old.distributed.conflicts
    store.reserved = old.reserved  # prepared exchanges remain valid


def _discard_orphans(found: dict[int, Successor], stores: Collection[StoredTable], made: Dictionary) -> None:
    """Remove the tables that still reference a table whose rows are discarded, unless they may have orphans."""
    lost = {store.name for store in stores} - {one.former.name for one in found.values()}
    while orphans := [
        table_id
        for table_id, one in found.items()
        if not (one.match.is_exact and one.match.table.has_late_constraints)
        and any(key.parent in lost for key in one.former.definition.foreign_keys)
        and any(made.tables[key.parent].id not in found for key in one.match.table.foreign_keys)
    ]:
        lost.update(found.pop(table_id).former.name for table_id in orphans)


def node_local_writes(database: EngineState, prepared: PreparedCommit) -> Changes:
    """Return the node-local writes of a commit whose DDL and replicated writes arrived in a snapshot.

    Writes to committed tables have moved with them. Writes after the commit's own DDL are converted here.
    """
    made, tables, definitions = database.dictionary, database.tables_by_id, prepared.definitions
    changes: Changes = []
    doubtful = []
    for store, writes in prepared.local_changes:
        if tables.get(store.definition.id) is store or store.definition.is_temporary:
            changes.append((store, writes))
            continue
        is_private = not store.is_obsolete and store.name != UNKNOWN_TABLE
        match = _after_own_ddl(store.definition, definitions, made) if definitions and is_private else None
        if match is None or not takes_writes(store, tables[match.table.id]):
            doubtful.append(DoubtfulRows(store, "discarded", writes))
            continue
        target = tables[match.table.id]
        changes.append((target, moved_writes(store, target, writes, match.change)))
        if not match.is_exact:
            doubtful.append(DoubtfulRows(store, match.fate, writes))
    database.hooks.on_doubtful_rows(made, doubtful)
    return changes


def _after_own_ddl(own: Table, definitions: DefinitionChange, made: Dictionary) -> Match | None:
    """Match a table that a commit has created or altered. A snapshot does not tell the final id of a new one."""
    base, is_new = definitions.base, own.id in definitions.new_tables
    old = None if is_new else base.table_by_id(own.id)
    if definitions.resolved is not None and (is_new or _applies_to(base, definitions.resolved)):
        layout = layout_after(base, old, own, definitions.resolved)
        match = _by_layout(own, layout, made, made.layouts.tables if is_new else [own.id], is_recorded(base, made))
        if match is not None or layout.revisions[0] in made.layouts.dropped:
            return match
    table = (made.tables.get(own.name) if is_new else None) or made.table_by_id(own.id)
    if table is None or table.kind is not own.kind or (is_new and base.table_by_id(table.id) is not None):
        return None
    return _by_name(definitions.made, own, made, table)


def _applies_to(base: Dictionary, resolved: ResolvedDdl) -> bool:
    """After a restart, an in-doubt commit may have other starting definitions than those that its mappings read."""
    with suppress(Error):
        resolved.delta.preconditions().check(base, {}, {})
        return True
    return False


def another_origin(store: StoredTable, origin: int) -> int:
    """Return the origin to use after resetting `store`. It differs from `origin` if that has changed the table."""
    vector = {} if store.distributed is None else store.distributed.vector
    if not (counter := vector.get(origin) or vector.get(resolution_origin(origin))):
        return origin
    digest = hashlib.blake2b(repr((origin, store.name, counter)).encode(), digest_size=6)
    return origin_of(node_of(origin), int.from_bytes(digest.digest(), "big"))


def _assumed_table(before: Dictionary, old: Table, made: Dictionary) -> Table | None:
    """The table of `made` with the name of `old`, or else with its ID and a new name.

    A DISTRIBUTED table with an ID that `before` has not assigned is a new one. Its counters restart at 1, so the old
    version vector would make exchanges miss rows (R10).
    """
    named, renamed = made.tables.get(old.name), made.table_by_id(old.id)
    if named is None or named.id >= before.next_table_id:
        if renamed is not None and renamed.name not in before.tables and renamed.kind is old.kind:
            return renamed
        if old.kind is TableKind.DISTRIBUTED:
            return None
    return named if named is not None and named.kind is old.kind else None


def _assumed_mapping(before: Dictionary, old: Table, made: Dictionary, new: Table) -> RowMapping | None:
    """Give added columns their defaults. Return None if the key has changed or a column may have been renamed.

    Raises:
        Error: the rows might violate `new`, or a default fails.
    """
    widened = replace(old, columns=tuple(_widened(column, new) for column in old.columns))
    indexes = [replace(index, table=new.name) for index in before.indexes_of(old.name)]
    if new.has_late_constraints:
        new = without_late_kinds(new)
    refuse_by_rows(widened, new, indexes, () if new.has_late_constraints else made.indexes_of(new.name))
    added = [column for column in new.columns if not old.has_column(column.name)]
    gone = {str(column.type) for column in old.columns if not new.has_column(column.name)}
    if not same_key(widened, new) or any(str(column.type) in gone for column in added):
        return None
    values = iter(ISO_ONLY.run(first_values, made, old, made, new) if added else ())

    def source(column: Column) -> Source:
        if not old.has_column(column.name):
            return Source(constant=next(values))
        return Source(old.column_index(column.name), labels=None if old.column(column.name).type == column.type else {})

    return RowMapping(tuple(map(source, new.columns)))


def _widened(column: Column, new: Table) -> Column:
    """The column with its type in `new`, if that has only gained labels or fields."""
    there = new.column(column.name).type if new.has_column(column.name) else column.type
    return replace(column, type=there) if converts_to(column.type, there) else column
