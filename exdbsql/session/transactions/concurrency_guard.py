"""Ensures that a session runs one operation at a time, and makes that operation cancellable.

A second thread gets an InterfaceError. One attribute both marks the session as busy and identifies the thread to
cancel.
"""

from collections.abc import Callable
from contextvars import Context, copy_context
from decimal import Overflow, getcontext, setcontext
from threading import get_ident
from typing import Any

from exdbsql.cluster.threads import callbacks
from exdbsql.commands.planning.statement_cache import DefinitionsChanged
from exdbsql.common.forking import hint_after_fork
from exdbsql.common.result import Answer
from exdbsql.engine.query.codegen.function import with_exact_numerics
from exdbsql.engine.query.semantics.single_flight import is_cancellable
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, InterfaceError, InternalError, OperationalError
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.threads.cancellation import BUSY, Cancellation, StatementCancelled, executing
from exdbsql.schema.threads.decimal_context import SessionContext
from exdbsql.schema.values import input_clock, object_names
from exdbsql.schema.values.date_style import DEFAULT, DateStyle
from exdbsql.schema.values.date_style import current as current_date_style
from exdbsql.schema.values.numbers import numeric_overflow
from exdbsql.session.transactions.transaction_block import TransactionBlock


class ConcurrencyGuard:
    """Rejects concurrent use of a session, and turns exceptions into SQL errors.

    Attributes:
        running: the cancellation state.
        in_own_context: calls a function with exact numerics and the DateStyle.
        redact: removes from an error what the session may not read.
        date_style: the DateStyle setting that applies during an operation.
        reentered_by: the thread whose routine is running a utility statement, or 0.

    Args:
        block: the transaction block, which fails if an operation fails.
        in_cluster: whether the database has a cluster node, which waits for its callbacks.
    """

    def __init__(
        self,
        block: TransactionBlock,
        running: Cancellation,
        *,
        in_cluster: bool,
    ) -> None:
        self.running = running
        self._is_cancellable = lambda: running.is_caller
        self.reentered_by = 0
        self._block = block
        self._object_names: object_names.ResolverSource = None
        self.use_date_style(DEFAULT)
        self.redact: Callable[[Error], None] = lambda error: None
        self._in_cluster = in_cluster
        self._decimal_context = SessionContext()

    def run_guarded(self, work: Callable[[Any, Any], Any], first: Any, second: Any) -> Any:
        """Run ``work(first, second)`` as the session's operation. An error fails the transaction.

        Raises:
            InterfaceError: the session is closed, or does something else already.
            ClusterError: the caller is a callback of the cluster.
            Error: what `work` raises, as one of ours.
        """
        running = self.running
        if running.thread or callbacks.inside:
            if self.is_reentered:  # the outer statement deals with errors
                try:
                    return work(first, second)
                finally:
                    running.thread = BUSY
            self.check_may_start()
        running.thread = BUSY
        try:
            return running.statement(self.in_callers_context, work, first, second)
        except BaseException as problem:
            self.fail(problem)
            raise
        finally:
            running.thread = running.at_rest

    def reentered(self, work: Callable[[], Answer]) -> Answer:
        """Run a utility statement of a routine. As at the top level, it says itself where it can be cancelled."""
        outer = self.reentered_by
        try:
            self.reentered_by = get_ident()
            return self.running.shielded(work)
        finally:
            self.reentered_by = outer

    @property
    def is_reentered(self) -> bool:
        """Whether the caller is a utility statement of a routine, which may start operations within the outer one."""
        return self.running.thread == BUSY and self.reentered_by == get_ident()

    def in_callers_context(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """Call `work` in a copy of the caller's context variables (:mod:`exdbsql.schema.threads.decimal_context`)."""
        self._decimal_context.host = getcontext()
        variables = copy_context()
        variables.run(setcontext, self._decimal_context)
        variables.run(executing.set, self.running)
        variables.run(is_cancellable.set, self._is_cancellable)
        variables.run(object_names.current.set, self._object_names)
        variables.run(input_clock.current.set, self._block.now)
        if self.date_style is not current_date_style.get():
            variables.run(current_date_style.set, self.date_style)
        return variables.run(work, *arguments)

    def fail(self, problem: BaseException) -> None:
        """Fail the transaction, and raise the SQL error for a Python exception. Ctrl-C and SystemExit stay unchanged."""
        if isinstance(problem, DefinitionsChanged):
            return
        if self.running.thread > 0:
            self.running.thread = BUSY
        self._block.fail()
        if isinstance(problem, Error):
            self.redact(problem)
        elif isinstance(problem, (Exception, StatementCancelled)):
            raise as_error(problem) from problem

    def use_object_names(self, source: object_names.ResolverSource) -> None:
        """Set what operations read and print values of types such as regclass with."""
        self._object_names = source
        self.in_own_context(object_names.current.set, source)

    def use_date_style(self, style: DateStyle) -> None:
        """Apply a new DateStyle."""
        self.date_style = style
        variables = with_exact_numerics(Context())  # set_config may be running in the previous one
        variables.run(current_date_style.set, style)
        variables.run(executing.set, self.running)
        variables.run(is_cancellable.set, self._is_cancellable)
        variables.run(object_names.current.set, self._object_names)
        variables.run(input_clock.current.set, self._block.now)
        self.in_own_context: Callable[..., Any] = variables.run

    def run_cancellable(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """Like `run_guarded`, for work that can be cancelled throughout."""
        return self.run_guarded(self._cancellable, work, arguments)

    def _cancellable(self, work: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        self.running.allow()
        result = work(*arguments)
        self.running.shield()
        return result

    def check_may_start(self) -> None:
        """Raise an error unless a statement may start."""
        if callbacks.inside and self._in_cluster and not self.running.thread:
            callbacks.refuse("a statement")
        if self.running.thread:
            raise self.why_not()

    def check_not_running(self, call: str) -> None:
        """Raise an error unless a transaction may end."""
        if self.running.thread:
            raise self.why_not()
        if (
            callbacks.inside and self._in_cluster and self._block.is_open
        ):  # else it has nothing to do, as at the end of a `with`
            callbacks.refuse(call)

    def why_not(self) -> Error:
        """The error for a session that is closed or in use."""
        if self.running.has_ended:
            return self._block.locks.ended_by or InterfaceError(
                "the connection is closed", sqlstate=states.CONNECTION_DOES_NOT_EXIST, hint=hint_after_fork()
            )
        if self.running.is_caller:
            return InterfaceError(
                "a user-defined function cannot use the connection that is executing it",
                hint="open a separate connection for the function: db.connect()",
            )
        return InterfaceError(
            "another thread is using this connection", hint="give each thread a connection of its own: db.connect()"
        )


def as_error(problem: BaseException) -> Error:
    """Convert a Python exception to an SQL error."""
    match problem:
        case StatementCancelled():
            return problem.error()
        case Overflow():
            return numeric_overflow()
        case MemoryError():
            return OperationalError("out of memory", sqlstate=states.OUT_OF_MEMORY)
        case OSError() if classify(problem) is Fault.NO_DESCRIPTOR:
            return OperationalError(str(problem), sqlstate=states.INSUFFICIENT_RESOURCES)
        case ImportError():
            return OperationalError(str(problem))
        case RecursionError():
            return OperationalError("the statement is nested too deeply", sqlstate=states.STATEMENT_TOO_COMPLEX)
    return InternalError(f"internal error: {type(problem).__name__}: {problem}")
