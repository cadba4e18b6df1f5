"""The counters and slow statements of one open database."""

import logging
from collections import defaultdict, deque
from dataclasses import replace
from datetime import UTC, datetime
from time import time
from typing import Final

from exdbsql.monitoring.statements import StatementStatistics
from exdbsql.monitoring.status_types import Counters, ExchangeStatus, SlowStatement
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

log = logging.getLogger("exdbsql.statements")

KEPT_SLOW: Final = 50


@lazy_dataclass()
class DatabaseCounters:
    """The counters that the sessions in one database share. They update them without a lock."""

    commits: int = 0
    rollbacks: int = 0
    conflicts: int = 0
    deadlocks: int = 0
    reset_at: datetime | None = None


class Statistics:
    """The statistics of a node. They are neither stored nor replicated.

    Attributes:
        shared_reset_at: the time of the last reset, for each target of ``pg_stat_reset_shared``.
        conflicts: the conflicts that the node's sessions lost, by table ID.
        slow: the recent slow statements with the IDs of their roles, newest first.
        exchanges: the outcomes of the scheduled exchanges, by schedule.
        site_schemas: the last known schema version of each site. A server restores them at its start.
        log_min_duration_ms: `log_min_duration_statement` for new sessions.
    """

    def __init__(self) -> None:
        self.started_at = time()
        self.shared_reset_at = dict.fromkeys(("archiver", "bgwriter", "recovery_prefetch", "wal"), self.started_at)
        self.statements = StatementStatistics()
        self.conflicts: defaultdict[int, int] = defaultdict(int)
        self.slow: deque[tuple[int, SlowStatement]] = deque(maxlen=KEPT_SLOW)
        self.exchanges: dict[str, tuple[ExchangeStatus, ...]] = {}
        self.site_schemas: dict[int, int] = {}
        self.log_min_duration_ms = -1
        self.sessions = 0
        self._slow_count = 0
        self._databases: dict[str, DatabaseCounters] = {}
        self._at_reset: dict[str, DatabaseCounters] = {}

    def counters_of(self, database: str) -> DatabaseCounters:
        """The counters of a database. The default database has the empty name."""
        return self._databases.setdefault(database, DatabaseCounters())

    def reset(self, database: str) -> None:
        """Restart the figures of `since_reset`. The totals of the node's metrics must never decrease."""
        self._at_reset[database] = replace(self.counters_of(database), reset_at=datetime.now(UTC))

    def since_reset(self, database: str) -> DatabaseCounters:
        """The counters as ``pg_stat_database`` shows them."""
        now, then = self.counters_of(database), self._at_reset.get(database, DatabaseCounters())
        ended = now.commits - then.commits, now.rollbacks - then.rollbacks
        return DatabaseCounters(*ended, now.conflicts - then.conflicts, now.deadlocks - then.deadlocks, then.reset_at)

    def totals(self) -> Counters:
        """The sums over all databases."""
        counters = list(self._databases.values())
        return Counters(
            commits=sum(one.commits for one in counters),
            rollbacks=sum(one.rollbacks for one in counters),
            conflicts=sum(one.conflicts for one in counters),
            deadlocks=sum(one.deadlocks for one in counters),
            sessions=self.sessions,
            slow_statements=self._slow_count,
        )

    def add_slow(self, role_id: int, statement: SlowStatement, *, logged: bool) -> None:
        """Keep a slow statement for the status, and optionally log it."""
        self._slow_count += 1
        self.slow.appendleft((role_id, statement))
        if logged:
            fields = {name: getattr(statement, name) for name in ("duration_ms", "pid", "user", "database", "query")}
            line = "duration: {duration_ms:.3f} ms  pid: {pid}  user: {user}  database: {database}  statement: {query}"
            log.warning("%s", _one_line(line.format_map(fields)), extra={"fields": fields})


def _one_line(text: str) -> str:
    """Escape control characters, so that a statement cannot imitate a log record."""
    return text if text.isprintable() else "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
