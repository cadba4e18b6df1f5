"""Generates the unique, exclusion and foreign key checks of a commit, once per table definition.

A *fast check* tests whether changed rows certainly preserve all constraints. It examines only the changed columns.
A failed test is not a violation. It selects the complete checks in :mod:`.constraints` and :mod:`.foreign_key_checks`.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from exdbsql.engine.mvcc.base.generated_code import define_cached, indented
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.exclusions import newest_clash
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.gc_untracking import BULK

FastCheck = Callable[[Writes, Mapping[StoredTable, Writes]], bool]
"""``holds(writes, written)`` checks the writes to one table against the newest rows. `written` has those to all tables.
The result is valid only if it succeeds for each of them."""


class SchemaCode(dict[StoredTable, FastCheck]):
    """The checks of the committed tables, generated on first use. DDL replaces the mapping by `after`.

    Attributes:
        has_deferrable: whether a constraint may be unchecked until the commit.
    """

    __slots__ = ("_deferrable", "_links", "_stores", "has_deferrable")

    def __init__(
        self, stores: Mapping[int, StoredTable], links: ForeignKeyGraph, deferrable: frozenset[int] = frozenset()
    ) -> None:
        self._stores = stores
        self._links = links
        self._deferrable = deferrable
        self.has_deferrable = bool(deferrable)

    def after(self, stores: Mapping[int, StoredTable], links: ForeignKeyGraph, touched: Collection[int]) -> SchemaCode:
        """The checks after DDL on the tables with the ids `touched`. Tables without a foreign key to those keep theirs."""
        deferring = {one for one in touched if one in stores and _has_deferrable(stores[one])}
        ended = {one for one in touched if one in self._deferrable and one not in deferring}
        deferrable = self._deferrable
        if ended or not deferring <= deferrable:
            deferrable = (deferrable - ended if ended else deferrable) | deferring
        code = SchemaCode(stores, links, deferrable)
        if links.trees == self._links.trees:
            code.update(self)
        for known, graph in ((self._stores, self._links), (stores, links)):
            for store in filter(None, map(known.get, touched)):
                code.pop(store, None)
                for reference in (*graph.outgoing.get(store, ()), *graph.incoming.get(store, ())):
                    code.pop(reference.child, None)
                    code.pop(reference.parent, None)
        return code

    def __missing__(self, store: StoredTable) -> FastCheck:
        if self._stores.get(store.definition.id) is not store:
            return lambda writes, written: False
        code = self[store] = _Generator(store, self._links).code()
        return code

    def passes_fast_checks(self, changes: Sequence[tuple[StoredTable, Writes]]) -> bool:
        """Whether a commit certainly preserves all unique and foreign keys. The caller holds the commit lock."""
        written = dict(changes)
        try:
            for store, writes in changes:
                # On disk, the general checks are faster for many rows, because they read in batches.
                is_large = type(writes) is SpilledWrites or (len(writes) >= BULK and store.is_on_disk)
                if is_large or not self[store](writes, written):
                    return False
        except Error:  # an index expression failed
            return False
        return True


def _has_deferrable(store: StoredTable) -> bool:
    return bool(store.deferrable_keys) or any(key.deferrable for key in store.definition.foreign_keys)


def _changed(positions: Sequence[int]) -> str:
    return " or ".join(f"old[{at}] != row[{at}]" for at in positions)


class _Generator:
    """Writes the source for one table. Names and values reach it only as globals."""

    def __init__(self, store: StoredTable, links: ForeignKeyGraph) -> None:
        self.store = store
        self.indexes = store.checked_indexes
        self.outgoing = links.outgoing.get(store, ())
        self.referenced = sorted({at for one in links.incoming.get(store, ()) for at in one.parent_positions})
        self.scope: dict[str, Any] = {}

    def code(self) -> FastCheck:
        return define_cached("holds", self._holds(), self.scope)

    def _bind(self, value: object) -> str:
        name = f"_{len(self.scope)}"
        self.scope[name] = value
        return name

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
