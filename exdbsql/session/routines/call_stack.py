"""The running routines of a session, and the snapshots of their statements.

Under READ COMMITTED, each statement of a volatile routine sees the latest commits. The other routines use the snapshot
of the calling statement.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.threads.recursion import in_new_segment
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values import date_style
from exdbsql.session.routines.context import RoutineSession
from exdbsql.session.routines.loops import LoopRows

MAX_DEPTH: Final = 1000
"""How many routines may be running within each other."""

_SEGMENT_FRAMES: Final = 360
"""The estimated Python frames of one stack segment. The recursion limit applies to the first and the last together."""

STATEMENT_FRAMES: Final = 24
"""The most frames that a statement, or a change of role and settings, adds to a call."""

_KEPT_DDL: Final = 100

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
        is_root: whether it stands for a client's CALL or DO.
        has_snapshot: for a routine that is not volatile, whether one of its statements has run.
        running: its statement that may call routines, or None.
        tables: the row types and rows of its transition tables.
        may_commit: whether it may end the transaction.
        subtransactions: the number of its open exception blocks.
    """

    caller: Activation | None
    depth: int
    is_volatile: bool
    is_root = has_snapshot = may_commit = is_series = False
    running: PlannedStatement | str | None = None
    tables = NO_TABLES
    subtransactions = 0
    frames = 8


class CallStack:
    """The activations of one session.

    Attributes:
        top: the innermost one. Outside routines it is a root with the depth 0.
        unused: the transaction that a procedure has begun, until it runs a statement.
        loops: the running FOR loops over queries, with None for one whose rows are complete.
        handlers: the number of open exception blocks.
        executed_ddl: see `RoutineHost`.
        initial_dictionary: the session's definitions when the outermost running routine was called.
    """

    def __init__(self, session: RoutineSession) -> None:
        self.top = root = Activation()
        root.caller, root.depth, root.is_volatile, root.running = None, 0, False, "statement"
        session.block.has_outer_statement = self.has_outer_statement
        self.unused: Transaction | None = None
        self.loops: list[LoopRows | None] = []
        self.handlers = 0
        self.executed_ddl: deque[tuple[Dictionary, DdlStatement, Dictionary]] = deque(maxlen=_KEPT_DDL)
        self.initial_dictionary: Dictionary | None = None
        self._session, self._block, self._locks = session, session.block, session.coordination

    def run(self, activation: Activation, function: Callable[..., Any], txn: Transaction, inputs: Sequence[Any]) -> Any:
        """Call the function of a routine."""
        if preempted:
            give_way()
        caller = activation.caller = self.top
        depth = activation.depth = caller.depth + 1
        start, pinned, loops = txn.statement_start, None, len(self.loops)
        if start is None and (depth == 1 or not activation.is_volatile) and not activation.is_root:
            # The caller reads the transaction itself, so it must get its snapshot back.
            pinned = txn.kept_snapshots, txn.snapshot, txn.position, txn.open_journal().position
            txn.kept_snapshots += (txn.snapshot,)
        try:
            self.top = activation
            if start is not None and activation.is_volatile and not activation.is_series:
                txn.statement_start = None
            if depth == 1:
                self._locks.in_routine, self.initial_dictionary = True, self._session.plans.catalog.dictionary
            frames = activation.frames = activation.frames + caller.frames + (STATEMENT_FRAMES if caller.running else 0)
            if frames < _SEGMENT_FRAMES and depth <= MAX_DEPTH:
                return function(txn, *inputs)
            if depth > MAX_DEPTH:
                raise too_deep()
            activation.frames = 0
            result, style = in_new_segment(lambda: (function(txn, *inputs), date_style.current.get()))
            date_style.current.set(style)  # A segment has its own context variables.
            return result
        finally:
            self.top = caller
            if start is not None:
                txn.statement_start = start
            if depth == 1:
                self._locks.in_routine, self.unused, self.handlers, self.initial_dictionary = False, None, 0, None
                if self.executed_ddl:
                    self.executed_ddl.clear()
            if self.loops:
                self.end_loops(loops)
            if pinned is not None:
                txn.kept_snapshots = pinned[0]
                # At the higher levels, only `renew_snapshot` moves it, for the whole transaction.
                has_followed = txn.snapshot != pinned[1] and txn.isolation == READ_COMMITTED
                if has_followed and txn.open_journal().position == pinned[3]:
                    txn.snapshot, txn.position = pinned[1:3]

    def fetching(self, work: Callable[[Any], Any], argument: object) -> Any:
        """Run `work`, which continues an open query, as a statement of the innermost routine."""
        activation = self.top
        try:
            activation.running = "FETCH"
            return work(argument)
        finally:
            activation.running = None

    def use_block(self, txn: Transaction) -> None:
        """Prepare for work on the session's transaction block."""
        self._block.locks.settle()
        self._block.transaction, self.unused = txn, None  # an autocommit statement has not entered it there

    def end_loops(self, kept: int) -> None:
        """Close the queries of the innermost loops, until so many are left."""
        while len(self.loops) > kept:
            if (loop := self.loops.pop()) is not None:
                loop.close()

    def wants_snapshot(self) -> bool:
        """Under READ COMMITTED, whether the next statement takes a new snapshot.

        A routine that is not volatile takes one at most, if an expression of a volatile routine has called it.
        """
        activation = self.top
        if activation.is_volatile:
            return True
        caller, has_snapshot, activation.has_snapshot = activation.caller, activation.has_snapshot, True
        return not has_snapshot and caller is not None and caller.running is None and caller.is_volatile

    def has_outer_statement(self) -> bool:
        """Whether a statement other than CALL and DO has called one of the running routines."""
        activation = self.top
        while (caller := activation.caller) is not None:
            if caller.running is not None and not activation.is_root:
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
