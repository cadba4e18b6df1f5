"""Compiles SQL text to prepared statements and caches them.

1. A known text is found in `_texts` with one lookup.
2. Otherwise its literals are lifted (`lexical`) and its shape is looked up in `_shapes`.
3. Otherwise it is parsed (`parse`), bound (`bind_statement`), optimized (`rules`) and compiled (`codegen`).

A shape has one variant per combination of pinned literals, which are those that the plan depends on. These caches are
valid for one version of the definitions. After DDL, they take over each earlier plan whose dependencies still hold
(`plan_dependencies`) when it is next needed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, partial
from sys import getsizeof
from time import perf_counter
from typing import Any, Final, NamedTuple, TypeVar

from exdbsql.engine.ddl.table_locks import locks_of_change
from exdbsql.engine.mvcc.catalog import Catalog, Definitions, definitions_in_force
from exdbsql.engine.mvcc.definition_compiler import register_compiler
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.query.bind_statement import bind_statement, result_columns
from exdbsql.engine.query.binder.locking_clauses import locked_tables
from exdbsql.engine.query.codegen.bulk import BulkChange, compile_bulk
from exdbsql.engine.query.codegen.changes import assigned_columns
from exdbsql.engine.query.codegen.function import compile_statement, compile_stream
from exdbsql.engine.query.codegen.inline_binding import Signature
from exdbsql.engine.query.codegen.read_fast_path import ReadFastPath, compile_read
from exdbsql.engine.query.codegen.write_fast_path import WriteFastPath, compile_write
from exdbsql.engine.query.definitions.compiler import COMPILER, view_resolver
from exdbsql.engine.query.explain import plan_lines
from exdbsql.engine.query.functions.reals import with_shortest_reals
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.query.ir.plan import Origin, OutputColumn
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Delete, Insert, Update
from exdbsql.engine.query.ir.volatility import called_routines, evaluated_parts
from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.parser.explain_options import ExplainOptions, as_document, read_explain
from exdbsql.engine.query.parser.lexical import LiftedText, Literal, lift_literals
from exdbsql.engine.query.parser.literal_lists import NotUsable, Runs, shortened
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.replanning import ReplanningFunction, Run, depends_on_sizes
from exdbsql.engine.query.rules.streaming import bounding_tables, may_stream, unbounded_columns
from exdbsql.engine.query.runtime.row_locks import with_row_locks
from exdbsql.engine.query.semantics.context import Slot, StatementContext
from exdbsql.engine.query.semantics.parameter_types import ParameterTypes, generic_converter, groups_to_try
from exdbsql.engine.query.semantics.parameters import Converter, Parameters, bind_values, converter
from exdbsql.engine.query.semantics.plan_dependencies import PlanDependencies
from exdbsql.engine.query.semantics.plan_shapes import CACHED_SHAPES, LastingShapes, Shape, ShapeKey, make_room
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.query.short_statements import is_index_read, is_short, sequence_demand
from exdbsql.engine.txn.routine_host import RoutineCall, Variable, Variables
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.lock_modes import ACCESS_SHARE_LOCK, ROW_EXCLUSIVE_LOCK, ROW_SHARE_LOCK, TableLocks
from exdbsql.schema.base.stored_names import without_prefixes
from exdbsql.schema.changes.view_dependencies import register_resolver
from exdbsql.schema.errors import DataError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.model.access import Requirement
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.search_path import DEFAULT_PATH, Names, SearchPath, looked_up
from exdbsql.schema.model.table import Sequence as SequenceDefinition
from exdbsql.schema.model.table import Table, TableKind
from exdbsql.schema.syntax.parse import ParsedStatement, Placeholders, parse_statement
from exdbsql.schema.types.sql_types import JSON, TEXT, SqlType
from exdbsql.schema.values import date_style

register_compiler(COMPILER)
register_resolver(view_resolver(result_columns))

T = TypeVar("T")

_Given = ParameterTypes | VariableUses
"""What decides the types of a statement's parameters, besides their context."""

_CACHED_TEXTS: Final = 2048
_CACHED_LONG_SHAPES: Final = 16
_INVALID: Final = (ProgrammingError, NotSupportedError, DataError)
_LONG_TEXT: Final = 20_000
_EXPLAIN: Final = re.compile(r"\s*(?:--|/\*|explain\b)", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class ResultColumn:
    """A column of a result."""

    name: str
    type: SqlType
    origin: Origin | None = None


@dataclass(frozen=True, slots=True, weakref_slot=True)
class PreparedStatement:
    """A statement ready to run, any number of times, with any transaction of its database.

    Attributes:
        kind: ``select``, ``insert``, ``update``, ``delete``, ``call`` or ``explain``.
        columns: of the result; None where `run` gives a count of rows.
        parameters: the placeholders.
        source: the generated Python.
        explanation: the plan as lines of text.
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
        stream: the streaming form of a query, which returns an iterator.
        bounding_stores: for a query, tables whose cross product is about as large as its result at most.
        unbounded_columns: for a query, the positions at which it may build values of any size.
        short: generates the short form of a change with the given steps, if it has one.
        table_locks: the weak locks that it takes.
        bulk: the fast path of an INSERT, or an UPDATE by key, for many rows of parameters.
        is_short: whether it finishes quickly and never blocks.
        sequence_demand: for a short change, the number of values that it takes, by sequence.
        is_index_read: whether it reads one index range and never blocks.
        calls_routines: whether it calls a routine of the dictionary.
        calls_volatile: whether one of these is volatile. It then `writes`, although `written_table` may be None.
        procedure: for CALL, the procedure. The statement returns one row with the values of its inputs.
        size_bytes: an estimate of the memory that it takes.
    """

    kind: str
    columns: tuple[ResultColumn, ...] | None
    parameters: Placeholders
    source: str
    explanation: Lazy[list[str]] = field(repr=False)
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
    literal_types: tuple[SqlType | None, ...] = field(repr=False)
    call: Callable[[Any, tuple[Any, ...]], Any] = field(repr=False)
    read: Lazy[ReadFastPath] = field(repr=False, default_factory=Lazy)
    stream: Lazy[Run] = field(repr=False, default_factory=Lazy)
    bounding_stores: Lazy[list[TableStore]] = field(repr=False, default_factory=Lazy)
    unbounded_columns: Lazy[tuple[int, ...]] = field(repr=False, default_factory=Lazy)
    short: Callable[[int], WriteFastPath | None] = field(repr=False, default=lambda steps: None)
    table_locks: Lazy[TableLocks] = field(repr=False, default_factory=Lazy)
    bulk: Lazy[BulkChange] = field(repr=False, default_factory=Lazy)
    is_index_read: Lazy[bool] = field(repr=False, default_factory=Lazy)
    sequence_demand: Lazy[dict[SequenceDefinition, int]] = field(repr=False, default_factory=Lazy)
    is_short: Lazy[bool] = field(repr=False, default_factory=Lazy)
    size_bytes: int = 0
    calls_routines: bool = False
    calls_volatile: bool = False
    procedure: RoutineCall | None = None

    def run(self, txn: Transaction, params: tuple[Any, ...]) -> list[tuple[Any, ...]] | int:
        """Execute the statement and return its rows, or the count of changed rows if it has no result columns.

        `params` comes from ``Bound.bind``. An error rolls back only this statement.
        """
        return self.call(txn, params)  # type: ignore[no-any-return]  # generated code


class Bound(NamedTuple):
    """A prepared statement and the literals of one text. It is valid for `dictionary`."""

    statement: PreparedStatement
    literals: tuple[Any, ...]
    sql: str
    dictionary: Dictionary

    def typed(self, types: ParameterTypes) -> Bound:
        """The typed plan. A parameter whose own type makes the statement invalid keeps the type of its context."""
        prepare = partial(self.statement.prepare_typed, self.dictionary)
        with suppress(*_INVALID):
            return prepare(self.sql, types)
        best = self
        accepted: set[int] = set()
        for group in groups_to_try(self.statement.slots, types):
            tried = accepted | group
            with suppress(*_INVALID):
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


class Planner:
    """Prepares and caches the statements of one catalog. It is thread-safe.

    Planning restarts after concurrent DDL.

    Attributes:
        lasting: the plans that may outlive DDL.
        make_room: called with the size of a new plan before it is cached. It may call `forget`.
    """

    def __init__(
        self, catalog: Catalog, user_functions: UserFunctions | None = None, path: SearchPath = DEFAULT_PATH
    ) -> None:
        self.path = path
        self.user_functions = user_functions or UserFunctions()
        self.catalog = catalog
        self.lasting: LastingShapes[PreparedStatement] = LastingShapes()
        self.make_room: Callable[[int], None] = lambda size: None
        self._plans: _Plans | None = None

    def current(self) -> _Plans:
        """The cache for the definitions in force."""
        plans = self._plans
        if plans is None or plans.database is not self.catalog.in_force:
            plans = self._plans = _Plans(definitions_in_force(self.catalog), self)
            self.lasting.release_dropped()
        return plans

    def prepare(self, sql: str, types: ParameterTypes = ()) -> Bound:
        """The prepared statement for a text: the generic plan, or the one for the given parameter `types`.

        Raises ProgrammingError (syntax, names, types), DataError (a literal that its type cannot hold),
        NotSupportedError (what exdbsql lacks, by name); all with `position` where it is known.
        """
        return self._undisturbed(_Plans.prepare, sql, types)

    def prepare_nested(
        self,
        sql: str,
        variables: Variables,
        tables: Mapping[str, SqlType] | None = None,
        known: Sequence[Variable] = (),
        results: Sequence[SqlType] = (),
    ) -> tuple[Bound, tuple[Variable, ...]]:
        """Plan a statement of a routine, and return it with the variables that it uses. The plan is not cached.

        Its parameters are the rows of each of `tables`, and then the stored values of these variables.

        Args:
            sql: the text, whose literals become constants.
            variables: the names that it sees besides columns.
            tables: the row types of the transition tables, by name.
            known: variables that come first, such as those of an earlier plan.
            results: the types of those result columns of a query that are untyped literals.
        """

        def prepared(plans: _Plans) -> tuple[Bound, tuple[Variable, ...]]:
            uses = VariableUses(variables, tables or {}, list(known), results)
            return plans.prepare_nested(sql, uses), tuple(uses.uses)

        return self._undisturbed(prepared)

    def _undisturbed(self, prepare: Callable[..., T], *arguments: Any) -> T:
        while True:
            plans = self.current()
            try:
                bound = prepare(plans, *arguments)
            except Exception:
                if plans.database is self.catalog.in_force:
                    raise
            else:
                if plans.database is self.catalog.in_force:
                    return bound

    def find(self, sql: str) -> Bound | None:
        """The cached statement for a text's shape, or None. This method never plans."""
        return None if self._plans is None or self.catalog.in_force is None else self.current().find(sql)

    def prepare_typed(
        self, dependencies: PlanDependencies, dictionary: Dictionary, sql: str, types: ParameterTypes
    ) -> Bound:
        """Plan the text of a generic plan with given parameter types, for a dictionary that may be outdated."""
        plans = self._plans
        if plans is None or plans.database.dictionary is not dictionary:
            plans = _Plans(Definitions(dictionary, dependencies.definitions.tables), self)
        return plans.prepare(sql, types)

    def while_valid(self, dependencies: PlanDependencies, compiled: Callable[[], T | None]) -> T | None:
        """Compile a further part of a plan, undisturbed by DDL. The result is None if the plan is outdated."""
        while (plans := self.current()).holds(dependencies):
            try:
                made = compiled()
            except Exception:
                if plans.database is self.catalog.in_force:
                    raise
            else:
                if plans.database is self.catalog.in_force:
                    return made
        return None

    def placeholders(self, sql: str) -> Placeholders:
        """The placeholders of a text, which need not have a generic plan."""
        return deeply(lambda: parse_statement(sql)).placeholders

    def release_dropped(self) -> None:
        """After DDL, discard the plans that hold dropped tables or indexes."""
        if self._plans is not None:
            self.current()
            self.lasting.release_dropped()  # also those that were being planned during the DDL

    def forget(self) -> None:
        """Discard all plans, for example after a change to the user-defined functions."""
        lasting, plans, self.lasting, self._plans = self.lasting, self._plans, LastingShapes(), None
        lasting.clear()  # a plan that a session still holds may refer to these caches
        if plans is not None:
            plans.clear()


class _Plans:
    """The statements that were prepared for the definitions of one moment.

    Attributes:
        database: these definitions.
        visible: their names under the planner's search path.
    """

    def __init__(self, database: Catalog, planner: Planner) -> None:
        self.database = database
        self.visible = Names(database.dictionary, planner.path)
        self._planner = planner
        self._lasting = planner.lasting
        self._texts: dict[str, Bound] = {}
        self._shapes: dict[ShapeKey, Shape[PreparedStatement]] = {}
        self._long_shapes: dict[ShapeKey, Shape[PreparedStatement]] = {}

    def clear(self) -> None:
        """Discard all statements."""
        for statements in (self._texts, self._shapes, self._long_shapes):
            statements.clear()

    def holds(self, dependencies: PlanDependencies) -> bool:
        """Whether a plan is valid for these definitions."""
        return dependencies.hold(self.database, self.visible)

    def _taken_over(self, key: ShapeKey) -> Shape[PreparedStatement] | None:
        """The earlier plans of a shape that are still valid."""
        shape = self._lasting.get(key, self.holds)
        if shape is not None:
            make_room(self._shapes, CACHED_SHAPES)
            self._shapes[key] = shape
        return shape

    def _with_literals(self, statement: PreparedStatement, lifted: LiftedText, sql: str) -> Bound:
        return Bound(statement, _literal_values(statement, lifted.literals, sql), sql, self.database.dictionary)

    def prepare(self, sql: str, types: ParameterTypes = ()) -> Bound:
        """As :meth:`Planner.prepare`."""
        if types:
            return self._prepare(sql, types)
        bound = self._texts.get(sql)
        if bound is None:
            bound = self._prepare(sql, ())
            if len(sql) < _LONG_TEXT:
                make_room(self._texts, _CACHED_TEXTS)
                self._texts[sql] = bound
        return bound

    def prepare_nested(self, sql: str, uses: VariableUses) -> Bound:
        """As :meth:`Planner.prepare_nested`."""
        if _EXPLAIN.match(sql) and (options := read_explain(sql)) is not None:
            return self._explain(sql, options, uses)
        return Bound(self._compile(sql, _lifted(sql, uses), uses)[0], (), sql, self.database.dictionary)

    def find(self, sql: str) -> Bound | None:
        """As :meth:`Planner.find`."""
        lifted = lift_literals(sql)
        shape = self._shapes.get(lifted.key) or self._taken_over(lifted.key)
        statement = None if shape is None else shape.find(lifted.literals)
        return None if statement is None else self._with_literals(statement, lifted, sql)

    def _prepare(self, sql: str, types: ParameterTypes) -> Bound:
        if _EXPLAIN.match(sql):
            options = read_explain(sql)
            if options is not None:
                return self._explain(sql, options, types)
        lifted = lift_literals(sql)
        is_long = len(sql) >= _LONG_TEXT
        shapes = self._long_shapes if is_long else self._shapes
        key = (lifted.key, types) if types else lifted.key
        shape = shapes.get(key) or (None if is_long else self._taken_over(key))
        statement = shape.find(lifted.literals) if shape is not None else None
        if statement is None:
            statement, pinned = self._compile(sql, lifted, types)
            self._planner.make_room(statement.size_bytes)
            if shape is None:
                make_room(shapes, _CACHED_LONG_SHAPES if is_long else CACHED_SHAPES)
                shape = shapes.setdefault(key, Shape())
            shape.add(statement, pinned, lifted.literals)
            if not is_long:
                self._lasting.add(key, shape)
        return self._with_literals(statement, lifted, sql)

    def _compile(self, sql: str, lifted: LiftedText, types: _Given) -> tuple[PreparedStatement, set[int]]:
        return deeply(lambda: self._compiled(sql, lifted, types))

    def _compiled(self, sql: str, lifted: LiftedText, types: _Given) -> tuple[PreparedStatement, set[int]]:
        names: set[str] = set()
        token = looked_up.set(names)
        try:
            parsed, context, bound = self._bound(sql, lifted, types)
        finally:
            looked_up.reset(token)
        dependencies = PlanDependencies(self.database, self.visible, names.union(context.tables), _changed(bound))
        # The statement may outlive these definitions, so it must not refer to `self`.
        planner, database = self._planner, dependencies.definitions
        if_valid = partial(planner.while_valid, dependencies)
        function = compile_statement(bound, database)
        count = len(lifted.literals)
        call, stores = function.call, list(map(database.table, context.tables))
        stream: Callable[[], Run | None] = partial(_stream, bound, database)
        if depends_on_sizes(bound):
            plans = _Plans(database, planner)
            again = partial(if_valid, partial(plans._function, sql, lifted, types))
            call = ReplanningFunction(call, stores, partial(deeply, again))
            stream_again = partial(if_valid, partial(plans._stream_function, sql, lifted, types))
            stream = partial(call.sibling, stream, partial(deeply, stream_again))

        def fast_path(compiled: Callable[..., T | None], *arguments: Any) -> Lazy[T]:
            return Lazy(partial(if_valid, partial(compiled, *arguments)))

        # Sessions with different DateStyles share no plans.
        is_nested = isinstance(types, VariableUses)
        signature = Signature(parsed.placeholders, context.slots[count:], count, date_style.current.get(), is_nested)
        routines = list(called_routines(evaluated_parts(bound))) if database.dictionary.routines else []
        calls_volatile = any(routine.volatility == "volatile" for routine in routines)
        returns_rows = bound.query is not None or bound.columns
        statement = PreparedStatement(
            kind=bound.kind,
            columns=tuple(map(_result_column, bound.columns)) if returns_rows else None,
            parameters=parsed.placeholders,
            source=function.source,
            explanation=Lazy(partial(plan_lines, bound, database.dictionary)),
            writes=bool(bound.changes or locked_tables(context) or calls_volatile),
            calls_routines=bool(routines) or bound.has_triggers,
            calls_volatile=calls_volatile,
            procedure=context.procedure,
            tables=tuple(context.tables),
            requirements=tuple(context.requirements),
            dependencies=dependencies,
            kinds=frozenset(t.kind for t in context.tables.values()),
            written_table=_written(bound, context),
            converters=tuple(converter(slot) for slot in context.slots[count:]),
            generic_converters=tuple(map(generic_converter, context.slots[count:])),
            slots=tuple(context.slots[count:]),
            prepare_typed=partial(planner.prepare_typed, dependencies),
            literal_types=tuple(slot.type for slot in context.slots[:count]),
            call=with_row_locks(call) if locked_tables(context) else call,
            read=fast_path(_read_fast_path, bound, parsed.placeholders, context.slots, count, database),
            stream=fast_path(stream),
            bounding_stores=fast_path(_bounding_stores, bound, database),
            unbounded_columns=Lazy(partial(unbounded_columns, bound)),
            short=cache(
                lambda steps: fast_path(compile_write, bound, signature, database, planner.catalog, steps).get()
            ),
            table_locks=Lazy(
                partial(_table_locks, bound, [*context.tables.values()], locked_tables(context), database.dictionary)
            ),
            bulk=fast_path(
                compile_bulk,
                None if bound.tables else bound.change,
                parsed.placeholders,
                context.slots,
                count,
                database,
            ),
            is_index_read=Lazy(partial(is_index_read, bound)),
            sequence_demand=Lazy(partial(sequence_demand, bound, database.dictionary)),
            is_short=Lazy(partial(is_short, bound, database.dictionary)),
            size_bytes=_plan_bytes(sql, function.source, len(context.slots) + len(bound.columns)),
        )
        return statement, {i for i in range(count) if context.slots[i].pinned}

    def _bound(
        self, sql: str, lifted: LiftedText, types: _Given
    ) -> tuple[ParsedStatement, StatementContext, BoundStatement]:
        """The statement parsed, bound and optimised; long runs of literals as one thing where they can be."""
        text, runs = shortened(sql, lifted.literals)
        try:
            return self._bound_with(sql, text, runs, lifted, types)
        except NotUsable:
            return self._bound_with(sql, sql, Runs(), lifted, types)

    def _bound_with(
        self, sql: str, text: str, runs: Runs, lifted: LiftedText, types: _Given
    ) -> tuple[ParsedStatement, StatementContext, BoundStatement]:
        if isinstance(types, VariableUses):
            parsed = parse_statement(sql, in_routine=True)
            context = StatementContext.in_routine(parsed, self.visible, types)
            parsed = replace(parsed, placeholders=context.placeholders)
        else:
            parsed = replace(parse_statement(text), text=sql)
            context = StatementContext.of(parsed, self.database.dictionary, lifted.literals)
            context.runs, context.names = runs, self.visible
            for slot, t in zip(context.slots[len(lifted.literals) :], types, strict=False):
                slot.type, slot.given = t, t is not None
        functions = self._planner.user_functions
        context.functions, context.aggregates = functions.functions, functions.aggregates
        try:
            return parsed, context, bind_statement(parsed.tree, context, self.database)
        except ProgrammingError as error:
            error._table_ids = tuple(table.id for table in context.tables.values())
            raise

    def _function(self, sql: str, lifted: LiftedText, types: _Given) -> Run:
        """The statement's function, planned for the present sizes of its tables."""
        return compile_statement(self._bound(sql, lifted, types)[2], self.database).call

    def _stream_function(self, sql: str, lifted: LiftedText, types: _Given) -> Run | None:
        """The same for the streaming form."""
        return _stream(self._bound(sql, lifted, types)[2], self.database)

    def _explain(self, sql: str, options: ExplainOptions, types: _Given) -> Bound:
        analyze = options.analyze
        text = " " * options.start + sql[options.start :]
        inner = self.prepare_nested(text, types) if isinstance(types, VariableUses) else self.prepare(text, types)

        def explained(txn: Any, parameters: tuple[Any, ...]) -> list[tuple[str]]:
            now, _ = self._compile(text, _lifted(text, types), types)  # for the tables as they are now
            shown = now.source.rstrip().split("\n") if options.python else now.explanation.get() or []
            shown = list(map(without_prefixes, shown))
            if analyze:
                shown = [*shown, *measured(now, txn, parameters, options.summary)]
            return [(as_document(shown),)] if options.as_json else [(line,) for line in shown]

        name = "PYTHON" if options.python else "QUERY PLAN"
        statement = PreparedStatement(
            kind="explain",
            columns=(ResultColumn(name, JSON if options.as_json else TEXT),),
            parameters=inner.statement.parameters,
            source=inner.statement.source,
            explanation=inner.statement.explanation,
            writes=analyze and inner.statement.writes,
            calls_routines=inner.statement.calls_routines,
            calls_volatile=analyze and inner.statement.calls_volatile,
            tables=inner.statement.tables,
            requirements=inner.statement.requirements,
            dependencies=inner.statement.dependencies,
            kinds=inner.statement.kinds,
            written_table=inner.statement.written_table if analyze else None,
            converters=inner.statement.converters,
            generic_converters=inner.statement.generic_converters,
            slots=inner.statement.slots,
            prepare_typed=lambda _, text, given: self.prepare(text, given),
            literal_types=inner.statement.literal_types,
            call=explained,
            table_locks=inner.statement.table_locks,
        )
        return Bound(statement, inner.literals, sql, inner.dictionary)


def _lifted(sql: str, given: _Given) -> LiftedText:
    return LiftedText((sql,), ()) if isinstance(given, VariableUses) else lift_literals(sql)


def _plan_bytes(sql: str, source: str, values: int) -> int:
    """Fitted to what tracemalloc reports. `values` counts literals, parameters and result columns."""
    return 22_000 + 3 * getsizeof(sql) + 10 * len(source) + 350 * values


def _stream(bound: BoundStatement, database: Catalog) -> Run | None:
    run = compile_stream(bound, database) if may_stream(bound, database.dictionary) else None
    return run and with_shortest_reals(run, [column.type for column in bound.columns], is_lazy=True)


def _bounding_stores(bound: BoundStatement, database: Catalog) -> list[TableStore] | None:
    tables = bounding_tables(bound.query)
    return None if tables is None else list(map(database.table, tables))


def _read_fast_path(bound: BoundStatement, *arguments: Any) -> ReadFastPath | None:
    read = None if bound.reads_statement_start else compile_read(bound.query, *arguments)
    return None if read is None else with_shortest_reals(read, [column.type for column in bound.columns])


def measured(statement: PreparedStatement, txn: Any, parameters: tuple[Any, ...], summary: bool = True) -> list[str]:
    """Lines of EXPLAIN ANALYZE: the statement is run, what it changes is changed, and its rows are counted."""
    start = perf_counter()
    outcome = statement.call(txn, parameters)
    took_ms = (perf_counter() - start) * 1000
    count = outcome if isinstance(outcome, int) else len(outcome)
    return [f"Rows: {count}", *([f"Execution time: {took_ms:.3f} ms"] if summary else [])]


def _literal_values(statement: PreparedStatement, literals: Sequence[Literal], sql: str) -> tuple[Any, ...]:
    values = []
    for literal, t in zip(literals, statement.literal_types, strict=True):
        if literal.type is None and t is not None and (not t.is_text or t.name == "name"):
            try:
                values.append(t.parse(str(literal.value)))
            except Error as error:
                if error.position is None:
                    error.position, error.statement = literal.start, sql
                raise
        else:
            values.append(literal.value)
    return tuple(values)


def _table_locks(bound: BoundStatement, read: list[Table], locked: list[Table], dictionary: Dictionary) -> TableLocks:
    locks = {(table.id, ROW_SHARE_LOCK) for table in locked}
    for change in _table_changes(bound):
        table = change.row.table
        for assigned, deletes in _effects(change):
            names = None if assigned is None else [table.columns[at].name for at in assigned]
            locks |= locks_of_change(dictionary, table, names, deletes=deletes)
    if dictionary.sequences:  # short forms take their values without `Sequences.next`, which locks for the others
        locks |= {(sequence.id, ROW_EXCLUSIVE_LOCK) for sequence in sequence_demand(bound, dictionary)}
    stronger = {table for table, _ in locks}
    locks |= {(table.id, ACCESS_SHARE_LOCK) for table in read if table.id not in stronger}
    return frozenset(lock for lock in locks if lock[0] > 0)  # temporary tables have negative ids


def _changed(bound: BoundStatement) -> list[tuple[str, bool]]:
    """The tables that a statement changes, each with whether it may do more than insert."""
    return [(change.row.table.name, _effects(change) != [(None, False)]) for change in _table_changes(bound)]


def _table_changes(bound: BoundStatement) -> list[Change]:
    return [change for change in bound.changes if not change.row.is_view]


def _effects(change: Change) -> list[tuple[Collection[int] | None, bool]]:
    """For each thing that a change may do to a row: the assigned columns (None: an insert), and whether it deletes."""
    if change.row.firing is not None and change.row.firing.events != ("INSERT",):  # a trigger may set any column
        return [(None, True)]
    match change:
        case Insert(conflict=conflict) if conflict is not None and conflict.new_row is not None:
            return [(None, False), (assigned_columns(conflict.new_row, conflict.old_rel), False)]
        case Insert():
            return [(None, False)]
        case Update():
            return [(assigned_columns(change.new_row, change.target_rel), False)]
    return [((), True)] if isinstance(change, Delete) else [(None, True)]


def _written(bound: BoundStatement, context: StatementContext) -> str | None:
    """The table that a statement changes; of several, a replicated one if there is one."""
    tables = [change.row.table for change in _table_changes(bound)] + locked_tables(context)
    replicated = [t for t in tables if t.kind is TableKind.REPLICATED]
    return (replicated or tables)[0].name if tables else None


def _result_column(column: OutputColumn) -> ResultColumn:
    return ResultColumn(column.name, column.type or TEXT, column.origin)
