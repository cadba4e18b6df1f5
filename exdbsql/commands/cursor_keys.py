"""Makes a cursor return the keys of its rows, which WHERE CURRENT OF needs.

A cursor is updatable for the tables that it locks. Without a locking clause, it must read one table and not group it.
Key columns that the query lacks are appended to its select list, and the cursor hides them. They need no
privilege, so the session authorizes the original query instead.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple
from weakref import ref

from exdbsql.common.result import Shape
from exdbsql.engine.mvcc.base.keys import same
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.query.binder.system.system_columns import CURSOR_KEY
from exdbsql.engine.query.semantics.scope import alias_of
from exdbsql.engine.txn.certifying.moved_rows import moved_keys
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.tree import walk


class KeyPositions(NamedTuple):
    """Where a result row has a table's primary key or ``ctid``, and ``tableoid`` if partitions can share that value."""

    key: list[int]
    leaf: int | None


class KeyedQuery(NamedTuple):
    """The query that a cursor runs.

    Attributes:
        keys: by table ID, also for the partitions of its tables.
        plan: that of `sql`, if it has additional columns.
    """

    sql: str
    keys: Mapping[int, KeyPositions]
    plan: Any = None
    locks_rows: bool = False

    def key_changes(self, txn: Transaction | None) -> KeyChanges | None:
        """Begin to watch the keys, if the query has any."""
        return KeyChanges(txn, locks_rows=self.locks_rows) if self.keys and txn is not None else None


class KeyChanges:
    """Detects the rows that have left their primary keys after a cursor was opened.

    Other transactions can change a key, even if the cursor has locked the row, because ROLLBACK TO releases locks. The
    tables keep the record of those changes while this object exists and `is_open`.
    """

    def __init__(self, txn: Transaction, *, locks_rows: bool) -> None:
        self._txn, self._snapshot = ref(txn), txn.snapshot
        self.locker = getattr(txn, "locker", None)  # It identifies the session that keeps the snapshot.
        current = (store for store in txn.origins if txn.definitions.tables.get(store.name) is store)
        self._origins = {store.definition.id: dict(txn.origins[store]) for store in current}
        txn.has_updatable_cursors = True
        self._sees_others, self._locks_rows = txn.isolation == READ_COMMITTED, locks_rows
        if self._sees_others:
            txn._database.snapshots.keep(self, txn.snapshot)
        self.note_new_rows()

    def note_new_rows(self) -> None:
        """Call this after the query has computed rows. Locked rows have their newest keys, not those of the snapshot."""
        if self._locks_rows and (txn := self._txn()) is not None:
            self._snapshot = txn._database.head[0]

    @property
    def is_open(self) -> bool:
        """Whether the cursor's transaction is open."""
        return (txn := self._txn()) is not None and txn.is_open

    def is_deleted(self, txn: Transaction, table: Table, key: Key) -> bool:
        """Whether the row that had a key is deleted or in another partition, so that a row with this key is another one.

        Raises:
            NotSupportedError: the row has got another key.
        """
        for one in subtree_of(txn.dictionary, table):
            store = txn.table(one.name)
            moved = moved_keys(store, (key,), self._snapshot, may_depart=True) if self._sees_others else {}
            present = moved.get(key, key)
            origin, origins = self._origins.get(one.id, {}).get(key, key), txn.origins.get(store, {})
            if origin is None:  # The row came while a bulk change recorded no origins, so its fate is unknown.
                if origins.get(key) is not None or txn.get(store, key) is None:
                    raise _changed_key()
            elif same(present, key) and not same(origins.get(key, key), origin):
                present = next((new for new, old in origins.items() if same(old, origin)), None)
            if not same(present, key):
                if present is None or txn.get(store, present) is None:
                    return True
                raise _changed_key()
        return False


def _changed_key() -> NotSupportedError:
    return NotSupportedError("WHERE CURRENT OF is not supported after a change of the row's primary key")


def keyed_query(sql: str, shape: Shape, names: Names, plan: Callable[[str], Any], *, in_routine: bool) -> KeyedQuery:
    """Add keys to a valid query whose result has this shape. `plan` gives None for an invalid text."""
    query = _ungrouped_select(sql, in_routine) if shape.kind == "SELECT" else None
    if query is None:
        return KeyedQuery(sql, {})
    items = [(names.relation(item.parts), item) for item in _updatable_items(query)]
    origins = [column.origin if _reads_one_table(query) else None for column in shape.columns or ()]
    keys, added = dict[int, KeyPositions](), ""

    def position(item: syntax.TableRef, table: Table, column: str) -> int:
        nonlocal added
        at = [*table.column_names, "ctid", "tableoid"].index(column)
        if (origin := (names.dictionary.oid_of.relation(table.name), at + 1)) not in origins:
            origins.append(origin)
            column = item.alias.columns[at].name if item.alias and item.alias.columns[at:] else column
            added += f', {quote_name(alias_of(item))}.{quote_name(column)} AS "{CURSOR_KEY}" '
        return origins.index(origin)

    for name, item in items:
        table = names.dictionary.tables.get(name)
        if table is None or sum(name == other for other, _ in items) > 1:
            continue
        renamed = [column.name for column in item.alias.columns] if item.alias else []
        needs_leaf = table.partition_key is not None and not table.key_positions
        if table.key_positions or {*renamed, *table.column_names}.isdisjoint(["ctid"] + ["tableoid"] * needs_leaf):
            leaf = position(item, table, "tableoid") if needs_leaf else None
            for one in subtree_of(names.dictionary, table):
                columns = [one.column_names[at] for at in one.key_positions] or ["ctid"]
                if one is table or one.id not in keys:
                    keys[one.id] = KeyPositions([position(item, table, column) for column in columns], leaf)
    end = query.targets[-1].end
    text = sql[:end] + added + sql[end:]
    planned = plan(text) if added else None  # Only binding shows whether the query has an aggregate.
    return KeyedQuery(sql, {}) if added and planned is None else KeyedQuery(text, keys, planned, bool(query.locks))


@text_cache(64)
def _ungrouped_select(sql: str, in_routine: bool) -> syntax.Select | None:
    query = parse_statement(sql, in_routine=in_routine).tree
    if not isinstance(query, syntax.Select) or query.is_distinct or query.distinct_on or query.group or query.having:
        return None
    return query if query.targets and (query.locks or _reads_one_table(query)) else None


def _reads_one_table(query: syntax.Select) -> bool:
    return len(query.from_) == 1 and isinstance(query.from_[0], syntax.TableRef)


def _updatable_items(query: syntax.Select) -> Iterator[syntax.TableRef]:
    common = [(table.name,) for table in query.with_.tables] if query.with_ else []
    for item in (one for top in query.from_ for one in walk(top, lambda node: isinstance(node, syntax.Join))):
        if isinstance(item, syntax.TableRef) and item.parts not in common:
            is_locked = any(not lock.tables or alias_of(item) in map(alias_of, lock.tables) for lock in query.locks)
            if is_locked or not query.locks:
                yield item
