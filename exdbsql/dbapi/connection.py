"""The PEP 249 connection, extended with cluster operations.

The first statement starts a transaction, and `commit` or `rollback` ends it. With ``autocommit = True``, each statement
outside BEGIN commits separately. As a context manager, a connection commits on success, rolls back on an exception, and
then closes.

`commit` returns only if the transaction committed. In the state "failed" it rolls back and raises an error. PostgreSQL
returns the tag ROLLBACK instead, which most applications do not check.
"""

import contextlib
import inspect
import sys
from collections import deque
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Any, NoReturn, Self

from exdbsql.backup.information import BackupInfo, Place, Progress, canceled
from exdbsql.cluster.information import ClusterInfo, ExchangeNodes, ExchangeReport, NodeInfo
from exdbsql.cluster.parameters import MAX_NODE_ID, MAX_RANK, ClusterParams, ClusterWindow, check_int, check_str
from exdbsql.common.call_arguments import check_eviction, check_nodes, check_tables, check_where, check_window
from exdbsql.common.interface import DISCONNECTED, SessionInterface, Where
from exdbsql.common.notifications import Notification
from exdbsql.common.result import Parameters
from exdbsql.dbapi.cursor import Cursor
from exdbsql.dbapi.factory_cursor import FactoryCursor
from exdbsql.dbapi.notifies import Notifies
from exdbsql.dbapi.plain_cursor import JsonLoads, PlainCursor
from exdbsql.dbapi.retry import check_arguments, pauses, run_transaction
from exdbsql.dbapi.row_factories import RowFactory, tuple_row
from exdbsql.dbapi.typed_results import ValueLoader, to_python
from exdbsql.schema import errors
from exdbsql.schema.errors import InterfaceError, NotSupportedError, OperationalError


class Connection:
    """A database connection for one thread at a time. Any thread may call `cancel`.

    Attributes:
        session: the underlying session, for tools. ``session.execute(sql)`` returns a complete result.
        row_factory: the row factory of new cursors: `tuple_row` (default), `dict_row`, `namedtuple_row` or a custom
            one.
        plain_values: whether new cursors return dict, list, str and timedelta in place of the database's own classes.
        value_loader: converts the values of bit strings, ranges and the types of extensions in results.
        json_loads: with `plain_values`, a replacement for `json.loads`.
    """

    Warning = errors.Warning
    Error = errors.Error
    InterfaceError = errors.InterfaceError
    DatabaseError = errors.DatabaseError
    DataError = errors.DataError
    OperationalError = errors.OperationalError
    IntegrityError = errors.IntegrityError
    InternalError = errors.InternalError
    ProgrammingError = errors.ProgrammingError
    NotSupportedError = errors.NotSupportedError

    def __init__(self, session: SessionInterface, *, plain_values: bool = False) -> None:
        self._closed = False
        self._session = session
        self._cancellations = 0
        self._unread: deque[Notification] = deque()
        self.row_factory: RowFactory = tuple_row
        self.plain_values = plain_values
        self.value_loader: ValueLoader = to_python
        self.json_loads: JsonLoads | None = None

    @property
    def session(self) -> SessionInterface:
        """The underlying session."""
        self._check_open()
        return self._session

    def _check_open(self) -> None:
        if self._closed:
            raise InterfaceError("the connection is closed", sqlstate="08003")

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._closed

    def cursor(self, row_factory: RowFactory | None = None) -> Cursor:
        """Create a cursor. All cursors of a connection share its transaction.

        Args:
            row_factory: overrides the connection's row factory.
        """
        if self._closed:
            self._check_open()
        factory = row_factory or self.row_factory
        if self.plain_values:
            return PlainCursor(self, factory)
        return Cursor(self) if factory is tuple_row else FactoryCursor(self, factory)

    def execute(self, sql: str, parameters: Parameters = None) -> Cursor:
        """Call :meth:`Cursor.execute` on a new cursor and return the cursor."""
        return self.cursor().execute(sql, parameters)

    def executemany(self, sql: str, parameters: Sequence[Any]) -> Cursor:
        """Call :meth:`Cursor.executemany` on a new cursor and return the cursor."""
        return self.cursor().executemany(sql, parameters)

    def take_notices(self) -> list[str]:
        """Return and clear the notices received so far (the newest 1000). Each begins with its severity, such as NOTICE:."""
        return self.session.take_notices()

    def notifies(self, *, timeout: float | None = None, stop_after: int | None = None) -> Notifies:
        """Iterate over the notifications of the channels given to LISTEN. The loop body may use the connection.

        Args:
            timeout: the seconds after which it stops waiting. With 0, it returns only what has arrived.
            stop_after: the greatest number of notifications to return.

        Raises:
            OperationalError: notifications were lost (54000), or it would wait inside a transaction (25001).
        """
        return Notifies(self.session, self._unread, timeout, stop_after)

    def create_function(
        self,
        name: str,
        arguments: Sequence[str],
        result: str,
        function: Callable[..., Any],
        *,
        strict: bool = False,
        deterministic: bool = False,
    ) -> None:
        """Register a Python function for all connections, replacing one with the same name and types.

        Args:
            name: the SQL name, folded to lower case.
            arguments: the SQL argument types, such as ``["integer", "text"]``.
            result: the SQL type to which the return value is converted. None is NULL.
            function: receives stored values (int, Decimal, str, date ...) and None for NULL. Its exceptions become
                DataError 38000.
            strict: return NULL without calling the function if an argument is NULL.
            deterministic: equal arguments give equal results, so a statement may omit calls. Otherwise it is volatile.

        Raises:
            NotSupportedError: the connection is remote.
            ProgrammingError: a type does not exist.
        """
        self._embedded("create_function").create_function(
            name, arguments, result, function, strict=strict, deterministic=deterministic
        )

    def create_aggregate(
        self, name: str, arguments: Sequence[str], result: str, accumulator: Callable[[], Any]
    ) -> None:
        """Register a Python class as an aggregate and window function; see `create_function`.

        Args:
            name: the SQL name.
            arguments: the SQL argument types.
            result: the SQL result type.
            accumulator: creates one object per group, with ``step(*arguments)`` and ``finalize()``. With ``value()``
                and ``inverse(*arguments)``, one object serves many window frames.

        Raises:
            NotSupportedError: the connection is a remote one.
            ProgrammingError: a type that does not exist.
        """
        self._embedded("create_aggregate").create_aggregate(name, arguments, result, accumulator)

    def _embedded(self, call: str) -> Any:
        session = self.session
        if not hasattr(session, call):
            raise NotSupportedError(
                f"{call} on a remote connection is not supported", hint="call it in the process of the database"
            )
        return session

    def commit(self) -> None:
        """Commit the open transaction, if any. The transaction ends even if the commit fails.

        Raises:
            ConflictError: another transaction changed the same rows first. Retry the transaction.
            IntegrityError: a concurrent commit caused a constraint violation.
            NoQuorumError: the transaction did not commit and never will.
            CommitOutcomeUnknownError: the outcome is not yet known. Call :meth:`transaction_status`.
            ProgrammingError: an earlier statement failed (25P02).
        """
        if self._closed:
            self._check_open()
        self._session.commit()

    def rollback(self) -> None:
        """Undo the open transaction, if there is one."""
        self.session.rollback()

    def close(self) -> None:
        """Roll back any open transaction and close the session.

        Raises:
            InterfaceError: the connection is already closed, as PEP 249 requires.
        """
        self._check_open()
        self._end()

    def _end(self) -> None:
        if not self._closed:
            self._closed = True
            self._session.close()

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        """A connection that was forgotten must not keep its snapshot, nor its place at the server. At the end of the process all of that ends
        by itself, and a lock may have gone with the thread that held it. The module's globals may be gone by then, too."""
        if not is_finalizing():
            with contextlib.suppress(Exception):
                if not self._closed:
                    self._closed = True
                    self._session.abandon()

    def cancel(self) -> None:
        """Cancel the running statement from another thread. The statement raises OperationalError (57014)."""
        self._check_open()
        self._cancellations += 1
        self._session.cancel()

    interrupt = cancel

    def backup(
        self,
        path: Place,
        *,
        all_nodes: bool = True,
        allow_stale: bool = False,
        replace: bool = False,
        progress: Progress | None = None,
        recipients: str | Sequence[str] = (),
    ) -> BackupInfo:
        """Write a backup of all committed data from this machine. It requires a superuser.

        The backup has its own snapshot and does not affect the open transaction.

        Args:
            path: a path, a URL or an open file. An earlier backup of the same cluster or standalone database is
                replaced once the new one is complete.
            all_nodes: include the LOCAL and DISTRIBUTED rows of every member, not only of the connected node.
            allow_stale: accept a detached node or one without a quorum, which may lack recent commits.
            replace: also replace a backup of another cluster or database, a more complete one, or an encrypted one.
            progress: receives the number of rows written and the total.
            recipients: the age public keys for which the backup is encrypted.

        Raises:
            OperationalError: the file cannot be written (53100, 58030) or must not be replaced (55000), or `cancel`
                was called (57014).
            ClusterError: the node has no quorum (57P03), or a member with node-local tables is not reachable.
        """
        cancellations = self._cancellations

        def report(done: int, total: int) -> None:
            if progress is not None:
                progress(done, total)
            if self._cancellations != cancellations:
                raise canceled()

        from exdbsql.backup.writer import write_backup  # loads the engine

        step = self.session.cluster.backup
        return write_backup(
            step, path, report, recipients, all_nodes=all_nodes, allow_stale=allow_stale, replace=replace
        )

    def run_transaction[T](
        self,
        work: Callable[[Self], T],
        *,
        retries: int = 10,
        isolation: str | None = None,
        first_pause_s: float = 0.002,
        longest_pause_s: float = 1.0,
    ) -> T:
        """Run a function in a transaction and commit, retrying after retryable errors.

        If the connection is lost, the retry uses the next host of the target.

        Args:
            work: receives this connection and must not commit. Its external side effects may be repeated.
            retries: the maximum number of attempts after the first.
            isolation: "read committed", "repeatable read" or "serializable" (case-insensitive). None uses the session's
                level.
            first_pause_s, longest_pause_s: the range of the delay, which roughly doubles after each attempt.

        Returns:
            The return value of `work` in the committed attempt.

        Raises:
            ProgrammingError: a transaction is already open (25001).
            InterfaceError: an argument is invalid.
            CommitOutcomeUnknownError: the outcome is still unknown after all delays.
            Error: the last retryable error, or any other exception from `work`. The transaction is rolled back.
        """
        self._check_open()
        check_arguments(work, retries, isolation, first_pause_s, longest_pause_s)
        if inspect.iscoroutinefunction(work):  # calling it does nothing
            raise InterfaceError(
                "run_transaction: expected a function, got an asynchronous one", hint="AsyncConnection runs those."
            )
        waits = pauses(retries, first_pause_s, longest_pause_s)
        resume = getattr(self._session, "resume", lambda: False)  # a session in this process has nowhere to go
        return run_transaction(self, lambda: work(self), isolation, waits, resume)

    @property
    def autocommit(self) -> bool:
        """Whether each statement commits separately. The default is False, as PEP 249 requires."""
        return self.session.autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        self.session.autocommit = value

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" (only a rollback helps) or "disconnected"."""
        return DISCONNECTED if self._closed else self._session.transaction_state

    @property
    def target_description(self) -> tuple[str, int | None]:
        """The database's name, and the node's id where it is in a cluster."""
        return self.session.target_description

    def __reduce__(self) -> NoReturn:
        raise TypeError("a connection cannot be copied or pickled; connect again")

    def __enter__(self) -> Self:
        self._check_open()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if not self._closed and self._session.transaction_state != DISCONNECTED:
                if kind is None:
                    self._session.commit()
                else:
                    with contextlib.suppress(OperationalError):  # it is lost; what the block has raised says more
                        self._session.rollback()
        finally:
            self._end()

    # --- the cluster -------------------------------------------------------------------------------------------------

    def listen(self) -> None:
        """Run the node's main loop in this thread until the cluster runtime stops.

        Raises:
            NotClusterError: the database is not in a cluster. All cluster methods raise this error.
        """
        self.session.cluster.listen()

    def stop(self) -> None:
        """End the cluster runtime; returns after all active nodes have called it.

        Raises:
            BusyError: another connection of this node has an open write transaction.
            ClusterError: nobody has called `listen()` within a minute.
        """
        self.session.cluster.stop()

    def barrier(self) -> None:
        """Wait until all nodes have entered the barrier. An absent member must return and enter, or be removed.

        Raises:
            NoQuorumError: this node was not a member of a cluster within a minute, or the quorum was lost.
            ClusterStoppedError: this node has stopped, or left its cluster, meanwhile.
        """
        self.session.cluster.barrier()

    def attach(self, params: ClusterParams | None = None, *, on_local_changes: str = "error") -> list[str]:
        """Join or rejoin the cluster and wait until this node has the cluster's rows.

        Args:
            params: replaces the parameters with which the database was opened.
            on_local_changes: how to handle changes made to replicated tables while detached. "error" fails and lists
                them. "discard" saves them to a file first.

        Returns:
            The names of the SQL files in the node's `state_dir` that reproduce the discarded changes.

        Raises:
            ClusterError: local changes would be lost (55000), or the node left a different cluster.
            InvalidParameterError: an argument is invalid.
            ClusterStoppedError: the cluster runtime has stopped. Local changes are kept.
            NoQuorumError: the cluster was not reached in time. The node keeps trying.
        """
        return self.session.cluster.attach(params, on_local_changes)

    def detach(self) -> None:
        """Leave the cluster without waiting for other nodes. Local work is possible immediately.

        Raises:
            BusyError: this connection has an open write transaction.
        """
        self.session.cluster.detach()

    def force_recovery(self) -> str:
        """Declare the other nodes permanently lost and continue from this node's data.

        The cluster gets a new ID. Nodes of the old cluster are rejected until their membership files are removed.

        Returns:
            A description of the possible data loss.
        """
        return self.session.cluster.force_recovery()

    def remove_node(self, node_id: int) -> None:
        """Remove a permanently unavailable member and wait until the change commits.

        Raises:
            ClusterError: no such member (42704); it is connected, or is this node (55000).
            NoQuorumError: there is no quorum to decide it.
        """
        self.session.cluster.remove_node(check_int("node_id", node_id, 0, MAX_NODE_ID))

    def set_rank(self, node_id: int, rank: int) -> None:
        """Change a member's rank and wait until the change commits.

        Raises:
            InvalidParameterError: the rank is out of range.
            ClusterError: the member does not exist (42704), or the active nodes would lose the quorum (55000).
            NoQuorumError: there is no quorum to commit the change.
        """
        self.session.cluster.set_rank(
            check_int("node_id", node_id, 0, MAX_NODE_ID), check_int("rank", rank, 0, MAX_RANK)
        )

    def info(self) -> ClusterInfo:
        """The node's counters."""
        return self.session.cluster.info()

    def active_nodes(self) -> list[NodeInfo]:
        """Return the active nodes, including this one."""
        return self.session.cluster.active_nodes()

    @property
    def window(self) -> ClusterWindow:
        """The batching window for transactions. It can be changed while the node runs."""
        return self.session.cluster.get_window()

    @window.setter
    def window(self, window: ClusterWindow) -> None:
        self.session.cluster.set_window(check_window(window))

    def scatter(
        self,
        tables: Sequence[str] | None = None,
        nodes: ExchangeNodes = None,
        *,
        on_conflict: str = "error",
        where: Where = None,
    ) -> ExchangeReport:
        """Atomically send changes of DISTRIBUTED tables to other nodes.

        `take_notices` has a warning for each target that was lost, or no longer awaited, after the commit.

        Args:
            tables, nodes: the tables and the receiving nodes. None means all tables, or all members that have not
                detached; on a site, the voters. ``nodes="connected"`` skips the members that are offline.
            on_conflict: how to handle a row changed on both sides since their last exchange. "error" aborts, "source"
                keeps the sender's row, and "target" keeps the receiver's. The kept row counts as a new change by the
                receiver, so the next exchange propagates it.
            where: a row filter in SQL for all tables, or the filters by table, such as ``{"price": "site = 3"}``.

        Raises:
            ConflictError: a row was changed on both sides. This error is not retryable.
            IntegrityError: a row would violate a constraint on a receiving node.
            OperationalError: the transaction has changes or savepoints (25001).
            ClusterError: a node is unreachable.
        """
        return self.session.cluster.scatter(check_tables(tables), check_nodes(nodes), on_conflict, check_where(where))

    def gather(
        self,
        tables: Sequence[str] | None = None,
        nodes: ExchangeNodes = None,
        *,
        on_conflict: str = "error",
        where: Where = None,
    ) -> ExchangeReport:
        """Atomically fetch changes of DISTRIBUTED tables from other nodes; see `scatter`.

        `on_conflict` can also be "reload", which fetches all rows of one node again.
        """
        return self.session.cluster.gather(check_tables(tables), check_nodes(nodes), on_conflict, check_where(where))

    def evict(
        self, tables: Sequence[str], nodes: Sequence[int], *, where: Where = None, cascade: bool = False
    ) -> ExchangeReport:
        """Remove rows of DISTRIBUTED tables from this node only, if all `nodes` have durably received them.

        `where` is a SQL condition for all tables, or the conditions by table. The report has `evicted` and `kept`.
        With `cascade`, a row goes with the rows that reference it.

        Raises:
            OperationalError: the transaction has changes or savepoints (25001).
            ClusterError: a node is unreachable.
        """
        return self.session.cluster.evict(*check_eviction(tables, nodes), check_where(where), cascade)

    def transaction_status(self, transaction_id: str) -> str:
        """Return "committed", "void" or "unknown" for the transaction of a CommitOutcomeUnknownError.

        If the client lost its node, this call aborts a commit that has not yet arrived.
        """
        return self.session.cluster.transaction_status(check_str("transaction_id", transaction_id))
