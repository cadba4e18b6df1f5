"""The interface between statements, the routines that they call, and the session that runs both.

A statement asks the host for the compiled form of a routine or trigger. That function gives its own statements back to
the host, which runs them through the statement pipeline. Generated code finds the host in ``txn.given_values.host``.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.triggers import Event, Trigger
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.notices import Notice
from exdbsql.schema.types.domain_types import Domain, variable_collation
from exdbsql.schema.types.sql_types import SqlType, record_of
from exdbsql.schema.values.record import Shape

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


class RoutineCall(NamedTuple):
    """A routine with the actual types of one call.

    Attributes:
        argument_types: one for each of ``routine.arguments``, with polymorphic types resolved.
        result_type: of the value or of each element of a set. A record type has its attributes if they are known.
        is_support: whether an aggregate makes the call. Its owner then needs EXECUTE, and not the current role.
        collation: the collation of the call, which its text arguments have in the body.
        oid, owner: those of the routine in the dictionary that had this definition. DDL may change it during the call.
    """

    routine: Routine
    argument_types: tuple[SqlType, ...]
    result_type: SqlType
    is_support: bool = False
    collation: str | None = None
    oid: int = 0
    owner: str = ""

    def routine_in(self, dictionary: Dictionary) -> Routine | None:
        """The routine with the call's OID, under any name. Failing that, the one that has taken its signature."""
        namesakes = [one for one in dictionary.routines.get(self.routine.name, ()) if one.key == self.routine.key]
        for one in chain(namesakes, chain.from_iterable(dictionary.routines.values())):
            if dictionary.oid_of.routine(one) == self.oid:
                return one
        return namesakes[0] if namesakes else None

    @property
    def declared_result(self) -> SqlType:
        """The result type. In a row of output arguments, the fields have their domains."""
        pairs, row = zip(self.routine.arguments, self.argument_types, strict=True), self.result_type
        outputs = [kind for one, kind in pairs if one.mode in ("out", "inout", "table")]
        if len(outputs) > 1 or (outputs and self.routine.kind == "procedure"):
            return record_of((name, kind) for (name, _), kind in zip(row.attributes or (), outputs, strict=True))
        return row

    def collation_of(self, declared: SqlType) -> str | None:
        """The collation of an argument of a type."""
        return variable_collation(declared, self.collation)


class TriggerCall(NamedTuple):
    """A trigger for one event.

    Attributes:
        row_type: the composite type of its relation.
        routine, owner: its function, unless that is built in, and the function's owner in the same dictionary.
        updated: the columns of SET.
    """

    trigger: Trigger
    event: Event
    row_type: SqlType
    routine: Routine | None = None
    owner: str = ""
    updated: frozenset[str] = frozenset()

    def bound_in(self, dictionary: Dictionary) -> TriggerCall:
        """The call with the function that the trigger names in a dictionary."""
        routine = next((one for one in dictionary.routines.get(self.trigger.function, ()) if not one.inputs), None)
        return self._replace(routine=routine, owner=dictionary.access.acl(routine.key).owner if routine else "")


class DdlEvent(NamedTuple):
    """The event of the running event trigger. `command` is the catalogs' `DdlCommand`, once it has taken effect."""

    name: str
    command: Any


Columns = tuple[tuple[str, SqlType], ...]

RoutineFunction = Callable[..., Any]
"""``f(txn, *inputs)`` returns a stored value, which is a `Record` for several outputs, or a list of them for a set."""

TriggerFunction = Callable[["Transaction", Row | None, Row | None], Row | None]
"""``f(txn, old, new)`` returns a row of the relation or None. Rows are tuples in the order of the columns."""


class Variable(NamedTuple):
    """A value that a routine gives to its statements. `key` identifies it to the routine."""

    key: Any
    type: SqlType
    collation: str | None = None
    domain: Domain | None = None


class Variables(Protocol):
    """The names that a statement of a routine sees besides columns.

    Attributes:
        on_conflict: what a name means that is also a column: "error", "use_variable" or "use_column".
        row_limit: the number of rows after which a query stops, or None.
        reads_statement_start: whether the statement reads the tables as `txn.statement_start` has them.
        has_stored_names: whether the names of the body were resolved when the routine was created.
        is_stored_text: whether the statement is a part of the body, and not computed by it.
    """

    on_conflict: str
    row_limit: int | None = None
    reads_statement_start: bool = False
    has_stored_names: bool = False
    is_stored_text: bool = True

    def named(self, parts: Sequence[str]) -> tuple[Variable, int] | None:
        """The variable that a dotted name begins with, and the number of parts that name it."""

    def numbered(self, number: int) -> Variable | None:
        """The variable ``$number``."""

    def check_text(self, dictionary: Dictionary) -> None:
        """Raise an error if the statement's text may mean something else in a dictionary."""
        return


class NestedStatement(Protocol):
    """A statement of a routine. It plans itself again when definitions or the search path have changed.

    Attributes:
        uses: the variables whose values `run` takes, in this order.
        columns: the names and types of the latest result, or None if the statement returns no rows.
        record: the shape of a ``record`` that takes one of these rows.
        dictionary: the definitions for which that result was computed.
        tag: the command, such as SELECT or CREATE TABLE.
        called: the procedure of a CALL, whose result is one row of its output arguments, or 0.
    """

    uses: tuple[Variable, ...]
    columns: Columns | None
    record: Shape
    dictionary: Dictionary
    tag: str
    called: Routine | None

    def revalidate(self) -> bool:
        """Release former catalogs. Return whether it has a plan that is valid for the session's definitions and path."""

    def run(self, txn: Transaction, values: tuple[Any, ...]) -> list[Row] | int:
        """Return the rows, or else the number of changed rows."""


class RowSource(NamedTuple):
    """Describes the rows of a cursor, as a `NestedStatement` does its own."""

    record: Shape
    dictionary: Dictionary


class CatalogHolder(Protocol):
    """Holds the catalog that a session sees now."""

    catalog: Catalog


class RoutineHost(Protocol):
    """The services of a session.

    Attributes:
        linked: what the session has prepared for each routine, under its latest search path.
        plans: gives hot paths `dictionary` without a call.
    """

    linked: dict[object, Any]
    plans: CatalogHolder
    ddl_event: DdlEvent | None

    @property
    def dictionary(self) -> Dictionary:
        """The session's definitions."""

    @property
    def executed_ddl(self) -> Sequence[tuple[Dictionary, DdlStatement, Dictionary]]:
        """The latest DDL of the running routines, with the definitions before and after each statement."""

    def function(self, call: RoutineCall) -> RoutineFunction:
        """The compiled routine, with its SET clauses, its role and the depth limit. The caller handles STRICT."""

    def trigger(self, call: TriggerCall, transition_tables: Mapping[str, Sequence[Row]]) -> TriggerFunction:
        """The compiled function of a trigger, as in `function`."""

    def in_series(self, txn: Transaction, work: Callable[[Transaction], None]) -> None:
        """Run `work`, which only calls routines. The running statement is suspended once for all of them."""

    def call(self, txn: Transaction, call: RoutineCall, inputs: Sequence[Any]) -> Any:
        """Run the procedure of a CALL."""

    def do(self, txn: Transaction, body: str) -> None:
        """Run the block of a DO."""

    def names(self) -> Names:
        """The session's definitions and search path."""

    def transaction(self, txn: Transaction) -> Transaction:
        """The transaction in which a routine goes on after a CALL, DO or SET TRANSACTION, which may have ended `txn`."""

    def shared[T](self, key: Hashable, size_bytes: int, compiled: Callable[[Names], T]) -> T:
        """Compile code that refers to no session, unless a session with the same role and search path has done so."""

    def prepare(
        self,
        sql: str,
        variables: Variables,
        *,
        read_only: bool = False,
        results: Sequence[SqlType] = (),
        is_dynamic: bool = False,
    ) -> NestedStatement:
        """Plan a query or change, or parse a utility statement.

        `read_only` applies to routines that are not volatile. `results` are the types for a query's untyped literals.
        `is_dynamic` marks a statement of EXECUTE.
        """

    def caught(self, problem: BaseException) -> Error | None:
        """The error that an exception handler may see, or None if the exception must pass."""

    def loop_rows(self, txn: Transaction, statement: NestedStatement, values: tuple[Any, ...]) -> Iterable[Row] | int:
        """Like `NestedStatement.run`, but a query runs on demand. A result without rows is false."""

    def end_loop(self) -> None:
        """End the innermost loop of `loop_rows`. So does the end of its routine or exception block."""

    def loop_over(self, name: str) -> AbstractContextManager[None]:
        """Keep a cursor open during a loop, even beyond COMMIT and ROLLBACK. Close it afterwards."""

    def release_tables(self) -> None:
        """Before DDL, complete the open queries that have no effects."""

    def fetched_tables(self) -> Iterable[str]:
        """The tables of the unfinished queries that cursors and loops run on demand."""

    def open_cursor(
        self,
        txn: Transaction,
        name: str | None,
        statement: NestedStatement,
        values: tuple[Any, ...],
        scroll: bool | None,
    ) -> str:
        """Open a cursor of the session, and return its name."""

    def fetch(self, txn: Transaction, name: str, direction: str, count: int | None) -> tuple[RowSource, list[Row]]:
        """Move a cursor "forward", "backward", "absolute" or "relative". A count of None means ALL."""

    def move(self, txn: Transaction, name: str, direction: str, count: int | None) -> int:
        """Like `fetch`, but only count the rows."""

    def current_key(self, txn: Transaction, name: str, table: str) -> tuple[Any, ...]:
        """The primary key or the ``ctid`` of the row of a table that a cursor is on."""

    def close_cursor(self, name: str) -> None:
        """Close a cursor of the session."""

    def notice(self, notice: Notice) -> None:
        """Send a message to the client, once even if the statement runs again."""

    def begin_subtransaction(self, txn: Transaction) -> Any:
        """Return a mark for `end_subtransaction`."""

    def end_subtransaction(self, txn: Transaction, mark: Any, *, undo: bool) -> None:
        """Keep or undo the writes, DDL, settings, notifications and trigger events since the mark."""

    def end_transaction(self, *, commit: bool, chain: bool) -> Transaction:
        """COMMIT or ROLLBACK in a procedure or DO block. Return the next transaction, or raise 2D000."""
