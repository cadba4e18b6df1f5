"""Generates the unique, exclusion and foreign key checks of a table, once per definition.

Each function tries to prove that changed rows preserve all constraints, and examines only the columns that changed.
A failed proof is not a violation. It selects the complete checks in :mod:`.constraints`, :mod:`.foreign_key_actions`
and :mod:`.foreign_key_checks`, which allow transient duplicates, run referential actions and report errors.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.generated_code import define_cached, indented
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.overlay import ABSENT, Overlay
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.exclusions import newest_clash, seen_conflict
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, Reference
from exdbsql.schema.errors import Error

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

Writes = Mapping[Key, Row | None]

_BUFFER: Final = """\
def write(txn, store, key, old, row):
    if txn.is_read_only or not txn.is_open or txn.catalog is not None:
        return txn.put(store, key, row)
    by_table = txn.by_table
    if store in by_table:
        overlay = by_table[store]
    else:
        overlay = by_table[store] = Overlay(store)
    writes = overlay.writes
    if key in writes:
        txn._undo.append((overlay, (key,), writes[key]))
        overlay.rewritten += 1
    else:
        txn._undo.append((overlay, (key,), ABSENT))
    if overlay.indexed:
        overlay.put(key, row)
    else:
        writes[key] = row"""

_UNPROVEN: Final = "    return txn.request_checks()"


class TableCode:
    """The checks of one table. Without generated functions, they prove nothing.

    Attributes:
        write: ``write(txn, store, key, old, row)`` buffers one change and checks it against the transaction's view.
            `old` is the row that the transaction sees under `key`.
        holds: ``holds(writes, written)`` checks a commit against the newest rows. `written` has the writes to all
            tables. The proof is valid only if it succeeds for each of them.
        free_columns: the positions of the columns that an UPDATE can change without a check.
    """

    __slots__ = ("free_columns", "holds", "write")

    def __init__(self) -> None:
        self.write: Callable[[Transaction, TableStore, Key, Row | None, Row | None], None] = (
            lambda txn, store, key, old, row: txn.put(store, key, row)
        )
        self.holds: Callable[[Writes, Mapping[TableStore, Writes]], bool] = lambda writes, written: False
        self.free_columns: frozenset[int] = frozenset()


_PRIVATE_TABLE: Final = TableCode()


class SchemaCode(dict[TableStore, TableCode]):
    """The checks of the committed tables, generated on first use. DDL replaces the mapping by `after`.

    Attributes:
        has_deferrable: whether a constraint may be unchecked until the commit.
    """

    __slots__ = ("_deferrable", "_links", "_stores", "has_deferrable")

    def __init__(
        self, stores: Mapping[int, TableStore], links: ForeignKeyGraph, deferrable: frozenset[int] = frozenset()
    ) -> None:
        self._stores = stores
        self._links = links
        self._deferrable = deferrable
        self.has_deferrable = bool(deferrable)

    def after(self, stores: Mapping[int, TableStore], links: ForeignKeyGraph, touched: Collection[int]) -> "SchemaCode":
        """The checks after DDL on the tables with the ids `touched`. Tables without a foreign key to those keep theirs."""
        deferring = {one for one in touched if one in stores and _has_deferrable(stores[one])}
        ended = {one for one in touched if one in self._deferrable and one not in deferring}
        deferrable = self._deferrable
        if ended or not deferring <= deferrable:
            deferrable = (deferrable - ended if ended else deferrable) | deferring
        code = SchemaCode(stores, links, deferrable)
        code.update(self)
        for known, graph in ((self._stores, self._links), (stores, links)):
            for store in filter(None, map(known.get, touched)):
                code.pop(store, None)
                for reference in (*graph.outgoing.get(store, ()), *graph.incoming.get(store, ())):
                    code.pop(reference.child, None)
                    code.pop(reference.parent, None)
        return code

    def __missing__(self, store: TableStore) -> TableCode:
        if self._stores.get(store.definition.id) is not store:
            return _PRIVATE_TABLE
        code = self[store] = _Generator(store, self._links).code()
        return code

    def proves(self, changes: Sequence[tuple[TableStore, Writes]]) -> bool:
        """Whether a commit certainly preserves all unique and foreign keys. The caller holds the commit lock."""
        written = dict(changes)
        try:
            for store, writes in changes:
                if not self[store].holds(writes, written):
                    return False
        except Error:  # an index expression failed
            return False
        return True


def _has_deferrable(store: TableStore) -> bool:
    return bool(store.deferrable_keys) or any(key.deferrable for key in store.definition.foreign_keys)


def free_columns(store: TableStore) -> frozenset[int]:
    """The positions of the columns that no key constrains. Referenced columns always belong to a unique key."""
    table, indexes = store.definition, store.checked_indexes
    if any(index.is_computed for index in indexes) or not all(k.is_valid for k in table.foreign_keys):
        return frozenset()
    return frozenset(range(len(table.columns))).difference(
        table.key_positions,
        *(index.positions for index in indexes),
        *(table.column_positions(key.columns) for key in table.foreign_keys),
    )


def _changed(positions: Sequence[int]) -> str:
    return " or ".join(f"old[{at}] != row[{at}]" for at in positions)


class _Generator:
    """Writes the source for one table. Names and values reach it only as globals."""

    def __init__(self, store: TableStore, links: ForeignKeyGraph) -> None:
        self.store = store
        self.indexes = store.checked_indexes
        self.outgoing = links.outgoing.get(store, ())
        self.referenced = sorted({at for one in links.incoming.get(store, ()) for at in one.parent_positions})
        self.scope: dict[str, Any] = {"Overlay": Overlay, "ABSENT": ABSENT}

    def code(self) -> TableCode:
        code = TableCode()
        code.holds = define_cached("holds", self._holds(), self.scope)
        # A NOT VALID foreign key needs all rows of a statement.
        # A table whose keys are not enforced needs them for its waivers.
        if self.store.definition.enforces_references and all(one.key.is_valid for one in self.outgoing):
            code.write = define_cached("write", self._write(), self.scope)
            code.free_columns = free_columns(self.store)
        return code

    def _bind(self, value: object) -> str:
        name = f"_{len(self.scope)}"
        self.scope[name] = value
        return name

    def _write(self) -> list[str]:
        lines = [*self._if_referenced_value_goes(_UNPROVEN), "if row is None:", "    return"]
        for reference in self.outgoing:
            parent = self._bind(reference.parent)
            if reference.is_to_key:
                missing = f"txn.get({parent}, value) is None"
            else:
                missing = f"not {self._bind(reference)}.parent_is_seen(txn, value)"
            lines += self._if_orphan(reference, f"{parent}.rebuilt_at > txn.snapshot or {missing}", _UNPROVEN)
        for index in self.indexes:
            name = self._bind(index)
            if isinstance(index, ExclusionIndex):
                found = f"{self._bind(seen_conflict)}({name}, overlay, {name}.verify(row), key, txn.snapshot)"
                lines += [f"if {found} is not None:", _UNPROVEN]
                continue
            own = f"len(writes) > 1 and len(overlay.own_keys({name}, value)) > 1"
            lines += self._if_taken(index, f"store.may_contain({name}, (value,), txn.snapshot) or ({own})", _UNPROVEN)
        return [_BUFFER, *indented(lines)]

    def _holds(self) -> list[str]:
        head, fail = "def holds(writes, written):", "    return False"
        if not (self.referenced or self.indexes or self.outgoing):
            return [head, "    return True"]
        start: list[str] = []
        old = self.store.row_code(self._bind(self.store), "key")
        body = [f"old = {old}", *self._if_referenced_value_goes(fail), "if row is None:", "    continue"]
        for number, index in enumerate(self.indexes):
            if isinstance(index, ExclusionIndex):
                start += [f"if {self._bind(newest_clash)}({self._bind(index)}, writes) is not None:", fail]
                continue
            start.append(f"claimed{number} = {{}}")
            body += self._if_taken(index, f"claimed{number}.setdefault(value, key) is not key", fail)
        for reference in self.outgoing:
            parent = self._bind(reference.parent)
            if reference.is_to_key:
                found = reference.parent.row_code(parent, "value")
                missing = f"{found} is None and written.get({parent}, {{}}).get(value) is None"
            else:
                missing = f"not {self._bind(reference)}.parent_keys(value)"
            body += self._if_orphan(reference, missing, fail)
        return [head, *indented([*start, "for key, row in writes.items():", *indented(body), "return True"])]

    def _if_referenced_value_goes(self, then: str) -> list[str]:
        if not self.referenced:
            return []
        return [f"if old is not None and (row is None or {_changed(self.referenced)}):", then]

    def _if_taken(self, index: Index, elsewhere: str, then: str) -> list[str]:
        """Test a new unique value. The bucket is read before `elsewhere`, as concurrent readers must."""
        name = self._bind(index)
        lines = [f"value = {self._bind(index.verify)}(row)"]
        if index.unique:
            taken = f"{self.store.taken_code(name, 'value', 'key')} or {elsewhere}"
            lines += [f"if not {name}.is_null(value) and ({taken}):", then]
        return lines if index.is_computed else [f"if old is None or {_changed(index.positions)}:", *indented(lines)]

    def _if_orphan(self, reference: Reference, missing: str, then: str) -> list[str]:
        """Test a new reference. Under MATCH FULL, a partly null value needs the complete check."""
        positions = reference.child_positions
        present = [f"row[{at}] is not None" for at in positions]
        lines = [f"value = {self._bind(reference.child_value)}(row)", f"if {missing}:", then]
        lines = [f"if {' and '.join(present)}:", *indented(lines)]
        if reference.key.match_full:
            lines += [f"elif {' or '.join(present)}:", then]
        return [f"if old is None or {_changed(positions)}:", *indented(lines)]
