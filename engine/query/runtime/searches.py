"""Runs the search of a scan in inverted indexes."""

from collections.abc import Container, Iterable, Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.inverted_index import InvertedIndex
from exdbsql.engine.mvcc.tables.inverted_scan import Branch
from exdbsql.engine.mvcc.tables.shortcuts import SHORT_RANGE
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.runtime.scans import scan_lazily
from exdbsql.engine.txn.reading.reads import Reads

_FEW_ROWS: Final = 1000
_SHARE: Final = 2
_SHARE_UNDER_LIMIT: Final = 50
"""A scan of the table is faster if more than one row in this many may match."""


class Searcher:
    """The search of one `SearchAccess`. `is_limited` says that a few first rows probably suffice."""

    __slots__ = ("_branches", "_is_limited", "_store", "_with_keys")

    def __init__(
        self,
        store: StoredTable,
        branches: Iterable[tuple[str, Sequence[tuple[int, str]]]],
        is_limited: bool,
        with_keys: bool,
    ) -> None:
        self._store, self._is_limited, self._with_keys = store, is_limited, with_keys
        self._branches = []
        for name, probes in branches:
            index = store.indexes[name]
            assert isinstance(index, InvertedIndex | ExclusionIndex)
            classes = index.classes
            self._branches.append(
                (index, [(at, classes[at].searches[op], classes[at].settings.get(op)) for at, op in probes])
            )

    def _searches(self, txn: Any, operands: Sequence[Any]) -> list[Branch]:
        given = iter(operands)
        branches: list[Branch] = []
        for index, probes in self._branches:
            conditions = [
                (at, search(operand) if setting is None else search(operand, setting.value(txn)))
                for (at, search, setting), operand in zip(probes, given, strict=False)
                if operand is not None
            ]
            if len(conditions) == len(probes):
                branches.append((index, conditions))
        return branches

    def few_rows(self, snapshot: int, own: Container[StoredTable], *operands: Any) -> list[Any] | None:
        """Like `rows`, for the short form of a query. None if it has many rows, own writes or a newer commit."""
        store = self._store
        if store in own or store.changed_at > snapshot:
            return None
        keys = store.search(self._searches(None, operands), NEWEST, None, SHORT_RANGE)
        if keys is None or len(keys) > SHORT_RANGE:
            return None
        rows = type(keys)(filter(None, map(store.newest, keys)))
        return rows if store.changed_at <= snapshot else None

    def rows(self, reader: Reads, txn: Any, *operands: Any) -> Iterable[Any]:
        """Return rows, or items, that include all matches. `txn` supplies the settings."""
        store, branches = self._store, self._searches(txn, operands)
        most = _FEW_ROWS + store.count() // (_SHARE_UNDER_LIMIT if self._is_limited else _SHARE)
        found = reader.search(store, branches, most, self._with_keys)
        if found is not None:
            return found
        if self._with_keys:
            return reader.items(store)
        if store.is_on_disk:
            return reader.scan_in_batches(store)
        return scan_lazily(reader, store) if self._is_limited and reader is txn else reader.scan(store)
