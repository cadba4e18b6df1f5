"""A compiled statement with all its forms, and that statement with the literals of one text."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.tree import PartitionTree
from exdbsql.engine.query.batches import Batch
from exdbsql.engine.query.codegen.partition_locks import LocksOf
from exdbsql.engine.query.codegen.read_fast_path import ReadFastPath
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import Origin
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.questions import Execution
from exdbsql.engine.query.semantics.context import Slot
from exdbsql.engine.query.semantics.parameter_types import ParameterTypes, groups_to_try
from exdbsql.engine.query.semantics.parameters import Converter, Parameters, bind_values
from exdbsql.engine.query.semantics.plan_dependencies import PlanDependencies
from exdbsql.engine.query.statistics import DatabaseStatistics
from exdbsql.engine.query.variants import Run
from exdbsql.engine.txn.reading.table_scan import reads_disk
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.isolation.lock_modes import TableLocks
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import Requirement
from exdbsql.schema.model.objects.table import Sequence as SequenceDefinition
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.record import Shape

_INVALID: Final = (ProgrammingError, NotSupportedError, DataError)


@immutable
class ResultColumn:
    """A column of a result."""

    name: str
    type: SqlType
    origin: Origin | None = None
    collation: str | None = None
    domain: Domain | None = None


def record_shape(columns: Sequence[ResultColumn]) -> Shape:
    """The shape of a ``record`` that takes a row of a result."""
    collations, domains = tuple(one.collation for one in columns), tuple(one.domain for one in columns)
    return Shape(tuple((one.name, one.type) for one in columns), collations=collations, domains=domains)


class FreshPlan(NamedTuple):
    """A plan for EXPLAIN, with the statistics that it was chosen by."""

    bound: BoundStatement
    statistics: DatabaseStatistics
    call: Run
    listing: Callable[[], str]


@dataclass(frozen=True, slots=True, weakref_slot=True)
class PreparedStatement:
    """A statement ready to run, any number of times, with any transaction of its database.

    Attributes:
        kind: ``select``, ``insert``, ``update``, ``delete``, ``call`` or ``explain``.
        columns: of the result; None where `run` gives a count of rows.
        parameters: the placeholders.
        listing: makes `source`.
        writes: whether it changes a table.
        tables: names of the tables it touches.
        requirements: the privileges that it needs.
        dependencies: the objects that it was planned for.
        kinds: the kinds of these tables.
        written_table: the table that it changes, or None.
        converters: convert the user's values to the types of `slots`.
        generic_converters: the same, but raise NeedsTypedPlan; see `parameter_types`.
        prepare_typed: plans a text with given parameter types, for a dictionary under which this plan is valid.
        read: the fast path of a small query.
        stream: the streaming form of a query, which returns an iterator, or None if this execution must run whole.
        on_demand: the form for an `OpenQuery`, which may have effects and ends with its transaction.
        is_timed: whether a query has effects or reads settings, so that no row may be computed ahead.
        has_effects: whether a query locks rows or calls a function that acts.
        spooling: like `call`, for a query with `scanned_stores`. A large result is a `RowFile`.
        scanned_stores: for a query that neither changes nor locks rows, the tables of which it may read many.
        bounding_stores: for a query, tables whose cross product is about as large as its result at most.
        unbounded_columns: for a query, the positions at which it may build values of any size.
        wide_columns: the positions at which it may read such values.
        table_locks: the weak locks that it takes, without those on partitions.
        partition_locks: the locks of each scan of a partitioned table.
        locks_late: whether a row may need a lock on a partition, or on the other table of a foreign key.
        locks_ahead: whether `table_locks` has all of these locks, unless SET CONSTRAINTS makes a check immediate.
        may_skip_rows: whether an INSERT has ON CONFLICT or a trigger that may discard a row.
        batch: the change for many rows of parameters, if it has such a form.
        is_short: whether it finishes quickly and never blocks.
        sequence_demand: for a short change, the number of values that it takes, by sequence.
        is_restartable: whether it is a query that never blocks, and can be abandoned and run again.
        volatile_functions: the names of the functions that may act, or read the clock or a sequence.
        footprint: finds the tables that can affect it (:mod:`.footprint`), for a dictionary under which it is valid.
        reads_definitions: finds whether it scans a system catalog.
        reads_status: whether it calls ``exdb_status()`` or ``exdb_ddl_progress()``, which describe only this node.
        calls_routines: whether it calls a routine of the dictionary.
        calls_volatile: whether one of these is volatile. It then `writes`, although `written_table` may be None.
        procedure: for CALL, the procedure. The statement returns one row with the values of its inputs.
        sample: the statement whose plan it runs, if it stands for one length of a list of parameters.
        size_bytes: an estimate of the memory that it takes, without further variants.
        plan_for: plans it anew for an execution, or for any values. Nothing is cached.
        derived: what higher layers have computed from this statement alone.
    """

    kind: str
    columns: tuple[ResultColumn, ...] | None
    parameters: Placeholders
    listing: Callable[[], str] = field(repr=False)
    writes: bool
    tables: tuple[str, ...]
    requirements: tuple[Requirement, ...]
    dependencies: PlanDependencies = field(repr=False)
    kinds: frozenset[TableKind]
    written_table: str | None
    converters: tuple[Converter | None, ...] = field(repr=False)
    generic_converters: tuple[Converter | None, ...] = field(repr=False)
    slots: tuple[Slot, ...] = field(repr=False)
    prepare_typed: Callable[[Dictionary, str, ParameterTypes], Bound] = field(repr=False)
    call: Callable[[Any, tuple[Any, ...]], Any] = field(repr=False)
    read: Lazy[ReadFastPath] = field(repr=False, default_factory=Lazy)
    stream: Lazy[Run] = field(repr=False, default_factory=Lazy)
    on_demand: Lazy[Run] = field(repr=False, default_factory=Lazy)
    is_timed: Lazy[bool] = field(repr=False, default_factory=Lazy)
    has_effects: Lazy[bool] = field(repr=False, default_factory=Lazy)
    spooling: Lazy[Run] = field(repr=False, default_factory=Lazy)
    scanned_stores: Sequence[StoredTable | PartitionTree] = field(repr=False, default=())
    bounding_stores: Lazy[list[StoredTable]] = field(repr=False, default_factory=Lazy)
    unbounded_columns: Lazy[tuple[int, ...]] = field(repr=False, default_factory=Lazy)
    wide_columns: Lazy[tuple[int, ...]] = field(repr=False, default_factory=Lazy)
    table_locks: Lazy[TableLocks] = field(repr=False, default_factory=Lazy)
    partition_locks: Sequence[LocksOf] = field(repr=False, default=())
    locks_late: bool = False
    locks_ahead: bool = False
    may_skip_rows: bool = False
    batch: Lazy[Batch] = field(repr=False, default_factory=Lazy)
    is_restartable: Lazy[bool] = field(repr=False, default_factory=Lazy)
    sequence_demand: Lazy[dict[SequenceDefinition, int]] = field(repr=False, default_factory=Lazy)
    is_short: Lazy[bool] = field(repr=False, default_factory=Lazy)
    volatile_functions: Lazy[frozenset[str]] = field(repr=False, default_factory=Lazy)
    footprint: Callable[[Dictionary], frozenset[int] | None] = field(repr=False, default=lambda dictionary: None)
    reads_definitions: Callable[[], bool] = field(repr=False, default=lambda: False)
    reads_status: Lazy[bool] = field(repr=False, default_factory=Lazy)
    size_bytes: int = 0
    calls_routines: bool = False
    calls_volatile: bool = False
    procedure: RoutineCall | None = None
    sample: PreparedStatement | None = field(repr=False, default=None)
    plan_for: Callable[[Execution | None], FreshPlan] | None = field(repr=False, default=None)
    derived: dict[object, Any] = field(repr=False, default_factory=dict, init=False, compare=False)

    @property
    def source(self) -> str:
        """The generated Python."""
        return deeply(self.listing)

    def reads_disk(self, txn: Transaction) -> bool:
        """Whether it is a query that may read many rows from disk."""
        for store in self.scanned_stores:  # a generator would slow down every query
            if reads_disk(txn, store) if isinstance(store, StoredTable) else store.is_on_disk or txn.has_spilled:
                return True
        return False

    def spool(self, txn: Transaction, params: tuple[Any, ...]) -> Any:
        """Like `call`, but a large result from tables on disk is a `RowFile`."""
        return ((self.reads_disk(txn) and self.spooling.get()) or self.call)(txn, params)

    def run(self, txn: Transaction, params: tuple[Any, ...]) -> list[tuple[Any, ...]] | int:
        """Execute the statement and return its rows, or the count of changed rows if it has no result columns.

        `params` comes from ``Bound.bind``. An error rolls back only this statement.
        """
        start = txn.savepoint()
        try:
            outcome: list[tuple[Any, ...]] | int = self.call(txn, params)
        except BaseException:
            txn.rollback_to(start)
            raise
        return outcome


class Bound(NamedTuple):
    """A prepared statement and the literals of one text. It is valid for `dictionary`."""

    statement: PreparedStatement
    literals: tuple[Any, ...]
    sql: str
    dictionary: Dictionary

    def typed(self, types: ParameterTypes) -> Bound:
        """The typed plan. A parameter whose own type makes the statement invalid keeps the type of its context."""
        prepare = partial(self.statement.prepare_typed, self.dictionary)
        with suppress(*_INVALID), self.statement.dependencies.planning_again():
            return prepare(self.sql, types)
        best = self
        accepted: set[int] = set()
        for group in groups_to_try(self.statement.slots, types):
            tried = accepted | group
            with suppress(*_INVALID), self.statement.dependencies.planning_again():
                best = prepare(self.sql, tuple(t if i in tried else None for i, t in enumerate(types)))
                accepted = tried
        return best

    def bind(self, params: Parameters | None = None) -> tuple[Any, ...]:
        """The parameter tuple of a run: the literals and the user's values, converted.

        Raises ProgrammingError where number or names are wrong, DataError where a value does not fit.
        """
        statement = self.statement
        if not params and not statement.converters:
            return self.literals
        return self.literals + bind_values(statement.parameters, statement.converters, params)
