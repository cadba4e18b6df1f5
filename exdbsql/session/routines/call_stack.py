"""The running routines of a session, and the snapshots of their statements.

1. A call costs one `Activation`. The calling statement is suspended only when the routine needs that.
2. Before it is suspended, that statement locks the rows that it has written. If they have changed, it runs again.
3. Under READ COMMITTED, each statement of a volatile routine sees the latest commits. The other routines use the
   snapshot of the calling statement.
"""

from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.txn.lock_needs import Rerun
from exdbsql.engine.txn.transaction import Suspension, Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.isolation_levels import READ_COMMITTED
from exdbsql.schema.base.recursion import in_new_segment
from exdbsql.schema.errors import ConflictError, OperationalError
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.session.transactions.read_committed import follow_in_routine

if TYPE_CHECKING:
    from exdbsql.session.session import Session

MAX_DEPTH: Final = 1000
"""How many routines may be running within each other."""

_SEGMENT_FRAMES: Final = 360
"""The estimated Python frames of one stack segment. The recursion limit applies to the first and the last together."""

STATEMENT_FRAMES: Final = 24
"""The most frames that a statement, or a change of role and settings, adds to a call."""

Tables = Mapping[str, tuple[SqlType, Sequence[Row]]]
NO_TABLES: Final[Tables] = MappingProxyType({})


class Activation:
    """One call of a routine.

    Attributes:
        caller: the routine that has called it, directly or by a statement.
        depth: the number of running routines.
        frames: the estimated Python frames in its segment. Before it runs, only those of the call itself.
        is_volatile: whether its statements take new snapshots.
        is_series: whether it only calls the triggers of a statement.
        is_ready: whether the transaction is between statements while the routine's own code runs.
        saved: what ending the suspension restores, if this call has suspended a statement.
        running: its statement that may call routines, or None.
        tables: the row types and rows of its transition tables.
        may_commit: whether it may end the transaction.
        subtransactions: the number of its open exception blocks.
    """

    caller: "Activation | None"
    depth: int
    is_volatile: bool
    is_ready = may_commit = is_series = False
    saved: tuple[Suspension | None, Any] | None = None
    running: PlannedStatement | str | None = None
    tables = NO_TABLES
    subtransactions = 0
    frames = 8


class CallStack:
    """The activations of one session.

    Attributes:
        top: the innermost one. Outside routines it is a root with the depth 0.
        unused: the transaction that a procedure has begun, until it runs a statement.
    """

    def __init__(self, session: "Session") -> None:
        self.top = root = Activation()
        root.caller, root.depth, root.is_volatile, root.running = None, 0, False, "statement"
        session.block.has_outer_statement = self.has_outer_statement
        self.unused: Transaction | None = None
        self._session, self._locks = session, session.coordination

    def run(self, activation: Activation, function: Callable[..., Any], txn: Transaction, inputs: Sequence[Any]) -> Any:
        """Call the function of a routine."""
        caller = activation.caller = self.top
        depth = activation.depth = caller.depth + 1
        if txn.needs is not None:
            txn.needs.has_routines = True
        start = txn.statement_start
        try:
            self.top = activation
            if start is not None and activation.is_volatile and not activation.is_series:
                txn.statement_start = None
            if depth == 1:
                if txn.former is not None and txn.given_values.path != self._session.block.given_values.path:
                    raise ConflictError("a routine cannot run again, because the role or the search path has changed")
                self._locks.in_routine = True
            frames = activation.frames = activation.frames + caller.frames + (STATEMENT_FRAMES if caller.running else 0)
            if frames < _SEGMENT_FRAMES and depth <= MAX_DEPTH:
                return function(txn, *inputs)
            if depth > MAX_DEPTH:
                raise too_deep()
            activation.frames = 0
            return in_new_segment(lambda: function(txn, *inputs))
        except Rerun as rerun:
            if depth == 1 and rerun.needs is None:
                raise rerun.stale from None
            raise
        finally:
            self.top = caller
            if start is not None:
                txn.statement_start = start
            if depth == 1:
                self._locks.in_routine, self.unused = False, None
            if activation.saved is not None:
                suspension, self._locks.selected = activation.saved
                txn.resume(suspension)
                if txn.needs is not None:
                    txn.needs.length = txn.undo_length

    def make_ready(self, activation: Activation, txn: Transaction) -> None:
        """Let a routine run statements."""
        caller, locks = activation.caller, self._locks
        assert caller is not None
        if caller.running is None and caller.is_volatile:  # an expression of that routine has called this one
            if not caller.is_ready:
                self.make_ready(caller, txn)
            if activation.is_volatile:
                activation.is_ready = True
                return
            self.follow(txn, replicated=True)
        if txn.needs is not None:
            locks.lock_so_far(txn, txn.needs)
        saved = txn.suspension, locks.selected
        try:
            txn.suspend()
        except ConflictError as conflict:
            raise Rerun(conflict) from None
        activation.saved, activation.is_ready, locks.selected = saved, True, []

    def follow(self, txn: Transaction, *, replicated: bool) -> None:
        """Take the snapshot for a statement of a volatile routine."""
        if self.follows(txn):
            if self._session.consistency.catches_up:
                self._session.consistency.before_snapshot(uses_replicated=replicated)
            follow_in_routine(txn)

    def follows(self, txn: Transaction) -> bool:
        """Whether the statements of volatile routines take new snapshots. Optimistic DDL must keep its own."""
        locks = self._locks
        return txn.isolation == READ_COMMITTED and txn.former is None and (locks.waits or locks.defining is None)

    def has_outer_statement(self) -> bool:
        """Whether a statement other than CALL and DO has called one of the running routines."""
        activation = self.top
        while (caller := activation.caller) is not None:
            if caller.running is not None and not (activation.is_ready and activation.saved is None):
                return True
            activation = caller
        return False

    def active_tables(self) -> set[str]:
        """The tables of the statements that are running."""
        names, activation = set(self._session.pipeline.running_tables), self.top
        while activation.caller is not None:
            if isinstance(activation.running, PlannedStatement):
                names |= activation.running.tables
            activation = activation.caller
        return names


def too_deep() -> OperationalError:
    """The error for endless recursion."""
    return OperationalError(
        "stack depth limit exceeded",
        sqlstate=states.STATEMENT_TOO_COMPLEX,
        hint=f"At most {MAX_DEPTH} calls of routines may be nested.",
    )
