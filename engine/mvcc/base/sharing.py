"""Lets the rows of a table share the objects of repeated values.

Each column has a *pool* that maps an exact key to a value. Values with one key cannot be told apart, so 1.0 and 1.00
are never merged. One generated function replaces the values of a row by those of the pools. It also makes documents
compact, and hides the row's objects from the garbage collector (:mod:`exdbsql.schema.memory.gc_untracking`).

A pool must pay for itself. One row in `SAMPLE_EVERY` is examined: a duplicate earns credit, and each new entry spends
some. A pool without credit sees only the samples, until they repeat again. A full pool starts anew.

Any thread may share rows. A race can only make a pool's accounts less exact.
"""

import gc
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, date, datetime, time
from decimal import Decimal
from itertools import chain, islice
from operator import itemgetter
from typing import Any, Final
from uuid import UUID

from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.engine.mvcc.base.generated_code import define_cached, indented
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.memory.gc_untracking import untrack, untrack_each, untrack_source
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.column_batches import Column, plain_objects, unpack_batch
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.document_sharing import DocumentSharing, exact_key
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb

SAMPLE_EVERY: Final = 61
BATCH_ROWS: Final = 200
"""The duplicates of one batch are freed before the next is made. The allocator would keep the memory of more, and more
live objects would make full garbage collections frequent."""
MOST_VALUES: Final = 1 << 17

_FIRST_SAMPLES: Final = 16
"""Sharing starts with this sample, so a small table needs no code and no pools."""
_CREDIT: Final = 2048
"""The first credit of a pool, and its greatest debt."""
_CREDIT_PER_DUPLICATE: Final = 4 * SAMPLE_EVERY
_PROBED_ROWS: Final = 64

_TEXT: Final = ("type({v}) is str and len({v}) <= 100", "{v}")
_INTEGER: Final = ("type({v}) is int and {v} > 256", "{v}")
_RULES: Final = {
    "numeric": ("type({v}) is Decimal and len(key := str({v})) <= 40", "key"),
    "timestamp with time zone": ("type({v}) is datetime and {v}.tzinfo is UTC and not {v}.fold", "{v}"),
    "timestamp without time zone": ("type({v}) is datetime and {v}.tzinfo is None and not {v}.fold", "{v}"),
    "time without time zone": ("type({v}) is time and {v}.tzinfo is None and not {v}.fold", "{v}"),
    "date": ("type({v}) is date", "{v}"),
    "interval": ("type({v}) is Interval", "({v}.months, {v}.days, {v}.microseconds)"),
    "uuid": ("type({v}) is UUID", "{v}.int"),
    "bytea": ("type({v}) is bytes and len({v}) <= 100", "{v}"),
    "json": _TEXT,
    "jsonb": ("type({v}) is Jsonb and {v}._layout is None and (key := exact_key({v}.root))", "key"),
}
"""By type: the condition under which a value is shared, and its exact key."""
_ENUM: Final = ("type({v}) is EnumValue", "({v}.label, {v}.position)")
_ARRAY: Final = (
    "type({v}) is Array and {v}.lower == 1 and len({v}.elements) <= 16 and (key := exact_key({v}.elements))",
    "key",
)

_NAMES: Final[dict[str, Any]] = {
    **{one.__name__: one for one in (Array, Decimal, EnumValue, Interval, Jsonb, UUID, date, datetime, time)},
    **{one.__name__: one for one in (exact_key, gc.is_tracked)},
    "UTC": UTC,
}


def _rule(kind: SqlType) -> tuple[str, str] | None:
    if kind.element is not None:
        return _ARRAY if _rule(kind.element) in (_TEXT, _INTEGER) else None
    if kind.is_enum or kind.is_record:
        return _ENUM if kind.is_enum else None
    return _TEXT if kind.is_text else _INTEGER if kind.is_integer else _RULES.get(kind.name)


def _holds_objects(kind: SqlType) -> bool:
    """Whether the garbage collector may track the values."""
    is_plain = kind.is_text or kind.is_numeric or kind.is_temporal or kind.name in ("boolean", "bytea", "json")
    return kind.name in ("interval", "numeric") or not is_plain


def shared_positions(table: Table) -> list[int]:
    """Return the columns with which sharing deals."""
    return [at for at, column in enumerate(table.columns) if _rule(column.type) or _holds_objects(column.type)]


class _Pool:
    __slots__ = ("counted", "credit", "name", "position", "share_column", "values")

    def __init__(self, position: int, rule: tuple[str, str]) -> None:
        condition, key = (part.format(v="v") for part in rule)
        source = [
            "def share_column(pool, column):",
            f"    return [pool({key}, v) if {condition} else v for v in column]",
        ]
        self.share_column = define_cached("share_column", source, dict(_NAMES))
        self.position, self.name = position, f"pool{position}"
        self.values: dict[Any, Any] = {}
        self.credit, self.counted = _CREDIT, 0


class Sharing:
    """The pools of one table.

    Attributes:
        one: returns an identical row with shared values. It is None while there is nothing to do.
    """

    def __init__(self, table: Table) -> None:
        self._table = table
        self.clear()

    def clear(self) -> None:
        """Drop the pools."""
        self.one: Callable[[Row], Row] | None = None
        self._samples = self._passed = 0
        self._rows = 0  # those of the table, and those that `many` has seen since
        self._has_objects = self._is_compiled = False
        self._pools: list[_Pool] = []
        self._documents: dict[int, DocumentSharing] = {}
        self._object_positions: list[int] = []

    def note_size(self, rows: int) -> None:
        """Record the number of the table's rows, which limits the pools."""
        self._rows = rows

    def many(self, rows: Iterable[Row]) -> list[Row]:
        """Return identical rows with shared values. An iterator is consumed in batches."""
        rest, shared = iter(rows), list[Row]()
        untrack(shared)
        while batch := list(islice(rest, BATCH_ROWS)):
            self._rows += len(batch)
            for row in batch[-self._passed % SAMPLE_EVERY :: SAMPLE_EVERY]:
                self.examine(row)
            self._passed += len(batch)
            for at, documents in self._documents.items():
                if self._scope.get(f"pool{at}") is None:  # otherwise most are replaced as a whole
                    documents.compact_objects(map(itemgetter(at), batch))
            one = self.one
            shared += batch if one is None else map(one, batch)
        return shared

    def unpack(self, batch: bytes) -> tuple[Column | None, list[Row]]:
        """Return the keys and the shared rows of a batch (:mod:`exdbsql.schema.types.column_batches`).

        It does the work of `many` column by column. Invalid data raises ProtocolError.
        """
        if not self._is_compiled:
            self._compile()
        compact = {at: one.objects for at, one in self._documents.items() if self._scope.get(f"pool{at}") is None}
        keys, columns = unpack_batch(batch, [compact.get(at, plain_objects) for at in range(len(self._table.columns))])
        self._examine_columns(columns)
        for pool in self._pools:
            if (find := self._scope[pool.name]) is not None:
                columns[pool.position] = pool.share_column(find, columns[pool.position])
        for at, documents in self._documents.items():
            if loose := [one for one in columns[at] if type(one) is Jsonb and one._layout is None]:
                documents.compact_objects(loose)
                for document in loose:
                    if document._layout is None:
                        documents.compact(document)
        rows = list(zip(*columns, strict=True))
        self._untrack(rows, [columns[at] for at in self._object_positions])
        return keys, rows

    def _untrack(self, rows: Iterable[Row], object_columns: list[Iterable[Any]]) -> None:
        if self._has_objects:
            untrack_each(chain(*object_columns, rows))

    def _examine_columns(self, columns: list[Column]) -> None:
        samples = [column[-self._passed % SAMPLE_EVERY :: SAMPLE_EVERY] for column in columns]
        for at in self._documents:  # a compact document has no key
            samples[at] = [Jsonb.of_root(one.root) if type(one) is Jsonb else one for one in samples[at]]
        self._rows += len(columns[0])
        self._passed += len(columns[0])
        for row in zip(*samples, strict=True):
            self.examine(row)

    def is_wanted(self, rows: Collection[Row]) -> bool:
        """Whether rows are worth a call of `many`. They may have been through it already."""
        if len(rows) < BATCH_ROWS:
            return self.one is None or self._would_change(list(islice(rows, 0, None, len(rows) // 8 + 1)))
        sample = list(islice(rows, 0, None, max(len(rows) // _PROBED_ROWS, 1)))
        for row in sample if self.one is None else ():
            self.examine(row)
        return self._would_change(sample)

    def _would_change(self, sample: list[Row]) -> bool:
        one = self.one
        if one is None:
            return False
        changed = sum((self._has_objects and gc.is_tracked(row)) or one(row) is not row for row in sample)
        return 4 * changed > len(sample)

    def writes(self, writes: Mapping[Key, Row], are_updates: bool) -> Mapping[Key, Row]:
        """Return the same writes with shared values. Updates keep most values, so only documents need the pools."""
        if are_updates and not self._documents:
            self._untrack(writes.values(), [map(itemgetter(at), writes.values()) for at in self._object_positions])
            return writes
        if not self.is_wanted(writes.values()):
            return writes
        rows = self.many(writes.values())
        return writes if self.one is None else dict(zip(writes, rows, strict=True))

    @advisory("sample repeated values")
    def examine(self, row: Row) -> None:
        """Settle the accounts of the pools with one sample."""
        self._samples += 1
        if self._samples < _FIRST_SAMPLES:
            return
        if not self._is_compiled:
            self._compile()
        pools, is_active = self._pools, False
        if not pools:
            return
        most = min(MOST_VALUES, _PROBED_ROWS + self._rows)
        for pool, key in zip(pools, self._keys_of(row), strict=True):
            values, value = pool.values, row[pool.position]
            credit = pool.credit - len(values) + pool.counted
            if len(values) > most:
                values.clear()
            if key is None:
                credit -= 0 if value is None else SAMPLE_EVERY  # the search for a key has a cost too
            elif values.setdefault(key, value) is not value:
                credit += _CREDIT_PER_DUPLICATE
            pool.credit = max(-_CREDIT, min(credit, MOST_VALUES))
            pool.counted = len(values)
            self._scope[pool.name] = values.setdefault if credit > 0 else None
            is_active = is_active or (credit > 0 and pool.counted > 0)
        self.one = self._share if is_active or self._has_objects else None

    def _compile(self) -> None:
        table = self._table
        unique = {key.columns[0] for key in filter(None, (table.primary_key, *table.uniques)) if len(key.columns) == 1}
        scope, pools, keys, body, hiding = dict(_NAMES), [], [], [], []
        documents: dict[int, DocumentSharing] = {}
        for at, column in enumerate(table.columns):
            value = f"c{at}"
            if column.name not in unique and (rule := _rule(column.type)) is not None:
                pools.append(pool := _Pool(at, rule))
                scope[pool.name] = None
                condition, key = (part.format(v=value) for part in rule)
                keys.append(f"{key} if {condition} else None,")
                body += [
                    f"if (pool := {pool.name}) is not None and {condition}:",
                    f"    {value} = pool({key}, {value})",
                ]
            if column.type.is_json and column.type.name == "jsonb":
                documents[at] = DocumentSharing()
                scope[f"compact{at}"] = documents[at].compact
                hiding += [f"if type({value}) is Jsonb and {value}._layout is None:", f"    compact{at}({value})"]
            elif _holds_objects(column.type):
                hiding += [f"if is_tracked({value}):", f"    {untrack_source(value, scope)}"]
        values = "".join(f"c{at}, " for at in range(len(table.columns)))
        if pools:
            changed = " or ".join(f"c{pool.position} is not row[{pool.position}]" for pool in pools)
            body += [f"if {changed}:", f"    row = ({values})"]
        body = [f"({values}) = row", *body, *hiding, *[untrack_source("row", scope)] * bool(hiding), "return row"]
        share = define_cached("share", ["def share(row):", *indented(body)], scope)
        lines = ["def keys_of(row):", f"    ({values}) = row", f"    return ({' '.join(keys)})"]
        keys_of, has_objects = define_cached("keys_of", lines, scope), bool(hiding)
        self._object_positions = [at for at, column in enumerate(table.columns) if _holds_objects(column.type)]
        # No call separates these assignments, so two threads that compile do not mix their results.
        self._scope, self._share, self._keys_of, self._pools = scope, share, keys_of, pools
        self._has_objects, self._documents, self._is_compiled = has_objects, documents, True
        self.one = share if has_objects else None
