"""Judges the changes that a confined site sends.

1. Only the site's own origins count, in its changes and in the knowledge that the hub gains. What it claims to have seen
   of other origins decides only about rows that it may change anyway.
2. No dot names two rows, and no timestamp is far ahead of the hub's clock.
3. A change is an INSERT, UPDATE or DELETE of the hub's row, under the grants and policies of the site's role. It is
   judged before the merge, so a refused change can neither win nor lose a conflict.
4. WITH CHECK sees the incoming rows of other tables, such as a new parent. It then runs after the merge.
5. A subquery may scan a table, so it runs without the commit lock, unless the hub's row has changed meanwhile.
6. Under "newest_column", USING tests the hub's row, and WITH CHECK and the constraints the merged one. A role with
   UPDATE on some columns may change only their values and times.
7. Without DELETE, a new row must not clear the counter totals of other nodes. Under "newest_column", it is an UPDATE.
8. A change of this very node that it lacks was lost, as in a restore. The site could forge it, so it is only listed.
   The changes of other nodes may merely be late.

The hub also tests what a trusted sender has already tested: the types of values, the keys, and the constraints on
single rows.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from itertools import compress, groupby, takewhile
from operator import is_, itemgetter, lt, not_
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.distributed.column_merge import Joined
from exdbsql.engine.distributed.counter_merge import with_joined_totals, with_own_totals
from exdbsql.engine.distributed.merge_target import MergeTarget
from exdbsql.engine.distributed.pieces import piece_rows
from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.distributed.resolution import Version, row_of_key
from exdbsql.engine.distributed.sites.rights import Right, SiteRights, is_row_error
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes, check_times
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter, is_plain
from exdbsql.engine.mvcc.dots.row_states import differ
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers_all
from exdbsql.engine.mvcc.tables.commit_dots import row_states_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.txn.integrity.constraints import key_text, partition_violation, pending_conflict
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet
from exdbsql.schema.distribution.hybrid_clock import FIRST_TIMESTAMP, latest_plausible
from exdbsql.schema.distribution.knowledge import Knowledge, is_site_filter, site_filter
from exdbsql.schema.distribution.shipment import (
    EXCLUDED,
    MAX_PIECE_BYTES,
    Change,
    ChangeColumns,
    ScratchMap,
    TableShipment,
    columns_of,
)
from exdbsql.schema.errors import (
    ConflictError,
    DataError,
    Error,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    ProtocolError,
)
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.sqlstate import DATETIME_FIELD_OVERFLOW, PROGRAM_LIMIT_EXCEEDED
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import is_identical, pack, unpack_tuples
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

MAX_ORIGINS: Final = 10_000
"""The origins of one site in one table. Each start of the site adds up to two, and every vector keeps them."""

_ROW_IDS: Final = range(1 << 102)

type Preview = Callable[[Key, Version, Version], Joined]
"""Merges the columns of the hub's version and the site's."""


class Submission:
    """One site's shipment of one table. All methods but `test_ahead` and `check_postponed` need the commit lock."""

    def __init__(
        self,
        database: EngineState,
        rights: SiteRights,
        site: Admission,
        pending: PreparedExchange,
        store: StoredTable,
        dots: Dots,
    ) -> None:
        self._rights, self._site, self._pending, self._store, self._dots = rights, site, pending, store, dots
        self._dictionary, self._node = database.dictionary, node_of(database.origin)
        self._states = row_states_of(store, database.dictionary, database.origin)
        self._replacing: set[Key] = set()  # the keys of the present piece that break rule 7
        others = (counter for origin, counter in dots.vector.items() if node_of(origin) != site.node_id)
        now, highest = database.clock_us(), max(others, default=0)
        self._latest, self._present = latest_plausible(now, highest), max(now, highest, FIRST_TIMESTAMP)
        self._claimed: Knowledge | None = None
        self._last: dict[int, int] = {}  # by origin, the last counter so far
        self._postponed: list[tuple[Right, ScratchMap]] = []
        self._untested: list[tuple[Right, dict[Key, Row]]] = []
        self._tested: dict[Right, tuple[dict[Key, Row], dict[Key, Error]]] = {}

    def _is_own(self, origin: int) -> bool:
        """Whether the site may introduce changes of an origin."""
        return 0 <= origin < 1 << 63 and (self._site.relays or node_of(origin) == self._site.node_id)

    def limited(self, gain: Knowledge) -> Knowledge:
        """Return the part of a gain that rules 1 and 2 allow."""
        bound = {one: min(at, self._latest) for one, at in gain.bound.items() if at > 0 and self._is_own(one)}
        node, marks = self._site.node_id, {}
        if (mark := gain.bookmarks.get(node)) and type(mark.epoch) is bytes:
            marks[node] = mark._replace(vector={one: min(at, mark.vector.get(one, 0)) for one, at in bound.items()})
        return Knowledge(bound, gain.gaps & DotSet.up_to(bound), bookmarks=marks)

    def screened(self, piece: TableShipment, pending: Sequence[Incoming]) -> TableShipment:
        """Return a piece with only the site's own new changes. `pending` has all unfinished exchanges of the table."""
        if piece.row_filter is not None:
            raise NotSupportedError("a row filter cannot select the rows that a confined site sends")
        if self._pending.rejections.is_retry:  # Each piece has its own knowledge and order.
            self._claimed, self._last = None, {}
        if self._claimed is None:
            self._claimed = self._accepted(Knowledge.of(piece.vector))
        changes, known = columns_of(piece.changes), self._dots.knowledge
        own = set(filter(self._is_own, set(changes.origins)))
        changes = changes.only(list(map(own.__contains__, changes.origins)))
        if changes and min(changes.counters) <= max(known.bound.get(origin, 0) for origin in own):
            received = known.under(None)
            changes = changes.only([dot not in received for dot in changes.dots()])
        if changes:
            changes = replace(changes, keys=_checked_keys(self._store, changes.keys, changes.rows))
            self._check_dots(changes, self._claimed, pending)
            self._check_times(changes)
            if self._store.definition.counters:
                changes = columns_of(self._with_own_totals(changes))
        return replace(piece, vector=self._claimed, changes=changes)

    def lost_changes(self, piece: TableShipment, log: ConflictLog) -> Sequence[Change]:
        """Return the changes of rule 8 that are not listed yet, after `screened`. `log` is that of the exchange."""
        assert self._claimed is not None
        known, site = self._dots.knowledge, self._site.node_id
        claimed = {one: at for one, at in self._claimed.bound.items() if node_of(one) == self._node}
        if self._site.relays or self._pending.rejections.is_retry or DotSet.up_to(claimed) <= known.received:
            return ()
        log.ignored[site] = claimed
        new = DotSet.up_to(claimed) - known.received - DotSet.up_to(self._dots.conflicts.ignored.get(site, {}))
        changes = columns_of(piece.changes)
        changes = changes.only([one[1] is not EXCLUDED and one[2:] in new for one in changes])
        return changes and replace(changes, keys=_checked_keys(self._store, changes.keys, changes.rows))

    @property
    def voter_lags(self) -> bool:
        """Whether the site may have changes of other nodes that this voter lacks.

        It may while the voter has gaps: the versions that a quarantined change replaces count as received.
        """
        assert self._claimed is not None
        known = self._dots.knowledge
        return bool(known.gaps) or lacks_changes(known, self._claimed, self._site.node_id)

    def _accepted(self, claimed: Knowledge) -> Knowledge:
        site, bound = self._site.node_id, claimed.bound
        limits = {one: self._latest for one, at in bound.items() if at > self._latest and self._is_own(one)}
        if limits:  # `limited` would otherwise move the hub's clock by the whole tolerance.
            self._latest = self._present
        own = {origin: self._latest for origin in (*claimed.bound, *self._dots.vector) if self._is_own(origin)}
        if len(own) > MAX_ORIGINS and not self._site.relays:
            raise OperationalError(
                f"node {self._site.node_id} has changed table {self._store.name} under more than {MAX_ORIGINS} origins",
                sqlstate=PROGRAM_LIMIT_EXCEEDED,
                hint="Replace the site with one that has a new node ID.",
            )
        if not self._pending.rejections.is_retry:
            self._rights.clocks.note(self._store, site, {one: at for one, at in limits.items() if node_of(one) == site})
        filtered = {text if is_site_filter(text) else site_filter(text): one for text, one in claimed.filtered.items()}
        return replace(
            claimed, filtered=filtered, due={text: due & DotSet.up_to(own) for text, due in claimed.due.items()}
        )

    def _check_dots(self, changes: ChangeColumns, claimed: Knowledge, pending: Sequence[Incoming]) -> None:
        """A sender ships each origin's dots in ascending order, so a repeated one is found without a set of all."""
        mine = self._pending.incoming[self._store]
        end = 0
        for origin, run in groupby(changes.origins):
            part = slice(end, end := end + len(list(run)))
            counters, keys = changes.counters[part], changes.keys[part]
            edges = (self._last.get(origin, 0), *counters, claimed.bound.get(origin, 0) + 1)
            self._last[origin] = counters[-1]
            if not all(map(lt, edges, edges[1:])) or self._names_other_rows(origin, counters, keys):
                raise ProtocolError(f"received a repeated or unannounced dot for table {self._store.name}")
            if any(
                one is not mine and one.gained.bound.get(origin, 0) >= counters[0] > self._dots.vector.get(origin, 0)
                for one in pending
            ):
                raise pending_conflict(self._store, "a row")

    def _check_times(self, changes: ChangeColumns) -> None:
        """No stamp may be later than its dot, or the hub's next change of that column would lose against it."""
        check_times(self._store.definition, changes.provenances)
        least = self._latest if self._site.relays else FIRST_TIMESTAMP
        for dot in changes.dots() if changes.provenances else ():
            if len(dot) == 3 and type(dot[2]) is bytes and (is_plain(dot) or PnCounter.of(dot).times):
                times = ColumnTimes.of(dot)
                if dot[1] < times.newest[0] > least or times.reinserted > times.base[0]:
                    raise ProtocolError(f"received a column time that is later than its change in {self._store.name}")

    def _names_other_rows(self, origin: int, counters: Sequence[int], keys: Sequence[Key]) -> bool:
        block: Mapping[int, Key] = {}
        end = 0  # of that block
        for at, key in zip(takewhile(self._dots.vector.get(origin, 0).__ge__, counters), keys, strict=False):
            if at > end:
                _, block = next(self._dots.storage.blocks_between({origin: at - 1}, {origin: at}), (origin, {}))
                end = max(block, default=at)
            if block.get(at, key) != key:
                return True
        return False

    def look_ahead(self, some: Sequence[Change], target: MergeTarget) -> Steps[None]:
        """Apply rule 5. Collect the hub's rows for `test_ahead`, which runs between two steps."""
        changes = columns_of(some)
        self._tested.clear()
        for command, deletes in (("UPDATE", False), ("DELETE", True)):
            with suppress(NotSupportedError, ProgrammingError):  # An unusable policy counts only if a change needs it.
                if (right := self._rights.of(self._site, self._store, command)).inputs:
                    keys = compress(changes.keys, ((row is None) == deletes for row in changes.rows))
                    if rows := {key: row for key in keys if (row := target.row_of(key))}:
                        self._untested.append((right, rows))
        if self._untested:
            yield piece_rows()

    def test_ahead(self) -> None:
        """Test the rows of `look_ahead`."""
        while self._untested:
            right, rows = self._untested.pop()
            with self._rights.view(self._site) as view:
                self._tested[right] = rows, _refused(right, view, rows)

    def _refused_now(self, right: Right, view: Transaction, rows: dict[Key, Row]) -> dict[Key, Error]:
        tested, errors = self._tested.get(right, ({}, {}))
        new = {key: row for key, row in rows.items() if not is_identical(row, tested.get(key))} if tested else rows
        return {key: one for key, one in errors.items() if key in rows and key not in new} | _refused(right, view, new)

    def permitted(
        self, some: Sequence[Change], target: MergeTarget, preview: Preview | None
    ) -> tuple[Sequence[Change], Sequence[Change]]:
        """Apply rule 3. Return the changes that pass and those that lose against a delete, and refuse the others."""
        changes = columns_of(some)
        if EXCLUDED in changes.rows:
            large = {one[0]: _too_large(self._store, one[0]) for one in changes if one[1] is EXCLUDED}
            self._pending.rejections.refuse(self._site.node_id, self._store, large)
            changes = changes.only([key not in large for key in changes.keys])
        judges_tombstones = None in changes.rows and self._judges_tombstones()
        tests = {
            kind: dict[Key, Row]()
            for kind in (("INSERT", True), ("UPDATE", False), ("UPDATE", True), ("DELETE", False))
        }
        inserted, replaced, updated, deleted = tests.values()
        without_edit = (
            {one[0] for one in changes if not PnCounter.of(one[2:]).edit[0]} if self._store.definition.counters else ()
        )
        errors = {key: _from_the_future() for key in compress(changes.keys, map(self._latest.__lt__, changes.counters))}
        late, winning = set[Key](), cache(self._winning_deletes)
        update = cache(partial(self._rights.of, self._site, self._store, "UPDATE"))
        for key, row, sent, dot in zip(
            changes.keys, changes.rows, changes.dots(), target.dots_of(changes.keys), strict=True
        ):
            old = dot and target.row_of(key)
            if old is None and row is not None:
                if dot and key not in errors and winning()(dot):
                    late.add(key)
                    continue
                inserted[key] = row
                if (
                    dot and key in without_edit and not is_plain(dot)
                ):  # This voter has yet to get the new row of a deleted key.
                    errors[key] = voter_lags_error(self._store, key)
            elif old is not None and row is not None:
                if key in self._replacing:
                    refusal = self._rights.of(self._site, self._store, "DELETE").refusal()
                    errors.setdefault(key, voter_lags_error(self._store, key) if self.voter_lags else refusal)
                if preview is not None and dot and self._states:
                    dot = self._states.adopted(dot, old)
                    made = preview(key, Version(old, dot), Version(row, sent))
                    if made.row and self._store.definition.counters:
                        totals = PnCounter.of(dot), PnCounter.of(sent)  # They join even if the sent row loses.
                        made = made._replace(row=with_joined_totals(self._store.definition, made.row, *totals))
                    row = made.row or row
                    if (granted := update().columns) and (name := self._ungranted(granted, Version(old, dot), made)):
                        errors.setdefault(key, update().refusal(name))
                replaced[key], updated[key] = old, row
            elif old is not None or judges_tombstones:
                deleted[key] = old or row_of_key(self._store.definition, key)
        losers = changes.only([key in late for key in changes.keys]) if late else ()
        changes = changes.only([key not in late for key in changes.keys]) if late else changes
        with self._rights.view(self._site) as view:
            for (command, is_new), rows in filter(itemgetter(1), tests.items()):
                right = self._rights.of(self._site, self._store, command, is_new=is_new)
                if is_new and right.inputs:
                    self._postpone(right, rows)
                else:
                    errors = self._refused_now(right, view, rows) | errors
            stored = list(map(updated.get, changes.keys, changes.rows)) if preview else changes.rows
            errors = _violations(self._store, view, changes.keys, stored) | errors
        self._pending.rejections.refuse(self._site.node_id, self._store, errors)
        return changes.only([key not in errors for key in changes.keys]) if errors else changes, losers

    def _ungranted(self, granted: frozenset[int], old: Version, made: Joined) -> str | None:
        """Return the name of a column that a merge changes although rule 6 forbids it."""
        table, former, new = self._store.definition, ColumnTimes.of(old.dot), made.times
        assert old.row and made.row
        for at, (column, stored) in enumerate(
            zip(table.columns, self._dictionary.layouts.of(table).columns, strict=True)
        ):
            if at not in granted and not column.generated:
                is_stamped = new.changed.get(stored.id, new.base) != former.changed.get(stored.id, former.base)
                is_same_sum = column.name in table.counters and old.row[at] == made.row[at]  # It has no fixed scale.
                if is_stamped or (differ(old.row[at], made.row[at]) and not is_same_sum):
                    return column.name
        return None

    def _with_own_totals(self, changes: Sequence[Change]) -> list[Change]:
        """A change from the future is refused, and keeps its own totals for a retry."""
        may_delete, states = self._rights.of(self._site, self._store, "DELETE").is_granted, self._states
        made: list[Change] = []
        assert states is not None
        self._replacing.clear()
        for one in changes:
            if one[1] is EXCLUDED:
                made.append(one[:4])
                continue
            verified = partial(with_own_totals, self._store, states, one, self._is_own, max(self._latest, one[3]))
            made.append(kept := verified(may_delete=may_delete))
            if not may_delete and self._is_new_edit(kept) and (whole := verified(may_delete=True)) != kept:
                self._replacing.add(one[0])
                made[-1] = whole  # ACCEPT then clears the totals too.
        return made

    def _is_new_edit(self, change: Change) -> bool:
        """Whether a change may be an insert after the site's own delete, for rule 7."""
        if self._store.definition.merges_columns or not (change[1] and self._store.newest(change[0])):
            return False
        sent = PnCounter.of(change[2:])
        return self._is_own(sent.edit[1][0]) and not PnCounter.of(self._dots.get(change[0])).has_seen_edit(sent)

    def _judges_tombstones(self) -> bool:
        """Whether a key decides about the delete of a row that the hub lacks. Otherwise `SiteRights.forbids` does later."""
        right = self._rights.of(self._site, self._store, "DELETE")
        return right.is_by_key and not any(one.distributed for one in right.inputs)

    def _winning_deletes(self) -> Callable[[Dot], bool]:
        """A tombstone wins against an update, if the role could not insert the row again.

        A site that has seen the delete may have a newer row from another voter, so this voter must first catch up.
        A retry cannot tell, because the quarantine does not keep the site's vector.
        """
        right = partial(self._rights.of, self._site, self._store)
        if (
            self._pending.rejections.is_retry
            or right("INSERT", is_new=True).is_granted
            or not right("UPDATE").is_granted
        ):
            return lambda _: False
        assert self._claimed is not None
        unsure = self._claimed.offered if self.voter_lags else NO_DOTS
        return lambda dot: dot not in unsure

    def _postpone(self, right: Right, rows: dict[Key, Row]) -> None:
        kept = self._postponed[-1][1] if self._postponed else {}
        kept = self._pending.new_map() if isinstance(kept, dict) else kept
        kept.update([(len(self._postponed), pack(list(rows.items())))])
        self._postponed.append((right, kept))

    def _root_of(self, store: StoredTable) -> int:
        return (store.definition, *ancestors_of(self._dictionary, store.definition))[-1].id

    def check_postponed(self) -> Steps[None]:
        """Apply rule 4, without the commit lock."""
        inputs = {store for right, _ in self._postponed for store in right.inputs}
        inputs -= {store for store in inputs if self._root_of(store) == self._root_of(self._store)}
        depends = self._pending.rejections.has_entries(*inputs)
        with self._rights.view(self._site) as view:
            for incoming in self._pending.live():
                for piece in incoming.pieces() if incoming.store in inputs else ():
                    view.write(incoming.store, piece.writes())
                    yield len(piece.keys)
            for number, (right, kept) in enumerate(self._postponed):
                rows = dict(unpack_tuples(kept.get(number, b"")))
                self._pending.rejections.refuse(
                    self._site.node_id, self._store, _refused(right, view, rows), depends=depends
                )
                yield piece_rows()


def _checked_keys(store: StoredTable, keys: Sequence[Key], rows: Sequence[Row | None]) -> Sequence[Key]:
    """Return the keys in their stored form. Raises ProtocolError for changes that no table of this definition has."""
    table = store.definition
    try:
        whole: Any = (
            rows
            if all(rows)
            else [row if type(row) is tuple else row_of_key(table, key) for key, row in zip(keys, rows, strict=True)]
        )
        columns = list(zip(*whole, strict=True))
        is_valid = all(_are_stored(one.type, values) for one, values in zip(table.columns, columns, strict=True))
        if store.key_of is None:
            is_valid &= all(
                key in _ROW_IDS if type(key) is int else type(key) is tuple and encode_key(key) for key in keys
            )
        else:
            is_valid &= not any(None in columns[at] for at in table.key_positions)
            keys = list(map(store.key_of, whole))
        if is_valid and len(set(keys)) == len(keys):
            return keys
    except Error, ValueError, TypeError, LookupError, AttributeError, ArithmeticError:
        pass
    raise ProtocolError(f"received a row that does not fit the columns of table {store.name}")


def _needs_parsing(kind: SqlType, values: Sequence[Any]) -> bool:
    """Whether a text or tuple stands for a value that can have numbers. Converting it could take any time."""
    if not (kind.is_array or kind.attributes or kind.subtype or kind.name in ("numeric", "jsonb")):
        return False
    if not {str, bytes, tuple}.isdisjoint(map(type, values)):
        return True
    if kind.element is not None:
        return _needs_parsing(kind.element, [part for one in values if one is not None for part in one.elements])
    fields = enumerate(kind.attributes or ())
    return any(
        _needs_parsing(field, [one.values[at] for one in values if one is not None]) for at, (_, field) in fields
    )


def _are_stored(kind: SqlType, values: Sequence[Any]) -> bool:
    if _needs_parsing(kind, values):
        return False
    converted = tuple(map(kind.coerce, values))
    is_nested = kind.is_json or not (kind.exact or kind.is_numeric or kind.is_temporal)
    if is_nested:  # The conversion does not look into all of its parts.
        for value in filter(None, values):
            kind.format(value)
    if all(map(is_, converted, values)):
        return True
    if kind.is_numeric:  # This is faster than encoding them.
        return [*map(repr, converted)] == [*map(repr, values)]
    if is_identical(converted, tuple(values)):
        return True
    # The text of a tsquery loses redundant grouping when it is read again.
    return "tsquery" in (one.name for one in kind.scalar_types) and [*map(type, converted)] == [*map(type, values)]


def _violations(
    store: StoredTable, view: Transaction, keys: Sequence[Key], rows: Sequence[Row | None]
) -> dict[Key, Error]:
    """Return the errors of an INSERT for NOT NULL, CHECK, generated columns and partition bounds."""
    accepted, errors = view.row_rules(store).accepted, dict[Key, Error]()
    is_in_bounds = admits(view.dictionary, store.name) if store.definition.partition_of else None
    # `ExchangeValidation` rejects a row that breaks a late constraint, unless it loses a conflict.
    late = store.row_check() if store.definition.has_late_constraints else None
    for key, row in zip(keys, rows, strict=True):
        try:
            if row is None or (late is not None and late(row)):
                continue
            if (made := accepted(row, view)) is not row and not is_identical(made, row):
                raise DataError(f'a generated column of table "{store.name}" has a wrong value')
            if is_in_bounds is not None and not is_in_bounds(row):
                partition_violation(store.name)
        except Error as error:
            if not is_row_error(error):
                raise
            errors[key] = error.with_traceback(None)
    return errors


def _refused(right: Right, view: Transaction, rows: dict[Key, Row]) -> dict[Key, Error]:
    return {key: right.refusal() for key in compress(rows, map(not_, right.allows(view, list(rows.values()))))}


def lacks_changes(voter: Knowledge, site: Knowledge, site_id: int) -> bool:
    """Whether a site has heard of later changes of other nodes than a voter has. Those of hidden rows count too."""
    return not covers_all(voter.bound, {one: at for one, at in site.bound.items() if node_of(one) != site_id})


def voter_lags_error(store: StoredTable, key: Key) -> Error:
    """The error for a change that builds on what the site has got from another voter."""
    named = key_text(store, key)
    return ConflictError(
        f"{named} of table {store.name} may have a change on another voter that this voter lacks",
        hint="Repeat the exchange after the voters have exchanged that table.",
        table=store.name,
        key=named,
    )


def _too_large(store: StoredTable, key: Key) -> Error:
    return OperationalError(
        f"a confined site cannot send a row of more than {MAX_PIECE_BYTES >> 20} MB: "
        f"{key_text(store, key):.200} of table {store.name}",
        sqlstate=PROGRAM_LIMIT_EXCEEDED,
        hint="Shorten or delete the row on the site, or set on_error = 'quarantine' to send the other rows.",
    )


def _from_the_future() -> Error:
    return DataError(
        "the time of a change is ahead of the hub's clock",
        sqlstate=DATETIME_FIELD_OVERFLOW,
        hint="Correct the site's clock, and repeat the exchange.",
    )
