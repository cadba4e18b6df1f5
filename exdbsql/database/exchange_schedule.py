"""Runs SCATTER or GATHER at a fixed interval.

Each other node gets an exchange of its own. One exchange for all would be atomic, so a single offline node or conflict
would stop every delivery. The usable tables stay together, which keeps their foreign keys intact.
"""

import logging
import random
import textwrap
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from time import monotonic, time
from typing import Final, Literal

from exdbsql.common.schedule import START_S, Schedule
from exdbsql.database.database import Database
from exdbsql.monitoring.status_types import ExchangeStatus
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, ConflictError, Error, InternalError, ProgrammingError
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.table import TableKind
from exdbsql.session.session import Session

log = logging.getLogger("exdbsql.exchange")

REMINDER_S: Final = 600.0
"""The log reports each kind of failure at most once in this time, for each schedule and node."""

_PAUSES_S: Final = (0.05, 0.2, 0.8)
"""The mean pauses before an exchange is repeated, because another exchange or commit had reserved one of its rows."""


class ExchangeSchedule(Schedule):
    """One ``[[scatter]]`` or ``[[gather]]`` of a cluster node. It runs as the superuser.

    Args:
        name: identifies the schedule in the log, the status and the metrics.
        tables, nodes, on_conflict: as for `Connection.scatter`, but ``nodes=None`` includes offline members.
        database_name: the database of the tables, or None for the default one.
    """

    def __init__(
        self,
        database: Database,
        name: str,
        command: Literal["scatter", "gather"],
        *,
        interval_s: float,
        tables: Sequence[str] | None = None,
        nodes: Sequence[int] | None = None,
        on_conflict: str = "error",
        database_name: str | None = None,
    ) -> None:
        super().__init__(f"exdbsql-{command}", interval_s)
        assert database.replication is not None
        self._database, self._node = database, database.replication.node
        self._name, self._command, self._database_name = name, command, database_name
        self._tables, self._nodes, self._on_conflict = tables, nodes, on_conflict
        self._session: Session | None = None
        self._starting_until = monotonic() + START_S
        self._logged_at: dict[tuple[int, str, bool], float] = {}
        self._logged_as_failing: set[int] = set()
        self._statuses: dict[int, ExchangeStatus] = {}
        self._follow_members()

    def run_once(self) -> bool:
        """Exchange rows with each node. Return whether all exchanges succeeded."""
        self._follow_members()
        return self._run_with(list(self._statuses))

    def retry(self) -> bool:
        """Repeat the exchanges that failed. The other nodes keep their interval."""
        self._follow_members()
        return self._run_with([node for node, status in self._statuses.items() if status.is_failing])

    def stop(self) -> None:
        """Also cancel a running exchange."""
        super().stop()
        if (session := self._session) is not None:
            session.cancel()

    def _follow_members(self) -> None:
        members = self._node.quorum_report().members
        nodes = self._nodes or [member.node_id for member in members if member.state != "unlinked"]
        self._statuses = {
            node: self._statuses.get(node) or ExchangeStatus(self._name, self._command, node, self.interval_s)
            for node in nodes
            if node != self._node.node_id
        }
        self._publish()

    def _publish(self) -> None:
        self._database.statistics.exchanges[self._name] = tuple(self._statuses.values())

    def _run_with(self, nodes: list[int]) -> bool:
        for node in nodes:
            if not self.stopped.is_set() and not self._is_awaited(node):
                rows, errors = self._exchange(node)
                if not self.stopped.is_set():
                    self._record(node, rows, errors)
        return not any(status.is_failing for status in self._statuses.values())

    def _is_awaited(self, node: int) -> bool:
        """Whether this node is starting and has yet to reach `node`. That is no failure."""
        if monotonic() >= self._starting_until or self._statuses[node].successes or self._statuses[node].failures:
            return False
        return self._database.is_joining or not self._is_connected(node)

    def _is_connected(self, node: int) -> bool:
        return any(one.node_id == node for one in self._node.active_nodes())

    def _exchange(self, node: int) -> tuple[int, list[Error]]:
        """Return the number of rows that travelled, and the errors. An unusable table does not hold the others back."""
        errors: list[Error] = []
        try:
            if self._database.is_joining:
                raise ClusterError("this node has not joined its cluster")
            if all(member.node_id != node for member in self._node.quorum_report().members):
                raise ClusterError(f"node {node} is not a member of the cluster")
            if not self._is_connected(node):
                raise ClusterError(f"this node has no connection to node {node}", retryable=True)
            with closing(self._database.open_session(self._database_name)) as session:
                self._session = session
                tables = self._tables and [name for name in self._tables if self._is_usable(session, name, errors)]
                return (0 if tables == [] else self._ship(session, tables, node)), errors
        except Exception as error:  # noqa: BLE001 - no failure may end the schedule
            return 0, [*errors, error if isinstance(error, Error) else InternalError(repr(error))]
        finally:
            self._session = None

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

    def _ship(self, session: Session, tables: Sequence[str] | None, node: int) -> int:
        call = session.cluster.scatter if self._command == "scatter" else session.cluster.gather
        for pause_s in _PAUSES_S:
            try:
                return call(tables, [node], self._on_conflict).total
            except ConflictError as error:
                if not error.retryable or self.stopped.wait(random.uniform(0, 2 * pause_s)):
                    raise
        return call(tables, [node], self._on_conflict).total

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
        subject = f"scheduled {self._command.upper()} {'to' if self._command == 'scatter' else 'from'} node {node}"
        extra = {"fields": {"schedule": self._name, "node": node}}
        kinds = [(node, error.sqlstate, error.retryable) for error in errors]
        if any(kind not in self._logged_at or now - self._logged_at[kind] >= REMINDER_S for kind in kinds):
            self._logged_at.update(dict.fromkeys(kinds, now))
            self._logged_as_failing.add(node)
            log.error("%s: %s failed: %s", self._name, subject, status.last_error, extra=extra)
        elif not errors and node in self._logged_as_failing:
            self._logged_as_failing.remove(node)
            log.warning("%s: %s works again", self._name, subject, extra=extra)


def _describe(error: Error) -> str:
    """The error on one line of limited length, whatever the keys in it contain."""
    message, *more = (textwrap.shorten(text, 500) for text in (error.message, error.detail, error.hint) if text)
    return f"{message} ({' '.join(more)})" if more else message
