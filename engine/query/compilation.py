"""Compiles one text: it is parsed (`parse`), bound (`bind_statement`), optimized (`rules`) and generated (`codegen`)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from sys import getsizeof
from typing import Any, Final, NamedTuple, Protocol
from weakref import WeakKeyDictionary

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.batches import compile_batch
from exdbsql.engine.query.bind_statement import bind_statement
from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.queries.locking_clauses import locked_tables
from exdbsql.engine.query.binder.system.system_relations import READS_LARGE_OBJECTS, reads_definitions
from exdbsql.engine.query.codegen.change_steps import (
    final_checks,
    given_rows,
    has_before_triggers,
    is_observed,
    queues_events,
)
from exdbsql.engine.query.codegen.disk_reads import scanned_stores
from exdbsql.engine.query.codegen.function import compile_on_demand, compile_statement, compile_stream
from exdbsql.engine.query.codegen.partition_locks import LocksOf, partition_locks
from exdbsql.engine.query.codegen.read_fast_path import ReadFastPath, compile_binding, compile_read
from exdbsql.engine.query.footprint import footprint
from exdbsql.engine.query.functions.output_forms import with_output_forms
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.query.ir.expressions import Call, Exists, HasMatch, InArray, InList, InSubquery
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.ir.plan import Join, Limit, walk
from exdbsql.engine.query.ir.setting_dependence import reads_settings
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Delete, Insert, events_of
from exdbsql.engine.query.ir.volatility import (
    called_routines,
    evaluated_parts,
    has_effects,
    locks_rows,
    volatile_functions,
)
from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.parser.lexical import Literal, find_literals
from exdbsql.engine.query.parser.literal_lists import Layout
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.prepared import Bound, FreshPlan, PreparedStatement, ResultColumn
from exdbsql.engine.query.questions import Execution
from exdbsql.engine.query.rules.streaming import bounding_tables, may_stream, unbounded_columns, wide_columns
from exdbsql.engine.query.runtime.row_locks import with_row_locks
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.expansion import Expansion, check_tokens
from exdbsql.engine.query.semantics.parameter_types import ParameterTypes, generic_converter
from exdbsql.engine.query.semantics.parameters import converter
from exdbsql.engine.query.semantics.plan_dependencies import NameStates, PlanDependencies, recorded_names
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.query.short_statements import has_few_rows, is_restartable, is_short, sequence_demand
from exdbsql.engine.query.statistics import DatabaseStatistics
from exdbsql.engine.query.templates import Template
from exdbsql.engine.query.variants import Asked, Run, Variant, Variants, size_of_questions
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.isolation.lock_modes import (
    ACCESS_SHARE_LOCK,
    ROW_EXCLUSIVE_LOCK,
    ROW_SHARE_LOCK,
    ProvisionalLocks,
    TableLocks,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.table import REPLICATED, Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import keys_from_rows, keys_to_rows, with_partitions
from exdbsql.schema.model.withheld_tables import require_rows
from exdbsql.schema.syntax.parse import Placeholders, parse_statement
from exdbsql.schema.types.sql_types import TEXT

Given = ParameterTypes | VariableUses
"""What decides the types of a statement's parameters, besides their context."""

_DECIDED_BY_SIZES: Final = frozenset((Join, Limit, Exists, HasMatch, InList, InArray, InSubquery))


class Source(NamedTuple):
    """What is compiled. With a `layout`, the text is the sample of a statement whose lifted values are `values`."""

    text: str
    given: Given
    layout: Layout | None = None
    values: Sequence[Any] = ()


class _Planned(NamedTuple):
    placeholders: Placeholders
    context: StatementContext
    bound: BoundStatement
    statistics: DatabaseStatistics


class PlanOwner(Protocol):
    """What a statement needs of its planner to compile further forms."""

    path: SearchPath
    user_functions: UserFunctions
    make_room: Callable[[int], None]
    catalog_values: WeakKeyDictionary[PerDictionary[Any], None]

    def prepare_typed(
        self, dependencies: PlanDependencies, dictionary: Dictionary, sql: str, types: ParameterTypes
    ) -> Bound:
        """Plan the text of a generic plan with given parameter types."""


def compile_source(source: Source, catalog: Catalog, states: NameStates, planner: PlanOwner) -> Template | None:
    """The plan of a text; None for a sample that cannot stand for its statement."""
    with recorded_names() as names:
        planned = _plan(source, catalog, states.names, planner)
    placeholders, context, bound, statistics = planned
    if not literal_lists.are_bound(context):
        return None
    dependencies = PlanDependencies(states, catalog.tables, names.union(context.tables), _changed(bound))
    # The statement may outlive these definitions, so it must not refer to them.
    database = dependencies.definitions
    count = len(context.literals)
    compiler = _VariantCompiler(source, dependencies, planner, _pinned(source, context), _types(context))
    fast_path, first, variants = compiler.lazy, compiler.compile(planned), None
    call, read, stream = first.call, first.read, first.stream
    if _has_variants(planned):
        stores = list(map(database.table, context.tables))
        variants = Variants(first, statistics.asked, stores, compiler.replan, planner.make_room)
        call, stream = variants.call, fast_path(_stream_of_variants, variants, bound, database)
        read = fast_path(_read_of_variants, variants, placeholders, context.slots, count, database)
    routines = list(called_routines(evaluated_parts(bound))) if database.dictionary.routines else []
    uses_system_tables = bound.uses_system_tables
    has_system_rows = uses_system_tables or READS_LARGE_OBJECTS in context.made
    calls_volatile = uses_system_tables or any(routine.volatility == "volatile" for routine in routines)
    returns_rows = bound.query is not None or bound.columns
    is_query = bound.kind == "select" and not bound.changes
    statement = PreparedStatement(
        kind=bound.kind,
        columns=_result_columns(bound, context) if returns_rows else None,
        parameters=placeholders,
        listing=partial(_listing, bound, database),
        writes=bool(bound.changes or locked_tables(context) or calls_volatile),
        calls_routines=bool(routines) or uses_system_tables or bound.has_triggers,
        volatile_functions=Lazy(lambda: volatile_functions(evaluated_parts(bound))),
        footprint=partial(footprint, bound, tuple(context.tables)),
        reads_definitions=partial(reads_definitions, bound),
        reads_status=Lazy(partial(_reads_status, bound)),
        calls_volatile=calls_volatile,
        procedure=context.procedure,
        tables=tuple(table.name for table in with_partitions(database.dictionary, context.tables.values())),
        requirements=tuple(context.requirements),
        dependencies=dependencies,
        kinds=frozenset([t.kind for t in context.tables.values()] + [REPLICATED] * has_system_rows),
        written_table=_written(bound, context),
        converters=tuple(converter(slot) for slot in context.slots[count:]),
        generic_converters=tuple(map(generic_converter, context.slots[count:])),
        slots=tuple(context.slots[count:]),
        prepare_typed=partial(planner.prepare_typed, dependencies),
        call=with_row_locks(call) if locked_tables(context) else call,
        read=read,
        stream=stream,
        has_effects=Lazy(partial(_has_effects, bound, database)),
        is_timed=Lazy(partial(_is_timed, bound, database)),
        on_demand=fast_path(_on_demand, first, variants, database),
        spooling=Lazy(lambda: variants.spooling) if variants else first.spooling,
        scanned_stores=scanned_stores(bound, database) if is_query and not locked_tables(context) else (),
        bounding_stores=fast_path(_bounding_stores, bound, database),
        unbounded_columns=Lazy(partial(unbounded_columns, bound)),
        wide_columns=Lazy(partial(wide_columns, bound)),
        table_locks=Lazy(
            partial(_table_locks, bound, [*context.tables.values()], locked_tables(context), database.dictionary)
        ),
        partition_locks=_partition_locks(bound, context, database),
        locks_late=any(_locks_late(one, bound, database) for one in _table_changes(bound)),
        locks_ahead=_inserts_values(bound) and len(bound.changes) == 1 and not bound.changes[0].row.table.partition_key,
        may_skip_rows=any(_may_skip_rows(one) for one in bound.changes if isinstance(one, Insert)),
        batch=fast_path(compile_batch, bound, len(context.slots), database),
        is_restartable=Lazy(partial(is_restartable, bound)),
        sequence_demand=Lazy(partial(sequence_demand, bound, database.dictionary)),
        is_short=Lazy(partial(is_short, bound, database.dictionary)),
        size_bytes=first.size_bytes + (size_of_questions(statistics.asked) if variants else 0),
        plan_for=compiler.fresh_plan,
    )
    return Template(statement, context.readers(), compiler.pinned)


def _has_variants(planned: _Planned) -> bool:
    """Whether other answers could give a better plan. None is better than lookups of a few unique keys."""
    statistics = planned.statistics
    if not statistics.asked or not planned.context.tables:
        return False
    bound = planned.bound
    parts = evaluated_parts(bound) if bound.changes else bound.query
    has_choice = statistics.has_choice or not _DECIDED_BY_SIZES.isdisjoint(map(type, walk(parts)))
    return has_choice and not has_few_rows(parts, statistics.database.dictionary)


class _VariantCompiler(NamedTuple):
    """Compiles the plans of a statement. All take the parameter tuple of the first, which has these `types`."""

    source: Source
    dependencies: PlanDependencies
    planner: PlanOwner
    pinned: set[int]
    types: list[Any]

    def lazy[T](self, compiled: Callable[..., T | None], *arguments: Any) -> Lazy[T]:
        """A part that is compiled on first use, unless the statement is outdated by then."""
        return Lazy(partial(self.dependencies.while_intact, partial(compiled, *arguments)))

    def compile(self, planned: _Planned) -> Variant:
        """Generate the general form of a plan."""
        (placeholders, context, bound, _), database = planned, self.dependencies.definitions
        spools = _is_query_on_disk(bound, database)  # One function then serves both forms.
        function = compile_statement(bound, database, spools=spools)
        values = len(context.slots) + len(self.source.values) + len(bound.columns)
        return Variant(
            bound,
            partial(_listed, function.call) if spools else function.call,
            self.lazy(_read_fast_path, bound, placeholders, context.slots, len(context.literals), database),
            self.lazy(_stream, bound, database),
            self.lazy(compile_on_demand, bound, database),
            Lazy(lambda: function.call) if spools else self.lazy(_spooling, bound, database),
            _plan_bytes(self.source.text, function.length, values),
        )

    def replan(self, execution: Execution | None, known: Sequence[Variant]) -> tuple[Variant, Asked] | None:
        """See `variants.Replan`."""

        def variant() -> tuple[Variant, Asked] | None:
            if (planned := self._plan(execution) or self._plan(None)) is None:
                return None
            same = next((one for one in known if one.bound == planned.bound), None)
            return same or self.compile(planned), planned.statistics.asked

        return self.lazy(variant).get()

    def fresh_plan(self, execution: Execution | None) -> FreshPlan:
        """See `PreparedStatement.plan_for`."""
        database = self.dependencies.definitions
        names = Names(database.dictionary, self.planner.path)
        planned = deeply(lambda: self._plan(execution) or _plan(self.source, database, names, self.planner))
        spools = _is_query_on_disk(planned.bound, database)
        function = deeply(partial(compile_statement, planned.bound, database, spools=spools))
        call = with_row_locks(function.call) if locked_tables(planned.context) else function.call
        return FreshPlan(planned.bound, planned.statistics, call, partial(deeply, function.listing))

    def _plan(self, execution: Execution | None) -> _Planned | None:
        """None if the plan would depend on a literal in which the texts of this statement may differ."""
        source, database = self.source, self.dependencies.definitions
        try:
            planned = _plan(
                source, database, Names(database.dictionary, self.planner.path), self.planner, execution, self.pinned
            )
        except ProgrammingError, DataError:  # It may quote a literal of another session's text.
            return None
        context = planned.context
        is_shared = literal_lists.are_bound(context) and _pinned(source, context) <= self.pinned
        return planned if is_shared and _types(context) == self.types else None


def _pinned(source: Source, context: StatementContext) -> set[int]:
    literals = context.slots[: len(context.literals) - (source.layout.collection_count if source.layout else 0)]
    return {at for at, slot in enumerate(literals) if slot.pinned or not slot.is_expression}


def _types(context: StatementContext) -> list[Any]:
    return [slot.type for slot in context.slots]


def _plan(
    source: Source,
    database: Catalog,
    visible: Names,
    planner: PlanOwner,
    execution: Execution | None = None,
    pinnable: set[int] | None = None,
) -> _Planned:
    text, given, layout, values = source
    is_stored = isinstance(given, VariableUses) and given.variables.is_stored_text
    if not isinstance(given, VariableUses):
        check_tokens(text)
    parsed = parse_statement(text, in_routine=isinstance(given, VariableUses), is_new=not is_stored)
    if isinstance(given, VariableUses):
        context = StatementContext.in_routine(parsed, visible, given)
        parsed = replace(parsed, placeholders=context.placeholders)
    else:
        literals = find_literals(text) + (Literal(-1, "", None),) * (layout.collection_count if layout else 0)
        context = StatementContext.of(parsed, database.dictionary, literals)
        context.layout, context.lifted_values, context.names = layout, values, visible
        for slot, t in zip(context.slots[len(literals) :], given, strict=False):
            slot.type, slot.given = t, t is not None
    if not context.is_isolated:  # The routines of an index also run while a log entry is applied.
        context.expansion = Expansion(parsed.tree, context.names)
    context.functions, context.aggregates = planner.user_functions.functions, planner.user_functions.aggregates
    statistics = DatabaseStatistics(database, context, execution, pinnable)
    try:
        bound = bind_statement(parsed.tree, context, statistics)
        planner.catalog_values.update({one: None for one in context.made.values() if type(one) is PerDictionary})
    except ProgrammingError as error:
        error._table_ids = tuple(table.id for table in context.tables.values())
        raise
    if database.dictionary.withheld:
        require_rows(database.dictionary, _used_tables(bound, context, database.dictionary))
    statistics.ask_samples(bound.query if bound.change is None else bound.change.source)
    return _Planned(parsed.placeholders, context, bound, statistics)


def _used_tables(bound: BoundStatement, context: StatementContext, dictionary: Dictionary) -> list[Table]:
    """The tables that a statement names, and those that the foreign keys of its changes may read."""
    tables = list(context.tables.values())
    for change in _table_changes(bound):
        tables += [dictionary.tables[key.parent] for key in keys_from_rows(dictionary, change.row.table)]
        tables += [child for child, _ in keys_to_rows(dictionary, change.row.table.name) if _may_replace(change)]
    return with_partitions(dictionary, tables)


def _listing(bound: BoundStatement, database: Catalog) -> str:
    """Few statements are ever listed, so the function is generated again."""
    return compile_statement(bound, database).listing()


def _plan_bytes(sql: str, source_length: int, values: int) -> int:
    """Fitted to what tracemalloc reports. `values` counts literals, parameters and result columns."""
    return 22_000 + 3 * getsizeof(sql) + 15 * source_length + 350 * values


def _stream(bound: BoundStatement, database: Catalog) -> Run | None:
    run = compile_stream(bound, database) if may_stream(bound, database.dictionary) else None
    return run and with_output_forms(run, [column.type for column in bound.columns], is_lazy=True)


def _is_query_on_disk(bound: BoundStatement, database: Catalog) -> bool:
    stores = () if bound.changes else scanned_stores(bound, database)
    return any(store.is_on_disk for store in stores) and not locks_rows(bound.query)


def _listed(spooling: Run, txn: Any, values: tuple[Any, ...]) -> list[Any]:
    return list(spooling(txn, values))


def _spooling(bound: BoundStatement, database: Catalog) -> Run:
    return compile_statement(bound, database, spills=True, spools=True).call


def _stream_of_variants(variants: Variants, bound: BoundStatement, database: Catalog) -> Run | None:
    return variants.stream if may_stream(bound, database.dictionary) else None


def _read_of_variants(variants: Variants, *arguments: Any) -> ReadFastPath | None:
    bind = compile_binding(*arguments)
    return None if bind is None else partial(variants.read, bind)


def _on_demand(first: Variant, variants: Variants | None, database: Catalog) -> Run | None:
    bound = first.bound
    if bound.kind != "select" or bound.tables or bound.query is None:
        return None
    # System views have no snapshot, so a cursor must read them when it opens.
    reads_catalog = any(type(part) is Call and part.name == "system_rows" for part in walk(bound.query))
    if reads_catalog and not _has_effects(bound, database):
        return None
    run = first.on_demand.get()
    return partial(variants.on_demand, run) if run and variants else run


def _reads_status(bound: BoundStatement) -> bool:
    names = ("exdb_status", "exdb_ddl_progress")
    return any(type(part) is Call and part.name in names for part in walk(evaluated_parts(bound)))


def _has_effects(bound: BoundStatement, database: Catalog) -> bool:
    return has_effects(bound.query) and not may_stream(bound, database.dictionary)


def _is_timed(bound: BoundStatement, database: Catalog) -> bool:
    return _has_effects(bound, database) or reads_settings(bound.query)


def _bounding_stores(bound: BoundStatement, database: Catalog) -> list[StoredTable] | None:
    tables = bounding_tables(bound.query)
    return None if tables is None else list(map(database.table, tables))


def _read_fast_path(bound: BoundStatement, *arguments: Any) -> ReadFastPath | None:
    prints_names = any(one.type and one.type.names_objects for one in bound.columns)  # That needs the session.
    read = None if bound.reads_statement_start or prints_names else compile_read(bound.query, *arguments)
    return None if read is None else with_output_forms(read, [column.type for column in bound.columns])


def _table_locks(bound: BoundStatement, read: list[Table], locked: list[Table], dictionary: Dictionary) -> TableLocks:
    locks = {(table.id, ROW_SHARE_LOCK) for table in locked}
    locks |= {(change.row.table.id, ROW_EXCLUSIVE_LOCK) for change in _table_changes(bound)}
    if dictionary.sequences:  # A statement waits for these before its snapshot. `Sequences.next` locks the others.
        locks |= {(sequence.id, ROW_EXCLUSIVE_LOCK) for sequence in sequence_demand(bound, dictionary)}
    stronger = {table for table, _ in locks}
    locks |= {(table.id, ACCESS_SHARE_LOCK) for table in read if table.id not in stronger}
    kept = frozenset(lock for lock in locks if lock[0] > 0)  # temporary tables have negative ids
    keys = bound.change.row.table.foreign_keys if bound.change and _inserts_values(bound) else ()
    parents = [dictionary.tables[key.parent].id for key in keys if not key.initially_deferred]
    if not parents or min(parents) < 0:
        return kept
    provisional = ProvisionalLocks(kept | {(parent, ROW_SHARE_LOCK) for parent in parents})
    provisional.kept = kept
    return provisional


def _inserts_values(bound: BoundStatement) -> bool:
    """Whether a statement is sure to insert a row. PostgreSQL then waits for the referenced tables, even with NULL."""
    change = bound.change
    return isinstance(change, Insert) and not _may_skip_rows(change) and given_rows(change.source) is not None


def _may_skip_rows(insert: Insert) -> bool:
    return insert.conflict is not None or has_before_triggers(insert)


def _locks_late(change: Change, bound: BoundStatement, database: Catalog) -> bool:
    """Whether a row of a change may need a partition, or the other table of a foreign key."""
    table, dictionary = change.row.table, database.dictionary
    if table.partition_key and not isinstance(change, Delete):
        return True
    if not (keys_from_rows(dictionary, table) or (_may_replace(change) and keys_to_rows(dictionary, table.name))):
        return False
    has_events = len(bound.changes) > 1 or queues_events(change, database) or is_observed(bound, database)
    return has_events or "check_references" in final_checks(change, database)


def _partition_locks(bound: BoundStatement, context: StatementContext, database: Catalog) -> Sequence[LocksOf]:
    if not any(table.partition_key for table in context.tables.values()):
        return ()
    modes = {table.name: ROW_SHARE_LOCK for table in locked_tables(context)}
    modes |= {one.row.table.name: ROW_EXCLUSIVE_LOCK for one in bound.changes if not isinstance(one, Insert)}
    return partition_locks(evaluated_parts(bound), database, modes)


def _changed(bound: BoundStatement) -> list[tuple[str, bool]]:
    """The tables that a statement changes, each with whether it may do more than insert."""
    return [(change.row.table.name, _may_replace(change)) for change in _table_changes(bound)]


def _table_changes(bound: BoundStatement) -> list[Change]:
    return [change for change in bound.changes if not change.row.is_view]


def _may_replace(change: Change) -> bool:
    """Whether a change may update or delete rows."""
    return not isinstance(change, Insert) or "UPDATE" in events_of(change)


def _written(bound: BoundStatement, context: StatementContext) -> str | None:
    """The table that a statement changes; of several, a replicated one if there is one."""
    tables = [change.row.table for change in _table_changes(bound)] + locked_tables(context)
    replicated = [t for t in tables if t.kind is TableKind.REPLICATED]
    return (replicated or tables)[0].name if tables else None


def _result_columns(bound: BoundStatement, context: StatementContext) -> tuple[ResultColumn, ...]:
    collations = context.result_collations
    return tuple(
        ResultColumn(c.name, c.type or TEXT, c.origin, collations.get(at), c.domain)
        for at, c in enumerate(bound.columns)
    )
