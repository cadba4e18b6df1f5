"""Merges two versions of a row with counter columns (mvcc/dots/pn_counters.py).

These rules replace rules 2 to 4 of row_merge.py:

1. The totals of both versions are joined, whatever the nodes have received. An eviction thus loses none.
   Of two bases, that of the later reinsert counts, then one that was cleared or overridden, and then the later one.
2. The other columns come from the version that alone has seen the other's edit, or has resolved more conflicts.
   Equal edits of one row are listed as a merge.
3. A delete that has seen no total of a row concerns another row with that key. The row stays.
4. Otherwise different edits conflict (resolution.py). A row that beats a delete keeps its counters.
5. A result that equals one version keeps that dot, unless a node that lacks the result could skip it.
6. Voters keep different foreign totals of a confined site's change (`with_own_totals`), so the result needs a new dot.
   So does a delete that beats the site's row, because the site must get it again.
7. A confined site does not make a change of its own by combining what voters have delivered.
8. Without DELETE, a confined site cannot clear foreign totals on a voter. The site therefore restores the totals that it
   has cleared and the voter has not. The voter refuses a new row that relies on such a delete (sites/submissions.py).
9. A confined site keeps no tombstone from the hub, so its next insert of that key clears nothing. A lagging voter must
   not join that insert with the deleted row, because the result would beat the delete and keep the deleted amounts.

A voter *lags* if the site has heard of later changes of other nodes. Rule 8 then waits, except in a reload. A relay and
QUARANTINE RETRY ignore the lag.

Under "newest_column", column_merge.py takes the place of rules 2 to 4.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.column_merge import Joined
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE
from exdbsql.engine.distributed.resolution import Resolver, Version
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.conflict_log import DELETE, MERGE
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.pn_counters import BASE_ORIGIN, NO_RUN, Counters, PnCounter, Run, Total, is_plain
from exdbsql.engine.mvcc.dots.row_states import RowStates
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.shipment import Change
from exdbsql.schema.errors import DataError, OperationalError
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.sqlstate import PROGRAM_LIMIT_EXCEEDED

MAX_OWN_BYTES: Final = 1 << 18
"""The limit for the totals of a confined sender in one row."""
_MAX_CLEARED_DIGITS: Final = 100
_MAX_NEW_OVERRIDES: Final = 1 << 16
"""A site may resolve many conflicts of a row between two shipments. The limit only keeps the number from overflowing."""


class _Side(NamedTuple):
    version: Version
    pn_counter: PnCounter


class Merged(NamedTuple):
    """The result for one key. The counters of `row` are not computed yet, and `dot` has no PN-counter."""

    row: Row | None
    dot: Dot
    pn_counter: PnCounter


class CounterMerge:
    """Merges the rows of one table. `log` takes the loser, the winner and the rule of a conflict."""

    def __init__(self, table: Table, resolver: Resolver, log: Callable[[Version, Version, str | None], None]) -> None:
        self.counters = Counters(table)
        self._resolver, self._log = resolver, log

    def taken(self, source: Version, columns: Joined | None) -> Merged:
        """Return an incoming version that meets no other. `columns` is the result of column_merge.py, if that applies."""
        pn_counter = self.counters.received(source.dot)
        if columns is None or columns.times == ColumnTimes.of(source.dot):
            return Merged(source.row, source.dot[:2], pn_counter)
        return Merged(source.row, SETTLED_HERE, pn_counter._replace(times=columns.times.to_bytes()))

    def are_unrelated(self, mine: Dot, dot: Dot) -> bool:
        """Whether a stored and an incoming version descend from different inserts."""
        return PnCounter.of(mine).totals.keys().isdisjoint(self.counters.received(dot).totals)

    def merged(
        self, target: Version, source: Version, here: Causality, there: Causality, columns: Joined | None = None
    ) -> Merged | None:
        """Return None if the user has to choose a side. `columns` is as for `taken`."""
        ours, theirs = _Side(target, PnCounter.of(target.dot)), _Side(source, self.counters.received(source.dot))
        pn_counter = _joined(ours.pn_counter, theirs.pn_counter)
        if columns is not None:
            winner, is_ruling = _by_columns(ours, theirs, columns), any(one.rule != MERGE for one in columns.losses)
        elif successor := self._successor(ours, theirs):
            winner, is_ruling = successor, False
        elif chosen := self._resolve(ours, theirs):
            winner, is_ruling = chosen, True
        else:
            return None
        if is_ruling:
            pn_counter = pn_counter._replace(rulings=pn_counter.rulings + 1)
            if winner.version.row and not (target.row and source.row):
                pn_counter = _counting_as(pn_counter, winner.pn_counter)
        elif winner.version.row is None:
            loser = ours if winner is theirs else theirs
            if loser.version.row and pn_counter.deleted() != pn_counter:
                self._log(loser.version, winner.version, DELETE)
        row, times = winner.version.row, winner.pn_counter.times
        if columns is not None:
            row, times = columns.row, columns.times.to_bytes()
        pn_counter = (pn_counter if row else pn_counter.deleted())._replace(edit=winner.pn_counter.edit, times=times)
        is_ours, is_theirs = (
            one.pn_counter[:3] == pn_counter[:3]
            and not self.counters.is_edit(one.version.row, row)
            and (columns is None or columns.times == ColumnTimes.of(one.version.dot))
            for one in (ours, theirs)
        )
        mine, dot = target.dot[:2], source.dot[:2]
        is_known_there = mine in there.knowledge.received or there.may_skip(mine)
        if is_theirs and not here.has_seen(dot, source.row) and (not is_ours or is_known_there or dot > mine):
            return Merged(source.row, dot, pn_counter)  # Its numerics have the scale that the sender shows.
        return Merged(row, mine if is_ours and (is_theirs or not is_known_there) else SETTLED_HERE, pn_counter)

    def overruling(self, mine: Dot | None, discarded: Dot, times: ColumnTimes | None) -> Dot:
        """Return the pending dot with which this node's row, or its absence, undoes a change."""
        ours = PnCounter.of(mine)
        pn_counter = _counting_as(_joined(ours, self.counters.received(discarded)), ours)
        packed = times.to_bytes() if times else b""
        return *SETTLED_HERE[:2], pn_counter._replace(rulings=pn_counter.rulings + 1, times=packed).to_bytes()

    def _successor(self, ours: _Side, theirs: _Side) -> _Side | None:
        """Apply rules 2 and 3."""
        has_seen = ours.pn_counter.has_seen_edit(theirs.pn_counter)
        if has_seen != theirs.pn_counter.has_seen_edit(ours.pn_counter):
            return ours if has_seen else theirs
        if has_seen and ours.pn_counter.rulings != theirs.pn_counter.rulings:
            return max(ours, theirs, key=lambda one: one.pn_counter.rulings)
        if not self.counters.is_edit(ours.version.row, theirs.version.row):
            loser, winner = sorted((ours, theirs), key=_edit_of)
            if not has_seen and ours.version.row and ours.pn_counter.totals.keys() & theirs.pn_counter.totals.keys():
                self._log(loser.version, winner.version, MERGE)
            return winner
        if not (
            (ours.version.row and theirs.version.row) or ours.pn_counter.totals.keys() & theirs.pn_counter.totals.keys()
        ):
            return ours if ours.version.row else theirs
        return None

    def _resolve(self, ours: _Side, theirs: _Side) -> _Side | None:
        """The policy compares the edits, so a later change of a counter does not make a row newer."""
        has_order = ours.pn_counter.edit != theirs.pn_counter.edit
        target, source = (
            Version(self.counters.without_values(version.row), (pn_counter.edit[1][0], pn_counter.edit[0] * has_order))
            for version, pn_counter in (ours, theirs)
        )
        if (resolution := self._resolver.resolve(target, source)) is None:
            return None
        winner, loser = (ours, theirs) if resolution.winner is target else (theirs, ours)
        self._log(loser.version, winner.version, None)
        return winner


def _by_columns(ours: _Side, theirs: _Side, columns: Joined) -> _Side:
    """Return the side that names the edit of a result. The later edit does, unless the other side has overruled it."""
    sides = [one for one in (ours, theirs) if (one.version.row is None) == (columns.row is None)]
    earlier, later = min(sides, key=_edit_of), max(sides, key=_edit_of)
    has_more_rulings = earlier.pn_counter.rulings > later.pn_counter.rulings
    return earlier if has_more_rulings and earlier.pn_counter.has_seen_edit(later.pn_counter) else later


def _edit_of(side: _Side) -> tuple[int, Run]:
    return side.pn_counter.edit


def submitted(made: Merged, mine: Dot | None, sent: Row | None, site: int) -> Merged:
    """Apply rule 6."""
    if sent and not made.row:
        return made._replace(dot=SETTLED_HERE)
    if mine and PnCounter.of(mine) == made.pn_counter:
        return made._replace(dot=mine[:2])
    return made if all(node_of(run[0]) == site for run in made.pn_counter.totals) else made._replace(dot=SETTLED_HERE)


def delivered(made: Merged, mine: Dot, dot: Dot, site: int) -> Merged:
    """Apply rule 7."""
    if made.dot != SETTLED_HERE or node_of(mine[0]) == site:
        return made
    sent = PnCounter.of(dot).totals
    has_news = any(node_of(run[0]) == site and total != sent.get(run) for run, total in made.pn_counter.totals.items())
    return made if has_news else made._replace(dot=dot[:2])


def as_on_hub(own: Version, delivered: Dot, site: int) -> Version:
    """Apply rule 8. A version with changes that the voter lacks stays as it is, until the voter delivers them."""
    ours, sent = PnCounter.of(own.dot), PnCounter.of(delivered).totals
    restored: dict[Run, Total] = {}
    for run, total in ours.totals.items():
        if (known := sent.get(run)) is None or known.version < total.version:
            return own
        if node_of(run[0]) != site and total[2:] > known[2:]:
            restored[run] = Total._make(total[:2] + known[2:])
    if not restored:
        return own
    return Version(own.row, (*own.dot[:2], ours._replace(totals={**ours.totals, **restored}).to_bytes()))


def has_seen_removal(site: Causality, on_hub: Version) -> bool:
    """Whether a confined site that lacks a row of a voter may have had it (rule 9)."""
    return on_hub.row is not None and any(site.has_seen(run, on_hub.row) for run in PnCounter.of(on_hub.dot).totals)


def without_foreign_totals(dot: Dot, site: int) -> Dot:
    """Return a dot with only the bases and the totals of one node, for `CounterMerge.overruling`."""
    sent = PnCounter.of(dot)
    totals = {run: one for run, one in sent.totals.items() if run[0] == BASE_ORIGIN or node_of(run[0]) == site}
    return dot[0], dot[1], sent._replace(totals=totals, edit=(0, NO_RUN)).to_bytes()


def by_author(version: Version) -> Version:
    """Return a row under the dot of its edit. A later dot may be that of a voter which only merged it."""
    counter, (origin, _) = (pn_counter := PnCounter.of(version.dot)).edit
    return Version(version.row, (origin, counter, pn_counter.to_bytes())) if version.row and counter else version


def _joined(ours: PnCounter, theirs: PnCounter) -> PnCounter:
    totals = dict(ours.totals)
    for run, total in theirs.totals.items():
        if (own := totals.setdefault(run, total)) != total:
            if run[0] != BASE_ORIGIN:
                totals[run] = own.joined(total)
            elif _base_order(theirs, total) > _base_order(ours, own):
                totals[run] = total
    return ours._replace(totals=totals, rulings=max(ours.rulings, theirs.rulings))


def _base_order(pn_counter: PnCounter, base: Total) -> tuple[object, ...]:
    """A base is a value and no sum, so its cleared amounts apply to no other version of it."""
    reinserted = ColumnTimes.of((0, 0, pn_counter.times)).reinserted if pn_counter.times else 0
    return reinserted, *base[2:], *base[:2]


def _counting_as(pn_counter: PnCounter, kept: PnCounter) -> PnCounter:
    return pn_counter._replace(
        totals={run: total.counting_as(kept.totals.get(run)) for run, total in pn_counter.totals.items()}
    )


def _cleared(sent: Total, known: Total) -> Total:
    """Take a site's word for a total that it has deleted or restored. Its own totals could add any amount as well."""
    is_known = sent.cleared_at <= known.version and sent.overrides <= known.overrides + _MAX_NEW_OVERRIDES
    return sent if is_known and max(map(len, sent.cleared)) <= _MAX_CLEARED_DIGITS else known.deleted()


def with_joined_totals(table: Table, row: Row, mine: PnCounter, sent: PnCounter) -> Row:
    """Return a row whose counters have the totals of both versions. The merge reports an overflow."""
    with suppress(DataError):
        return Counters(table).with_values(row, _joined(mine, sent))
    return row


def with_own_totals(
    store: StoredTable,
    states: RowStates,
    change: Change,
    is_own: Callable[[int], bool],
    latest: int,
    *,
    may_delete: bool,
) -> Change:
    """Return a confined sender's change, such that it adds to no total of another origin. It needs the commit lock.

    Such totals are not an error, because the sender may have them from another voter. They also arrive from there.
    A base is the sender's own if it has the column's stamp.

    Args:
        is_own, latest: the sender's origins, and the highest counter that it may have used.
        may_delete: whether it may clear the totals that this node has, as a delete before an insert does.
            The sender also may if the row's times show that it has inserted the row again. The resulting row is
            still tested against the sender's rights.

    Raises:
        ProtocolError: the totals are malformed.
        OperationalError: 54000, the sender has too many.
    """
    if states.counters is None or store.distributed is None:
        return change
    key, row, origin, counter = change[:4]
    mine = store.distributed.get(key)
    sent = states.counters.received(states.adopted(change[2:], row))
    stored = PnCounter.of(mine and states.adopted(mine, store.newest(key) if is_plain(mine) else None))
    stamps = states.counter_stamps(ColumnTimes.of(change[2:])) if (BASE_ORIGIN, 0) in sent.totals else ()
    own_bases = {((BASE_ORIGIN, number), time) for number, (time, by) in enumerate(stamps) if is_own(by)}
    if store.definition.merges_columns and row:
        inserted = ColumnTimes.of(change[2:]).base
        may_delete |= is_own(inserted[1]) and inserted != ColumnTimes.of(mine or change[2:]).base
    totals: dict[Run, Total] = {}
    for run, total in sent.totals.items():
        known = stored.totals.get(run)
        if (is_own(run[0]) or (run, total.version) in own_bases) and max(total.version, total.cleared_at) <= latest:
            most = (known.overrides if known else 0) + _MAX_NEW_OVERRIDES
            totals[run] = total._replace(overrides=min(total.overrides, most))
        elif known is not None:
            cleared = total if total[2:] <= known[2:] else _cleared(total, known) if may_delete else known
            totals[run] = Total._make(min(total[:2], known[:2]) + cleared[2:])
    kept = {run: total for run, total in {**stored.totals, **totals}.items() if node_of(run[0]) == node_of(origin)}
    if len(PnCounter(kept).to_bytes()) > MAX_OWN_BYTES:
        message = f"the counter totals of one node exceed {MAX_OWN_BYTES >> 10} kB in a row of table {store.name}"
        raise OperationalError(message, sqlstate=PROGRAM_LIMIT_EXCEEDED)
    times = ColumnTimes.of(change[2:]).to_bytes() if store.definition.merges_columns else b""
    pn_counter = PnCounter(totals, sent.edit, min(sent.rulings, stored.rulings + 1), times=times)
    if not pn_counter.has_seen_edit(pn_counter):  # The edit is another node's too.
        present = store.newest(key) if stored.totals else row
        if row and not present:  # It does not continue this node's tombstone.
            return key, row, origin, counter, PnCounter(totals, times=times).to_bytes()
        edit = stored.edit if pn_counter.has_seen_edit(stored) else (0, NO_RUN)
        row, pn_counter = row if times else present, PnCounter(totals, edit, times=times)
    if row and len(row) == len(store.definition.columns):  # Row policies must see the values that count.
        row = with_joined_totals(store.definition, row, stored, pn_counter)
    return key, row, origin, counter, pn_counter.to_bytes()
