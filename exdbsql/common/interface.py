"""The interfaces that local and remote sessions implement.

:class:`
    exdbsql.dbapi.connection.Connection` and :class:`
    exdbsql.dbapi.cursor.Cursor` use these protocols, so the same classes serve embedded and remote connections.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Protocol

from exdbsql.cluster.information import ClusterInfo, ExchangeNodes, ExchangeReport, NodeInfo
from exdbsql.cluster.parameters import ClusterParams, ClusterWindow
from exdbsql.common.notifications import Notification
from exdbsql.common.result import Answer, ColumnInfo, Parameters, Result

Where = str | Mapping[str, str] | None
"""The SQL condition for all tables of an exchange or eviction, or the conditions by table."""

KEPT_NOTICES = 1000
"""A session keeps only the newest notices, because a program may never fetch them."""

IDLE = "idle"
OPEN = "open"
FAILED = "failed"
DISCONNECTED = "disconnected"


class CopyInput(Protocol):
    """A COPY FROM STDIN of a local or remote session."""

    def write(self, data: bytes | str) -> None:
        """Send a chunk of input."""

    def write_all(self, chunks: Iterable[bytes | str]) -> None:
        """Send the chunks. The iterator can run while a server handles the previous one, and must not use the session."""

    def write_rows(self, rows: Sequence[Sequence[Any]]) -> None:
        """Send rows of Python values."""

    def finish(self) -> Answer:
        """Insert all rows."""

    def abort(self, reason: str) -> None:
        """Abort the COPY."""


class CopyOutput(Protocol):
    """A COPY TO STDOUT of a local or remote session."""

    @property
    def columns(self) -> tuple[ColumnInfo, ...]:
        """The output columns."""

    def read(self) -> bytes:
        """Return the next chunk, or empty bytes at the end."""

    def finish(self) -> Answer:
        """Complete the COPY and return the row count."""


class ClusterCalls(Protocol):
    """Cluster operations. Each raises NotClusterError if the database is not in a cluster."""

    def listen(self) -> None:
        """The node's main loop, until the cluster stops."""

    def stop(self) -> None:
        """End the cluster runtime, together with all active nodes."""

    def barrier(self) -> None:
        """Wait until all nodes have entered."""

    def attach(self, params: ClusterParams | None, on_local_changes: str) -> list[str]:
        """Join (again); the files with local changes that were given up."""

    def detach(self) -> None:
        """Leave without waiting for the others."""

    def force_recovery(self) -> str:
        """Go on from what this node has, the others being gone for good; says what may be lost."""

    def remove_node(self, node_id: int) -> None:
        """Take a member off the list that will not come back."""

    def set_rank(self, node_id: int, rank: int) -> None:
        """Give a member another rank."""

    def info(self) -> ClusterInfo:
        """The node's counters."""

    def active_nodes(self) -> list[NodeInfo]:
        """The nodes that are there, this one included."""

    def get_window(self) -> ClusterWindow:
        """The window's parameters."""

    def set_window(self, window: ClusterWindow) -> None:
        """Replace the window's parameters."""

    def scatter(
        self, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str = "error", where: Where = None
    ) -> ExchangeReport:
        """Push to `nodes` what they lack of `tables`."""

    def gather(
        self, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str = "error", where: Where = None
    ) -> ExchangeReport:
        """Pull from `nodes` what this node lacks of `tables`."""

    def evict(
        self, tables: Sequence[str], nodes: Sequence[int], where: Where = None, cascade: bool = False
    ) -> ExchangeReport:
        """Remove the matching rows that all `nodes` have received, from this node only."""

    def transaction_status(self, transaction_id: str) -> str:
        """What became of a transaction: "committed", "void" or "unknown"."""

    def catch_up(self) -> None:
        """Wait until the node has everything that was committed anywhere by now; NoQuorumError where that cannot be known."""

    def backup(self, step: str) -> Any:
        """Run one step of a backup (:mod:`exdbsql.backup.source`). This also works without a cluster."""


class SessionInterface(Protocol):
    """One session: its transaction, its settings, its statements. One thread at a time, except `cancel`."""

    @property
    def cluster(self) -> ClusterCalls:
        """The cluster's calls."""

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""

    @property
    def may_have_uncommitted_settings(self) -> bool:
        """Whether a rollback might undo a SET. That is possible in an idle session too."""

    @property
    def target_description(self) -> tuple[str, int | None]:
        """The database's name, and the node's id where it is in a cluster."""

    @property
    def autocommit(self) -> bool:
        """Whether each statement outside BEGIN … COMMIT is a transaction of its own."""

    @autocommit.setter
    def autocommit(self, value: bool) -> None: ...

    def run(self, sql: str, parameters: Parameters = None) -> Answer:
        """Run one statement; the result may come in pages."""

    def run_many(self, sql: str, rows: Sequence[Any]) -> Answer:
        """Run one statement for each row of parameters, as one statement: all or nothing."""

    def copy_in(self, sql: str) -> CopyInput:
        """Begin a COPY FROM STDIN."""

    def copy_out(self, sql: str) -> CopyOutput:
        """Begin a COPY TO STDOUT."""

    def execute(self, sql: str, params: Parameters = None) -> Result:
        """Run one statement; the result is complete, with names."""

    def commit(self) -> None:
        """Commit the open transaction, if there is one."""

    def rollback(self) -> None:
        """Roll the open transaction back, if there is one."""

    def cancel(self) -> None:
        """Stop the statement that runs now, from another thread; it raises OperationalError 57014."""

    def receive_notifications(self, timeout_s: float) -> list[Notification]:
        """Wait for the next batch of notifications. Return none after the timeout."""

    def use_postgresql_defaults(self) -> None:
        """Give a new session the defaults of PostgreSQL's clients. Settings of the role, database or login win."""

    def take_notices(self) -> list[str]:
        """What was to be said beside results since the last call."""

    def close(self) -> None:
        """Roll back and end. Closing twice is no error."""

    def abandon(self) -> None:
        """`close` for a destructor, which the collector may run in the middle of anything that this thread does."""
