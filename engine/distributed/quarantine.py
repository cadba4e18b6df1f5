"""Keeps rejected rows out of an exchange, and resolves them later (R10 h in docs/internals/consensus.md).

If the checks of an exchange reject keys, it is merged again without their changes. That can reject the rows that depend
on them. The last attempt passes all checks, as any other exchange does. All functions need the commit lock.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange
from exdbsql.engine.distributed.rejections import MAX_BYTES, MAX_ROWS, Rejections, reason_of
from exdbsql.engine.distributed.resolution import column_names
from exdbsql.engine.distributed.rows_in_use import KeyLists
from exdbsql.engine.distributed.shipments import form_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import DISCARD, ResolvedConflict
from exdbsql.engine.mvcc.dots.quarantine import QuarantinedChange
from exdbsql.engine.mvcc.dots.version_vectors import Dots, node_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference
from exdbsql.schema.distribution.dot_set import NO_DOTS, DotSet
from exdbsql.schema.distribution.hybrid_clock import latest_plausible
from exdbsql.schema.distribution.knowledge import Knowledge, is_site_filter
from exdbsql.schema.distribution.shipment import EXCLUDED, Change, Condition, ScratchMap, TableShipment
from exdbsql.schema.errors import Error, IntegrityError
from exdbsql.schema.model.objects.table import ONLY_CHECKS
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION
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


class Withholding:
    """Takes the changes of rejected keys out of one source's shipment of one table."""

    def __init__(
        self, database: "EngineState", pending: PreparedExchange, incoming: Incoming, dots: Dots, source: int
    ) -> None:
        self._database, self._incoming, self._dots = database, incoming, dots
        store, rejections = incoming.store, pending.rejections
        self._rejected = {**rejections.earlier.get(store, {}), **rejections.refused.get((source, store), {})}
        self._differences = incoming.conflicts.quarantine.by_dot
        self._waiting: dict[Key, list[QuarantinedChange]] = defaultdict(list)
        for one in dots.conflicts.quarantine:
            if one.sender == source or source not in database.dictionary.access.admissions:
                self._waiting[one.key].append(one)

    def remaining(self, changes: Sequence[Change], theirs: Causality, row_filter: str | None) -> Sequence[Change]:
        """Return the changes to merge."""
        if not (self._rejected or self._waiting):
            return changes
        # A confined site can get a row again that the policies had hidden.
        received = NO_DOTS if is_site_filter(row_filter) else self._dots.knowledge.under(row_filter)
        for change in changes:
            key, row, dot = change[0], change[1] or None, change[2:]
            for one in self._waiting.get(key, ()):
                if one.dot[:2] != dot[:2] and theirs.replaces(dot, row, one.dot, _written(one)):
                    self._differences.setdefault(one.dot[:2], None)
            if key in self._rejected and dot not in received:
                self._differences[dot[:2]] = self._entry(change, theirs, row_filter, self._rejected[key])
        return [change for change in changes if change[0] not in self._rejected] if self._rejected else changes

    def _entry(self, change: Change, theirs: Causality, row_filter: str | None, error: Error) -> QuarantinedChange:
        store, key, row, dot = self._incoming.store, change[0], change[1], change[2:]
        mine, own_row = self._dots.get(key), store.newest(key)
        former = self._dots.conflicts.quarantine.by_dot.get(dot[:2])
        return QuarantinedChange(
            former.time_us if former else self._database.clock_us(),
            theirs.node_id,
            "delete" if row is None else "exclude" if row is EXCLUDED else "write",
            key,
            row or own_row,
            dot,
            mine if mine and theirs.replaces(dot, row or None, mine, own_row) else None,
            row_filter,
            _layout_of(self._database, store),
            error.sqlstate,
            reason_of(error),
            *column_names(store.definition),
        )


def reject_dependents(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Follow the references to primary keys from the rejected changes. Otherwise each level would take an attempt."""
    rejections, children = pending.rejections, dict[Reference, KeyLists]()
    due = [(store, key) for store, keys in rejections.found.items() for key in keys]

    def reject(store: StoredTable, key: Key, error: Error) -> None:
        if key not in rejections.found.get(store, ()):
            rejections.add(store, key, error, depends=True)
            due.append((store, key))

    def is_followed(one: Reference) -> bool:
        is_exact = one.key.is_valid and one.cast is None and one.parents.index is one.parent.primary
        return is_exact and one.child in pending.incoming and one.parent in pending.incoming

    for store, key in due:  # It grows meanwhile.
        kept, lost = store.newest(key), pending.incoming[store].writes[key]
        if kept is not None:
            for one in filter(is_followed, links.outgoing.get(store, ())):
                for parent in () if one.is_null(value := one.child_value(kept)) else one.parent_keys(value):
                    if pending.incoming[one.parent].writes.get(parent, ()) is None:
                        reject(one.parent, parent, one.remaining_child(value))
        elif lost is not None:
            for one in filter(is_followed, links.incoming.get(store, ())):
                if one not in children:
                    children[one] = KeyLists(one, pending.new_map)
                    for keys, rows in pending.incoming[one.child].batches():
                        children[one].add((child, row) for child, row in zip(keys, rows, strict=True) if row)
                        yield len(keys)
                for child in children[one].keys_of(value := one.parent_value(lost)):
                    reject(one.child, child, one.missing_parent(value))
        yield 1


def reject_cascades(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Reject what ON DELETE has done on the author of a quarantined delete. It runs after `leave_gaps`."""
    references = [one for store in pending.incoming for one in links.outgoing.get(store, ())]
    parents = dict.fromkeys(store for one in references for store in one.parent_stores if pending.rejections.sources)
    due = [(store, one.key, one) for store in parents for one in _entries(pending, store) if one.action == "delete"]
    detached = dict[Reference, KeyLists]()
    for store, key, cause in due:  # It grows meanwhile.
        for one in links.incoming.get(store, ()):
            incoming = pending.incoming.get(one.child)
            if incoming is None or one.key.on_delete in ONLY_CHECKS or (parent := store.newest(key)) is None:
                continue
            if one not in detached:
                detached[one], read = KeyLists(one, pending.new_map), one.child_value
                for keys, rows in incoming.batches():
                    changes = zip(keys, map(one.child.newest, keys), rows, strict=True)
                    detached[one].add(
                        (at, old) for at, old, new in changes if old and not (new and read(new) == read(old))
                    )
                    yield len(keys)
            children = list(detached[one].keys_of(one.parent_value(parent))) if cause.sender in incoming.senders else []
            for child, dot in zip(children, incoming.dots_of(children), strict=True):
                is_by_author = dot and (dot[:2] == SETTLED_HERE or node_of(dot[0]) == node_of(cause.dot[0]))
                if is_by_author and child not in pending.rejections.found.get(one.child, ()):
                    message = (
                        f"the change follows the quarantined delete of {key_text(store, key)} of table {store.name}"
                    )
                    error = IntegrityError(message, sqlstate=FOREIGN_KEY_VIOLATION)
                    pending.rejections.add(one.child, child, error, depends=True)
                    due += [(one.child, child, cause)] if incoming.writes[child] is None else []
        yield 1


def _entries(pending: PreparedExchange, store: StoredTable) -> Iterable[QuarantinedChange]:
    """The quarantine of a table after an exchange.

    If the exchange lacks the table, omit the entries that a foreign key holds back. They may await these very cascades.
    """
    if store.distributed is None:
        return ()
    stored, incoming = store.distributed.conflicts.quarantine, pending.incoming.get(store)
    if incoming is None or not (stored.by_dot or incoming.conflicts.quarantine.by_dot):
        return [one for one in stored if one.sqlstate != FOREIGN_KEY_VIOLATION]
    return stored.after(incoming.conflicts.quarantine, incoming.final_knowledge())


def leave_gaps(incoming: Incoming, rejections: Rejections) -> None:
    """After all sources, keep the withheld changes from counting as received. Raises OperationalError at the limit."""
    differences, dots = incoming.conflicts.quarantine, incoming.store.distributed
    if dots is None or not (entries := list(differences)):
        return
    withheld = DotSet.of(one.dot for one in entries)
    incoming.gained, incoming.quarantined = incoming.gained.without(withheld), len(entries)
    for text in {one.row_filter for one in entries}:
        if text is not None and is_site_filter(text):
            incoming.gained |= Knowledge(due={text: withheld})
    incoming.repeated = {text: repeated - withheld for text, repeated in incoming.repeated.items()}
    senders, rows, sizes = {one.sender for one in entries}, Counter[int](), Counter[int]()
    for one in dots.conflicts.quarantine.after(differences, incoming.final_knowledge()):
        if one.sender in senders:
            rows[one.sender] += 1
            sizes[one.sender] += len(pack(one.row or one.key))
            if rows[one.sender] > MAX_ROWS or sizes[one.sender] > MAX_BYTES:
                raise rejections.overflow_of(incoming.store)
    for one in entries:  # Each exchange brings them again, and need not log them again.
        if dots.conflicts.quarantine.by_dot.get(one.dot[:2]) == one:
            del differences.by_dot[one.dot[:2]]


class Selection:
    """The entries of one table that a statement names.

    Attributes:
        merged: those that go through a merge.
        others: those from before DDL has changed the columns, which no condition selects. For a statement that
            `discards`, also those against which this node has no version to keep.
    """

    def __init__(
        self,
        database: "EngineState",
        store: StoredTable,
        dots: Dots,
        condition: Condition | None,
        senders: Collection[int] | None,
        discards: bool,
    ) -> None:
        self._database, self.store, self._dots = database, store, dots
        self._form, layout = form_of(store, database.dictionary), _layout_of(database, store)
        entries = [one for one in dots.conflicts.quarantine if senders is None or one.sender in senders]
        if condition is not None:
            entries = [one for one in entries if one.layout == layout and one.row and condition(one.row)]
        self.merged: list[QuarantinedChange] = []
        self.others: list[QuarantinedChange] = []
        is_whole = not (dots.knowledge.evicted or dots.knowledge.filtered)
        for one in entries:
            is_merged = one.layout == layout
            if is_merged and discards:  # The absence of a row from a partial replica must not delete it elsewhere.
                is_merged = one.action != "exclude" and bool(dots.get(one.key) or (is_whole and not one.row_filter))
                if one.sender in database.dictionary.access.admissions:  # Its time must not move this node's clock.
                    is_merged &= one.dot[1] <= latest_plausible(database.clock_us(), dots.highest)
            (self.merged if is_merged else self.others).append(one)

    def shipments(self) -> Iterator[tuple[int, list[TableShipment]]]:
        """Yield `merged` as shipments of their senders, who have seen only the versions that they replace."""
        groups: dict[tuple[int, str | None, int], list[QuarantinedChange]] = defaultdict(list)
        repeats = Counter[Key]()  # A shipment has each key once.
        for one in self.merged:
            groups[one.sender, one.row_filter, repeats[one.key]].append(one)
            repeats[one.key] += 1
        for (sender, row_filter, _), entries in groups.items():
            entries.sort(key=lambda one: one.dot[:2])
            replaced = [one.replaces for one in entries if one.replaces and one.replaces == self._dots.get(one.key)]
            seen = DotSet.of([*replaced, *(one.dot for one in entries)])
            knowledge = Knowledge(seen.bound, DotSet.up_to(seen.bound) - seen, due=self._dots.knowledge.due)
            changes: Any = [
                (one.key, EXCLUDED if one.action == "exclude" else _written(one), *one.dot) for one in entries
            ]
            yield sender, [TableShipment(self.store.name, knowledge, changes, self._form, row_filter=row_filter)]

    def forget_others(self, incoming: Incoming) -> None:
        """Move `others` to the conflict log. They stay gaps, so their senders bring them again."""
        now, node = self._database.clock_us(), node_of(self._database.origin)
        for one in self.others:
            incoming.conflicts.quarantine.by_dot[one.dot[:2]] = None
            names = one.columns, one.key_columns, one.json_columns
            kept = None if one.action == "write" else one.row
            incoming.conflicts.add(ResolvedConflict(now, DISCARD, *names, _written(one), one.sender, kept, node))


def _layout_of(database: "EngineState", store: StoredTable) -> str:
    """Unlike the form of a shipment, it outlasts renames and dropped constraints."""
    return f"{database.dictionary.layouts.of(store.definition).revisions[-1]} {store.definition.key_positions}"


def _written(entry: QuarantinedChange) -> Row | None:
    return entry.row if entry.action == "write" else None
