"""Merges two versions of a row under ``on_conflict = 'newest_column'`` (mvcc/dots/column_times.py).

These rules replace rules 2 to 4 of row_merge.py. They compare stamps, so they also hold after an eviction.

1. A version that is older than the other's reinsert loses as a whole.
2. Otherwise a delete competes with the newest stamp of the other version.
3. Two rows give each column the value with the later stamp. Generated columns are computed again.
4. A value is *overruled* if the winner's node has not received its change. ON CONFLICT KEEP chooses among such values.
   The kept one gets a stamp just after that of its rival, so it beats no later change. The knowledge of a partial
   replica can include changes that it has never stored. Its value supersedes another only if its row has had that one.
   Otherwise the other is listed as a loser, but ON CONFLICT KEEP does not choose it.
   An equal value is listed too. Without ``strict_conflicts``, it is no conflict, and its entry may be a *merge*.
5. The result keeps a version's dot only if it equals that version, and that version supersedes or equals the other.
   Otherwise a node that has evicted the winner would keep the loser.
6. Only a confined site's own stamps count on the hub. Its other columns lose, or count as the oldest where the hub lacks
   the row. Voters may thus keep different parts of its version, which therefore needs a new dot.
7. A confined site makes no change of its own by combining what voters have delivered. It gives up the foreign stamps
   that a voter has received and no longer has, as after a delete that another copy of the row has overruled.

Two stamps from before the policy may be no timestamps. The one that has succeeded the other wins then.
"""

from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import cached_property
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE
from exdbsql.engine.distributed.resolution import Version
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.column_times import KEPT, ColumnTimes, Stamp
from exdbsql.engine.mvcc.dots.conflict_log import MERGE, REINSERT
from exdbsql.engine.mvcc.dots.origins import WRITER_BITS, node_of, resolution_origin
from exdbsql.engine.mvcc.dots.pn_counters import BASE_ORIGIN, PnCounter
from exdbsql.engine.mvcc.dots.row_states import RowStates, differ
from exdbsql.engine.mvcc.tables.catalog import definitions_in_force
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.distribution.hybrid_clock import FIRST_TIMESTAMP
from exdbsql.schema.distribution.shipment import KEEP_SOURCE, KEEP_TARGET
from exdbsql.schema.errors import DataError, Error, IntegrityError
from exdbsql.schema.types.codec import pack

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_UNVERIFIED: Final = 0, 0
"""Replaces a stamp that does not count (rules 6 and 7). It loses against any other."""


class Loss(NamedTuple):
    """An entry for the conflict log. The dots name the nodes that wrote the values.

    Attributes:
        columns: the positions of the overruled values, or nothing if the whole version has lost.
        rule: that of the entry, unless it is an ordinary conflict.
    """

    loser: Version
    winner: Version
    columns: Sequence[int] = ()
    rule: str | None = None


class Joined(NamedTuple):
    """The result for one key. It has an `error` if its generated columns cannot be computed."""

    row: Row | None
    times: ColumnTimes
    losses: Sequence[Loss] = ()
    error: Error | None = None


class _Side:
    """A version, with the knowledge of the node that holds it."""

    __slots__ = ("claimed", "dot", "holder", "row", "times")

    def __init__(self, version: Version, holder: Causality) -> None:
        self.row, self.dot = version
        self.holder = holder
        self.times = self.claimed = ColumnTimes.of(self.dot)  # Rules 6 and 7 demote the stamps of `times`.

    def is_known_to(self, other: _Side, stamp: Stamp) -> bool:
        """Whether the other node has received this whole version, or the stamp is unverified and so no change."""
        # A filter may have skipped a delete, unless the other row was inserted later.
        row = self.row or (other.row if other.times.base > self.times.base else None)
        return stamp[0] <= self.times.reinserted or other.holder.has_seen(self.dot, row)

    def is_heard_by(self, other: _Side, stamp: Stamp) -> bool:
        """Whether the knowledge of the other node includes one of the changes of this version."""
        return self.is_known_to(other, stamp) or other.holder.has_seen((stamp[1], stamp[0]), self.row)

    def by(self, stamp: Stamp) -> Version:
        return Version(self.row, (stamp[1], stamp[0]))


class ColumnMerge:
    """Merges the rows of one source and table. `site` is that source if it is confined and no relay."""

    def __init__(self, database: EngineState, states: RowStates, keep: str | None, site: int | None) -> None:
        self._database, self._table, self._counters = database, states.table, states.counters
        self._keep, self._site, self._origin = keep, site, resolution_origin(database.origin)
        columns = zip(self._table.columns, states.column_ids, strict=True)
        self.stamped = [(at, column_id) for at, (one, column_id) in enumerate(columns) if not one.generated]
        self._sites = database.dictionary.access.admissions
        self._ids = {KEPT, *states.column_ids}
        # Two inserts of a key with counters add up, so their equal keys hide no change either.
        self._summed = [*states.counters.positions, *self._table.key_positions] if states.counters else []

    def joined(self, target: Version | None, source: Version, here: Causality, there: Causality) -> Joined:
        """Apply rules 1 to 4, and the stamps' parts of rules 6 and 7."""
        theirs = _Side(source, there)
        if target is None:
            times = _normal(*self._verified(theirs.times, None)[:3])
            return Joined(source.row, times.remembering(self._history(theirs.claimed)))
        ours = _Side(target, here)
        theirs.times = self._verified(theirs.times, ours.times if ours.row else None)
        if here.node_id in self._sites and not here.has_seen(source.dot, source.row):
            ours.times = _without_dropped(ours.times, theirs.times, here.node_id, there.knowledge.received)
        made = self._combined(ours, theirs)
        times = made.times.remembering(ours.claimed.history + self._history(theirs.claimed))
        return made if times is made.times else Joined(made.row, times, made.losses, made.error)

    def _history(self, sent: ColumnTimes) -> list[Stamp]:
        """A voter takes from a confined site only its own changes, so only those count as had."""
        return sent.history if self._site is None else [one for one in sent.history if node_of(one[1]) == self._site]

    def _combined(self, ours: _Side, theirs: _Side) -> Joined:
        sent = theirs.times
        if ours.times.base[0] < sent.reinserted:
            return self._whole(theirs, ours, KEEP_TARGET)
        if sent.base[0] < ours.times.reinserted:
            return self._whole(ours, theirs, KEEP_SOURCE)
        if ours.row and theirs.row:
            return self._by_column(ours, theirs)
        if _is_later(theirs, sent.newest, ours, ours.times.newest):
            return self._whole(theirs, ours, KEEP_TARGET)
        return self._whole(ours, theirs, KEEP_SOURCE)

    def _verified(self, sent: ColumnTimes, stored: ColumnTimes | None) -> ColumnTimes:
        """Demote the foreign stamps of a confined site's version, except those that the hub's row has too."""
        if (site := self._site) is None:
            return sent
        known = stored.changed if stored else {}
        changed = {
            one: stamp if node_of(stamp[1]) == site or stamp == known.get(one) else _UNVERIFIED
            for one, stamp in sent.changed.items()
            if one in self._ids or one in known
        }
        if stored and sent.base == stored.base:
            return ColumnTimes(sent.base, stored.reinserted, changed)
        base = sent.base if node_of(sent.base[1]) == site else (sent.reinserted, site)
        return ColumnTimes(base, sent.reinserted, changed)

    def _whole(self, winner: _Side, loser: _Side, keeps_loser: str) -> Joined:
        """Apply rule 1 or 2. ON CONFLICT KEEP reverses the result if it is `keeps_loser`."""
        unknown = any(self._is_overruled(loser, one, winner, winner.times.base) for one in loser.times.stamps)
        is_blind = bool(loser.row and not unknown and loser.times.base[0] < winner.times.reinserted)
        is_blind = is_blind and not winner.holder.holds(loser.dot, loser.row) and loser.dot[:2] != SETTLED_HERE
        is_conflict = is_blind or bool(unknown and (winner.row or loser.row))
        times = _normal(winner.times.base, max(winner.times.reinserted, loser.times.reinserted), winner.times.changed)
        if is_conflict and self._keep == keeps_loser:
            winner, loser, is_blind = loser, winner, False
            times = self._beating(winner.row, winner.times, loser.row, loser.times)
        is_doubtful = any(_may_be_overruled(loser, one, winner) for one in loser.times.stamps)
        is_revived = winner.row and winner.times.base < loser.times.base  # A later insert overrules no delete.
        if not (is_conflict or (is_doubtful and (loser.row or is_revived))):
            return Joined(winner.row, times)
        rule = REINSERT if is_blind and not self._table.strict_conflicts else None
        return Joined(winner.row, times, [Loss(loser.by(loser.times.newest), winner.by(winner.times.newest), (), rule)])

    def _by_column(self, ours: _Side, theirs: _Side) -> Joined:
        """Apply rules 3 and 4."""
        (own_base, own_reinserted, own, _), (sent_base, sent_reinserted, sent, _) = ours.times, theirs.times
        assert ours.row and theirs.row
        mine, new = ours.row if self._counters is None else self._counters.like(ours.row, theirs.row), theirs.row
        changed, values, is_strict = dict(own), list(mine), self._table.strict_conflicts
        for column_id, stamp in sent.items():
            if stamp > own.get(column_id, _UNVERIFIED):
                changed[column_id] = stamp
        lost: dict[tuple[bool, int, int], Loss] = {}
        of_bases: list[Loss] = []
        for at, column_id in self.stamped:
            own_stamp, sent_stamp = own.get(column_id, own_base), sent.get(column_id, sent_base)
            if own_stamp == sent_stamp:  # The values differ only if a confined site has given them to a voter.
                if mine[at] != new[at] and self._site is None:
                    values[at] = max(mine[at], new[at], key=pack)
                continue
            winner, won, loser, lost_at = ours, own_stamp, theirs, sent_stamp
            if _is_later(theirs, sent_stamp, ours, own_stamp):
                winner, won, loser, lost_at = theirs, sent_stamp, ours, own_stamp
            if at in self._summed and not differ(mine[at], new[at]):
                of_bases += self._lost_base(at, loser, lost_at, winner, won)
            elif (is_certain := self._is_overruled(loser, lost_at, winner, won)) or _may_be_overruled(
                loser, lost_at, winner
            ):
                is_conflict = is_strict or differ(mine[at], new[at])
                if is_certain and is_conflict and self._keep == (KEEP_SOURCE if loser is theirs else KEEP_TARGET):
                    changed[column_id] = self._after(won)
                    winner, won, loser, lost_at = loser, lost_at, winner, won
                entry = loser is ours, node_of(lost_at[1]), node_of(won[1])
                loss = lost.get(entry) or Loss(loser.by(lost_at), winner.by(won), (), MERGE)
                lost[entry] = loss._replace(columns=(*loss.columns, at), rule=None if is_conflict else loss.rule)
            if winner is theirs:
                values[at] = new[at]
        base = sent_base if sent_base != own_base and _is_later(theirs, sent_base, ours, own_base) else own_base
        times = _normal(base, max(own_reinserted, sent_reinserted), changed)
        row, error = self._completed(tuple(values), mine, new)
        return Joined(row, times, (*lost.values(), *of_bases), error)

    def _lost_base(self, at: int, loser: _Side, lost_at: Stamp, winner: _Side, won: Stamp) -> list[Loss]:
        """Return the loss of a value that was written before its column became a counter. The greater stamp wins."""
        number, versions = self._summed.index(at), []
        for side, (time, origin) in ((loser, lost_at), (winner, won)):
            base = PnCounter.of(side.dot).totals.get((BASE_ORIGIN, number))
            if base is None or side.row is None:
                return []
            row = (*side.row[:at], Decimal(base.amounts[number]), *side.row[at + 1 :])
            versions.append((base.version, Version(row, (origin, time))))
        (older, lost), (newer, kept) = sorted(versions, key=itemgetter(0))
        is_lost = self._is_overruled(loser, lost_at, winner, won) or _may_be_overruled(loser, lost_at, winner)
        return [Loss(lost, kept, [at])] if older != newer and (is_lost or lost_at > won) else []

    def _is_overruled(self, loser: _Side, lost_at: Stamp, winner: _Side, won: Stamp) -> bool:
        """Whether the winner's node may have lacked a change. In two cases, its knowledge of that stamp proves nothing.

        The rows may stem from different inserts. And a voter hears of a site's change without getting it, if the site has
        already taken the row back from another voter. So does each site that fetches from the first voter. Only a row
        that has replaced this very change then proves the opposite.
        """
        if loser.is_known_to(winner, lost_at):
            return False
        author, rival, holder = node_of(lost_at[1]), node_of(won[1]), winner.holder.node_id
        is_other_row = bool(loser.row and winner.row) and winner.times.reinserted <= loser.times.base[0]
        is_other_row = is_other_row and loser.times.base != winner.times.base
        is_hearsay = holder == rival if holder in self._sites else loser.holder.node_id not in self._sites
        is_relayed = author in self._sites and author != rival and is_hearsay
        is_relayed = is_relayed and (lost_at[0], lost_at[1] & WRITER_BITS) not in winner.claimed.replaced
        return is_other_row or is_relayed or not loser.is_heard_by(winner, lost_at)

    def _completed(self, row: Row, *sides: Row) -> tuple[Row, Error | None]:
        """Compute the generated columns of a row that mixes two others."""
        if len(self.stamped) == len(row):
            return row, None
        for side in sides:
            if not any(differ(row[at], side[at]) for at, _ in self.stamped):
                return side, None
        try:
            return self._accepted(row), None
        except (DataError, IntegrityError) as error:
            return row, error.with_traceback(None)

    @cached_property
    def _accepted(self) -> Callable[..., Row]:
        return compiler().row_functions(self._table, definitions_in_force(self._database)).accepted

    def new_dot(self, made: Joined, target: Version | None, source: Version, here: Causality, there: Causality) -> Dot:
        """Apply rule 5. Return the dot of a result without its times."""
        dot, sent = source.dot[:2], ColumnTimes.of(source.dot)
        is_theirs = made.times == sent and made.row == source.row
        may_take = is_theirs and (self._site is None or _is_by(self._site, sent))
        if target is None:
            return dot if may_take else SETTLED_HERE
        is_ours = made.row == target.row and made.times == ColumnTimes.of(target.dot)
        if not (is_ours or may_take):
            return SETTLED_HERE
        mine, is_seen = target.dot[:2], here.has_seen(dot, source.row)
        if is_ours:
            is_known_there = mine in there.knowledge.received or there.may_skip(mine)
            if is_theirs:
                return dot if may_take and not is_seen and (is_known_there or dot > mine) else mine
            return mine if is_seen and not is_known_there else SETTLED_HERE
        return dot if not is_seen and there.has_seen(mine, target.row) else SETTLED_HERE

    def overruling(self, kept: Version | None, other: Version) -> ColumnTimes:
        """Return the times with which a version, or the absence of a row, beats another version."""
        times = ColumnTimes.of(kept.dot) if kept else ColumnTimes(_UNVERIFIED)
        row = kept.row if kept else None
        rival = ColumnTimes.of(other.dot)
        made = self._beating(row, times, other.row, self._verified(rival, times if row else None))
        return made.remembering(times.history + self._history(rival))

    def _beating(self, row: Row | None, times: ColumnTimes, rival_row: Row | None, rival: ColumnTimes) -> ColumnTimes:
        """Raise only the stamps that would lose, so that changes of third nodes still merge."""
        reinserted = max(times.reinserted, rival.reinserted)
        if row is None:
            return ColumnTimes(max(times.base, self._after(rival.newest)), reinserted)
        least = rival.base if rival_row else (reinserted, 0)
        base, changed = self._after(least) if least > times.base else times.base, dict(times.changed)
        changed |= {one: self._after(at) for one, at in rival.changed.items() if at > changed.get(one, base)}
        if rival_row is None and rival.base > times.newest:
            changed[KEPT] = self._after(rival.base)
        return _normal(base, reinserted, changed)

    def _after(self, stamp: Stamp) -> Stamp:
        return max(stamp[0] + 1, FIRST_TIMESTAMP), self._origin


def _may_be_overruled(loser: _Side, lost_at: Stamp, winner: _Side) -> bool:
    """Whether the winner may never have met a change, although the knowledge of its node includes it.

    The node may have evicted the change. A filter or a policy may have hidden the row at the time. Or the change may
    precede a quarantined one, which alone is a gap.
    """
    is_verified = lost_at[0] > loser.times.reinserted
    return is_verified and winner.holder.knowledge.is_partial and not winner.claimed.has_had(lost_at)


def _without_dropped(times: ColumnTimes, delivered: ColumnTimes, site: int, received: DotSet) -> ColumnTimes:
    """Demote the stamps of a confined site's row that rule 7 gives up."""

    def is_dropped(stamp: Stamp, sent: Stamp) -> bool:
        return stamp > sent and node_of(stamp[1]) != site and (stamp[1], stamp[0]) in received

    base, reinserted, changed, _ = times
    for one, stamp in times.changed.items():
        if is_dropped(stamp, delivered.changed.get(one, delivered.base)):
            changed = {**changed, one: _UNVERIFIED}
    if is_dropped(base, delivered.base):
        return ColumnTimes((delivered.reinserted, 0), delivered.reinserted, changed)
    return times if changed is times.changed else ColumnTimes(base, reinserted, changed)


def _is_by(site: int, times: ColumnTimes) -> bool:
    return node_of(times.base[1]) == site and {node_of(by) for _, by in times.changed.values()} <= {site}


def has_news(times: ColumnTimes, delivered: Dot, site: int) -> bool:
    """Whether a confined site's result has a change of its own that the voter's version lacks (rule 7)."""
    base, _, sent, _ = ColumnTimes.of(delivered)
    for one, stamp in times.changed.items():
        if stamp != sent.get(one) and node_of(stamp[1]) == site:
            return True
    return times.base != base and node_of(times.base[1]) == site


def by_insert(version: Version) -> Version:
    """Return a version under the dot of its insert or delete."""
    time, origin = ColumnTimes.of(version.dot).base
    return Version(version.row, (origin, time))


def _is_later(side: _Side, stamp: Stamp, other: _Side, other_stamp: Stamp) -> bool:
    if max(stamp[0], other_stamp[0]) < FIRST_TIMESTAMP:
        has_seen = other.is_heard_by(side, other_stamp)
        if has_seen != side.is_heard_by(other, stamp):
            return has_seen
    return stamp > other_stamp


def _normal(base: Stamp, reinserted: int, changed: Mapping[int, Stamp]) -> ColumnTimes:
    if changed and min(changed.values()) <= base:
        changed = {one: stamp for one, stamp in changed.items() if stamp > base}
    return ColumnTimes(base, reinserted, changed)
