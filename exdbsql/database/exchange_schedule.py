"""Runs SCATTER, GATHER or EVICT at a fixed interval.

Each other node gets an exchange of its own. One exchange for all would be atomic, so a single offline node or conflict
would stop every delivery. The usable tables of a database stay together, which keeps their foreign keys intact. An
eviction names all its nodes at once, because a row must have reached each of them.

In a database with a home, a site exchanges with that voter in place of all others, and the voters need no schedule.
"""

import logging
import random
import textwrap
import threading
from abc import abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from itertools import chain
from time import monotonic, time
from typing import Final, Literal

from exdbsql.common.interface import Where
from exdbsql.common.schedule import RETRY_S, START_S, Schedule
from exdbsql.database.database import Database
from exdbsql.database.scheduled_tables import distributed_tables, permitted
from exdbsql.engine.query.filters.constants import with_parameters
from exdbsql.monitoring.sites import report_to_hub
from exdbsql.monitoring.status_types import ExchangeStatus
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, ConflictError, Error, InternalError, ProgrammingError
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.homes import Home
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.threads.locks import new_lock
from exdbsql.session.session import Session

log = logging.getLogger("exdbsql.exchange")

REMINDER_S: Final = 600.0
"""The log reports each kind of failure at most once in this time, for each schedule and node."""

REPORT_S: Final = 2.0
"""A site renews its report to the hub at this interval."""

MOVE_S: Final = 2.0
"""A refusal counts as a failure unless the move of a home begins or ends within this time."""

_PAUSES_S: Final = (0.05, 0.2, 0.8)
"""The mean pauses before an exchange is repeated, because another exchange or commit had reserved one of its rows."""

_PREPOSITIONS: Final = {"scatter": "to", "gather": "from", "evict": "of rows received by"}

Nodes = tuple[int, ...]

POLL_S: Final = 0.25
HEAD_START_S: Final = 0.25
"""A run has this long before the next one starts beside it. Runs in turn cannot reserve each other's rows."""

FIRST_RETRY_S: Final = 1.0
"""A node that has just reconnected may still be catching up. The pause after a failure doubles from this value."""


@dataclass(slots=True)
class _Timer:
    """The state of one target. While `thread` runs, no other thread changes it."""

    due: float
    has_failed: bool = False
    was_reachable: bool = True
    retry_s: float = RETRY_S
    thread: threading.Thread | None = None

    @property
    def is_running(self) -> bool:
        return self.thread is not None and self.thread.is_alive()


class NodeSchedule(Schedule):
    """Times the runs separately for each other node, so that a slow or offline node delays no other.

    The runs for one target never overlap.
    """

    def __init__(self, name: str, interval_s: float) -> None:
        super().__init__(name, interval_s)
        self._timers: dict[Nodes, _Timer] = {}

    @abstractmethod
    def targets(self) -> list[Nodes]:
        """Return the nodes of each run."""

    @abstractmethod
    def reachable(self) -> set[int]:
        """Return the nodes with which a run can succeed now."""

    @abstractmethod
    def run_with(self, nodes: Nodes) -> bool:
        """Run the job for one target, and return whether it succeeded. It must not raise an exception."""

    def run_once(self) -> bool:
        """Run the job for each target in this thread."""
        targets = self.targets()
        for nodes in targets:
            self._run_timed(nodes, self._timer(nodes))
        return not any(self._timer(nodes).has_failed for nodes in targets)

    def _timer(self, nodes: Nodes) -> _Timer:
        return self._timers.setdefault(nodes, _Timer(monotonic() + min(START_S, self.interval_s)))

    @property
    def is_running(self) -> bool:
        """Whether the job or one of its runs has a thread."""
        return super().is_running or any(timer.is_running for timer in self._timers.values())

    def _step(self) -> float:
        reachable = self.reachable()
        for nodes in self.targets():
            timer, is_reachable = self._timer(nodes), reachable.issuperset(nodes)
            if timer.is_running:
                continue
            if is_reachable and not timer.was_reachable and timer.has_failed:
                timer.due, timer.retry_s = monotonic(), FIRST_RETRY_S
            timer.was_reachable = is_reachable
            if timer.due <= monotonic():
                timer.thread = self.task.supervisor.start(self.task.name, self._run_timed, nodes, timer)
                timer.thread.join(HEAD_START_S)
        return POLL_S

    def _run_timed(self, nodes: Nodes, timer: _Timer) -> None:
        timer.due = monotonic() + self.interval_s
        timer.has_failed = not self.run_with(nodes)
        if timer.has_failed:
            timer.due = min(timer.due, monotonic() + timer.retry_s)
        timer.retry_s = min(2 * timer.retry_s, RETRY_S) if timer.has_failed else RETRY_S


class ExchangeSchedule(NodeSchedule):
    """One ``[[scatter]]``, ``[[gather]]`` or ``[[evict]]`` of a cluster node. It runs as the superuser.

    Args:
        name: identifies the schedule in the log, the status and the metrics.
        tables, nodes, on_conflict: as for `Connection.scatter`. Each node has an exchange of its own.
        where: as there. ``$1`` is the ID of the receiving or evicting node.
        database_name: the database of the tables, or None for the default one.
        all_databases: whether each database with DISTRIBUTED tables gets an exchange instead.
        role: without `tables`, only those count that this role may change (scatter) or read (gather). The role of a
            confined site always limits them in the same way.
        cascade: as for `Connection.evict`.
    """

    def __init__(
        self,
        database: Database,
        name: str,
        command: Literal["scatter", "gather", "evict"],
        *,
        interval_s: float,
        tables: Sequence[str] | None = None,
        nodes: Sequence[int] | None = None,
        where: Where = None,
        on_conflict: str = "error",
        database_name: str | None = None,
        all_databases: bool = False,
        role: str | None = None,
        cascade: bool = False,
    ) -> None:
        super().__init__(command, interval_s)
        assert database.replication is not None
        self._database, self._node, self._homes = database, database.replication.node, database.replication.homes
        self._name, self._command, self._database_name = name, command, database_name
        self._tables, self._nodes, self._where, self._on_conflict = tables, nodes, where, on_conflict
        self._all_databases, self._role, self._cascade = all_databases, role, cascade
        self._sessions: dict[Nodes, Session] = {}
        self._lock = new_lock()  # guards the statuses
        self._starting_until = monotonic() + START_S
        self._logged_at: dict[tuple[int, str, bool], float] = {}
        self._logged_as_failing: set[int] = set()
        self._statuses: dict[int, ExchangeStatus] = {}
        self._report_at = 0.0
        self.targets()

    def stop(self) -> None:
        """Also cancel the running exchanges."""
        super().stop()
        for session in self._sessions.copy().values():
            session.cancel()

    def targets(self) -> list[Nodes]:
        """Return the nodes of each exchange. The statuses follow the members."""
        nodes = self._listed()
        if self._database.dictionary.database_homes and (databases := self._databases()):
            nodes = list(dict.fromkeys(node for name in databases for node in self._peers_in(name, nodes)))
        with self._lock:
            self._statuses = {
                node: self._statuses.get(node) or ExchangeStatus(self._name, self._command, node, self.interval_s)
                for node in nodes
            }
            self._publish()
        return [tuple(nodes)] if self._command == "evict" else [(node,) for node in nodes]

    def _listed(self) -> list[int]:
        members = self._node.quorum_report().members
        listed = self._nodes or [member.node_id for member in members if member.state != "unlinked"]
        return [node for node in dict.fromkeys(listed) if node != self._node.node_id]

    def _databases(self) -> list[str | None]:
        if self._all_databases:
            return [name or None for name in distributed_tables(self._database.dictionary)]
        return [self._database_name]

    def _peers_in(self, database: str | None, listed: Sequence[int]) -> Sequence[int]:
        stored = "" if database in (None, self._database.name) else database
        return listed if self._command == "evict" else self._homes.scheduled_peers(stored or "", listed)

    def reachable(self) -> set[int]:
        """Return the connected nodes, or none while this node is joining."""
        return set() if self._database.is_joining else {one.node_id for one in self._node.active_nodes()}

    def _step(self) -> float:
        is_first = self._name == min(self._database.statistics.exchanges)  # One schedule reports for all.
        if is_first and self._node.params.hub_only and monotonic() >= self._report_at:
            self._report_at = monotonic() + REPORT_S
            exchanges = chain(*self._database.statistics.exchanges.values())
            report_to_hub(self._database.engine, self._node, exchanges, self._database.certificates.statuses())
        return super()._step()

    def _publish(self) -> None:
        self._database.statistics.exchanges[self._name] = tuple(self._statuses.values())

    def run_with(self, nodes: Nodes) -> bool:
        """Run one exchange and record its outcome. Return False if it failed."""
        if self.stopped.is_set() or any(map(self._is_awaited, nodes)):
            return True
        homes = self._database.dictionary.database_homes
        rows, errors = self._exchange(nodes)
        if errors and self._has_met_move(homes, nodes, errors):
            return False
        with self._lock:
            for node in nodes:
                if node in self._statuses and not self.stopped.is_set():
                    self._record(node, rows, errors)
        return not errors

    def _has_met_move(self, homes: Mapping[str, Home], nodes: Nodes, errors: list[Error]) -> bool:
        """Whether a run has only failed because a home has moved. A site can hear of the move a little later."""
        if not (homes and all(error.retryable for error in errors)):
            return False
        if self._database.dictionary.database_homes == homes and self.reachable().issuperset(nodes):
            self.stopped.wait(MOVE_S)
        return self._database.dictionary.database_homes != homes

    def _is_awaited(self, node: int) -> bool:
        """Whether this node is starting and has yet to reach `node`. That is no failure."""
        status = self._statuses.get(node)
        if monotonic() >= self._starting_until or status is None or status.successes or status.failures:
            return False
        return node not in self.reachable()

    def _check_reachable(self, node: int) -> None:
        if self._database.is_joining:
            raise ClusterError("this node has not joined its cluster")
        if all(member.node_id != node for member in self._node.quorum_report().members):
            raise ClusterError(f"node {node} is not a member of the cluster")
        if node not in self.reachable():
            raise ClusterError(f"this node has no connection to node {node}", retryable=True)

    def _exchange(self, nodes: Nodes) -> tuple[int, list[Error]]:
        """Return the number of rows and the errors. An unusable table or database does not hold the others back."""
        rows, errors = 0, list[Error]()
        with _collecting(errors):
            for node in nodes:
                self._check_reachable(node)
            for name in self._databases():
                if not self.stopped.is_set() and nodes[0] in self._peers_in(name, self._listed()):
                    prefix = f'database "{name or self._database.name}": ' if self._all_databases else ""
                    with _collecting(errors, prefix):
                        rows += self._exchange_in(name, nodes, errors)
        return rows, errors

    def _exchange_in(self, database: str | None, nodes: Nodes, errors: list[Error]) -> int:
        with closing(self._database.open_session(database)) as session:
            self._sessions[nodes] = session
            try:
                if self._tables is None:
                    tables, skipped = self._permitted(session, nodes[0])
                else:
                    tables = [name for name in self._tables if self._is_usable(session, name, errors)]
                    skipped = set(self._tables).difference(tables)
                return 0 if tables == [] else self._call_with_retries(session, tables, skipped, nodes)
            finally:
                self._sessions.pop(nodes, None)

    def _permitted(self, session: Session, peer: int) -> tuple[list[str] | None, set[str]]:
        """Return the tables that the roles allow, or None for all, and the keys of `where` that name only others."""
        dictionary, own = self._database.dictionary, self._node.node_id
        roles = {node: [site.role] if (site := dictionary.access.admissions.get(node)) else [] for node in (own, peer)}
        if self._role is not None:
            dictionary.access.role(self._role)  # It raises 42704.
            roles[own].append(self._role)
        sender, receiver = (own, peer) if self._command == "scatter" else (peer, own)
        tables = distributed_tables(dictionary).get(session.names.path.database, [])
        denied = {one.name for one in tables if not permitted(dictionary, one, roles[sender], roles[receiver])}
        if not denied:
            return None, set()
        names, skipped = Names(dictionary, session.names.path), set()
        for key in () if isinstance(self._where, str) else self._where or ():
            tree = subtree_of(dictionary, dictionary.table(names.loosely(key, key.split(".", 1))))
            if all(one.partition_key or one.name in denied for one in tree):
                skipped.add(key)
        chosen = (one.name for one in tables if one.name not in denied)
        # Only in the schema public would a stored name depend on the search path.
        return [f"{PUBLIC_SCHEMA}.{name}" if name == bare_name(name) else name for name in chosen], skipped

    def _is_usable(self, session: Session, name: str, errors: list[Error]) -> bool:
        """Whether `name` is a DISTRIBUTED table. If not, add the reason to `errors`."""
        dictionary = self._database.dictionary
        try:
            kind = dictionary.table(Names(dictionary, session.names.path).loosely(name, name.split(".", 1))).kind
            if kind is not TableKind.DISTRIBUTED:
                raise ProgrammingError(f"it is {kind.value}, not DISTRIBUTED", sqlstate=sqlstate.WRONG_OBJECT_TYPE)
        except Error as error:
            error.message = f'skipped table "{name}": {error.message}'
            errors.append(error)
            return False
        return True

    def _call_with_retries(self, session: Session, tables: list[str] | None, skipped: set[str], nodes: Nodes) -> int:
        where = self._conditions(skipped, nodes[0] if self._command == "scatter" else self._node.node_id)
        for pause_s in _PAUSES_S:
            try:
                return self._call(session, tables, where, nodes)
            except ConflictError as error:
                if not error.retryable or self.stopped.wait(random.SystemRandom().uniform(0, 2 * pause_s)):
                    raise
        return self._call(session, tables, where, nodes)

    def _call(self, session: Session, tables: list[str] | None, where: Where, nodes: Nodes) -> int:
        calls = session.cluster
        calls.is_scheduled = True
        if self._command == "evict":
            return sum(calls.evict(tables or (), nodes, where, self._cascade).evicted.values())
        call = calls.scatter if self._command == "scatter" else calls.gather
        return call(tables, nodes, self._on_conflict, where).total

    def _conditions(self, skipped: set[str], node_id: int) -> Where:
        if isinstance(self._where, str):
            return with_parameters(parse_expression(self._where), [node_id])
        return {
            table: with_parameters(parse_expression(condition), [node_id])
            for table, condition in (self._where or {}).items()
            if table not in skipped
        }

    def _record(self, node: int, rows: int, errors: list[Error]) -> None:
        status = replace(self._statuses[node], rows=self._statuses[node].rows + rows, is_failing=bool(errors))
        if errors:
            status = replace(
                status,
                last_failure=time(),
                last_error="; ".join(map(_describe, errors)),
                failures=status.failures + 1,
                conflicts=status.conflicts + any(isinstance(e, ConflictError) and not e.retryable for e in errors),
            )
        else:
            status = replace(status, last_success=time(), successes=status.successes + 1)
        self._log(status, errors)
        self._statuses[node] = status
        self._publish()

    def _log(self, status: ExchangeStatus, errors: list[Error]) -> None:
        node, now = status.node_id, monotonic()
        subject = f"scheduled {self._command.upper()} {_PREPOSITIONS[self._command]} node {node}"
        extra = {"fields": {"schedule": self._name, "node": node}}
        kinds = [(node, error.sqlstate, error.retryable) for error in errors]
        if any(kind not in self._logged_at or now - self._logged_at[kind] >= REMINDER_S for kind in kinds):
            self._logged_at.update(dict.fromkeys(kinds, now))
            self._logged_as_failing.add(node)
            log.error("%s: %s failed: %s", self._name, subject, status.last_error, extra=extra)
        elif not errors and node in self._logged_as_failing:
            self._logged_as_failing.remove(node)
            log.warning("%s: %s works again", self._name, subject, extra=extra)


@contextmanager
def _collecting(errors: list[Error], prefix: str = "") -> Iterator[None]:
    try:
        yield
    except Exception as error:  # noqa: BLE001 - no failure may end the schedule
        errors.append(error if isinstance(error, Error) else InternalError(repr(error)))
        errors[-1].message = prefix + errors[-1].message


def _describe(error: Error) -> str:
    """The error on one line of limited length, whatever the keys in it contain."""
    message, *more = (textwrap.shorten(text, 500) for text in (error.message, error.detail, error.hint) if text)
    return f"{message} ({' '.join(more)})" if more else message
