"""Inverted indexes, which find the rows whose values have certain terms.

The entries describe the newest committed rows. For older snapshots, `_gone` has the keys whose entries changed, grouped
by ascending versions. A reader takes keys from the entries first and from `_gone` second. It then tests its predicate on
the row that its snapshot sees.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, compress, takewhile
from typing import TYPE_CHECKING, Any, ClassVar, Final

from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.built_in_classes import CLASSES
from exdbsql.engine.mvcc.indexing.index_methods import column_classes, find_class
from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Term, exactly
from exdbsql.engine.mvcc.indexing.postings import Postings
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex, IndexFunction
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Gone, Index, Moves
from exdbsql.schema.errors import InternalError
from exdbsql.schema.memory.lazy_free import LazyFree
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import BUILT_IN_METHODS, ORDERED_METHODS, IndexDef, Table
from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable

COMPANION: Final = "\0"
"""Ends the name of the inverted index that accompanies a btree index."""


def _no_terms(_: Any) -> Iterable[Hashable]:
    return ()


_EQUALITY: Final = OperatorClass(
    "", "", "", terms=lambda value: (value,), searches={"=": lambda value: exactly(Term(canonical(value)))}
)
_NOTHING: Final = OperatorClass("", "", "")


def note_changed(gone: Gone, keys: Iterable[Key], version: int) -> None:
    """Record in the `_gone` of an inverted index that the entries of these keys change."""
    gone.setdefault(max(version, next(reversed(gone), version)), {}).update(dict.fromkeys(keys, version))


class InvertedIndex(ComputedIndex):
    """An inverted index with expressions or a condition.

    Attributes:
        classes: the operator class of each key part.
        _postings: the entries.
    """

    __slots__ = ("_postings", "classes")

    is_inverted: ClassVar[bool] = True
    entry_cost: ClassVar[int] = 10

    def __init__(
        self,
        store: StoredTable,
        definition: IndexDef,
        compile: Callable[[], IndexFunction],
        classes: Sequence[OperatorClass],
    ) -> None:
        self.classes = classes
        super().__init__(store, definition, compile)

    def new_entries(self, *, is_ordered: bool) -> Any:
        """Return empty postings."""
        return Postings([(one.terms or _no_terms, one is not _EQUALITY and one not in CLASSES) for one in self.classes])

    def adopt(self, entries: Any, lazy_free: LazyFree | None = None) -> None:
        """Replace the postings. The parts of an ordered index stay empty."""
        super().adopt(Index.new_entries(self, is_ordered=True), lazy_free or LazyFree(entries))
        self._postings: Postings = entries
        self._entries = entries

    def _split(self) -> int:
        return self.width - 1

    def size(self) -> int:
        """Estimate the bytes of the entries."""
        return self._postings.size()

    def changed_keys(self, snapshot: int) -> Iterator[Key]:
        """Iterate over keys that include all whose entries were changed or removed after an open snapshot."""
        for gone in self._former_values(snapshot):
            for version in list(takewhile(snapshot.__lt__, chain.from_iterable(map(reversed, (gone,))))):  # atomic
                yield from list(gone[version])

    def note_gone(self, value: Any, key: Key, version: int) -> None:
        """Keep for older snapshots that `key` had another entry until `version`."""
        note_changed(self._gone, (key,), version)

    def note_all_gone(self, lost: Mapping[Key, Any], version: int) -> None:
        """Like `note_gone`, for many keys."""
        note_changed(self._gone, lost, version)

    def replace(self, key: Key, before: Row | None, after: Row | None, version: int) -> None:
        """Like `Index.replace`."""
        if before is not None and after is not None and not self.inputs_differ(before, after):
            return
        new = OUTSIDE if after is None else self.stored_value_of(after)
        old = OUTSIDE if before is None else self.value_of(before)
        if old is not OUTSIDE:
            self.note_gone(old, key, version)
            if new is OUTSIDE:
                self._postings.remove(old, key)
            else:
                self._postings.change(old, new, key)
        elif new is not OUTSIDE:
            self._postings.add(new, key)

    def find_moves(self, keys: list[Key], former: list[Row], rows: list[Row], moves: Moves) -> None:
        """Append to `moves` those updated rows whose value may change."""
        changed = list(map(self.inputs_differ, former, rows))
        for found, batch in zip(moves, (keys, former, rows), strict=True):
            found.extend(compress(batch, changed))

    def remove_many(self, keys: Collection[Key], former: Collection[Row], version: int) -> None:
        """Remove existing rows."""
        if keys:
            note_changed(self._gone, keys, version)
            self._postings.remove_many(self.pairs(keys, former))

    def check(self, rows: Mapping[Key, Row]) -> None:
        """Raise InternalError if the entries disagree with the rows."""
        expected = self.new_entries(is_ordered=True)
        expected.add_many(self.pairs(rows, rows.values()))
        if self._postings.contents() != expected.contents():
            raise InternalError(f"index {self.name} of table {self.store.name} differs from the rows")


class InvertedColumnIndex(InvertedIndex):
    """An inverted index of columns. It cannot refuse a row."""

    __slots__ = ()

    is_computed: ClassVar[bool] = False


def _inverted_class(declared: OperatorClass | None, kind: SqlType) -> OperatorClass | None:
    if declared is not None and declared.terms is not None:
        return declared
    return find_class("gin", None, kind) if kind.is_array or kind.is_json else None


def make_inverted_index(store: StoredTable, definition: IndexDef, dictionary: Dictionary) -> InvertedIndex | None:
    """Return an empty inverted index, or None if the definition needs an ordered one."""
    if definition.method in ORDERED_METHODS:
        return None
    types = compiler().part_types(store.definition, definition, dictionary)
    is_companion = definition.name.endswith(COMPANION)
    declared = [None] * len(types) if is_companion else column_classes(definition, types)
    found = list(map(_inverted_class, declared, types))
    has_entries = definition.method in BUILT_IN_METHODS
    if has_entries and not any(found) and all(kind.has_order for kind in types):
        return None
    classes = [
        one or (_EQUALITY if has_entries and kind.has_order else _NOTHING)
        for one, kind in zip(found, types, strict=True)
    ]
    compile = partial(compiler().index_function, store.definition, definition, dictionary)
    return (InvertedColumnIndex if definition.is_plain else InvertedIndex)(store, definition, compile, classes)


def with_companions(table: Table, dictionary: Dictionary) -> list[IndexDef]:
    """Return the indexes of a table, and an inverted companion for each btree index that may have been declared as GIN.

    A stored definition without a method counts as a btree index.
    """
    found = dictionary.indexes_of(table.name)
    return found + [
        replace(index, name=index.name + COMPANION, method="gin")
        for index in found
        if index.method == "btree"
        and not (index.unique or index.exclusion)
        and any(kind.is_array or kind.is_json for kind in compiler().part_types(table, index, dictionary))
    ]
