"""Partial indexes and expression indexes.

The index value is a compiled function of the row alone, so it is the same on every node (R2). The function returns
`OUTSIDE` for a row that a partial index excludes. That value is never hashed, ordered or checked for uniqueness.

An expression may fail (``1 / n``). `verify` raises the error at the end of a statement and before a commit. Publication
must not fail, so `value_of` returns `OUTSIDE` instead. This affects only row versions older than the index.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar

from exdbsql.engine.mvcc.definition_compiler import compiler
from exdbsql.engine.mvcc.expression_errors import with_known_errors
from exdbsql.engine.mvcc.index import OUTSIDE, Index
from exdbsql.engine.mvcc.keys import KeyPart
from exdbsql.engine.mvcc.versions import Row
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import IndexColumn, IndexDef, UniqueKey

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore


@dataclass(frozen=True, slots=True)
class IndexFunction:
    """A compiled index definition.

    Attributes:
        value_of: returns a row's index value or `OUTSIDE`, or raises the expression's error.
        parts: the sort properties of each part of the value.
    """

    value_of: Callable[[Row], Any]
    parts: tuple[KeyPart, ...]


class ComputedIndex(Index):
    """An index with a condition, or with expressions in its key.

    Attributes:
        bound: its expressions as the planner compares them with those of statements; None before it has asked for them.
        compile: compiles its definition again, with the overrides that are active then.
        variants: the state that :class:`~exdbsql.engine.txn.certification.IndexRules` keep for it.
    """

    __slots__ = ("bound", "compile", "variants")

    is_computed: ClassVar[bool] = True

    def __init__(self, store: "TableStore", definition: IndexDef, compile: Callable[[], IndexFunction]) -> None:
        function = compile()
        self._fill(
            store,
            definition.name,
            definition.columns,
            definition.unique,
            definition.nulls_not_distinct,
            (),
            function.parts,
            _without_errors(function.value_of),
        )
        subject = f"the expression of index {definition.name}"
        self.verify = with_known_errors(subject, function.value_of)
        self.where, self.method = definition.where, definition.method
        self.bound: Any = None
        self.finds_all = False
        self.compile = compile
        self.variants: dict[object, Any] = {}

    def is_null(self, value: Any) -> bool:
        """Whether the value contains NULL or is `OUTSIDE`, and so equals no other value."""
        return value is OUTSIDE or super().is_null(value)


def _without_errors(value_of: Callable[[Row], Any]) -> Callable[[Row], Any]:
    def value_or_outside(row: Row) -> Any:
        try:
            return value_of(row)
        except (MemoryError, ImportError):  # says nothing about the row
            raise
        except Exception:  # noqa: BLE001  # whatever an expression may raise; see the module
            return OUTSIDE

    return value_or_outside


def make_index(store: "TableStore", definition: IndexDef, dictionary: Dictionary) -> Index:
    """The index of a definition, with nothing in it yet.

    Args:
        store: the table.
        definition: of the index.
        dictionary: where its expressions stand.
    """
    if definition.is_plain:
        nulls_equal = definition.nulls_not_distinct
        index = Index(store, definition.name, definition.columns, definition.unique, nulls_equal=nulls_equal)
        index.method = definition.method
        return index
    return ComputedIndex(
        store, definition, partial(compiler().index_function, store.definition, definition, dictionary)
    )


def make_unique_index(store: "TableStore", key: UniqueKey) -> Index:
    """The index of a UNIQUE constraint, with nothing in it yet."""
    columns = tuple(map(IndexColumn, key.columns))
    return Index(store, key.name, columns, True, nulls_equal=key.nulls_not_distinct)
