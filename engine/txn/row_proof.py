"""Generates the unique and foreign key checks for each row of a short change.

The lines run before the row is written. Like those of :mod:`.table_code`, they can only prove that the constraints hold.
They are specific to a statement, so they omit the columns that it does not assign.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any, Final

from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.generated_code import indented
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.exclusions import seen_conflict
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, Reference
from exdbsql.engine.txn.lock_needs import exclusion_needs, key_columns, rows_of, unique_values_of
from exdbsql.schema.base.lock_modes import EXCLUSIVE, KEY_SHARE, REPLACED, UPDATED
from exdbsql.schema.model.table import REPLICATED, ReferentialAction

_MOST_CASCADED: Final = 32


@dataclass(frozen=True, slots=True)
class RowProof:
    """Writes the checks of the variables ``key`` and ``row``.

    Attributes:
        bind: returns the global name of an object, given a label.
        give_up: the statement to execute if a proof fails.
        in_transaction: whether the checks see the transaction ``txn``, whose buffers are ``own``. Otherwise they see
            the newest rows and run under the commit lock.
        locks: whether the lines also add the locks that the row needs to the list ``needs``.
    """

    store: TableStore
    links: ForeignKeyGraph
    bind: Callable[[str, Any], str]
    give_up: str
    in_transaction: bool
    locks: bool

    def need(self, store: TableStore, key: str, mode: int | str) -> list[str]:
        """Lines that add a row lock to ``needs``."""
        return [f"needs.append((({self.bind('rows', rows_of(store))}, {key}), {mode}))"] if self.locks else []

    def of_insert(self) -> list[str]:
        """The checks of a row whose primary key is free."""
        lines = [] if self.store.primary is None else self.need(self.store, "key", REPLACED)
        lines += [line for index in self.store.checked_indexes for line in self._is_unique(index)]
        return lines + [line for one in self.links.outgoing.get(self.store, ()) for line in self._has_parent(one)]

    def of_update(self, old: str, assigned: Collection[int]) -> list[str]:
        """The checks of a row that replaces `old` under the same primary key."""

        def if_changed(positions: Sequence[int], lines: list[str]) -> list[str]:
            changed = " or ".join(f"{old}[{at}] != row[{at}]" for at in positions if at in assigned)
            return [f"if {changed}:", *indented(lines)] if changed else []

        rekeyed = " or ".join(f"{old}[{at}] != row[{at}]" for at in key_columns(self.store) if at in assigned)
        lines = self.need(self.store, "key", f"{REPLACED} if {rekeyed} else {UPDATED}" if rekeyed else UPDATED)
        for reference in self.links.incoming.get(self.store, ()):
            lines += if_changed(reference.parent_positions, [self.give_up])
        for index in self.store.checked_indexes:
            test = self._is_unique(index, old)
            lines += test if index.is_computed else if_changed(index.positions, test)
        for reference in self.links.outgoing.get(self.store, ()):
            lines += if_changed(reference.child_positions, self._has_parent(reference))
        return lines

    def of_delete(self, old: str, deleted_from: Callable[[TableStore], str]) -> list[str]:
        """The checks that no row references `old`, except for a few rows that ON DELETE CASCADE removes with it.

        Their keys go into the dictionary that `deleted_from` names for their table. A transaction leaves a deferred
        check to its commit.
        """
        lines = self.need(self.store, "key", REPLACED)
        for reference in self.links.incoming.get(self.store, ()):
            lookup, child = reference.children, self.bind("child", reference.child)
            if not self.store.definition.enforces_references:
                return [self.give_up]
            if lookup is None or lookup.reorder is not None or reference.child.kind is not REPLICATED:
                return [self.give_up]
            index, if_found = self.bind("index", lookup.index), [self.give_up]
            if reference.key.on_delete is ReferentialAction.CASCADE and reference.child not in self.links.incoming:
                is_null = "value is None" if reference.width == 1 else "None in value"
                is_replica = f"{'txn.given_values' if self.in_transaction else 'session'}.is_replica"
                if_found = self.unless(
                    f"{is_null} or {is_replica} or type(found) is dict and len(found) > {_MOST_CASCADED}"
                )
                if_found.append(
                    f"{deleted_from(reference.child)} |= dict.fromkeys({index}.store.lookup({index}, (value,)))"
                )
            check = [
                f"value = {self.bind('referenced', reference.parent_value)}({old})",
                f"if found := dict.fromkeys({index}.store.lookup({index}, (value,))):",
                *indented(if_found),
            ]
            if self.in_transaction:
                check += self.unless(f"{child} in own or {child}.changed_at > txn.snapshot")
                if reference.key.deferrable and reference.key.on_delete is ReferentialAction.NO_ACTION:
                    is_deferred = f"txn.deferral.is_deferred({self.bind('constraint', reference.key)})"
                    check = [f"if txn.given_values.is_replica or not {is_deferred}:", *indented(check)]
            lines += check
        return lines

    def unless(self, doubt: str) -> list[str]:
        """Lines that give up if a condition is true."""
        return [f"if {doubt}:", f"    {self.give_up}"]

    def unless_rebuilt(self, store: TableStore) -> list[str]:
        """Lines that give up if a table is newer than the snapshot."""
        return self.unless(f"{self.bind('table', store)}.rebuilt_at > txn.snapshot") if self.in_transaction else []

    def read(self, store: TableStore, key: str, into: str) -> list[str]:
        """Lines that assign the visible row of a key, or None. They inline the usual case of `Reads.get`."""
        table = self.bind("table", store)
        newest = f"{into} = {table}.newest({key})"
        if not self.in_transaction:
            return [newest]
        return [
            newest,
            f"if {table}.changed_at > txn.snapshot:",
            *indented(self.unless(f"{table}.rebuilt_at > txn.snapshot")),
            f"    {into} = txn.get({table}, {key})",
            f"elif {table} in own:",
            f"    {into} = own[{table}].writes.get({key}, {into})",
        ]

    def if_comparable(self, index: Index, lines: list[str]) -> list[str]:
        """Lines that assign the row's ``value`` in a unique index, and run `lines` if it can equal another value."""
        if index.is_computed or index.order.may_be_nan or index.nulls_equal:
            value = f"{self.bind('verify', index.verify)}(row)"
            present = f"not {self.bind('index', index)}.is_null(value)"
        else:
            value, present = _columns(index.positions), " and ".join(_present(index.positions))
        return [f"value = {value}", f"if {present}:", *indented(lines)]

    def _is_not_excluded(self, index: ExclusionIndex, old: str | None) -> list[str]:
        name, table = self.bind("index", index), self.bind("table", self.store)
        view = (
            f"own.get({table}), value, key, txn.snapshot"
            if self.in_transaction
            else f"None, value, key, {table}.changed_at"
        )
        lines = self.unless(f"{self.bind('seen_conflict', seen_conflict)}({name}, {view}) is not None")
        if self.locks:
            lines.append(f"needs += {self.bind('exclusion_needs', exclusion_needs(index))}(value)")
        if old is not None:
            lines = [f"if value != {name}.value_of({old}):", *indented(lines)]
        return [f"value = {name}.verify(row)", *lines]

    def _is_unique(self, index: Index, old: str | None = None) -> list[str]:
        if isinstance(index, ExclusionIndex):
            return self._is_not_excluded(index, old)
        if not index.unique:  # its expression may fail
            return [f"{self.bind('verify', index.verify)}(row)"]
        name, table = self.bind("index", index), self.bind("table", self.store)
        taken = index.store.taken_code(name, "value", "key")
        if self.in_transaction:  # concurrent readers must read the bucket first
            taken += f" or {table}.changed_at > txn.snapshot and {table}.may_contain({name}, (value,), txn.snapshot)"
            taken += f" or ({table} in own and own[{table}].own_keys({name}, value))"
        lines = self.unless(taken)
        if self.locks:
            space, value = self.bind("values", unique_values_of(self.store)), f"({name}.name, value)"
            lines.append(f"needs.append((({space}, {value}), {EXCLUSIVE}))")
        return self.if_comparable(index, lines)

    def _has_parent(self, reference: Reference) -> list[str]:
        if not self.store.definition.enforces_references:
            return [self.give_up]
        present = _present(reference.child_positions)
        value = f"{self.bind('referencing', reference.child_value)}(row)"
        if not reference.is_to_key:
            name = self.bind("reference", reference)
            search = (
                f"{name}.parent_key_seen(txn, value)"
                if self.in_transaction
                else f"next(iter({name}.parent_keys(value)), None)"
            )
            lines = self.unless_rebuilt(reference.parent) + self.unless(f"(value := {search}) is None")
        else:
            if not reference.parents.index.order.may_be_nan:
                value = _columns(reference.child_positions)
            lines = [*self.read(reference.parent, "value", "parent"), *self.unless("parent is None")]
        need = self.need(reference.parent, "value", KEY_SHARE)
        if need and reference.key.deferrable and self.in_transaction:  # a deferred check locks at the commit
            need = [f"if not txn.deferral.is_deferred({self.bind('constraint', reference.key)}):", *indented(need)]
        lines += need
        lines = [f"if {' and '.join(present)}:", *indented([f"value = {value}", *lines])]
        if reference.key.match_full:
            lines += [f"elif {' or '.join(present)}:", f"    {self.give_up}"]
        return lines


def _columns(positions: Sequence[int]) -> str:
    return ", ".join(f"row[{at}]" for at in positions)


def _present(positions: Sequence[int]) -> list[str]:
    return [f"row[{at}] is not None" for at in positions]
