"""The last minutes of a node's throughput, latency and lag, for the charts of the status page.

A task reads the node's counters once a second. Statements do no work for it. The readings take about 1 MB.
"""

from array import array
from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from itertools import pairwise
from math import ceil
from operator import sub
from time import monotonic
from typing import Final, NamedTuple

from exdbsql.database.database import Database
from exdbsql.monitoring.statements import duration_in
from exdbsql.schema.threads.supervisor import Task

INTERVAL_S: Final = 1.0
KEPT_S: Final = 300
MAX_MEMBERS: Final = 10
"""The lag of at most this many members is kept. The highest ranks come first, because a hub can have many sites."""

_PERCENTILES: Final = (50, 95, 99)


class _Reading(NamedTuple):
    """The totals at one moment. `durations` are cumulative bucket counts, and `percentiles` cover the last interval."""

    at: float
    commits: int
    remote_commits: int
    conflicts: int
    durations: Sequence[int]
    percentiles: dict[int, float | None]
    lag: dict[int, int | None]


class History:
    """Records from its creation until `close`. Any thread may call `report`."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._readings: deque[_Reading] = deque(maxlen=ceil(KEPT_S / INTERVAL_S) + 1)
        self._task = Task("http-history", self.record, database.engine.supervisor)
        self._task.start(self.record())

    def close(self) -> None:
        """Stop recording."""
        self._task.stop()

    def record(self) -> float:
        """Take a reading, and return the seconds until the next."""
        statistics, replication = self._database.statistics, self._database.replication
        counters, durations = statistics.totals(), array("q", statistics.statements.histogram().counts)
        remote_commits, lag = 0, {}
        if replication is not None:
            node = replication.node
            members = sorted(node.status().members, key=lambda one: (one.node_id != node.node_id, -one.rank))
            lag = {one.node_id: node.progress_of(one.node_id).lag_entries for one in members[:MAX_MEMBERS]}
            remote_commits = node.info().rtrans_commit
        percentiles = _percentiles(self._readings[-1].durations if self._readings else durations, durations)
        self._readings.append(
            _Reading(monotonic(), counters.commits, remote_commits, counters.conflicts, durations, percentiles, lag)
        )
        return INTERVAL_S

    def report(self) -> dict[str, object]:
        """The object ``history`` of ``/status.json``. Each list has a value for each interval, the oldest first."""
        readings, now = list(self._readings), monotonic()
        readings = [one for one in readings[:-1] if now - one.at <= KEPT_S] + readings[-1:]
        ends = readings[1:]

        def rates(counter: str) -> list[float]:
            return [
                round(max(getattr(end, counter) - getattr(start, counter), 0) / (end.at - start.at), 2)
                for start, end in pairwise(readings)
            ]

        return {
            "age_s": [round(now - one.at, 1) for one in ends],
            **{f"{counter}_per_s": rates(counter) for counter in ("commits", "remote_commits", "conflicts")},
            "latency_s": {percent: [one.percentiles[percent] for one in ends] for percent in _PERCENTILES},
            "overall_latency_s": _percentiles(readings[0].durations, readings[-1].durations),
            "lag_entries": {member: [one.lag.get(member) for one in ends] for member in sorted(readings[-1].lag)},
        }


def _percentiles(before: Sequence[int], after: Sequence[int]) -> dict[int, float | None]:
    """The nearest-rank percentiles of the statements between two histograms, or None if there were none."""
    counts = list(map(sub, after, before))
    if not counts[-1]:
        return dict.fromkeys(_PERCENTILES)
    return {percent: duration_in(bisect_left(counts, ceil(percent * counts[-1] / 100))) for percent in _PERCENTILES}
