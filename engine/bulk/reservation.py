"""Checks the unique constraints and foreign keys of an exchange in batches. Each step needs the commit lock.

All changed keys are reserved before the first step. Each step also reserves the unique values and the referenced rows
that it has checked, so commits between the steps cannot invalidate it.

The unique values and referenced rows of the *replaced* rows are reserved too. During installation those rows are still
visible, but commit validation, which reads the newest rows, no longer finds them.
"""

from abc import abstractmethod
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import filterfalse, islice, repeat
from typing import Protocol

from exdbsql.engine.bulk.validation import Batches, Validation, all_rows, short_batches
from exdbsql.engine.mvcc.base.reservations import Reservations
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.exclusions import had_value
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference, Value
from exdbsql.engine.txn.integrity.removals import Removal
from exdbsql.schema.distribution.shipment import ScratchMap
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.threads.steps import Steps


class Holder(Protocol):
    """The change that holds the reservations."""

    def reservations_in(self, store: StoredTable) -> Reservations:
        """Return a table's reservations, and note the table for the release."""

    def new_map(self) -> ScratchMap:
        """Return a map that can take an entry for each row."""

    def advance(self, rows: int) -> int:
        """Add to the progress, and return `rows`."""


class ReservingValidation(Validation):
    """Passes each violation to its subclass, and raises ConflictError for something that another holder has reserved."""

    def __init__(self, links: ForeignKeyGraph, written: Mapping[StoredTable, Writes], holder: Holder) -> None:
        super().__init__(links, written)
        self._holder = holder

    @abstractmethod
    def _step_rows(self, store: StoredTable) -> int:
        """How many rows of a table one step examines."""

    @abstractmethod
    def _replaced(self, store: StoredTable) -> Iterator[Writes]:
        """Yield the committed rows of the written keys, a step at a time."""

    @abstractmethod
    def _names_rivals(self, store: StoredTable) -> bool:
        """Whether `_reject_row` needs the earlier of two written rows with the same value."""

    @abstractmethod
    def _reject_row(self, store: StoredTable, keys: list[Key], error: Error, *, is_rival: bool = False) -> None:
        """The first key does not fit an index, because of the others. A rival clashes only with written rows."""

    @abstractmethod
    def _reject_reference(self, reference: Reference, child: Key, value: Value, parent: Key | None = None) -> None:
        """A child has no parent. The write to `parent` is at fault, or else that to the child."""

    def _batches(self, store: StoredTable) -> Batches:
        return short_batches(self.written.get(store, {}), self._step_rows(store))

    def _check_index(self, store: StoredTable, index: Index) -> Steps[None]:
        value_of = index.stored_value_of if isinstance(index, ComputedIndex) and index.is_lenient else index.verify
        claimants = self._holder.new_map()
        for batch in self._batches(store):
            wanted = {}
            for key, row in batch.items():
                if not row:
                    continue
                try:
                    value = value_of(row)
                except DataError as error:
                    self._reject_row(store, [key], error)
                    continue
                if index.unique and not index.is_null(value):
                    wanted[key] = value
            if index.unique:
                self._claim(store, index, wanted, claimants)
            yield self._holder.advance(len(batch))

    def _claim(self, store: StoredTable, index: Index, wanted: dict[Key, Value], claimants: ScratchMap) -> None:
        """Reserve the values that no other row has."""
        own, writes, taken = self._holder, self.written[store], dict[Value, Key]()
        reserved, may_exist = own.reservations_in(store), store.may_contain(index, list(wanted.values()))

        def keeps(key: Key, value: Value) -> bool:
            return key not in writes or ((row := writes[key]) is not None and index.value_of(row) == value)

        holders = reserved.value_holders([(index.name, value) for value in wanted.values()])
        for (key, value), holder in zip(wanted.items(), holders, strict=True):
            if holder is not None and holder is not own:
                raise constraints.pending_conflict(store, constraints.index_value_text(index, value))
            found = store.lookup(index, (value,)) if may_exist else ()
            owners = found and [one for one in found if one != key and keeps(one, value)]
            if (owners or holder is own or value in taken) and not had_value(index, key, value):
                keys = [key, *(owners or [taken.get(value, claimants.get(value, key))])]
                self._reject_row(store, keys, constraints.unique_violation(store, index, value), is_rival=not owners)
            else:
                taken[value] = key
        reserved.take(own, (), [(index.name, value) for value in taken])
        if self._names_rivals(store):
            claimants.update(taken.items())

    def _check_reference(self, removal: Removal) -> Steps[None]:
        own, reference, parent = self._holder, removal.reference, removal.reference.parent
        made, gone = own.new_map(), own.new_map()
        for batch in self._batches(parent):
            for key in batch if parent.reserved.has_other_holder(own) else ():
                if parent.reserved.is_relied_on(key, own):
                    raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
            made.update(zip(map(reference.parent_value, filter(None, batch.values())), repeat(None)))
            yield own.advance(len(batch))
        removal = removal._replace(is_made=made.__contains__)
        for batch in self._batches(parent) if parent.count() else ():
            gone.update(lost := removal.lost(batch).items())
            if reference.padded:
                normal = [(reference.normalized(value), key) for value, key in lost]
                gone.update([(one, key) for one, key in normal if not (one in made or reference.parent_keys(one))])
            yield len(batch)
        yield from self._check_parents_exist(removal, gone)
        if gone:
            yield from self._check_unreferenced(removal, gone)

    def _check_parents_exist(self, removal: Removal, gone: ScratchMap) -> Steps[None]:
        """Under a late or NOT VALID key, rows without a parent may exist, but their number must not grow."""
        own, reference, parent = self._holder, removal.reference, removal.reference.parent
        read, tolerated = reference.child_value, own.new_map()
        has_orphans = reference.child.definition.has_late_constraints or not reference.key.is_valid
        for batch in self._replaced(reference.child) if has_orphans else ():
            counts = Counter(map(read, filter(None, batch.values())))
            tolerated.update([(value, tolerated.get(value, 0) + more) for value, more in counts.items()])
            yield len(batch)
        for batch in self._batches(reference.child):
            relied, missing = [], set()
            for value, count in Counter(map(read, filter(None, batch.values()))).items():
                if removal.is_made(value) or reference.is_null(value):
                    continue
                if found := [key for key in reference.parent_keys(value) if key not in removal.parents]:
                    relied += found
                elif value in gone or (left := tolerated.get(value, 0) - count) < 0:
                    missing.add(value)
                else:
                    tolerated.update([(value, left)])
            for key, row in batch.items() if missing else ():
                if row and read(row) in missing:
                    self._reject_reference(reference, key, read(row))
            for key in relied:
                if parent.reserved.key_taken(key, own):
                    raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
            own.reservations_in(parent).rely_on_all(own, relied)
            yield own.advance(len(batch))

    def _check_unreferenced(self, removal: Removal, gone: ScratchMap) -> Steps[None]:
        """`gone` has the key of each value's parent. No new row can reference the value, because that key is reserved."""
        reference, changed = removal.reference, removal.children
        child, read = reference.child, reference.child_value
        if removal.has_index:  # Padded text has none, so `lost` gives the values of `gone`.
            for batch in self._batches(reference.parent):
                for value, parent in removal.lost(batch).items():
                    keys = [key for _, key in reference.newest_children({value: None})]
                    for key in islice(filterfalse(changed.__contains__, keys), 1):
                        self._reject_reference(reference, key, value, parent)
                    yield 1 + len(keys)
                yield len(batch)
            return
        for batch in all_rows(child, self._step_rows(child)):
            for key in [key for key, row in batch.items() if row and read(row) in gone and key not in changed]:
                if (row := child.newest(key)) and read(row) in gone:
                    self._reject_reference(reference, key, read(row), gone.get(read(row), None))
            yield len(batch)

    def reserve(self) -> Steps[None]:
        """Reserve the unique values and the parents of the replaced rows."""
        own = self._holder
        for store in self.written:
            for batch in self._replaced(store) if self.links.outgoing.get(store) or store.unique_indexes else ():
                reserved, (claims, parents) = own.reservations_in(store), self._needs_of(store, batch)
                holders = zip(claims, reserved.value_holders(claims), strict=True)
                reserved.take(own, (), [claim for claim, holder in holders if holder is None])
                for parent, keys in parents.items():
                    own.reservations_in(parent).rely_on_all(own, keys)
                yield len(batch)
