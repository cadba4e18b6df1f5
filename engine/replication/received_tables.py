"""Holds the rows of a snapshot until they replace those of the replicated tables."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.commits import Changes
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.types.codec import is_identical
from exdbsql.schema.types.column_batches import BY_COLUMN

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState


class ReceivedTables:
    """The rows that have arrived for the tables of `dictionary`."""

    def __init__(self, database: "EngineState", dictionary: Dictionary) -> None:
        self._database = database
        self._dictionary = dictionary
        self._rows: dict[int, dict[Key, Row]] = {}
        self._stand_ins: dict[int, TableStore] = {}

    def add(self, table_id: int, keys: Any, rows: Any) -> None:
        """Take the contents of a "rows" chunk."""
        self._rows.setdefault(table_id, {}).update(_decoded(self._stand_in(table_id), keys, rows))

    def count(self) -> int:
        """Return the number of distinct rows."""
        return sum(map(len, self._rows.values()))

    def publish(self, changes: Changes, position: int) -> None:
        """Publish the rows and other changes as one version. The caller has the commit lock and adopts the dictionary."""
        for store in self._database.tables.values():
            if store.kind is TableKind.REPLICATED:
                writes = _difference(store.rows_at(), self._rows.pop(store.definition.id, {}))
                if writes:
                    changes.append((store, writes))
        self._database.publish(changes, position)

    def _stand_in(self, table_id: int) -> TableStore:
        """The table may not exist yet. An empty stand-in supplies its keys and its pools of values."""
        if table_id not in self._stand_ins:
            table = self._dictionary.table_by_id(table_id)
            if table is None:
                raise ProtocolError(f"the snapshot has rows of a table {table_id} that its dictionary lacks")
            self._stand_ins[table_id] = TableStore(table, 0)
        return self._stand_ins[table_id]


def _decoded(store: TableStore, keys: Any, rows: Any) -> dict[Key, Row]:
    if keys == BY_COLUMN:
        decoded: dict[Key, Row] = {}
        for batch in rows:
            decoded.update(zip(*store.unpack(batch), strict=True))
        return decoded
    if set(map(type, rows)) - {tuple} or set(map(len, rows)) - {len(store.definition.columns)}:
        raise ProtocolError(f"the snapshot has rows of another shape for table {store.name}")
    rows = store.sharing.many(rows)
    if keys is None:
        if store.key_of is None:
            raise ProtocolError(f"the snapshot lacks the row ids of table {store.name}")
        keys = map(store.key_of, rows)
    return dict(zip(keys, rows, strict=True))


def _difference(current: Mapping[Key, Row], target: dict[Key, Row]) -> Mapping[Key, Row | None]:
    """Return the row changes that turn `current` into `target`."""
    if not current:
        return target
    writes: dict[Key, Row | None] = {key: None for key in current if key not in target}
    writes.update((key, row) for key, row in target.items() if not is_identical(current.get(key), row))
    return writes
