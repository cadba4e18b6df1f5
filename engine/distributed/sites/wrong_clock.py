"""Replaces the timestamps that a confined site has assigned while its clock was far ahead.

The site's later counters follow such a timestamp (schema/distribution/hybrid_clock.py), so the hub refuses all of them.

1. A voter that has refused an origin's time names that origin in its requests, with the *limit* that it has applied.
2. The site *retracts* the dots that exceed both this limit and its own clock. Its clock alone proves nothing, because
   it may be behind now. No voter has accepted such a dot, unless that voter's clock is wrong too.
3. The rows and tombstones with these dots get the present time, under a new origin.
4. The site then lowers its vector. It never uses the former origins again, so no dot names two changes.
   Its shipments name them with their limits, and a voter drops its entries beyond those.

Commits and crashes between the steps do no harm: until step 4, new changes get wrong times, which step 3 replaces.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from hashlib import blake2b
from itertools import chain, islice
from typing import TYPE_CHECKING

from exdbsql.engine.distributed.pieces import piece_rows
from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.origins import node_of, origin_of
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter, is_plain
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.distribution.hybrid_clock import FIRST_TIMESTAMP, latest_plausible
from exdbsql.schema.distribution.knowledge import Knowledge

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


class RefusedTimes:
    """The limits of rule 1, as of each site's last shipment of each table."""

    def __init__(self) -> None:
        self._limits: dict[int, dict[int, Mapping[int, int]]] = {}  # by table id and site

    def note(self, store: StoredTable, site: int, limits: Mapping[int, int]) -> None:
        """Replace the limits of a site."""
        if limits:
            self._limits.setdefault(store.definition.id, {})[site] = limits
        else:
            self._limits.get(store.definition.id, {}).pop(site, None)

    def limits(self, store: StoredTable, dots: Dots, clock_us: Callable[[], int]) -> dict[int, int]:
        """Return the limits of all sites. The quarantine supplies those that a restart has forgotten."""
        usages = dots.conflicts.quarantine.usage.values()
        latest = latest_plausible(clock_us(), dots.highest) if usages else 0
        stored = {origin: latest for usage in usages for origin, last in usage.last.items() if last > latest}
        noted = self._limits.get(store.definition.id, {}).values()
        return stored | dict(chain.from_iterable(one.items() for one in noted))


def retract_some(database: EngineState, store: StoredTable, dots: Dots, hub: Knowledge) -> bool:
    """Under the commit lock, take a step of rules 2 to 4 for the request `hub`. Return False if none is left."""
    node, now = node_of(database.origin), max(database.clock_us(), FIRST_TIMESTAMP)
    if not (refused := [limit for origin, limit in hub.limits.items() if node_of(origin) == node]):
        return False
    foreign = max((at for origin, at in dots.vector.items() if node_of(origin) != node), default=0)
    latest = max(*refused, latest_plausible(now, foreign))
    if not (wrong := {origin: latest for origin, at in dots.vector.items() if at > latest and node_of(origin) == node}):
        return False
    kept = {origin: _last_kept(dots, origin, max(now, hub.bound.get(origin, 0)), latest) for origin in wrong}
    digest = blake2b(repr((database.origin, store.definition.id, sorted(wrong))).encode(), digest_size=6).digest()
    origin, first = origin_of(node, int.from_bytes(digest)), max((dots.vector | kept).values()) + 1
    if first + piece_rows() > latest:  # The new dots would be too far ahead as well.
        return False
    changes = chain.from_iterable(dots.batches_unknown_to(dots.vector | wrong))
    if some := list(islice(changes, piece_rows())):
        made = [(key, _renumbered(dot, origin, at, latest)) for at, (key, dot) in enumerate(some, first)]
        database.publish([(store, {})], database.head[1], [(store, made)])
    else:
        known, bound, nothing = dots.knowledge, dots.vector | kept, ConflictLog()
        knowledge = replace(known, bound=bound, gaps=known.gaps & DotSet.up_to(bound), limits={**known.limits, **kept})
        database.origin = origin
        database.publish([], database.head[1], (), [(store, knowledge, {}, (), nothing)])
        take_in(dots, knowledge, {}, (), nothing)
    return True


def _last_kept(dots: Dots, origin: int, least: int, latest: int) -> int:
    blocks = dots.storage.blocks_between({origin: least}, {origin: latest})
    return max((at for _, block in blocks for at in block if at <= latest), default=least)


def _renumbered(dot: Dot, origin: int, counter: int, latest: int) -> Dot:
    """Totals and columns get the new time too. Runs keep their names, so a voter replaces its earlier copies."""
    if len(dot) == 2:
        return origin, counter
    if not isinstance(dot[2], bytes):
        return origin, counter, dot[2]

    def mended(version: int) -> int:
        return counter if version > latest else version

    times, stamp = ColumnTimes.of(dot), (counter, origin)
    if times.base[0] > latest:
        times = ColumnTimes(stamp, counter - 1 if times.reinserted > latest else times.reinserted)
    times = times._replace(changed={one: stamp if at[0] > latest else at for one, at in times.changed.items()})
    times = times.remembering(one for one in ColumnTimes.of(dot).replaced if one[0] <= latest)
    if is_plain(dot):
        return times.in_dot((origin, counter))
    former = PnCounter.of(dot)
    totals = {
        run: total._replace(version=mended(total.version), cleared_at=mended(total.cleared_at))
        for run, total in former.totals.items()
    }
    edit = mended(former.edit[0]), former.edit[1]
    return origin, counter, PnCounter(totals, edit, former.rulings, times=former.times and times.to_bytes()).to_bytes()
