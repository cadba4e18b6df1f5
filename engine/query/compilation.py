"""Compiles one text: it is parsed (`parse`), bound (`bind_statement`), optimized (`rules`) and generated (`codegen`)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from sys import getsizeof
from typing import Any, NamedTuple, Protocol, TypeVar

from exdbsql.engine.ddl.table_locks import locks_of_change
from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.query.batches import compile_batch
from exdbsql.engine.query.bind_statement import bind_statement
from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.queries.locking_clauses import locked_tables
from exdbsql.engine.query.codegen.change_steps import assigned_columns
from exdbsql.engine.query.codegen.function import compile_on_demand, compile_statement, compile_stream
from exdbsql.engine.query.codegen.read_fast_path import ReadFastPath, compile_read
from exdbsql.engine.query.explain import plan_lines
from exdbsql.engine.query.functions.reals import with_shortest_reals
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.query.ir.plan import OutputColumn
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Delete, Insert, Update
from exdbsql.engine.query.ir.volatility import called_routines, evaluated_parts, has_effects, volatile_functions
from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.parser.lexical import Literal, find_literals
from exdbsql.engine.query.parser.literal_lists import Layout
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.prepared import Bound, PreparedStatement, ResultColumn
from exdbsql.engine.query.replanning import ReplanningFunction, Run, depends_on_sizes
from exdbsql.engine.query.rules.streaming import bounding_tables, may_stream, unbounded_columns
from exdbsql.engine.query.runtime.row_locks import with_row_locks
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.parameter_types import ParameterTypes, generic_converter
from exdbsql.engine.query.semantics.parameters import converter
from exdbsql.engine.query.semantics.plan_dependencies import NameStates, PlanDependencies
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.query.short_statements import is_restartable, is_short, sequence_demand
from exdbsql.engine.query.templates import Template
from exdbsql.schema.base.lock_modes import ACCESS_SHARE_LOCK, ROW_EXCLUSIVE_LOCK, ROW_SHARE_LOCK, TableLocks
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.search_path import Names, SearchPath, looked_up
from exdbsql.schema.model.table import Table, TableKind
from exdbsql.schema.syntax.parse import ParsedStatement, parse_statement
from exdbsql.schema.types.sql_types import TEXT

T = TypeVar("T")

Given = ParameterTypes | VariableUses
"""What decides the types of a statement's parameters, besides their context."""


class Source(NamedTuple):
    """What is compiled. With a `layout`, the text is the sample of a statement whose lifted values are `values`."""

    text: str
    given: Given
    layout: Layout | None = None
    values: Sequence[Any] = ()


class PlanOwner(Protocol):
    """What a statement needs of its planner to compile further forms."""

    path: SearchPath
    catalog: Catalog
    user_functions: UserFunctions

    def prepare_typed(
        self, dependencies: PlanDependencies, dictionary: Dictionary, sql: str, types: ParameterTypes
    ) -> Bound:
        """Plan the text of a generic plan with given parameter types."""

    def while_valid(self, dependencies: PlanDependencies, compiled: Callable[[], T | None]) -> T | None:
        """Compile a further part of a plan. The result is None if the plan is outdated."""


def compile_source(source: Source, states: NameStates, planner: PlanOwner) -> Template | None:
    """The plan of a text; None for a sample that cannot stand for its statement."""
    names: set[str] = set()
    token = looked_up.set(names)
    try:
        parsed, context, bound = _bound(source, states.definitions, states.names, planner)
    finally:
        looked_up.reset(token)
    if not literal_lists.are_bound(context):
        return None
    dependencies = PlanDependencies(states, names.union(context.tables), _changed(bound))
    # The statement may outlive these definitions, so it must not refer to them.
    database = dependencies.definitions
    if_valid = partial(planner.while_valid, dependencies)
    function = compile_statement(bound, database)
    count = len(context.literals)
    call, stores = function.call, list(map(database.table, context.tables))
    stream: Callable[[], Run | None] = partial(_stream, bound, database)
    on_demand: Callable[[], Run | None] = partial(_on_demand, bound, database)
    if depends_on_sizes(bound):

        def replanned(form: Callable[[BoundStatement, Catalog], Run | None]) -> Callable[[], Run | None]:
            return partial(deeply, partial(if_valid, partial(_replanned, form, source, database, planner)))

        call = ReplanningFunction(call, stores, replanned(_function))
        stream = partial(call.sibling, stream, replanned(_stream))
        on_demand = partial(call.sibling, on_demand, replanned(_on_demand))

    def fast_path(compiled: Callable[..., T | None], *arguments: Any) -> Lazy[T]:
        return Lazy(partial(if_valid, partial(compiled, *arguments)))

    routines = list(called_routines(evaluated_parts(bound))) if database.dictionary.routines else []
    calls_volatile = any(routine.volatility == "volatile" for routine in routines)
    returns_rows = bound.query is not None or bound.columns
    statement = PreparedStatement(
        kind=bound.kind,
        columns=tuple(map(_result_column, bound.columns)) if returns_rows else None,
        parameters=parsed.placeholders,
        listing=partial(_listing, bound, database),
        explanation=Lazy(partial(plan_lines, bound, database.dictionary)),
        writes=bool(bound.changes or locked_tables(context) or calls_volatile),
        calls_routines=bool(routines) or bound.has_triggers,
        volatile_functions=Lazy(lambda: volatile_functions(evaluated_parts(bound))),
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
        call=with_row_locks(call) if locked_tables(context) else call,
        read=fast_path(_read_fast_path, bound, parsed.placeholders, context.slots, count, database),
        stream=fast_path(stream),
        on_demand=fast_path(on_demand),
        bounding_stores=fast_path(_bounding_stores, bound, database),
        unbounded_columns=Lazy(partial(unbounded_columns, bound)),
        table_locks=Lazy(
            partial(_table_locks, bound, [*context.tables.values()], locked_tables(context), database.dictionary)
        ),
        batch=fast_path(compile_batch, bound, len(context.slots), database),
        is_restartable=Lazy(partial(is_restartable, bound)),
        sequence_demand=Lazy(partial(sequence_demand, bound, database.dictionary)),
        is_short=Lazy(partial(is_short, bound, database.dictionary)),
        size_bytes=_plan_bytes(
            source.text, function.length, len(context.slots) + len(source.values) + len(bound.columns)
        ),
    )
    literals = context.slots[: count - (source.layout.collection_count if source.layout else 0)]
    pinned = {at for at, slot in enumerate(literals) if slot.pinned or not slot.is_expression}
    return Template(statement, context.readers(), pinned)


def _bound(
    source: Source, database: Catalog, visible: Names, planner: PlanOwner
) -> tuple[ParsedStatement, StatementContext, BoundStatement]:
    text, given, layout, values = source
    parsed = parse_statement(text, in_routine=isinstance(given, VariableUses))
    if isinstance(given, VariableUses):
        context = StatementContext.in_routine(parsed, visible, given)
        parsed = replace(parsed, placeholders=context.placeholders)
    else:
        literals = find_literals(text) + (Literal(-1, "", None),) * (layout.collection_count if layout else 0)
        context = StatementContext.of(parsed, database.dictionary, literals)
        context.layout, context.lifted_values, context.names = layout, values, visible
        for slot, t in zip(context.slots[len(literals) :], given, strict=False):
            slot.type, slot.given = t, t is not None
    context.functions, context.aggregates = planner.user_functions.functions, planner.user_functions.aggregates
    try:
        return parsed, context, bind_statement(parsed.tree, context, database)
    except ProgrammingError as error:
        error._table_ids = tuple(table.id for table in context.tables.values())
        raise


def _replanned(
    form: Callable[[BoundStatement, Catalog], Run | None], source: Source, database: Catalog, planner: PlanOwner
) -> Run | None:
    """A form of the statement, planned for the present sizes of its tables."""
    _, context, bound = _bound(source, database, Names(database.dictionary, planner.path), planner)
    return form(bound, database) if literal_lists.are_bound(context) else None


def _function(bound: BoundStatement, database: Catalog) -> Run:
    return compile_statement(bound, database).call


def _listing(bound: BoundStatement, database: Catalog) -> str:
    """Few statements are ever listed, so the function is generated again."""
    return compile_statement(bound, database).listing()


def _plan_bytes(sql: str, source_length: int, values: int) -> int:
    """Fitted to what tracemalloc reports. `values` counts literals, parameters and result columns."""
    return 22_000 + 3 * getsizeof(sql) + 15 * source_length + 350 * values


def _stream(bound: BoundStatement, database: Catalog) -> Run | None:
    run = compile_stream(bound, database) if may_stream(bound, database.dictionary) else None
    return run and with_shortest_reals(run, [column.type for column in bound.columns], is_lazy=True)


def _on_demand(bound: BoundStatement, database: Catalog) -> Run | None:
    acts = bound.kind == "select" and not bound.tables and has_effects(bound.query)
    return compile_on_demand(bound, database) if acts and not may_stream(bound, database.dictionary) else None


def _bounding_stores(bound: BoundStatement, database: Catalog) -> list[TableStore] | None:
    tables = bounding_tables(bound.query)
    return None if tables is None else list(map(database.table, tables))


def _read_fast_path(bound: BoundStatement, *arguments: Any) -> ReadFastPath | None:
    read = None if bound.reads_statement_start else compile_read(bound.query, *arguments)
    return None if read is None else with_shortest_reals(read, [column.type for column in bound.columns])


def _table_locks(bound: BoundStatement, read: list[Table], locked: list[Table], dictionary: Dictionary) -> TableLocks:
    locks = {(table.id, ROW_SHARE_LOCK) for table in locked}
    for change in _table_changes(bound):
        table = change.row.table
        for assigned, deletes in _effects(change):
            names = None if assigned is None else [table.columns[at].name for at in assigned]
            locks |= locks_of_change(dictionary, table, names, deletes=deletes)
    if dictionary.sequences:  # A statement waits for these before its snapshot. `Sequences.next` locks the others.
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
            return [(None, False), (assigned_columns(change.row, conflict.new_row, conflict.old_rel), False)]
        case Insert():
            return [(None, False)]
        case Update():
            return [(assigned_columns(change.row, change.new_row, change.target_rel), False)]
    return [((), True)] if isinstance(change, Delete) else [(None, True)]


def _written(bound: BoundStatement, context: StatementContext) -> str | None:
    """The table that a statement changes; of several, a replicated one if there is one."""
    tables = [change.row.table for change in _table_changes(bound)] + locked_tables(context)
    replicated = [t for t in tables if t.kind is TableKind.REPLICATED]
    return (replicated or tables)[0].name if tables else None


def _result_column(column: OutputColumn) -> ResultColumn:
    return ResultColumn(column.name, column.type or TEXT, column.origin)
