"""Replays the certification of writes against partial and expression indexes below feature level 2.

All members must reach the same outcome (R2), so every entry is certified under the rules of the level that is active at
its position. Queries need the current values, and the index holds these. The few rows with a different old value are
also kept in a second index, which is built on first use.
"""

import weakref
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from exdbsql.engine.database import Database
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.base.expression_errors import with_known_errors
from exdbsql.engine.mvcc.base.keys import same
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex, IndexFunction
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.upgrade.rules import LEVEL_0_RULES, LEVEL_1_RULES
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import IndexDef
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.versioning.overrides import Overrides, overriding


@lazy_dataclass()
class _OldIndex:
    """An index under earlier rules. `different` has the rows with another value, once certification needs them."""

    function: IndexFunction
    verify: Callable[[Row], Any]
    different: ComputedIndex | None = None


@lazy_dataclass(frozen=True, eq=False)
class OldIndexRules:
    """The :class:`~exdbsql.engine.txn.certifying.certification.IndexRules` of a feature level."""

    rules: Overrides

    def violation(self, store: StoredTable, writes: Mapping[Key, Row | None], indexes: Iterable[Index]) -> Error | None:
        """Like `constraints.newest_violation`. The caller holds the commit lock."""
        try:
            for index in indexes:
                if isinstance(index, ComputedIndex) and not isinstance(index, ExclusionIndex):
                    self._check(index, writes)
                elif (violation := constraints.index_violation(store, index, writes)) is not None:
                    return violation
        except DiskError:
            raise
        except Error as error:
            return error
        return None

    def _old(self, index: ComputedIndex) -> _OldIndex:
        old: _OldIndex = index.variants.get(self) or index.variants.setdefault(self, self._compile(index))
        return old

    @in_own_context
    def _compile(self, index: ComputedIndex) -> _OldIndex:
        rules: Overrides | None = self.rules
        try:
            with overriding(rules):
                compiled = index.compile()
        except Error:  # No node of that level can have this index.
            with overriding(rules := None):
                compiled = index.compile()

        def value_of(row: Row) -> Any:
            with overriding(rules):
                return compiled.value_of(row)

        verify = with_known_errors(f"the expression of index {index.name}", value_of)
        return _OldIndex(IndexFunction(value_of, compiled.parts), verify)

    def _check(self, index: ComputedIndex, writes: Mapping[Key, Row | None]) -> None:
        old, claimed = self._old(index), set()
        for value in map(old.verify, filter(None, writes.values())):
            if index.unique and not index.is_null(value):
                if value in claimed or _is_taken(index, old, value, writes):
                    raise constraints.unique_violation(index.store, index, value)
                claimed.add(value)


_BY_LEVEL: Final = {0: OldIndexRules(LEVEL_0_RULES), 1: OldIndexRules(LEVEL_1_RULES)}


def use_level(database: Database, level: int) -> None:
    """Certify the following entries under the rules of a feature level. The caller holds the commit lock."""
    database.certification.rules = _BY_LEVEL.get(level)
    for store in database.tables.values():
        for index in store.checked_indexes:
            while isinstance(index, ComputedIndex) and index.variants:
                if (different := index.variants.popitem()[1].different) is not None:
                    store.retired.remove(weakref.ref(different))
                    store.adopt_indexes(store.indexes)


def _is_taken(index: ComputedIndex, old: _OldIndex, value: Any, writes: Mapping[Key, Row | None]) -> bool:
    """Whether a row outside `writes` has this value under the old rules."""
    store = index.store
    keys = store.lookup(index, (value,)) + store.lookup(_different(index, old), (value,))
    return any(same(old.verify(row), value) for row in store.get_many([key for key in keys if key not in writes]))


def _different(index: ComputedIndex, old: _OldIndex) -> ComputedIndex:
    if old.different is None:
        store, old_value_of, value_of = index.store, old.function.value_of, index.value_of

        def if_different(row: Row) -> Any:
            value = old_value_of(row)
            return OUTSIDE if same(value, value_of(row)) else value

        function = IndexFunction(if_different, old.function.parts)
        old.different = ComputedIndex(store, IndexDef(index.name, store.name, index.definition), lambda: function)
        with overriding(None):
            store.storage.rebuild_index(old.different)
        store.retired.append(weakref.ref(old.different))  # commits maintain it, but no plan can choose it
        store.adopt_indexes(store.indexes)
    return old.different
