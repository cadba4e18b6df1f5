"""Partial indexes and expression indexes.

The index value is a compiled function of the row. The function returns `OUTSIDE` for a row that a partial index
excludes. That value is never hashed, ordered or checked for uniqueness.

A *functional* index does more than compare columns and constants, so its values can depend on outside data
(:mod:`exdbsql.schema.versioning.outside_data`). Its entries always have this process's values, which queries need. Rows
that were accepted under other data can therefore share a unique value. A *costly* index is a functional one whose
values are computed before the commit lock is taken (:mod:`exdbsql.engine.txn.certifying.index_keys`).

An expression may fail (``1 / n``). `verify` raises the error at the end of a statement and before a commit. Publication
must not fail, so `value_of` returns `OUTSIDE` instead. An index that thus lacks a committed row is not *usable* for
queries. A failure that is not the row's (`is_local_failure`) propagates, and stops the database during a publication.

Nobody can check the node-local rows of all nodes against a new index. Unless it is a constraint, such an index is
*lenient*: it accepts every row of an exchange, and refuses no row while it is unusable.
"""

import logging
import weakref
from collections.abc import Callable, Iterable
from functools import partial
from operator import is_not
from typing import TYPE_CHECKING, Any, ClassVar, Final

from exdbsql.engine.mvcc.base.expression_errors import is_local_failure, with_known_errors
from exdbsql.engine.mvcc.base.keys import KeyPart
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.index_inputs import is_functional, read_positions
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, IndexDef, UniqueKey
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.value_size import memory_size

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable

log = logging.getLogger("exdbsql.engine")

_SAMPLED_KEYS: Final = 8

Known = dict[int, tuple[Row, Any]]
"""Rows and their index values, by the identity of the row."""


@lazy_dataclass(frozen=True)
class IndexFunction:
    """A compiled index definition.

    Attributes:
        value_of: returns a row's index value or `OUTSIDE`, or raises the expression's error.
        parts: the sort properties of each part of the value.
        is_costly: whether `value_of` may take long.
        may_read_zones: False if it cannot depend on time zone data.
    """

    value_of: Callable[[Row], Any]
    parts: tuple[KeyPart, ...]
    is_costly: bool = False
    may_read_zones: bool = True


class ComputedIndex(Index):
    """An index with a condition, or with expressions in its key.

    Attributes:
        bound: the planner's cache of its bound expressions.
        compile: compiles its definition again, with the overrides that are active then.
        recipe: equal for indexes that give all rows the same entries.
        variants: the state that :class:`~exdbsql.engine.txn.certifying.certification.IndexRules` keep for it.
        is_constraint: whether it is unique or belongs to an EXCLUDE constraint.
        known: the values that running commits have computed for a costly index.
        created_at: the log position from which every origin has had the index, as far as this node knows.
        failure: the last error of the expression for a committed row, or None.
        is_reviewed: whether its entries come from a checkpoint or a snapshot, and were checked for conflicts then.
        warnings: the kinds of problem that have been reported.
    """

    __slots__ = (
        "bound",
        "compile",
        "created_at",
        "failure",
        "is_constraint",
        "is_lenient",
        "is_reviewed",
        "known",
        "may_read_zones",
        "recipe",
        "variants",
        "warnings",
    )

    is_computed: ClassVar[bool] = True

    def __init__(self, store: StoredTable, definition: IndexDef, compile: Callable[[], IndexFunction]) -> None:
        function, table = compile(), store.definition
        self.known: dict[object, Known] = {}
        functional = is_functional(table, definition)
        costly = functional and function.is_costly
        value_of = _remembering(function.value_of, self.known) if costly else function.value_of
        super().__init__(
            store,
            definition.name,
            definition.columns,
            definition.unique,
            nulls_equal=definition.nulls_not_distinct,
            computed=(function.parts, _without_errors(value_of)),
        )
        subject = f"the expression of index {definition.name}"
        self.verify = with_known_errors(subject, value_of)
        self.stored_value_of = _without_errors(value_of, weakref.ref(self))
        self.is_functional, self.is_costly = functional, costly
        self.is_constraint = definition.unique or definition.exclusion is not None
        self.is_lenient = table.kind is not REPLICATED and not self.is_constraint
        if self.is_lenient:
            self.verify = _while_usable(self.verify, self.value_of, weakref.ref(self))
        self.inputs = read_positions(table, definition)
        self.may_read_zones = function.may_read_zones
        self.is_reviewed = False
        self.created_at = 0
        self.failure: Error | None = None
        self.warnings: set[str] = set()
        self.where, self.method = definition.where, definition.method
        self.bound: dict[bool, Any] = {}
        self.finds_all = False
        self.compile = compile
        self.recipe: object = definition, table.columns
        self.variants: dict[object, Any] = {}

    def is_null(self, value: Any) -> bool:
        """Whether the value contains NULL or is `OUTSIDE`, and so equals no other value."""
        return value is OUTSIDE or super().is_null(value)

    def size(self) -> int:
        """Computed keys are not shared with the rows. Those at both ends of the order stand for all."""
        if not self.is_functional:
            return super().size()
        ends = (self._sorted_part.batch(None, None, reverse, _SAMPLED_KEYS, copy=True) for reverse in (False, True))
        keys = [key for end in ends for key in end]
        return super().size() + sum(map(memory_size, keys)) * len(self._buckets) // (len(keys) or 1)

    def inputs_differ(self, before: Row, after: Row) -> bool:
        """Whether an update may change the value."""
        return any(map(is_not, map(before.__getitem__, self.inputs), map(after.__getitem__, self.inputs)))

    def rivals(self, value: Any) -> list[Key]:
        """Return the keys of the newest rows beside which no other row may have this value."""
        return self.store.lookup(self, (value,)) if self.unique and not self.is_null(value) else []

    def has_conflicts(self, rows: Iterable[Row | None] | None) -> bool:
        """Whether one of these committed rows, or of all, violates the constraint."""
        if rows is None and self.store.is_on_disk:
            rows = () if self.is_reviewed else self.store.rows_at().values()
        values = self._buckets if rows is None else map(self.value_of, filter(None, rows))
        return any(len(self.rivals(value)) > 1 for value in values)

    def warn_of_conflicts(self) -> None:
        """Report once that committed rows violate the constraint."""
        self._warn("conflicts", "some rows have conflicting keys")

    def warn_of_failure(self) -> bool:
        """Report `failure` once. Return whether this call did."""
        if not self.store.is_committed:  # A private table may have rows that the committed one has lost.
            return False
        problem = "its expression fails for a row ({}), so queries do not use it"
        return self.failure is not None and self._warn("failure", problem.format(self.failure))

    def _warn(self, kind: str, problem: str) -> bool:
        if kind in self.warnings:
            return False
        self.warnings.add(kind)
        log.warning(
            'index "%s" of table "%s": %s. The rows may have been written before the index existed, or with other '
            "time zone, Unicode or stemmer data. All rows are kept. Correct them, and run REINDEX.",
            bare_name(self.name).rstrip("\0"),
            bare_name(self.store.name),
            problem,
        )
        return True


def _remembering(value_of: Callable[[Row], Any], known: dict[object, Known]) -> Callable[[Row], Any]:
    """Look for a value in `known` before computing it. The last result is kept too, because a write asks repeatedly."""
    last: list[tuple[Row | None, Any]] = [(None, None)]

    def remembered(row: Row) -> Any:
        for values in list(known.values()):
            if (found := values.get(id(row))) is not None:
                return found[1]
        if (found_last := last[0])[0] is not row:
            found_last = last[0] = row, value_of(row)
        return found_last[1]

    return remembered


def _while_usable(
    verify: Callable[[Row], Any], value_of: Callable[[Row], Any], owner: Callable[[], ComputedIndex | None]
) -> Callable[[Row], Any]:
    return lambda row: verify(row) if (index := owner()) is None or index.is_usable else value_of(row)


def _without_errors(
    value_of: Callable[[Row], Any], told: Callable[[], ComputedIndex | None] = lambda: None
) -> Callable[[Row], Any]:
    def value_or_outside(row: Row) -> Any:
        try:
            return value_of(row)
        except Exception as problem:  # whatever an expression may raise; see the module
            if is_local_failure(problem):
                raise
            if (index := told()) is not None:
                index.is_usable = False
                index.failure = DataError(problem.message if isinstance(problem, Error) else str(problem))
            return OUTSIDE

    return value_or_outside


def make_index(store: StoredTable, definition: IndexDef, dictionary: Dictionary) -> Index:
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


def make_unique_index(store: StoredTable, key: UniqueKey) -> Index:
    """The index of a UNIQUE constraint, with nothing in it yet."""
    columns = store.definition.key_parts(key)
    if any(part.key_rule for part in columns):
        definition = IndexDef(key.name, store.name, columns, True, nulls_not_distinct=key.nulls_not_distinct)
        return ComputedIndex(store, definition, partial(compiler().key_function, store.definition, definition))
    return Index(store, key.name, columns, True, nulls_equal=key.nulls_not_distinct)
