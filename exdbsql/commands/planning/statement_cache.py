"""Caches parsed and planned statements by SQL text.

All sessions of a database share one cache. The key is the exact text, because applications repeat a few statements. The
planner has a second cache for statements that differ only in literals. An entry belongs to one dictionary. After
DDL it is made anew from the planner's statement, which is planned again only if its own objects have changed.
A `CacheBudget` bounds the bytes of both caches.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from sys import getsizeof
from typing import Any, Final
from weakref import WeakValueDictionary

from exdbsql.commands.planning.binding import fast_binder
from exdbsql.commands.planning.cache_budget import CacheBudget
from exdbsql.commands.planning.procedures import plan_do, with_procedure
from exdbsql.commands.planning.slice_bounds import with_explicit_bounds
from exdbsql.commands.statement import Control
from exdbsql.commands.syntax.catalog_update_syntax import read_catalog_update
from exdbsql.commands.syntax.control import AccessText, Release, RollbackTo, SetSavepoint, parse_control
from exdbsql.commands.syntax.select_into import read_select_into
from exdbsql.common.result import ColumnInfo, Parameters, Row, Shape
from exdbsql.common.statement_arguments import check_text
from exdbsql.engine.mvcc.base.generated_code import define
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.bound.creation import with_bound_definitions
from exdbsql.engine.query.codegen.read_fast_path import ReadFastPath
from exdbsql.engine.query.functions.output_forms import with_output_forms
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.prepare import Bound, Planner, PreparedStatement
from exdbsql.engine.query.runtime.spilling.row_file import buffered
from exdbsql.engine.query.runtime.spilling.work_area import work_area
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.engine.query.semantics.parameter_types import (
    NeedsTypedPlan,
    ParameterTypes,
    deciding_classes,
    own_type,
    rejects_floats,
    wanted_types,
)
from exdbsql.engine.query.semantics.parameters import in_order
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.monitoring.statements import NO_USAGE
from exdbsql.schema import sqlstate as states
from exdbsql.schema.ddl.parser import is_ddl, parse_ddl
from exdbsql.schema.ddl.resolution import resolved_ddl
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.isolation.lock_modes import TableLocks
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import DEFAULT_PATH, Names, SearchPath
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_TABLES
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.statements.ddl_statements import CreateRoutine, DdlStatement, command_tag
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.syntax.stored_forms import as_stored, as_stored_body
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.adaptation import adapt
from exdbsql.schema.values.date_style import DEFAULT, DateStyle

LIMIT: Final = 1000
"""Texts that are kept. At the limit the cache starts anew: simple, and no slower on average for programs below it."""

_TYPE_ERRORS: Final = frozenset(
    {states.UNDEFINED_FUNCTION, states.DATATYPE_MISMATCH, states.WRONG_OBJECT_TYPE, "42725"}
)
_SAVEPOINTS: Final = (SetSavepoint, Release, RollbackTo)
_IDLE_PATHS: Final = 256
"""Search paths whose plans are kept while no session uses them."""
_ENTRY_BYTES: Final = 1000
_LITERAL_BYTES: Final = 64
_TYPED_PLANS: Final = 64
"""Typed plans that are kept for one text."""


class DefinitionsChanged(Exception):
    """A statement has had no effect and must be planned again, because DDL was committed after it was planned."""


class PlannedStatement:
    """A planned statement with the attributes that execution needs.

    Attributes:
        statement: the result of the planner.
        dictionary: the dictionary for which it is valid; it is stale once the engine has another.
        run: the compiled statement, called with a transaction and its values.
        bind: converts the user's parameters to those values. In a generic plan it may raise NeedsTypedPlan.
        read: the short form of a query, or None. It takes the user's parameters and a snapshot.
        table_locks: the weak locks that it takes.
        with_floats: by parameter classes, the typed plans for floats that this plan never accepts.
        literals: the constants that the planner has extracted from the text.
        usage: its statistics. The texts that differ only in literals pass them on through `shared_usage`.
        shape: kind and columns.
        is_short: whether it surely ends soon and waits for nothing; see :mod:`exdbsql.engine.query.short_statements`.
        gives_rows: whether `run` gives rows rather than a count.
        writes: whether it may change rows, if only through routines.
        changes_rows: whether it changes or locks rows itself.
        is_call: whether it is CALL or DO.
        is_denied: whether the owner of a view lacks a privilege for it. No role may run it, so no text keeps it.
        tables: names of the tables that it touches.
        observed_tables: the names and IDs of the tables whose rows its result may show.
        reads_definitions: whether it scans a system catalog.
        footprint: the ids of all tables that can affect it, or None if they are unknown.
        uses_replicated: whether it touches a replicated table.
        writes_replicated: whether it changes one.
        may_change_node_local: whether it changes or locks LOCAL or DISTRIBUTED rows, or writes only through routines.
        writes_temporary: whether it changes a temporary table.
    """

    __slots__ = (
        "_bound",
        "_lazy_read",
        "_typed",
        "bind",
        "changes_rows",
        "dictionary",
        "footprint",
        "gives_rows",
        "is_call",
        "is_denied",
        "is_short",
        "literals",
        "may_change_node_local",
        "observed_tables",
        "read",
        "reads_definitions",
        "run",
        "shape",
        "shared_usage",
        "statement",
        "table_locks",
        "tables",
        "usage",
        "uses_replicated",
        "with_floats",
        "writes",
        "writes_replicated",
        "writes_temporary",
    )

    def __init__(self, bound: Bound, *, typed: bool = False) -> None:
        statement = with_procedure(bound).statement
        dictionary = bound.dictionary
        columns = statement.columns
        self.statement = statement
        self.dictionary = dictionary
        self.usage, self.shared_usage = NO_USAGE, [NO_USAGE]
        self._bound = bound
        self._typed: dict[ParameterTypes | tuple[type, ...], PlannedStatement] = {}
        self.with_floats: dict[tuple[type, ...] | None, PlannedStatement] = {}
        converters = statement.converters if typed else statement.generic_converters
        self.bind = fast_binder(bound, converters)
        self.literals = bound.literals
        self.read: ReadFastPath | None = self._first_read if columns is not None and not statement.writes else None
        self._lazy_read = statement.read
        self.table_locks = statement.table_locks.get() or frozenset()
        self.is_short = statement.is_short.get() is True
        self.run, self.shape = _outputs(statement)
        self.gives_rows = columns is not None
        self.writes = statement.writes
        self.tables = frozenset(statement.tables)
        observed, known = self.read_tables if statement.writes else self.tables, dictionary.tables
        if statement.calls_routines:  # That includes the functions on large objects.
            observed |= LARGE_OBJECT_TABLES
        self.observed_tables = frozenset([(name, known[name].id if name in known else 0) for name in observed])
        self.reads_definitions = Lazy(statement.reads_definitions)
        self.footprint = Lazy(None if statement.calls_routines else partial(statement.footprint, dictionary))
        self.uses_replicated = TableKind.REPLICATED in statement.kinds
        written = statement.written_table
        self.changes_rows = written is not None
        self.is_call = statement.kind in ("call", "do")
        self.is_denied = not all(
            dictionary.access.allows(owner, key, privilege, columns=columns)
            for key, privilege, owner, columns in statement.requirements
            if owner
        )
        self.writes_temporary = written is not None and dictionary.tables[written].is_temporary
        self.writes_replicated = written is not None and dictionary.tables[written].kind is TableKind.REPLICATED
        self.may_change_node_local = (self.writes or self.changes_rows) and not (
            self.writes_replicated or self.writes_temporary
        )

    def locks_for(self, values: tuple[Any, ...] | None) -> TableLocks:
        """`table_locks`, and the locks on the partitions that it scans with these values, or with any."""
        scanned = [locks(values) for locks in self.statement.partition_locks]
        return self.table_locks.union(*scanned) if scanned else self.table_locks

    def locked_tables(self, locks: TableLocks) -> list[str]:
        """`tables` without the partitions that a result of `locks_for` omits."""
        ids, tables = dict(locks), self.dictionary.tables
        return [name for name in self.tables if tables[name].partition_of is None or tables[name].id in ids]

    def spool(self, transaction: Transaction, values: tuple[Any, ...]) -> Any:
        """Like `run`, but a large result from tables on disk is a `RowFile`."""
        statement = self.statement
        if not statement.reads_disk(transaction):
            return self.run(transaction, values)
        run = with_output_forms(statement.spool, [column.type for column in statement.columns or ()], is_lazy=True)
        rows = run(transaction, values)
        return rows if isinstance(rows, Sequence) else buffered(work_area(transaction), rows)

    def on_demand(self, transaction: Transaction, *, fetches_now: bool) -> Callable[..., Any] | None:
        """The function for an `OpenQuery`, or None if the statement runs whole, as an optimistic locking query does."""
        if self.changes_rows and not transaction.takes_locks:
            return None
        has_one_row = fetches_now and self.statement.bounding_stores.get() == []
        return None if has_one_row else self.statement.on_demand.get()

    def with_literals(self, bound: Bound) -> PlannedStatement:
        """The same for another text, which differs in its literals alone."""
        other = PlannedStatement.__new__(PlannedStatement)
        _copy_slots(self, other)
        other._bound, other._typed, other.with_floats = bound, {}, {}
        other.bind = fast_binder(bound, bound.statement.generic_converters)
        other.literals = bound.literals
        other.usage = self.shared_usage[0]
        if other.read is not None:
            other.read = other._first_read if self._lazy_read.is_under_way() else self._lazy_read.get()
        return other

    def typed_for(self, parameters: Parameters) -> PlannedStatement:
        """The typed plan for parameters that this generic plan does not serve."""
        classes = deciding_classes(parameters)
        if classes and (planned := self._typed.get(classes)) is not None:
            return planned
        types = self._types_of(parameters)
        planned = self._typed.get(types)
        if planned is None:
            planned = PlannedStatement(self._bound.typed(types), typed=True)
            _remember(self._typed, types, planned, _TYPED_PLANS)
        if classes:
            _remember(self._typed, classes, planned, _TYPED_PLANS)
            if any(
                kind is float and rejects_floats(slot) for kind, slot in zip(classes, self.statement.slots, strict=True)
            ):
                _remember(self.with_floats, classes, planned, _TYPED_PLANS)
        return planned

    def for_floats(self, parameters: Parameters) -> PlannedStatement:
        """The plan in `with_floats` for these parameters, or this one. It saves a failed attempt to bind them."""
        planned = self.with_floats.get(deciding_classes(parameters), self)
        return planned if planned.dictionary is self.dictionary else self

    def _types_of(self, parameters: Parameters) -> ParameterTypes:
        return wanted_types(self.statement.slots, in_order(self.statement.parameters, parameters))

    def stays_short(self, parameters: Parameters) -> bool:
        """Whether a short statement is also short with these parameters: their typed plan may use no index."""
        try:
            self.bind(parameters)
        except NeedsTypedPlan:
            planned = self._typed.get(self._types_of(parameters))
            return planned is not None and planned.is_short
        except Exception:  # noqa: BLE001  # running the statement reports it
            return True
        return True

    def _first_read(self, *arguments: Any) -> list[Row] | None:
        """Compile the short form on first use, and run it. The general form runs while another thread compiles it."""
        if self._lazy_read.is_under_way():
            return None
        self.read = self._lazy_read.get()
        return None if self.read is None else self.read(*arguments)

    @property
    def read_tables(self) -> frozenset[str]:
        """`tables` without those into which the statement only inserts."""
        needed = self.statement.requirements
        inserted = {one.key.name for one in needed if one.privilege == "INSERT"}
        return self.tables - inserted.difference(one.key.name for one in needed if one.privilege != "INSERT")

    @property
    def only_inserts(self) -> bool:
        """Whether it is an INSERT that reads no table, and has no other effect than to take sequence values."""
        if self.shape.kind != "INSERT" or self.statement.calls_routines or self.read_tables:
            return False
        return {"nextval", "clock_timestamp"}.issuperset(self.statement.volatile_functions.get() or ())

    def run_many(self, transaction: Transaction, rows: Sequence[Any]) -> int:
        """Run it for each row of parameters, as one batch if that has the same result. Return the row count."""
        if len(rows) > 1 and not self.statement.calls_routines and (batch := self.statement.batch.get()) is not None:
            with suppress(NeedsTypedPlan):
                bound = [*map(self.bind, yielding(rows))]
                if batch.equals_separate_runs(bound):
                    return batch.call(transaction, (bound,))
        count = 0
        for row in yielding(rows):
            try:
                planned, values = self, self.bind(row)
            except NeedsTypedPlan:
                planned = self.typed_for(row)
                values = planned.bind(row)
            count += planned.run(transaction, values)
        return count


_copy_slots: Final = define(
    "copy", ["def copy(old, new):", *(f"    new.{name} = old.{name}" for name in PlannedStatement.__slots__)], {}
)
"""Generated, because a loop over `setattr` takes longer than a small statement."""


def _outputs(statement: PreparedStatement) -> tuple[Callable[[Transaction, tuple[Any, ...]], Any], Shape]:
    """`PlannedStatement.run` and its shape. They outlive DDL, because connections keep their encoders by shape."""
    if (found := statement.derived.get(Shape)) is None:
        run, columns = statement.call, statement.columns
        if columns is not None:
            run = with_output_forms(run, [column.type for column in columns])
        shape = Shape(statement.kind.upper(), None if columns is None else tuple(map(_column_info, columns)))
        found = statement.derived[Shape] = run, shape
    return found


def _column_info(column: Any) -> ColumnInfo:
    kind = column.type
    if kind is None:
        return ColumnInfo(column.name, "text")
    name = kind.represented_as.name if kind.fields is None else f"{kind.name} {kind.fields}"
    return ColumnInfo(
        column.name, name, kind.length, kind.precision, kind.scale, kind, column.origin, column.collation, column.domain
    )


@lazy_dataclass(frozen=True)
class DdlText:
    """A statement that changes the dictionary, and its text with the stored names of relations and types."""

    text: str
    statement: DdlStatement

    @property
    def tag(self) -> str:
        """PostgreSQL's command tag."""
        return command_tag(self.statement)


class StatementCache:
    """The statement cache of one catalog. It is thread-safe because each step is one atomic dict operation."""

    def __init__(
        self,
        catalog: Catalog,
        budget: CacheBudget,
        user_functions: UserFunctions | None = None,
        path: SearchPath = DEFAULT_PATH,
        shared: Planner | None = None,
    ) -> None:
        self.path, self._budget = path, budget
        self._other_paths: dict[tuple[SearchPath, DateStyle], StatementCache] = {}
        self._in_use: WeakValueDictionary[tuple[SearchPath, DateStyle], StatementCache] = WeakValueDictionary()
        self._origin: StatementCache | None = None  # keeps the shared cache in `_in_use`
        self._catalog = catalog
        self.user_functions = user_functions or UserFunctions()
        self.planner = Planner(catalog, self.user_functions, path, shared)
        self.planner.make_room = budget.add_plan
        self.planned: dict[str, PlannedStatement] = {}
        self._authorized: dict[object, dict[str, PlannedStatement]] = {}
        self._last_found: tuple[str, PlannedStatement] | None = None
        self._once: dict[int, bool] = {}
        self._bases: dict[int, PlannedStatement] = {}
        self._only_typed: dict[str, Placeholders] = {}
        self._controls: dict[str, Control] = {}
        self._dictionary = catalog.dictionary
        budget.register(self)

    def prepare(
        self, sql: str, *, keep: bool = True, parameters: Parameters = None
    ) -> PlannedStatement | Control | DdlText:
        """Look the text up, or read and plan it.

        Args:
            sql: the statement's text.
            keep: whether a planned statement goes into the cache.
            parameters: the values, for a statement such as ``SELECT ? + ?`` that has no generic plan.

        Raises:
            ProgrammingError: syntax, unknown names, an empty statement.
            InterfaceError: not a text.
            NotSupportedError: something that exdbsql does not have; names it.
        """
        control = self._controls.get(sql)
        if control is not None:
            return control
        planned = self.planned.get(sql)
        if planned is not None and planned.dictionary is self._catalog.dictionary:
            return planned
        check_text(sql)
        sql = with_explicit_bounds(sql, parameters)
        known = self.of_known_shape(sql) if keep else None
        if known is not None:
            return known
        control = parse_control(sql)
        if control is not None:
            if isinstance(control, _SAVEPOINTS) and not self._has_come_before(sql):  # ORMs number their savepoints
                return control
            if not isinstance(control, AccessText):  # which may contain a password
                self._keep(self._controls, sql, control)
            return control
        words = first_keywords(sql)
        if is_ddl(words):
            return _read_ddl(sql, self._catalog.dictionary, self.path)
        if self._catalog.dictionary is not self._dictionary:
            self.forget()
        if words[:1] == ("DO",):
            return PlannedStatement(plan_do(self.planner, sql))
        parameters = adapt(parameters)  # an array has no truth value
        if parameters and sql in self._only_typed:
            return self._typed_plan(sql, self._only_typed[sql], parameters)
        try:
            planned = self._of(self.planner.prepare(sql))
        except (ProgrammingError, NotSupportedError) as error:
            if (control := read_refused(sql, error)) is not None:
                return control
            if not parameters or error.sqlstate not in _TYPE_ERRORS:
                raise
            placeholders = self.planner.placeholders(sql)
            planned = self._typed_plan(sql, placeholders, parameters)
            self._keep(self._only_typed, sql, placeholders)
            return planned
        if keep and not planned.is_denied:
            self._keep(self.planned, sql, planned, len(planned.literals))
        return planned

    def _keep(self, cache: dict[str, Any], sql: str, entry: object, literals: int = 0) -> None:
        self._budget.add_text(_ENTRY_BYTES + 2 * getsizeof(sql) + _LITERAL_BYTES * literals)
        _remember(cache, sql, entry)

    def for_catalog(self, catalog: Catalog) -> StatementCache:
        """A cache for a session's private catalog. It shares the plans that are valid for both catalogs."""
        made = StatementCache(catalog, self._budget, self.user_functions, self.path, self.planner)
        made._origin = self
        return made

    def for_path(self, path: SearchPath, style: DateStyle = DEFAULT) -> StatementCache:
        """The cache that the sessions with a search path and a DateStyle, which includes the time zone, share."""
        if path == self.path and (style is DEFAULT or style == DEFAULT):
            return self
        found = self._in_use.get(key := (path, style))
        if found is None:
            found = self._in_use.setdefault(key, StatementCache(self._catalog, self._budget, self.user_functions, path))
        _remember(self._other_paths, key, found, _IDLE_PATHS)
        return found

    def authorized(self, identity: object) -> dict[str, PlannedStatement]:
        """The entries of `planned` that sessions with this identity have been allowed to run."""
        return self._authorized.setdefault(identity, {})

    def note_authorized(self, identity: object, sql: str, planned: PlannedStatement) -> None:
        """Add an entry to `authorized` if the statement is cached."""
        if self.planned.get(sql) is planned:
            _remember(self.authorized(identity), sql, planned)

    def _typed_plan(self, sql: str, placeholders: Placeholders, parameters: Parameters) -> PlannedStatement:
        types = tuple(map(own_type, in_order(placeholders, parameters)))
        return self._of(self.planner.prepare(sql, types))

    def find_shape(self, sql: str) -> PlannedStatement | None:
        """Bind the literals of a text to an existing plan. Repeating the last call costs nothing."""
        last, dictionary = self._last_found, self._catalog.dictionary
        if last is not None and last[0] is sql and last[1].dictionary is dictionary:
            return last[1]
        if dictionary is not self._dictionary:
            self.forget()
        bound = self.planner.find(sql)
        if bound is None:
            return None
        planned = self._of(bound)
        self._last_found = sql, planned
        return planned

    def of_known_shape(self, sql: str) -> PlannedStatement | None:
        """`find_shape` for a text that is about to run.

        New texts come by the thousand, each once, and must not push out those that come again. A text is therefore
        kept when it has come twice.
        """
        planned = self.find_shape(sql)
        if planned is not None and planned.is_denied:
            return None
        if planned is not None and self._has_come_before(sql):
            self._keep(self.planned, sql, planned, len(planned.literals))
        return planned

    def _has_come_before(self, sql: str) -> bool:
        """Note a text, and return whether this is its second time."""
        once, key = self._once, hash(sql)
        if once.pop(key, False):
            return True
        if len(once) >= LIMIT:
            once.clear()
        once[key] = True
        return False

    def _of(self, bound: Bound) -> PlannedStatement:
        base = self._bases.get(id(bound.statement))
        if base is None or base._bound.statement is not bound.statement or base.dictionary is not bound.dictionary:
            planned = PlannedStatement(bound)
            if (sample := bound.statement.sample) is not None:
                planned.shared_usage = self._of(bound._replace(statement=sample)).shared_usage
            _remember(self._bases, id(bound.statement), planned)
            return planned
        return base.with_literals(bound)

    def forget_plans(self) -> None:
        """Discard the plans of all search paths."""
        for cache in self._of_all_paths():
            cache.evict_plans()

    def evict_plans(self) -> None:
        """Discard the plans of this search path, and the caches of unused paths."""
        self._other_paths.clear()
        self.planner.forget()
        self._clear_texts()
        self._bases.clear()

    def evict_texts(self) -> None:
        """Discard the texts of this search path. Their plans stay."""
        self._controls.clear()
        self._clear_texts()

    def forget(self) -> None:
        """After DDL, release the statements that hold dropped tables."""
        for cache in self._of_all_paths():
            cache.planner.release_dropped()
            cache._clear()

    def _of_all_paths(self) -> list[StatementCache]:
        return [self, *filter(None, (reference() for reference in self._in_use.valuerefs()))]

    def _clear(self) -> None:
        self._dictionary = self._catalog.dictionary
        self._clear_texts()
        self._bases.clear()

    def _clear_texts(self) -> None:
        self.planned.clear()
        for authorized in list(self._authorized.values()):
            authorized.clear()
        self._once.clear()
        self._only_typed.clear()
        self._last_found = None


def _remember(cache: dict[Any, Any], key: Any, entry: Any, limit: int | None = None) -> None:
    if len(cache) >= (limit or LIMIT):
        cache.clear()
    cache[key] = entry


def read_refused(sql: str, error: ProgrammingError | NotSupportedError) -> Control | None:
    """The utility statement behind a text that the binder refused. Other statements thus need no test for these."""
    if error.sqlstate == states.SYNTAX_ERROR:
        return read_select_into(sql)
    return read_catalog_update(sql) if isinstance(error, NotSupportedError) else None


def _read_ddl(text: str, dictionary: Dictionary, path: SearchPath) -> DdlText:
    names = Names(dictionary, path)
    sql, statement = resolved_ddl(as_stored(text), names)
    statements = parse_ddl(sql, dictionary.all_types) if statement is None else [statement]
    if len(statements) != 1:
        raise ProgrammingError(
            "more than one statement",
            sqlstate=states.SYNTAX_ERROR,
            hint="execute each statement separately",
            statement=sql,
        )
    (made,) = statements
    if isinstance(made, CreateRoutine) and made.routine.body_form == "string":
        made = replace(made, routine=replace(made.routine, body=as_stored_body(made.routine.body, text)))
    return DdlText(sql, with_bound_definitions(made, Author(names)))
