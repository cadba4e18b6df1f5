"""Lets DDL wait for the large exchanges of its tables, before its entry is proposed (R15).

The entry would convert or install their remaining rows in one step. No outcome depends on the wait, so it has limits:

1. An exchange that makes no progress for `IDLE_S` is not awaited. Its outcome may depend on a sick node.
2. Exchanges do not queue behind the DDL, because one that needs several nodes could deadlock with it. Instead, the DDL
   ignores those that begin after it has waited for `LONGEST_WAIT_S`.
3. The origin waits for a member only as it does for builds: not for a sick node, and only briefly for a site.
"""

from collections.abc import Collection
from time import monotonic
from typing import Final

from exdbsql.engine.ddl.definitions import affected_tables, installer_of
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.distribution.shipment import Progress
from exdbsql.schema.model.dictionary import Dictionary

IDLE_S: Final = 5.0
LONGEST_WAIT_S: Final = 60.0


class ExchangeWait:
    """One node's wait for DDL that changes the tables `touched`, and leads to the dictionary `made`."""

    def __init__(self, database: EngineState, made: Dictionary, touched: Collection[int]) -> None:
        self._database, self._made, self._touched = database, made, touched
        self._seen: dict[str, tuple[Progress, float]] = {}
        """By operation, its latest progress and when that was first seen."""
        self._waited_s = 0.0
        self._waits_since: float | None = None

    def poll(self) -> tuple[str, int, int] | None:
        """Return the progress of the wait, or None if nothing is awaited now. The caller holds no lock."""
        database, now = self._database, monotonic()
        installer = installer_of(database)
        assert installer is not None
        with database.commit_lock:
            running = installer.long_work_on(affected_tables(database, self._made, self._touched))
        if self._waits_since is not None:
            self._waited_s += now - self._waits_since
        self._seen = {
            name: seen if seen and seen[0] == progress else (progress, now)
            for name, progress in running.items()
            if (seen := self._seen.get(name)) or self._waited_s < LONGEST_WAIT_S
        }
        awaited = next((progress for progress, since in self._seen.values() if now < since + IDLE_S), None)
        self._waits_since = None if awaited is None else now
        return None if awaited is None else ("waiting for an exchange", awaited.done, awaited.total)
