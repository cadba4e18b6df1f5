"""Decides which incoming rows a DISTRIBUTED table takes, and reserves their keys.

Rows from a source S are merged at a target T by these rules (R10, version-vector merge):

1. If both rows or tombstones have the same dot, nothing changes.
2. If S's version supersedes T's (causality.py), or T has neither row nor tombstone, T takes the incoming row.
3. If T's version supersedes the incoming one, T keeps its row.
4. Otherwise the changes are concurrent. The operation aborts unless resolution.py chooses a winner. A new dot for the
   winner is numbered at the commit. T's row also needs one if S might never be sent it again.
   Under "newest", S asks for it instead (due_changes.py).
   A user's change that continues an alias of T's row wins without a conflict (mvcc/dots/dot_aliases.py).
5. T's knowledge gains the dots that S holds, under the shipment's row filter if it has one.
6. Under a filter, a tombstone or an excluded row affects only a row of T that passes the filter. An excluded row that
   supersedes it removes it without a tombstone.
7. If the version that supersedes a row is a blind write (causality.py), the row is logged as a loser. Under
   ``strict_conflicts``, rule 4 applies instead. A blind write that wins keeps its dot, so its node can change it again.
   A confined site's knowledge covers hidden rows, so its change is blind unless its provenance shows otherwise.
8. A version that T has written and lost in a restore would supersede all that T has evicted since. It returns as a
   branch (mvcc/dots/version_vectors.py), so rule 7 applies to it.
9. To discard a quarantined change, T's version wins against it with a new dot, as under ON CONFLICT KEEP TARGET.
10. Versions of a row are combined under "newest_column" (column_merge.py), and if it has counters (counter_merge.py).
11. A confined site's changes pass sites/submissions.py first, and lose against a row that its role may not change.
    The site itself leaves conflicts between other nodes to the hub, and gives the hub's winner no new dot.
    Its own winner keeps its dot until the hub has it. A new dot would survive the hub's discard of the former one.
12. Each voter judges a site's change alone, so it can clash with another voter's rows. Between trusted nodes, a
    conflict or violation in which one row has a site as its author therefore goes to the quarantine, in any table.
13. A reload gets all rows of S. T also takes those that it has evicted, and removes those that S has seen and lacks.
14. A site's change may continue a version that the voter lacks. The voter then cannot tell it from a blind write.
    It refuses the change (40001) if other voters also accept the changes of sites. It judges all other changes, because
    a site that gathers from busy voters is always ahead of each. An only or home voter, a retry and an exchange with a
    relay cannot wait, so they take the change and log the voter's row as a loser. The same happens to another node's
    version that a relay passes on, if policies can hide rows from the relay.

Other commits run between the pieces. A decision to take a row stays valid because its key is reserved in the same step.
A decision to skip one stays valid because T's knowledge only grows.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final, Protocol

from exdbsql.engine.distributed import due_changes, shipments
from exdbsql.engine.distributed.causality import Causality, without_unseen
from exdbsql.engine.distributed.column_merge import ColumnMerge, Joined, by_insert, has_news
from exdbsql.engine.distributed.counter_merge import (
    CounterMerge,
    as_on_hub,
    by_author,
    delivered,
    has_seen_removal,
    submitted,
    without_foreign_totals,
)
from exdbsql.engine.distributed.lost_children import note_overruled
from exdbsql.engine.distributed.merge_target import Conflicts, MergeTarget
from exdbsql.engine.distributed.missed_changes import doubtful_dots, evicted_unheard
from exdbsql.engine.distributed.pieces import cost_of, piece_rows, pieces
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange
from exdbsql.engine.distributed.quarantine import Withholding
from exdbsql.engine.distributed.resolution import Resolution, Resolver, Version, are_separate_writes, row_of_key
from exdbsql.engine.distributed.shipment_notes import without_notes
from exdbsql.engine.distributed.sites.rights import SiteRights
from exdbsql.engine.distributed.sites.submissions import Preview, Submission, lacks_changes, voter_lags_error
from exdbsql.engine.distributed.spilled_changes import Piece
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes, check_times
from exdbsql.engine.mvcc.dots.conflict_log import AMOUNT, EVICTED, IGNORED, MERGE, POLICY, REINSERT
from exdbsql.engine.mvcc.dots.origins import is_written_on, node_of
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter
from exdbsql.engine.mvcc.dots.version_vectors import (
    Dots,
    branch_from,
    covers,
    covers_all,
    is_branch,
    is_other_provenance,
)
from exdbsql.engine.mvcc.tables.commit_dots import row_states_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.distribution.hybrid_clock import is_timestamp
from exdbsql.schema.distribution.knowledge import (
    NO_KNOWLEDGE,
    RETURNED,
    WITHDRAWN,
    Bookmark,
    Knowledge,
    is_site_filter,
    merged,
)
from exdbsql.schema.distribution.shipment import (
    DISCARD,
    EXCLUDED,
    KEEP_SOURCE,
    RELOAD,
    Change,
    ChangeColumns,
    RowFilter,
    ScratchMap,
    TableShipment,
    columns_of,
)
from exdbsql.schema.errors import DataError, ProtocolError
from exdbsql.schema.model.objects.conflict_policy import NEWEST_WINS
from exdbsql.schema.model.row_security import may_see_reported_rows
from exdbsql.schema.threads.steps import BYTES_PER_ROW, Steps
from exdbsql.schema.types.codec import is_identical

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_DISK_STEP_ROWS: Final = 250
"""A conflict reads its row, which takes longer on disk."""
_COUNTER_STEP_ROWS: Final = 64
"""Merging the totals of a row takes longer still."""


class Exchanges(Protocol):
    """What a merge uses of ``distributed.Exchange``."""

    compile_filter: Callable[[StoredTable, str], RowFilter]
    has_other_judges: Callable[[str], bool]

    def incoming_to(self, store: StoredTable) -> list[Incoming]: ...


class RowMerge:
    """Merges one source's shipment of one table into a pending exchange. Each step needs the commit lock."""

    def __init__(
        self,
        database: EngineState,
        exchanges: Exchanges,
        pending: PreparedExchange,
        incoming: Incoming,
        dots: Dots,
        source: int,
        keep: str | None,
        conflicts: Conflicts,
        submission: Submission | None,
        rights: SiteRights,
    ) -> None:
        self._submission, self._rights = submission, rights
        self._is_reload, keep = keep == RELOAD, None if keep == RELOAD else keep
        self._database = database
        self._exchanges = exchanges
        self._pending = pending
        self._incoming = incoming
        self._store = incoming.store
        self._dots = dots
        self._source = source
        self._keep = keep
        self._resolver = Resolver(incoming.store.definition, keep)
        table = incoming.store.definition
        self._counting = CounterMerge(table, self._resolver, self._log_conflict) if table.counters else None
        self._columns: ColumnMerge | None = None
        self._states = states = row_states_of(self._store, database.dictionary, database.origin)
        site = rights.admission(source)
        self._relays_under_policies = bool(
            site and site.relays and not may_see_reported_rows(database.dictionary, table.name, site.role)
        )
        if table.merges_columns and states:
            self._columns = ColumnMerge(database, states, keep, source if site and not site.relays else None)
        self._joined: dict[Key, Joined] = {}  # what a submission has judged of the present piece
        self._newest_wins = table.on_conflict == NEWEST_WINS and not table.counters
        self._is_strict = incoming.store.definition.strict_conflicts
        self._conflicts = conflicts
        self._compile = partial(exchanges.compile_filter, incoming.store)
        self._theirs = Causality(source, NO_KNOWLEDGE, self._compile)
        self._filter: str | None = None
        self._target = MergeTarget(database, pending, incoming, dots, conflicts)
        self._withholding = Withholding(database, pending, incoming, dots, source)
        self._vouched: DotSet | None = None  # by default, all that the source holds
        self._count = 0
        self._present: ScratchMap | None = None  # the keys of a complete shipment
        self._misses_deletes = False  # whether this node may lack tombstones that the source has forgotten

    def run(self, shipment: Iterable[TableShipment], form: str) -> Steps[int]:
        """Merge all pieces, which must have this `form`. Return the number of rows and tombstones taken."""
        incoming, submission = self._incoming, self._submission
        site = self._rights.admission(self._source)
        for number, sent in enumerate(without_notes(shipment, incoming, self._dots, site)):
            if sent.form != form:
                raise shipments.altered_table(self._store.name, self._source)
            piece = submission.screened(sent, self._exchanges.incoming_to(self._store)) if submission else sent
            if number == 0 or self._pending.rejections.is_retry:  # Each piece of a retry has its own knowledge.
                self._begin(piece)
            if submission:
                self._log_ignored(submission.lost_changes(sent, incoming.conflicts))
            changes = piece.changes
            if changes and changes[0][2] == shipments.COMPLETE_ORIGIN:
                floor = {int(origin): int(counter) for origin, counter in changes[0][1] or ()}
                forgotten = self._theirs.knowledge.held & DotSet.up_to(floor)
                self._misses_deletes = not forgotten <= self._dots.knowledge.under(self._filter)
                if self._filter is None:  # Without these dots, each shipment would be complete again.
                    incoming.floor = merged(incoming.floor, floor)
                    self._gain(self._theirs.knowledge.passed_on(None, forgotten))
                    self._check_overlap(self._theirs.knowledge.held)
                elif self._is_relayed():  # A complete shipment can omit excluded and deleted rows.
                    due_changes.note_relayed(incoming, self._dots.knowledge, self._filter, self._theirs.knowledge.held)
                changes, self._present = changes[1:], self._pending.new_map()
            if submission is None:
                check_times(self._store.definition, columns_of(changes).provenances)
            if self._is_reload and self._present is None:
                self._present = self._pending.new_map()
            if self._present is not None:
                self._present.update((change[0], None) for change in changes)
            count = self._pending.advance(len(changes))
            self._gain_single_dots(changes)
            size = _COUNTER_STEP_ROWS if self._counting else _DISK_STEP_ROWS if self._store.is_on_disk else count + 1
            changes = yield from self._withholding.remaining(changes, self._theirs, self._filter)
            for at in range(0, len(changes) or 1, size):
                some = changes[at : at + size]
                if self._keep == DISCARD:
                    yield self._overrule(some, DISCARD)
                    continue
                if submission and some:
                    yield from submission.look_ahead(some, self._target)
                    some, losers = submission.permitted(some, self._target, self._previews())
                    if losers:
                        self._overrule(losers, POLICY)
                if self._filter is not None:
                    some = self._apply_filter(some, self._filter)
                yield max(count, self._merge(columns_of(some)) if some else 0)
            if submission and sent.more:  # Even a piece without new rows can take long to decode.
                yield piece_rows()
            yield from self._spill_if_large()
        yield from self._target.add_dots()
        if self._present is not None:
            yield from self._remove_absent(self._present)
        if self._is_reload and is_site_filter(self._filter):
            # An empty bookmark makes the site list all its keys in the next delivery.
            incoming.gained = replace(incoming.gained, bookmarks={self._source: Bookmark(b"", {})})
        return self._count

    def _begin(self, piece: TableShipment) -> None:
        self._theirs = Causality(self._source, Knowledge.of(piece.vector), self._compile)
        self._filter = piece.row_filter
        theirs = self._theirs.knowledge
        self._check_overlap(theirs.held)
        if self._is_reload and _lacks_evicted(theirs, self._dots):
            raise shipments.lags_behind_eviction(self._store.name, self._source)
        self._incoming.senders.add(self._source)
        if is_site_filter(self._filter):
            due_changes.note_first_delivery(self._incoming, self._dots.knowledge, theirs)
            due_changes.note_shipped(self._incoming, self._dots.knowledge, theirs, node_of(self._database.origin))
        self._incoming.aside.note_source(self._source, theirs)
        if self._filter is None and theirs.is_partial:
            doubtful = doubtful_dots(theirs, node_of(self._database.origin), self._target.knowledge())
            self._vouched = theirs.held - doubtful
        self._gain(theirs.passed_on(self._filter, self._vouched))
        if self._filter is None and self._theirs.knowledge.evicted:
            unheard = evicted_unheard(self._source, self._theirs.knowledge, self._dots.knowledge)
            self._incoming.evicted_unheard |= unheard
        due_changes.note_repeated(self._incoming, self._source, self._filter, self._theirs.knowledge)

    def _gain(self, gain: Knowledge) -> None:
        self._incoming.gained |= self._submission.limited(gain) if self._submission else gain

    def _has_dropped(self, ours: Causality, dot: Dot, row: Row | None) -> bool:
        """Whether this node has had a version that it lacks. For a confined site, a policy may only have hidden it."""
        if self._is_reload or dot in self._theirs.knowledge.due.get(RETURNED, ()):
            return False
        if is_site_filter(self._filter) and not (dot in ours.knowledge.received or covers(ours.knowledge.evicted, dot)):
            return False
        return dot not in ours.knowledge.due.get(WITHDRAWN, ()) and ours.has_seen(dot, row)

    def _check_overlap(self, brought: DotSet) -> None:
        """Record a conflict if another exchange shares new dots with the `brought` ones, and one of the two omits rows.

        No key is reserved for a row that a filter excludes, or whose tombstone the source has forgotten. The other
        exchange could thus store an earlier version of it.
        """
        omits_rows = self._filter is not None or self._incoming.floor
        for other in self._exchanges.incoming_to(self._store):
            if other is not self._incoming and (omits_rows or other.gained.filtered or other.floor):
                known = self._dots.knowledge
                for text in (None, *other.gained.filtered):
                    shared = other.gained.under(text) & brought
                    if shared - known.under(text) - known.under(self._filter):
                        self._conflicts.reserved = constraints.pending_conflict(
                            self._store, "a filtered or deleted row"
                        )

    def _gain_single_dots(self, changes: Sequence[Change]) -> None:
        """A partial replica also ships rows outside the ranges that it holds. They need not travel again."""
        theirs = self._theirs.knowledge
        if theirs.is_partial and changes:
            columns = columns_of(changes)
            dots = list(zip(columns.origins, columns.counters, strict=True))
            if not (theirs.held if self._vouched is None else self._vouched).includes_all(dots):
                self._check_overlap(brought := DotSet.of(dots))
                self._gain(theirs.passed_on(self._filter, brought))

    def _ours(self) -> Causality:
        return Causality(
            node_of(self._database.origin),
            without_unseen(self._target.knowledge(), self._store.definition),
            self._compile,
        )

    def _apply_filter(self, changes: Sequence[Change], text: str) -> list[Change]:
        """Apply rule 6, and return the changes that remain to be merged.

        A row that was changed here while it left the filter there stays, unless the source is to win. The conflict
        arises when it is shipped back, where both rows are at hand.
        """
        remaining = [change for change in changes if type(change[1]) is tuple]
        rowless = [change for change in changes if type(change[1]) is not tuple]
        if self._is_relayed():
            dropped = DotSet.of(change[2:] for change in rowless)
            due_changes.note_relayed(self._incoming, self._dots.knowledge, text, dropped)
        ours, left, contested, withdrawn, unseen = self._ours(), {}, [], [], []
        for change, mine in zip(rowless, self._target.dots_of([change[0] for change in rowless]), strict=True):
            key, dot = change[0], change[2:]
            if self._newest_wins and self._store.reserved.key_taken(key, self._pending):
                contested.append(dot)  # another exchange may be bringing an older version
            if mine is None:
                continue
            row = self._target.row_of(key)
            if change[1] is EXCLUDED and self._meets_hidden(Version(row, mine)):
                unseen += [] if ours.has_seen(dot, row) else [dot, mine]
                continue
            if not ours.matches(text, row):
                continue
            if change[1] is None and is_site_filter(text) and self._theirs.holds(mine, row):
                left[key] = mine  # The eviction of a tombstone would keep older rows from arriving.
            elif change[1] is not EXCLUDED:
                remaining.append(change)
            elif is_site_filter(text) and (mine[:2] == dot or mine in self._theirs.knowledge.received):
                left[key] = mine  # The hub withdraws this version. With counters, it may have deleted the row instead.
                withdrawn += [mine] if mine[:2] == dot or self._counting is None else []
            elif self._store.definition.has_row_states:  # The row stays while the source may lack a part of it.
                if self._theirs.holds(mine, row):
                    left[key] = mine
                elif self._counting and is_site_filter(text):  # A delete of counters arrives as an excluded row.
                    note_overruled(self._database, self._incoming, key, dot)
            elif self._theirs.supersedes(dot, None, mine, row):
                if self._theirs.is_blind_write(dot, mine, row):
                    if self._is_strict and self._keep != KEEP_SOURCE:
                        continue
                    self._log_replaced(Version(row, mine), Version(None, dot))
                left[key] = mine
            elif self._keep == KEEP_SOURCE and mine != SETTLED_HERE and not ours.supersedes(mine, row, dot, None):
                self._log_conflict(Version(row, mine), Version(None, dot))
                left[key] = mine
            elif self._newest_wins and dot[1] >= mine[1]:
                contested.append(dot)  # it will win without a new dot, so it has to come again
        self._remove(left)
        due_changes.note_withdrawn(self._incoming, ours.knowledge, withdrawn)
        due_changes.note_unseen(self._incoming, unseen)
        due_changes.note_returned(self._incoming, ours.knowledge, remaining)
        if is_site_filter(text) and ours.knowledge.bookmarks.keys() - {self._source}:
            old = [change for change in remaining if change[1] and covers(ours.knowledge.bound, change[2:])]
            stored = self._dots.get_many([change[0] for change in old])
            arrived = [change[2:] for change, mine in zip(old, stored, strict=True) if mine is None]
            due_changes.note_unlisted(self._incoming, ours.knowledge, self._source, DotSet.of(arrived + withdrawn))
        if contested:
            self._incoming.gained |= Knowledge(due={text: DotSet.of(contested)})
        return remaining

    def _is_relayed(self) -> bool:
        """Whether a filtered shipment may lack the earlier dots of its rows, and this node can mark that.

        A confined site needs no marks, because its voters track what it has.
        """
        return not (self._theirs.knowledge.is_whole or is_site_filter(self._filter))

    def _meets_hidden(self, ours: Version) -> bool:
        """Whether an excluded version must be marked as unseen. Row states record what a change has seen."""
        return not self._store.definition.has_row_states and self._is_unsent(ours)

    def _spill_if_large(self) -> Steps[None]:
        pending = self._pending
        if pending.should_spill(self._incoming, self._database.placement):
            yield from self._target.add_dots()
            yield from pending.spill(self._incoming, self._database.disk)
            if isinstance(present := self._present, dict):
                self._present = pending.new_map()
                for items in pieces(present.items()):
                    self._present.update(items)
                    yield len(items)

    def _merge(self, changes: ChangeColumns) -> int:
        incoming, store = self._incoming, self._store
        keys, rows, origins, counters = changes.keys, changes.rows, changes.origins, changes.counters
        present = rows if all(rows) else [row for row in rows if row is not None]
        if set(map(len, present)) - {len(store.definition.columns)}:
            raise ProtocolError(f"received a row with the wrong number of columns for table {store.name}")
        ours = self._ours()
        known = ours.knowledge.bound
        origin = origins[0]
        is_new_run = origins.count(origin) == len(origins) and min(counters) > known.get(origin, 0)
        if self._counting is not None:
            _check_dots(min(*origins, *counters))
            keys = self._merge_counters(self._counting, changes, ours)
            self._count += len(keys)
        elif is_new_run and not self._returns((origin, counters[0]), ours) and self._replaces(changes):
            _check_dots(origin)
            self._target.add_run(changes)
            self._count += len(keys)
        elif self._columns is not None:
            _check_dots(min(*origins, *counters))
            keys = self._merge_columns(self._columns, changes, ours)
            self._count += len(keys)
        else:
            _check_dots(min(*origins, *counters))
            keys = self._merge_each(changes, ours)
        self._target.reserve(keys)
        if keys and self._newest_wins:
            others = [other for other in self._exchanges.incoming_to(store) if other is not incoming]
            if others or ours.knowledge.is_partial:
                seen = self._theirs.knowledge.received
                due_changes.request_newer(incoming, others, self._filter, ours.knowledge, seen, min(counters))
        cost = cost_of(rows)
        self._pending.note_size(incoming, len(rows), cost)
        return cost

    def _overrule(self, changes: Sequence[Change], rule: str) -> int:
        """Apply rule 9, and return the cost."""
        keys, incoming = [change[0] for change in changes], self._incoming
        rows = list(map(self._target.row_of, keys))
        for change, row, mine in zip(changes, rows, incoming.dots_of(keys), strict=True):
            self._log_conflict(Version(change[1] or None, change[2:]), Version(row, (self._database.origin, 0)), rule)
            incoming.settled += not mine or mine[:2] != SETTLED_HERE
        dots = [SETTLED_HERE] * len(keys)
        if self._store.definition.has_row_states:
            for at, (change, mine) in enumerate(zip(changes, self._target.dots_of(keys), strict=True)):
                own, theirs = mine and self._adopted(rows[at], mine), self._adopted(change[1] or None, change[2:])
                if self._counting and not self._rights.may_clear_totals(self._store, self._source):
                    # The site restores what it has cleared itself. The rest may be another voter's delete.
                    theirs = Version(theirs.row, without_foreign_totals(theirs.dot, self._source))
                dots[at] = self._overruling(own, theirs)
                self._log_amounts(change[0], own and own.dot, theirs.dot, PnCounter.of(dots[at]))
        self._target.add(Piece(keys, rows, dots))
        self._target.reserve(keys)
        self._pending.note_size(incoming, len(rows), cost := cost_of(rows))
        return cost

    def _adopted(self, row: Row | None, dot: Dot) -> Version:
        """Return a version, with totals even if it is older than the table's counters."""
        return Version(row, self._states.adopted(dot, row) if self._states else dot)

    def _overruling(self, kept: Version | None, other: Version) -> Dot:
        """Return the pending dot of a version with a row state, or of a missing row, that beats another version."""
        times = self._columns.overruling(kept, other) if self._columns else None
        if self._counting is not None:
            return self._counting.overruling(kept.dot if kept else None, other.dot, times)
        assert times is not None
        return times.in_dot(SETTLED_HERE)

    def _returns(self, dot: Dot, ours: Causality) -> bool:
        """Whether rule 8 applies to an incoming version."""
        return bool(ours.knowledge.evicted) and is_written_on(ours.node_id, dot)

    def _replaces(self, changes: ChangeColumns) -> bool:
        """Whether the source has seen every version that this node has of these rows."""
        if self._target.earlier and any(self._incoming.dots_of(changes.keys)):
            return False
        stored = list(filter(None, own_dots := self._dots.get_many(changes.keys)))
        if self._columns is None:
            # A site's vector also covers rows that it has never seen, so each row needs a check.
            is_doubtful = self._newest_wins or changes.provenances or self._relays_under_policies
            needs_times = bool(stored and self._submission and is_doubtful)
        elif self._submission:  # Its stamps are not verified yet.
            needs_times = bool(stored or changes.provenances)
        else:  # A site's row may have more than its dot tells (rule 7 of column_merge.py).
            pairs = zip(changes.dots(), own_dots, strict=True) if stored and is_site_filter(self._filter) else ()
            needs_times = any(mine and not ColumnTimes.of(dot).includes(ColumnTimes.of(mine)) for dot, mine in pairs)
        return not needs_times and self._theirs.knowledge.holds_all(stored)

    def _merge_each(self, changes: ChangeColumns, ours: Causality) -> Sequence[Key]:
        """Apply the rules row by row. Return the keys that get a new row or dot."""
        theirs = self._theirs
        needs_rows = bool(ours.knowledge.filtered or theirs.knowledge.filtered)
        taken: list[tuple[Key, Row | None, Dot]] = []
        absent: list[Dot] = []
        incomplete = cache(partial(self._keys_with_missing_versions, changes.keys, ours))

        def is_undecidable(key: Key, dot: Dot, mine: Dot) -> bool:
            is_relayed = node_of(dot[0]) != self._source
            return is_relayed or (is_branch(dot) and dot[2:] != mine[2:] and key in incomplete())

        own_dots = self._target.dots_of(changes.keys)
        for key, row, dot, mine in zip(changes.keys, changes.rows, changes.dots(), own_dots, strict=True):
            if mine and mine[:2] == dot[:2]:
                if self._is_reload and not is_identical(row, self._target.row_of(key)):
                    taken.append((key, row, dot))
                continue
            may_be_hidden = mine and self._may_replace_hidden(dot, mine)
            needs_row = mine and (needs_rows or may_be_hidden or is_other_provenance(dot, mine))
            own_row = self._target.row_of(key) if needs_row else None
            if mine is None and self._has_dropped(ours, dot, row):
                absent.append(dot)
            elif mine is None or (theirs.supersedes(dot, row, mine, own_row) and not self._is_later(mine, dot)):
                is_blind = mine and theirs.is_blind_write(dot, mine, own_row)
                if mine is None or not (is_blind or (may_be_hidden and own_row)):
                    taken.append((key, row, dot))
                    self._count += 1
                elif not is_blind and is_undecidable(key, dot, mine):
                    self._take_or_refuse(key, Version(own_row, mine), Version(row, dot), taken)
                else:
                    self._settle(key, Version(row, dot), mine, taken, blind=dot)
            elif not self._is_later(dot, mine) and (
                dot in ours.knowledge.received or ours.supersedes(mine, own_row, dot, row)
            ):
                if ours.is_blind_write(mine, dot, row) and not ours.has_seen(dot, row):
                    self._settle(key, Version(row, dot), mine, taken, blind=mine)
            else:
                self._settle(key, Version(row, dot), mine, taken)
        for at, (key, row, dot) in enumerate(taken):
            if self._returns(dot, ours):
                taken[at] = key, row, (*dot[:2], branch_from(dot))
        return self._take(taken, absent, ours)

    def _may_replace_hidden(self, dot: Dot, mine: Dot) -> bool:
        """Whether a version that a site sends may have been written without seeing this voter's row."""
        if self._submission is None:
            return False
        is_same = dot[2:] == mine[2:]
        if node_of(dot[0]) != self._source:
            descends = len(dot) == 3 and not (is_same or is_other_provenance(dot, mine))
            return self._relays_under_policies and dot[0] != mine[0] and not descends
        if len(dot) == 3 and is_same:
            # A confined site starts a branch when it changes another node's version, so the provenances would differ.
            # It starts none while it is trusted, but it then receives versions without a filter.
            return node_of(mine[0]) != self._source and mine not in self._theirs.knowledge.received
        return is_other_provenance(dot, mine)

    def _keys_with_missing_versions(self, keys: Sequence[Key], ours: Causality) -> Container[Key]:
        """Return the keys of which the submitting site may have fetched a version that this voter has not merged."""
        if lacks_changes(ours.knowledge, self._theirs.knowledge, self._source):
            return set(keys)
        if not self._exchanges.has_other_judges(self._store.name):
            return ()  # No site can have fetched a change that is quarantined here.
        found = self._dots.conflicts.quarantine.search(
            keys, among=lambda group: group.action != "dismissed" and node_of(group.origin) != self._source
        )
        return {one.key for entries in found for one in entries if self._theirs.has_seen(one.dot, one.written)}

    def _take_or_refuse(
        self, key: Key, ours: Version, theirs: Version, taken: list[tuple[Key, Row | None, Dot]]
    ) -> None:
        """Refuse a change that this voter cannot judge, or take it and log the replaced row (rule 14)."""
        if self._waits_for_voters(self._source) and self._exchanges.has_other_judges(self._store.name):
            self._pending.rejections.refuse(self._source, self._store, {key: voter_lags_error(self._store, key)})
        else:
            self._log_conflict(ours, theirs, EVICTED)
            taken.append((key, *theirs))
            self._count += 1

    def _previews(self) -> Preview | None:
        """Return the function with which a submission gets the merged rows. The merge then takes the same results."""
        if (columns := self._columns) is None:
            return None
        joined, ours = self._joined, self._ours()
        joined.clear()

        def preview(key: Key, own: Version, sent: Version) -> Joined:
            return joined.setdefault(
                key, columns.joined(own, sent, self._withholding.merged_of(key, ours), self._theirs)
            )

        return preview

    def _join(self, key: Key, own: Version | None, theirs: Version, ours: Causality) -> Joined:
        """Merge the columns of one key, and log the values that lose."""
        assert self._columns is not None
        if (made := self._joined.pop(key, None)) is None:
            made = self._columns.joined(own, theirs, self._withholding.merged_of(key, ours), self._theirs)
        for loss in made.losses:
            self._incoming.replaced += loss.rule == REINSERT
            self._log_conflict(loss.loser, loss.winner, loss.rule, loss.columns)
        if made.error is not None:
            rejections = self._pending.rejections
            is_of_site = rejections.has_site(origin for _, origin in made.times.stamps)
            rejections.add(self._store, key, made.error, depends=is_of_site)  # The next attempt omits it.
        return made

    def _versions(
        self, changes: ChangeColumns, ours: Causality, absent: list[Dot]
    ) -> Iterator[tuple[Key, Version | None, Version]]:
        """Yield each key with this node's version and the incoming one. Dots that it has dropped go to `absent`."""
        own_dots = self._target.dots_of(changes.keys)
        for key, row, dot, mine in zip(changes.keys, changes.rows, changes.dots(), own_dots, strict=True):
            if mine is None and self._has_dropped(ours, dot, row):
                absent.append(dot)
            else:
                yield key, mine and self._adopted(self._target.row_of(key), mine), self._adopted(row, dot)

    def _merge_columns(self, columns: ColumnMerge, changes: ChangeColumns, ours: Causality) -> Sequence[Key]:
        """Apply rule 10 to a table without counters. Return the keys that get a new row or dot."""
        incoming, taken, absent = self._incoming, [], list[Dot]()
        is_delivered = is_site_filter(self._filter)
        has_unjudged = self._database.dictionary.access.admissions and not self._submission
        for key, own, theirs in self._versions(changes, ours, absent):
            mine, dot = own.dot if own else None, theirs.dot
            was_settled = mine is not None and mine[:2] == SETTLED_HERE
            if own and self._is_repeated_discard(own, theirs):
                continue
            if own and has_unjudged and (winner := self._protected_insert(own, theirs, ours)):
                if winner is own and self._is_unsent(own):
                    continue
                row, new = winner.row, self._overruling(winner, theirs if winner is own else own)
            else:
                made = self._join(key, own, theirs, ours)
                new = SETTLED_HERE if was_settled else columns.new_dot(made, own, theirs, ours, self._theirs)
                if (
                    new == SETTLED_HERE
                    and is_delivered
                    and not (was_settled or has_news(made.times, dot, ours.node_id))
                ):
                    new = dot
                row, new = made.row, made.times.in_dot(new)
            if not own or new != mine or row != own.row:
                incoming.settled += new[:2] == SETTLED_HERE and not was_settled
                taken.append((key, row, new))
        return self._take(taken, absent, ours)

    def _protected_insert(self, own: Version, theirs: Version, ours: Causality) -> Version | None:
        """Apply rule 11 to concurrent versions from different inserts or deletes. A voter has judged all others."""
        if ColumnTimes.of(own.dot).base == ColumnTimes.of(theirs.dot).base:
            return None
        if self._theirs.has_seen(own.dot, own.row) or ours.has_seen(theirs.dot, theirs.row):
            return None
        winner = self._protected(first := by_insert(own), by_insert(theirs))
        return winner and (own if winner is first else theirs)

    def _take(
        self, taken: Sequence[tuple[Key, Row | None, Dot]], absent: Sequence[Dot], ours: Causality
    ) -> Sequence[Key]:
        """Add the results of a piece, and return their keys. `absent` are the dots that this node has dropped."""
        if self._filter is None:
            self._note_evicted(DotSet.of(absent) - ours.knowledge.received)
        if not taken:
            return ()
        self._target.add(piece := Piece(*zip(*taken, strict=True)))
        return piece.keys

    def _merge_counters(self, counting: CounterMerge, changes: ChangeColumns, ours: Causality) -> Sequence[Key]:
        """Apply rule 10. Return the keys that get a new row or dot."""
        incoming, taken, absent, due = self._incoming, [], list[Dot](), list[Dot]()
        follows_hub = is_site_filter(self._filter) and not self._rights.may_clear_totals(self._store, ours.node_id)
        is_lagging = cache(partial(self._voter_lags, ours))
        for key, own, theirs in self._versions(changes, ours, absent):
            mine, dot = own.dot if own else None, theirs.dot
            if own and follows_hub and (restored := as_on_hub(own, dot, ours.node_id)) != own:
                if self._is_reload or not is_lagging():
                    own = restored
                else:  # Another voter may have cleared those totals.
                    due.append(dot)
            if own and counting.are_unrelated(own.dot, dot):
                if self._submission and theirs.row and has_seen_removal(self._theirs, own) and is_lagging():
                    self._pending.rejections.refuse(
                        self._source, self._store, {key: voter_lags_error(self._store, key)}
                    )
                    continue
                if is_site_filter(self._filter) and own.row and has_seen_removal(ours, theirs) and is_lagging():
                    continue  # The row comes again when the hub has merged the site's insert.
                authored = by_author(own)
                if (winner := self._protected(authored, by_author(theirs))) is not None:
                    incoming.settled += own.dot[:2] != SETTLED_HERE
                    overruling = self._overruling(winner, theirs if winner is authored else own)
                    taken.append((key, self._summed(counting, key, winner.row, PnCounter.of(overruling)), overruling))
                    continue
                own = None if self._may_miss_delete(own.dot) else own
            columns = self._join(key, own, theirs, ours) if self._columns else None
            if own is None:
                made = counting.taken(theirs, columns)
            elif joined := counting.merged(own, theirs, ours, self._theirs, columns):
                made = joined
            else:
                self._report(key, own.dot, dot, is_blind_write=False)
                continue
            if self._submission:
                made = submitted(made, mine, theirs.row, self._source)
            elif mine and is_site_filter(self._filter):
                made = delivered(made, mine, dot, ours.node_id)
            was_settled = mine is not None and mine[:2] == SETTLED_HERE
            if (new := (*(SETTLED_HERE if was_settled else made.dot)[:2], made.pn_counter.to_bytes())) != mine:
                incoming.settled += made.dot == SETTLED_HERE and not was_settled
                incoming.size += len(new[2])
                self._log_amounts(key, own.dot if own else mine, dot, made.pn_counter)
                taken.append((key, self._summed(counting, key, made.row, made.pn_counter), new))
        if due and self._filter:
            incoming.gained |= Knowledge(due={self._filter: DotSet.of(due)})
        return self._take(taken, absent, ours)

    def _summed(self, counting: CounterMerge, key: Key, row: Row | None, pn_counter: PnCounter) -> Row | None:
        """Return a row with the values of its totals. An overflow rejects the key, and the next attempt omits it."""
        try:
            return row and counting.counters.with_values(row, pn_counter)
        except DataError as error:
            error.detail = f"The changes of {constraints.key_text(self._store, key)} add up to that value."
            is_of_site = self._pending.rejections.has_site(origin for origin, _ in pn_counter.totals)
            self._pending.rejections.add(self._store, key, error, depends=is_of_site)
            return row

    def _voter_lags(self, ours: Causality) -> bool:
        """Whether the voter of an exchange with a confined site lags (counter_merge.py)."""
        voter, site = (ours, self._theirs) if self._submission else (self._theirs, ours)
        return self._waits_for_voters(site.node_id) and lacks_changes(voter.knowledge, site.knowledge, site.node_id)

    def _waits_for_voters(self, site: int) -> bool:
        """Whether a change can be postponed until the voters have exchanged. A relay can send the missing versions."""
        admission = self._rights.admission(site)
        return not (self._pending.rejections.is_retry or admission is None or admission.relays)

    def _may_miss_delete(self, mine: Dot) -> bool:
        """Whether the source may have deleted this version, and has removed the tombstone."""
        return self._present is not None and mine in self._theirs.knowledge.held

    def _settle(
        self,
        key: Key,
        theirs: Version,
        mine: Dot,
        taken: list[tuple[Key, Row | None, Dot]],
        blind: Dot | None = None,
    ) -> None:
        """Add the resolution of a conflict to `taken`, or report it. `blind` is one of the two dots, for rule 7."""
        incoming = self._incoming
        ours, aliases = self._target.version_of(key, mine), self._target.aliases_of(key, mine)
        is_unsent = self._is_unsent(ours)
        if self._is_repeated_discard(ours, theirs):
            return
        if (winner := self._protected(ours, theirs)) is not None:
            if is_unsent and winner is ours:
                return
            incoming.settled += mine != SETTLED_HERE
            incoming.needs_timestamps = True
            taken.append((key, winner.row, SETTLED_HERE))
            return
        is_delivered = is_site_filter(self._filter) and mine != SETTLED_HERE and not self._newest_wins
        if is_delivered and node_of(mine[0]) != node_of(self._database.origin):
            incoming.gained |= Knowledge(due={self._filter or "": DotSet.of([mine])})  # It may be the later one.
            taken.append((key, *theirs))
            self._count += 1
            return
        continued = [alias for alias in aliases if self._theirs.continues(theirs.dot, alias)]
        is_successor = any(ours.row is None or not is_other_provenance(theirs.dot, alias) for alias in continued)
        later, earlier = (ours, theirs) if blind == mine else (theirs, ours)
        is_replaced = not (self._is_strict or is_successor) and bool(blind or continued)
        if is_replaced:
            winner, loser, keeps_dot = Resolution(later, earlier, keeps_dot=False)
            self._log_replaced(earlier, later)
        elif resolution := self._resolver.resolve(ours, theirs, is_successor):
            winner, loser, keeps_dot = resolution
            if loser is not None:
                self._log_conflict(loser, winner)
            elif not (is_successor or theirs.dot in aliases) and are_separate_writes(ours, theirs):
                self._log_conflict(theirs, ours, MERGE)
        else:
            self._report(key, mine, theirs.dot, is_blind_write=bool(blind or continued))
            return
        if (blind and winner is later) or (is_delivered and winner is theirs) or (is_unsent and loser is theirs):
            if winner is theirs:
                taken.append((key, *theirs))
                self._count += 1
            elif is_unsent and theirs.row and len(mine) == 3:  # The hub must see that its row was not hidden.
                taken.append((key, ours.row, (*mine[:2], branch_from(theirs.dot))))
            return
        if loser is None or is_replaced:
            incoming.needs_timestamps = True
        names = [mine, *aliases] if is_identical(winner.row, ours.row) else []
        self._count += not names
        names += [theirs.dot] if loser is not theirs else []
        is_missed = winner is not theirs and not self._newest_wins and self._theirs.may_skip(mine)
        dot = SETTLED_HERE if not keeps_dot or mine == SETTLED_HERE or is_missed else winner.dot
        if not self._newest_wins:  # what an operator keeps is a change of this node
            incoming.conflicts.aliases.set(key, dot, () if loser and self._keep and not is_replaced else names)
        if dot == SETTLED_HERE:
            if theirs.row is None and winner.row is not None:  # the size of the shipment does not tell of this row
                incoming.size += cost_of([winner.row]) * BYTES_PER_ROW
            incoming.settled += mine != SETTLED_HERE
            taken.append((key, winner.row, SETTLED_HERE))
        elif winner is theirs:
            taken.append((key, *theirs))

    def _is_repeated_discard(self, ours: Version, theirs: Version) -> bool:
        """Whether this site's unsent row has beaten that tombstone before. The hub repeats it for each listed key."""
        if theirs.row is not None or not self._is_unsent(ours):
            return False
        forbids = self._rights.forbids(self._store, self._keep, theirs, ours)
        return forbids and self._ours().has_seen(theirs.dot, ours.row)

    def _is_unsent(self, ours: Version) -> bool:
        """Whether a version is a change of this confined site that the source has not received."""
        here = node_of(self._database.origin)
        # A merge of columns gives the site's change the dot of a resolution.
        is_own = node_of(ours.dot[0]) == here if self._columns else is_written_on(here, ours.dot)
        return is_own and is_site_filter(self._filter) and ours.dot not in self._theirs.knowledge.received

    def _report(self, key: Key, mine: Dot, theirs: Dot, *, is_blind_write: bool) -> None:
        """Abort the exchange for a conflict, or apply rule 12."""
        rejections = self._pending.rejections
        sets_aside = not self._submission and rejections.is_by_site(self._store, mine, theirs)
        conflicts = Conflicts(self._conflicts.node_id) if sets_aside else self._conflicts
        conflicts.add(self._store, key, self._source, mine[:2], theirs, is_blind_write=is_blind_write)
        if sets_aside:
            rejections.refuse(self._source, self._store, {key: conflicts.to_error()}, depends=True)

    def _protected(self, ours: Version, theirs: Version) -> Version | None:
        """Return the one of two concurrent versions that wins by rule 11, and log the other."""
        forbids = partial(self._rights.forbids, self._store, self._keep)
        if (is_ours := forbids(theirs, ours)) == forbids(ours, theirs):
            if not (is_ours and (self._newest_wins or self._columns)) or node_of(ours.dot[0]) == node_of(theirs.dot[0]):
                return None
            is_ours = (ours.dot[1], ours.dot[0]) < (theirs.dot[1], theirs.dot[0])  # as if both had reached one voter
        winner, loser = (ours, theirs) if is_ours else (theirs, ours)
        self._log_conflict(loser, winner, POLICY)
        return winner

    def _is_later(self, dot: Dot, other: Dot) -> bool:
        """Whether time proves that `other` does not supersede `dot`, whatever a partial replica has heard of."""
        return self._newest_wins and SETTLED_HERE not in (dot, other) and is_timestamp(dot[1]) and dot[1] >= other[1]

    def _log_conflict(
        self, loser: Version, winner: Version, rule: str | None = None, columns: Sequence[int] = ()
    ) -> None:
        entry = self._resolver.describe(loser, winner, self._database.clock_us(), rule, columns)
        self._incoming.conflicts.add(entry, keeps_displaced=True)
        if loser.row is None and winner.row and self._store.key_of:
            note_overruled(self._database, self._incoming, self._store.key_of(winner.row), loser.dot)

    def _log_amounts(self, key: Key, mine: Dot | None, theirs: Dot, result: PnCounter) -> None:
        """The deleting node thus lists each dropped amount once, whichever node has dropped it."""
        if self._counting and mine and any(total.cleared_at for total in result.totals.values()):
            row = row_of_key(self._store.definition, key)
            if amounts := self._counting.counters.dropped(row, PnCounter.of(mine), result):
                self._log_conflict(Version(amounts, theirs), Version(None, mine), AMOUNT)

    def _log_ignored(self, changes: Sequence[Change]) -> None:
        """The entries name the site as their node, because nothing proves the origin that it claims."""
        for key, row, *_ in changes:
            if not is_identical(row, kept := self._target.row_of(key)):
                here = self._database.origin, 0
                self._log_conflict(Version(row, (self._source, 0)), Version(kept, here), IGNORED)

    def _log_replaced(self, row: Version, blind: Version) -> None:
        self._incoming.replaced += 1
        self._log_conflict(row, blind, EVICTED if is_branch(blind.dot) else REINSERT)

    def _remove_absent(self, present: ScratchMap) -> Steps[None]:
        """Delete the rows that the source has seen and that its complete shipment lacks.

        The source may also lack a row because it has quarantined the row's next version. Such a row is absent here until
        that version arrives. A reload avoids this, unless it is the last chance to learn of a delete.
        """
        held = self._theirs.knowledge.held
        if self._is_reload and self._theirs.knowledge.gaps and not self._misses_deletes:
            return
        for keys in pieces(self._target.all_keys()):
            absent = [key for key in keys if key not in present]
            gone = {
                key: dot for key, dot in zip(absent, self._target.dots_of(absent), strict=True) if dot and dot in held
            }
            if (text := self._filter) is not None:
                gone = {key: dot for key, dot in gone.items() if self._theirs.matches(text, self._target.row_of(key))}
            self._remove(gone)
            yield len(keys)
            yield from self._spill_if_large()

    def _remove(self, gone: Mapping[Key, Dot]) -> None:
        """Remove rows without leaving tombstones."""
        removed = self._target.remove(gone)
        if gone and self._filter is not None:
            self._count += removed
            self._note_evicted(DotSet.of(gone.values()) & self._dots.knowledge.received)

    def _note_evicted(self, dots: DotSet) -> None:
        """These changes count as received, but a filter has removed their rows. This node cannot pass them on."""
        if dots:
            self._incoming.gained |= Knowledge(evicted=dots.bound)


def _lacks_evicted(theirs: Knowledge, dots: Dots) -> bool:
    """Whether a source may lack a change that this node has evicted. A quarantined change counts as lacking."""
    ours = dots.knowledge
    lacking = theirs.gaps & ours.offered & DotSet.up_to(ours.evicted)
    return not covers_all(theirs.bound, ours.evicted) or not shipments.stores_all(dots, lacking)


def _check_dots(least: int) -> None:
    if least < 0:
        raise ProtocolError("received a change with a negative origin or counter")
