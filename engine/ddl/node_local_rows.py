"""Migrates LOCAL and DISTRIBUTED rows when a node installs another node's definitions.

A node that catches up from a snapshot knows the old and new definitions, but not the DDL between them. Columns are
matched by name. Added columns get their default, and dropped ones are removed.

If a dropped and an added column have the same type, the change might be a rename. In that case, or if the key changed,
the rows are discarded, together with the rows that reference them. Other nodes keep what they received, and all the
rows are exported to the node's data directory (:mod:`exdbsql.replication.discarded_rows`).

Tables are matched by name. Ids are used only if the name is gone, because another cluster may assign different ids. A
DISTRIBUTED table with a previously unassigned id is always new. Its counters restart at 1, so matching it by name would
make exchanges miss rows (R10).

A node that discards DISTRIBUTED rows takes a new origin. Otherwise, other nodes would mistake its new changes for ones
they have seen (R10).
"""

import hashlib
import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from exdbsql.engine.ddl.alterations import change_by_names, with_types_of
from exdbsql.engine.ddl.definition_changes import needs_rebuild, refuse_by_rows
from exdbsql.engine.mvcc.version_vectors import NODE_BITS, node_of
from exdbsql.engine.txn.rebuilds import RowChange, changed_rows, rebuilt, same_key
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table, TableKind

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore
    from exdbsql.engine.txn.commits import Changes, PreparedCommit

log = logging.getLogger("exdbsql.engine")

UNKNOWN_TABLE: Final = ""
"""The name of a table of which an in-doubt commit knows only the id. Its rows cannot follow other definitions."""


def followed(
    store: "TableStore", before: Dictionary, table: Table, made: Dictionary, version: int
) -> "tuple[TableStore, RowChange | None] | None":
    """A table of the new definition with the rows of `store`, and how they were changed; None if they cannot be kept.

    It is `store` itself where the rows stay as they are.
    """
    old = store.definition
    if old.name == UNKNOWN_TABLE:
        return None
    try:
        if not _can_follow(old, before, table, made, set()):
            return None
        if not needs_rebuild(old, table):
            return store, None
        change = change_by_names(before, old, made, table)
        return rebuilt(store, table, made, store.rows, version, change, may_fail=False), change
    except Error:
        return None


def _can_follow(old: Table, before: Dictionary, table: Table, made: Dictionary, asked: set[str]) -> bool:
    """Whether the rows of a table can, as the definitions tell, and those that they refer to; but for tables that were
    `asked` already.

    Raises:
        DdlNotSupportedError: they might not fit.
    """
    now = with_types_of(table, replace(old, id=table.id, name=table.name))
    if now != table:
        indexes = [replace(index, table=table.name) for index in before.indexes_of(old.name)]
        refuse_by_rows(now, table, indexes, made.indexes_of(table.name))
        if not same_key(now, table) or _may_be_renamed(now, table):
            return False
    asked.add(table.name)
    for parent in (made.tables[key.parent] for key in table.foreign_keys):
        if parent.name not in asked:
            former = former_table(before, parent, made)
            if former is None or not _can_follow(former, before, parent, made, asked):
                return False
    return True


def former_table(before: Dictionary, table: Table, made: Dictionary) -> Table | None:
    """Find the local table that corresponds to a table in another node's dictionary `made`."""
    if _is_newer(table, before):
        return None
    if table.name in before.tables:
        return before.tables[table.name]
    renamed = before.table_by_id(table.id)
    if renamed is not None and renamed.name in made.tables and not _is_newer(made.tables[renamed.name], before):
        return None
    return renamed


def _is_newer(table: Table, before: Dictionary) -> bool:
    """Whether it is another table than any before, for all that others say of its rows."""
    return table.kind is TableKind.DISTRIBUTED and table.id >= before.next_table_id


def node_local_writes(prepared: "PreparedCommit", made: Dictionary, tables: Mapping[int, "TableStore"]) -> "Changes":
    """Return the node-local writes of a commit whose DDL and replicated writes arrived in a snapshot.

    Args:
        prepared: the commit. After DDL of its own it has written to tables that nobody else has seen.
        made: the definitions now.
        tables: theirs, by id.
    """
    changes: Changes = []
    for store, writes in prepared.local_changes:
        there = tables.get(store.definition.id)
        if prepared.definitions is not None and store.definition.id in prepared.definitions.new_tables:
            there = _created(store, prepared.definitions.base, made, tables)
        if there is store or store.definition.is_temporary:
            changes.append((store, writes))
        elif there is not None and prepared.definitions is not None:
            found = followed(store, prepared.definitions.made, there.definition, made, 0)
            if found is not None:
                changes.append((there, changed_rows(writes, found[1])))
            else:
                log.warning("table %s was altered: discarding %d changes of a commit", there.name, len(writes))
    return changes


def _created(
    store: "TableStore", base: Dictionary, made: Dictionary, tables: Mapping[int, "TableStore"]
) -> "TableStore | None":
    """The table that a commit has created. A snapshot does not tell its final id, so the name comes first."""
    named = made.tables.get(store.name)
    if named is not None and named.id >= store.definition.id and named.kind is store.kind:
        return tables[named.id]
    renamed = tables.get(store.definition.id)
    is_new = renamed is not None and base.table_by_id(renamed.definition.id) is None
    return renamed if renamed is not None and is_new and renamed.shape == store.shape else None


def _may_be_renamed(old: Table, new: Table) -> bool:
    gone = {str(column.type) for column in old.columns if not new.has_column(column.name)}
    return any(str(column.type) in gone for column in new.columns if not old.has_column(column.name))


def another_origin(store: "TableStore", origin: int) -> int:
    """Return the origin to use after resetting `store`. It differs from `origin` if that has changed the table."""
    if store.distributed is None or not store.distributed.vector.get(origin):
        return origin
    digest = hashlib.blake2b(repr((origin, store.name, store.distributed.vector[origin])).encode(), digest_size=6)
    return int.from_bytes(digest.digest(), "big") << NODE_BITS | node_of(origin)
