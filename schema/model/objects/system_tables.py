"""The tables in which a database keeps state of its own.

No dictionary lists them, so SQL cannot name them. They have fixed, negative IDs. Their rows are versioned, certified,
logged and backed up like those of any replicated table. The `EVENT_TABLES` are the exception.
"""

from typing import Final

from exdbsql.schema.model.objects.table import REPLICATED, Column, StorageOption, Table, TableKind, UniqueKey
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, BYTEA, TEXT, SqlType


def _table(table_id: int, name: str, storage: StorageOption, key_width: int, /, **types: SqlType) -> Table:
    columns = tuple(Column(column, its_type, not_null=True) for column, its_type in types.items())
    key = UniqueKey(f"{name}_pkey", tuple(types)[:key_width])
    return Table(table_id, name, REPLICATED, columns, key, storage=storage)


ASSIGNED_IDS: Final = _table(-1, "exdb_assigned_ids", "memory", 1, id=BIGINT, node=BIGINT, token=BYTEA)
"""The newest transaction ID, and those that had no outcome when it was assigned."""

OUTCOMES: Final = _table(-2, "exdb_outcomes", "memory", 1, id=BIGINT, is_committed=BOOLEAN)
"""How the recent transactions with IDs have ended."""

COUNTED_TABLES: Final = _table(-3, "exdb_counted_tables", "memory", 1, table_id=BIGINT)
"""The tables whose ``xmin`` has been read."""

UPDATE_COUNTS: Final = _table(-4, "exdb_update_counts", "auto", 2, table_id=BIGINT, packed_key=BYTEA, count=BIGINT)
"""How often each row of those tables has been updated since. A count of 0 has no row."""

LARGE_OBJECTS: Final = _table(
    -5, "pg_largeobject_metadata", "auto", 2,
    database=BIGINT, oid=BIGINT, owner=BIGINT, size=BIGINT, revision=BIGINT, grants=BYTEA, comment=TEXT,
)  # fmt: skip
"""See :class:`~exdbsql.schema.model.objects.large_objects.LargeObject`."""

LARGE_OBJECT_PAGES: Final = _table(
    -6, "pg_largeobject", "auto", 3, database=BIGINT, oid=BIGINT, page=BIGINT, data=BYTEA
)

LARGE_OBJECT_TABLES: Final = frozenset((LARGE_OBJECTS.name, LARGE_OBJECT_PAGES.name))

LARGE_OBJECT_FUNCTIONS: Final = frozenset(
    (
        *("lo_creat", "lo_create", "lo_from_bytea", "lo_get", "lo_put", "lo_unlink", "lo_open", "lo_close", "loread"),
        *("lowrite", "lo_lseek", "lo_lseek64", "lo_tell", "lo_tell64", "lo_truncate", "lo_truncate64"),
    )
)
"""The functions through which SQL uses these two tables."""

SLOTS: Final = _table(
    -7, "exdb_slots", "memory", 1, name=TEXT, token=BYTEA, plugin=TEXT, database=TEXT, cluster=TEXT, node=BIGINT,
    run=TEXT, is_temporary=BOOLEAN, confirmed=BIGINT, is_lost=BOOLEAN,
)  # fmt: skip
"""The replication slots (:class:`~exdbsql.engine.txn.system.slots.Slot`)."""

LAST_COMMITS: Final = _table(-10, "exdb_last_commits", "memory", 1, session=BYTEA, request=BIGINT)
"""See :mod:`exdbsql.engine.txn.system.last_commits`. Only a standalone database has rows in it."""

UNSAVED_TABLES: Final = frozenset((SLOTS.id, LAST_COMMITS.id))
"""Backups and the history leave these out."""

EVENTS: Final = _table(-8, "exdb_events", "auto", 1, id=BIGINT, data=BYTEA)
NODE_EVENTS: Final = replace(_table(-9, "exdb_node_events", "auto", 1, id=BIGINT, data=BYTEA), kind=TableKind.LOCAL)
EVENT_TABLES: Final = {table.id: table for table in (EVENTS, NODE_EVENTS)}
"""Their writes reach the history, and are never stored (:mod:`exdbsql.engine.txn.system.stream_events`)."""

SYSTEM_TABLE_FUNCTIONS: Final = LARGE_OBJECT_FUNCTIONS | {"pg_logical_emit_message"}
"""The functions that read or write system tables in the transaction of their statement."""

SYSTEM_TABLES: Final = (
    {
        table.id: table
        for table in (ASSIGNED_IDS, OUTCOMES, COUNTED_TABLES, UPDATE_COUNTS, LARGE_OBJECTS, LARGE_OBJECT_PAGES, SLOTS)
    }
    | {LAST_COMMITS.id: LAST_COMMITS}
    | EVENT_TABLES
)
