"""Keeps rejected rows out of an exchange (R10 h in docs/internals/consensus.md).

If the checks of an exchange reject keys, it is merged again without their changes. That can reject the rows that depend
on them (:mod:`.dependents`), and the deletes of their commits (:mod:`.waiting_deletes`). The last attempt passes all
checks, as any other exchange does.

The dots of the entries are gaps in the table's knowledge. Too many gaps are joined, so they also cover changes that the
node has received. The knowledge therefore keeps the *judged* dots: each of those without an entry is received. Such a
change is not merged again, and its gap closes when the entries around it are gone.

All functions and steps need the commit lock.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, cached_property
from typing import TYPE_CHECKING

from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.dependents import causes_of
from exdbsql.engine.distributed.pieces import cost_of, pieces
from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.distributed.rejections import Cause, Reason
from exdbsql.engine.distributed.resolution import column_names, row_of_key
from exdbsql.engine.distributed.waiting_deletes import waiting_among
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.quarantine import SMALL_ROWS, Quarantine
from exdbsql.engine.mvcc.dots.quarantine_blocks import QuarantinedChange
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet, Edges
from exdbsql.schema.distribution.knowledge import MAX_RANGES, UNLISTED, Knowledge, is_site_filter
from exdbsql.schema.distribution.shipment import EXCLUDED, Change, ScratchMap, TableShipment
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import pack, unpack_tuples

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


class Recording:
    """The pieces of one source, which a further attempt can read again. They spill when the exchange does."""

    def __init__(self, pieces: Iterable[TableShipment], pending: PreparedExchange) -> None:
        self._unread, self._pending = iter(pieces), pending
        self._read: list[tuple[TableShipment, ScratchMap]] = []

    def __iter__(self) -> Iterator[TableShipment]:
        for number, (empty, kept) in enumerate(self._read):
            yield replace(empty, changes=unpack_tuples(kept.get(number, b"")))
        kept = {}
        for number, piece in enumerate(self._unread):
            kept = self._pending.new_map() if isinstance(kept, dict) else kept
            kept.update([(number, pack(list(piece.changes)))])
            self._read.append((replace(piece, changes=()), kept))
            yield piece


@lazy_dataclass(frozen=True)
class _WithoutUnmerged(Causality):
    unmerged: Collection[Dot]

    def has_seen(self, dot: Dot, row: Row | None) -> bool:
        return dot[:2] not in self.unmerged and Causality.has_seen(self, dot, row)


class Withholding:
    """Takes the changes of rejected keys out of one source's shipment of one table."""

    def __init__(
        self, database: EngineState, pending: PreparedExchange, incoming: Incoming, dots: Dots, source: int
    ) -> None:
        self._database, self._pending, self._incoming, self._dots = database, pending, incoming, dots
        self._source, self._is_confined = source, source in database.dictionary.access.admissions
        store, rejections = incoming.store, pending.rejections
        self._refused = rejections.refused.get((source, store), {})
        self._earlier = rejections.earlier.get(store, {})
        self._differences = incoming.conflicts.quarantine
        self._differences.is_packed = True
        self._unmerged = defaultdict[Key, set[Dot]](set)  # of the entries for the present piece

    def merged_of(self, key: Key, ours: Causality) -> Causality:
        """Return this node's knowledge without the changes of a key that only its entries have."""
        if key not in self._unmerged:
            return ours
        return _WithoutUnmerged(ours.node_id, ours.knowledge, ours.compile_filter, self._unmerged[key])

    def remaining(
        self, changes: Sequence[Change], theirs: Causality, row_filter: str | None
    ) -> Steps[Sequence[Change]]:
        """Return the changes of a piece that are to be merged."""
        stored, known = self._dots.conflicts.quarantine, self._dots.knowledge
        self._unmerged.clear()
        if waiting := waiting_among(self._pending, self._incoming, self._source, changes):
            self._refuse(waiting)
        is_rejecting = bool(self._refused or self._earlier)
        if not (changes and (is_rejecting or stored or known.judged)):
            return changes
        by_key, by_dot = defaultdict[Key, list[QuarantinedChange]](list), dict[Dot, QuarantinedChange]()
        origins = {one[2] for one in changes}
        keys, dots = (one[0] for one in changes), (one[2:] for one in changes)
        for found in stored.search(keys, dots, lambda group: self._may_clear(group.sender) or group.origin in origins):
            for one in found:
                by_key[one.key].append(by_dot.setdefault(one.dot[:2], one))
                if self._incoming.store.definition.merges_columns:
                    self._unmerged[one.key].update((one.dot[:2], *one.unmerged))
            yield len(found)
        # A confined site can get a row again that the policies had hidden.
        received = NO_DOTS if is_site_filter(row_filter) else known.under(row_filter)
        understated, merged, rejected = known.judged - known.received, [], []
        for change in changes:
            key, dot = change[0], change[2:]
            former = by_dot.get(dot[:2])
            if former is None and dot in understated:
                continue
            is_rejected = is_rejecting and (key in self._refused or key in self._earlier)
            for one in by_key.get(key, ()):
                is_later = one is not former and theirs.replaces(dot, change[1] or None, one.dot, one.written)
                if is_later and self._may_clear(one.sender):
                    self._remove(one, is_relief=not is_rejected)
            if not is_rejected:
                merged.append(change)
                if former and row_filter in (None, former.row_filter) and self._may_clear(former.sender):
                    self._remove(former, is_relief=True)
            elif dot not in received and dot[1] not in self._incoming.aside.withheld.get(dot[0], ()):
                rejected.append((change, former))
        if rejected:
            self._withhold(rejected, theirs, row_filter)
            yield len(rejected)
        return merged

    def _refuse(self, reasons: Mapping[Key, Reason]) -> None:
        rejections = self._pending.rejections
        self._refused = rejections.refused.setdefault((self._source, self._incoming.store), {})
        for key, reason in reasons.items():
            rejections.note(self._refused, key, reason)

    def _may_clear(self, sender: int) -> bool:
        """Whether the source can clear the entries of a sender."""
        return sender == self._source or not self._is_confined

    def _remove(self, entry: QuarantinedChange, *, is_relief: bool) -> None:
        aside = self._incoming.aside
        if entry.dot[1] not in aside.withheld.get(entry.dot[0], ()):
            self._differences.remove(entry.dot)
            if is_relief:
                aside.cleared_senders.add(entry.sender)
                if not entry.cause and len(aside.cleared) < SMALL_ROWS:
                    aside.cleared.add(Cause.of(self._incoming.store, entry.key, "").row)

    def _withhold(
        self, rejected: Sequence[tuple[Change, QuarantinedChange | None]], theirs: Causality, row_filter: str | None
    ) -> None:
        """Add the entries that are new or have changed. The others need not be logged again."""
        incoming, entries = self._incoming, []
        rows = {one[0]: one[1] for one, _ in rejected if one[1] and not self._reasons_with(one[0])[one[0]].cause}
        for key, cause in causes_of(self._pending, self._database.links, incoming.store, rows).items():
            self._reasons_with(key)[key] = self._reasons_with(key)[key]._replace(cause=cause)
        for change, former in rejected:
            incoming.aside.withheld.setdefault(change[2], set()).add(change[3])
            self._differences.restore(change[2:])
            if former and former.action == "dismissed":
                continue
            entry = self._entry(change, theirs, row_filter, former)
            entries += [entry] * (entry != former)
            incoming.aside.has_news |= not former or (former.reason, former.cause) != (entry.reason, entry.cause)
            incoming.quarantined += 1
            if entry.cause:
                incoming.aside.causes[entry.cause] += 1
        self._pending.cost += cost_of([one.row for one in entries])  # Many entries are logged in pieces.
        self._differences.add(entries)
        if row_filter is not None and is_site_filter(row_filter):
            incoming.aside.filters.add(row_filter)
        rejections = self._pending.rejections
        if entries and rejections.quotas and not rejections.is_retry:  # `check_quotas` would come too late for memory.
            for message in rejections.quotas.exceeded(self._source, [Quarantine().after(self._differences)]):
                raise rejections.overflow(message)

    def _reasons_with(self, key: Key) -> dict[Key, Reason]:
        return self._refused if key in self._refused else self._earlier

    def _entry(
        self, change: Change, theirs: Causality, row_filter: str | None, former: QuarantinedChange | None
    ) -> QuarantinedChange:
        store, key, row, dot = self._incoming.store, change[0], change[1], change[2:]
        reason = self._reasons_with(key)[key]
        cause = reason.cause.row if reason.cause else ""
        if former and (self._pending.rejections.is_retry or (row_filter is not None and former.row_filter is None)):
            return former._replace(sqlstate=reason.sqlstate, reason=reason.text, cause=cause)
        mine, table = self._dots.get(key), store.definition
        own_row = mine and store.newest(key)
        return QuarantinedChange(
            former.time_us if former else self._database.clock_us(),
            theirs.node_id,
            "delete" if row is None else "exclude" if row is EXCLUDED else "write",
            key,
            row or own_row or (row_of_key(table, key) if table.key_positions else None),
            dot,
            mine if mine and theirs.replaces(dot, row or None, mine, own_row) else None,
            row_filter,
            self._layout,
            reason.sqlstate,
            reason.text,
            *self._columns,
            cause,
            self._unmerged_in(key, dot),
        )

    def _unmerged_in(self, key: Key, dot: Dot) -> tuple[Dot, ...]:
        if len(dot) == 2 or not self._incoming.store.definition.merges_columns:
            return ()
        known, former = self._dots.knowledge, self._unmerged.get(key, ())
        earlier = {(origin, time) for time, origin in ColumnTimes.of(dot).stamps} - {dot[:2]}
        return tuple(
            sorted(one for one in earlier if one in former or not (one in known.offered or one in known.judged))
        )

    @cached_property
    def _layout(self) -> str:
        return layout_of(self._database, self._incoming.store)

    @cached_property
    def _columns(self) -> tuple[Sequence[str], Sequence[str], Sequence[str]]:
        return column_names(self._incoming.store.definition)


def layout_of(database: EngineState, store: StoredTable) -> str:
    """Unlike the form of a shipment, it outlasts renames and dropped constraints."""
    return f"{database.dictionary.layouts.of(store.definition).revisions[-1]} {store.definition.key_positions}"


def leave_gaps(incoming: Incoming) -> Steps[None]:
    """After all sources, remove the entries that they no longer have, and keep the others from counting as received."""
    differences, aside, dots = incoming.conflicts.quarantine, incoming.aside, incoming.store.distributed
    if dots is None:
        return
    stored, judged = dots.conflicts.quarantine, dots.knowledge.judged
    if not (aside.withheld or differences or stored.dots.of_origins(incoming.gained.bound)):
        return
    final = incoming.final_knowledge()
    shipped = cache(lambda text: (final.under(text) - aside.parked) | aside.retracted)
    for block in stored.blocks:
        sender, origin, row_filter, _ = block.group
        if covered := block.counters_in(shipped(row_filter)):
            if gone := set(covered).difference(aside.withheld.get(origin, ()), differences.removed.get(origin, ())):
                differences.removed[origin] |= gone
                aside.cleared_senders.add(sender)
            yield len(covered)
    withheld = NO_DOTS
    for origin, counters in aside.withheld.items():
        withheld |= DotSet({origin: (yield from _last_edges(sorted(counters)))}).widened(MAX_RANGES)
    left = stored.after(differences)
    yield len(left.blocks)
    gained = incoming.gained
    if differences.is_packed:
        judged |= (final.received | gained.received).of_origins(left.dots.edges.keys() | judged.edges.keys())
    if withheld := withheld | (left.dots & aside.parked):
        gained = gained.without(withheld)
    if judged:
        everything = DotSet.up_to(judged.bound)
        healed = Knowledge(judged.bound, everything - (judged - left.dots), judged=judged)
        gained = replace(gained | healed, bookmarks=gained.bookmarks, judged=judged)
    for text in aside.filters:
        gained |= Knowledge(due={text: withheld})
    incoming.gained = gained
    incoming.repeated = {  # The site keeps its former bookmarks, so the voters forget what it has listed.
        text: repeated - withheld
        for text, repeated in incoming.repeated.items()
        if not (withheld and text.startswith(UNLISTED))
    }


def _last_edges(counters: Sequence[int]) -> Steps[Edges]:
    """Return ranges that include all of the ascending counters. The last `MAX_RANGES` are exact."""
    edges = set[int]()
    for some in pieces(reversed(counters)):
        if len(edges) > 2 * MAX_RANGES:
            return tuple(sorted(edges ^ {counters[0] - 1, some[0]}))
        edges ^= DotSet.edges_of(some)
        yield len(some)
    return tuple(sorted(edges))


def check_quotas(database: EngineState, pending: PreparedExchange, everyone: Iterable[PreparedExchange]) -> None:
    """Raise OperationalError if the new entries of an exchange exceed a quota. `everyone` has the pending exchanges."""
    rejections = pending.rejections
    senders = {block.group.sender for one in pending.live() for block in one.conflicts.quarantine.blocks}
    if not senders or rejections.is_retry or rejections.quotas is None:
        return
    tables = {store: dots.conflicts.quarantine for store in database.stores() if (dots := store.distributed)}
    tables |= {one.store: tables[one.store].after(one.conflicts.quarantine) for one in pending.live()}
    others = [one for other in everyone if other is not pending for one in other.live()]
    quarantines = [*tables.values(), *(Quarantine().after(one.conflicts.quarantine) for one in others)]
    for sender in senders:
        for message in rejections.quotas.exceeded(sender, quarantines):
            raise rejections.overflow(message)
