"""The utility statements of routines. They run as in a transaction block, within the outer statement."""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Protocol, cast

from exdbsql.commands.no_effect import NoEffect
from exdbsql.commands.planning.statement_cache import DdlText, DefinitionsChanged
from exdbsql.commands.statement import Control, TransactionControl
from exdbsql.commands.syntax.cluster_syntax import AlterCluster
from exdbsql.commands.syntax.control import CreateTableAs, Discard, Listen, Modes, Notify, SetModes, Show, Truncate
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.cursor_syntax import Close, Declare, Fetch
from exdbsql.commands.syntax.exchange_syntax import Evict, Exchange, Quarantine
from exdbsql.commands.syntax.prepared_syntax import Deallocate, Prepare
from exdbsql.commands.utility import run_utility
from exdbsql.common.result import Answer, Shape
from exdbsql.engine.ddl.table_locks import is_concurrent
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.functions.output_forms import with_oids_of_names
from exdbsql.engine.query.prepared import ResultColumn, record_shape
from exdbsql.engine.txn.routine_host import Columns, Variable
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.objects.access import denied
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.statements.ddl_statements import CreateDatabase, DropDatabase
from exdbsql.schema.types.sql_types import TEXT
from exdbsql.schema.values import record
from exdbsql.session.routines.call_stack import CallStack
from exdbsql.session.routines.context import RoutineSession
from exdbsql.session.routines.statements import NestedPlan
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard


@lru_cache(maxsize=64)
def record_of(shape: Shape) -> record.Shape:
    """The shape of the rows of an answer. All fetches from a cursor get the same object."""
    columns = shape.columns or ()
    return record_shape(
        [ResultColumn(one.name, one.sql_type or TEXT, None, one.collation, one.domain) for one in columns]
    )


class _Host(Protocol):
    session: RoutineSession
    guard: ConcurrencyGuard
    stack: CallStack

    def begin_with(self, txn: Transaction, modes: Modes) -> bool: ...


class NestedUtility:
    """A :class:`~exdbsql.engine.txn.routine_host.NestedStatement` without a plan. Its names are resolved in each run.

    Args:
        control: the parsed statement, or None for DDL.
        query: the plan of a CREATE TABLE AS, which may use variables.
    """

    def __init__(
        self,
        host: _Host,
        sql: str,
        control: Control | None,
        query: NestedPlan | None,
        *,
        read_only: bool,
        is_dynamic: bool,
    ) -> None:
        self.tag = " ".join(first_keywords(sql, 2 if control is None or query else 1))
        self.uses: tuple[Variable, ...] = () if query is None else query.uses
        self.columns: Columns | None = None
        self.called: Routine | None = None
        self.sql, self.shape = sql, Shape(self.tag)
        self._host, self._control, self._query = host, control, query
        self._may_begin = not is_dynamic and first_keywords(sql, 2) == ("SET", "TRANSACTION")
        if isinstance(control, TransactionControl):
            raise NotSupportedError(
                "EXECUTE of transaction commands is not implemented"
                if is_dynamic
                else "unsupported transaction command in PL/pgSQL"
            )
        if isinstance(control, Copy) and control.file is None:
            raise NotSupportedError("cannot COPY to/from client in PL/pgSQL")
        if read_only and not isinstance(control, (Show, Fetch)):
            raise NotSupportedError(f"{self.tag} is not allowed in a non-volatile function")

    def revalidate(self) -> bool:
        """As `NestedStatement.revalidate`."""
        return False

    def run(self, txn: Transaction, values: tuple[Any, ...]) -> list[Row] | int:
        """Return the rows, or else the number of changed rows."""
        host, control = self._host, self._control
        if isinstance(control, Notify):  # It needs no transaction block, so its statement can run again.
            host.session.coordination.call(txn, "notify", control.channel, control.payload)
            return 0
        if isinstance(control, SetModes) and self._may_begin and host.begin_with(txn, control.modes):
            return 0
        shape, rows, count, _ = self._in_block(txn, partial(self._run, values))
        self.tag, self.shape = self.tag if self._query else shape.kind, shape
        self.record, self.dictionary = record_of(shape), host.session.dictionary
        self.columns = None if shape.columns is None else self.record.attributes
        return max(count, 0) if rows is None else with_oids_of_names(rows, shape.named_types)

    def _in_block(self, txn: Transaction, work: Callable[[], Answer]) -> Answer:
        host = self._host
        activation, guard, block = host.stack.top, host.guard, host.session.block
        block.locks.check_cancelled()
        host.stack.use_block(txn)
        block.locks.effects += (
            block.definitions_changed,
            partial(host.session.settings.go_back, host.session.settings.values),
        )
        autocommitting = block.autocommitting
        try:
            block.autocommitting, activation.running = False, self.tag
            while True:
                try:
                    return guard.reentered(work)
                except DefinitionsChanged:
                    continue
        finally:
            block.autocommitting, activation.running = autocommitting, None

    def _run(self, values: tuple[Any, ...]) -> Answer:
        host, session = self._host, self._host.session
        if session.consistency.catches_up:
            session.consistency.before_utility(self.sql)
        if self._query is None:
            statement = cast(Control | DdlText, session.plans.prepare(self.sql))
        else:
            created = session.plans.resolved(cast(Control, self._control))
            session.table_access.lock_weakly(self._query.locks_for(values))
            parameters = self._query.with_tables(values)
            statement = replace(cast(CreateTableAs, created), planned=self._query.plan(), parameters=parameters)
        _refuse_outside_block(statement, self.tag)
        if session.settings.is_restricted and _changes_session(statement):
            raise denied(f"cannot execute {self.tag} within security-restricted operation")
        active = {name: session.tables.get(name) for name in host.stack.active_tables()}
        if isinstance(statement, Truncate):
            _refuse_in_use(self.tag, [name for name in statement.tables if name in active])
        before, answer = session.dictionary, run_utility(session, statement)
        if isinstance(statement, DdlText):
            host.stack.executed_ddl.append((before, statement.statement, session.dictionary))
        _refuse_in_use(answer[0].kind, [name for name in active if session.tables.get(name) is not active[name]])
        return answer


def _changes_session(statement: Control | DdlText) -> bool:
    """Whether a statement changes state that the session's own role would use later."""
    is_held = isinstance(statement, Declare) and statement.hold
    return is_held or isinstance(statement, (Prepare, Deallocate, Close, Discard, Listen))


def _refuse_outside_block(statement: Control | DdlText, tag: str) -> None:
    """Refuse what takes effect outside transactions."""
    match statement:
        case DdlText(_, ddl) if is_concurrent(ddl):
            what = f"{statement.tag} CONCURRENTLY"
        case DdlText(_, CreateDatabase() | DropDatabase()):
            what = statement.tag
        case NoEffect() if statement.tag == "VACUUM":
            what = tag
        case Discard("all"):
            what = "DISCARD ALL"
        case AlterCluster():
            what = "ALTER CLUSTER"
        case Exchange() | Evict() | Quarantine():
            what = tag
        case _:
            return
    raise OperationalError(f"{what} cannot be executed from a function", sqlstate=states.ACTIVE_SQL_TRANSACTION)


def _refuse_in_use(tag: str, tables: list[str]) -> None:
    """A running statement would go on with the table as it was."""
    if tables:
        raise OperationalError(
            f'cannot {tag} "{min(tables)}" because it is being used by active queries in this session',
            sqlstate=states.OBJECT_IN_USE,
        )
