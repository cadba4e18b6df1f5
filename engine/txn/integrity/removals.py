"""Rule 2 of :mod:`.foreign_key_checks` in batches: no row references a value that a change removes."""

from collections.abc import Callable, Collection, Hashable, Iterator
from operator import itemgetter
from typing import NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_key_checks import has_twin, written_parents
from exdbsql.engine.txn.integrity.foreign_keys import Reference, Value


class Removal(NamedTuple):
    """The writes of a change to both tables of a foreign key.

    Attributes:
        subject: that of the prevalidation, which either of the writes may hold.
        former: finds and reads the parents that the commit overwrites. It is `reference`, unless DDL copies them.
        is_made: whether a value stays although its row loses it.
        needs_scan: if any value is removed, only a scan of all children can decide.
    """

    subject: Hashable
    reference: Reference
    former: Reference
    parents: Writes
    children: Writes
    is_made: Callable[[Value], bool] = ().__contains__
    needs_scan: bool = False

    @property
    def has_index(self) -> bool:
        """Whether an index finds the children of a value."""
        return bool(self.reference.children or self.reference.by_prefix) and not self.needs_scan

    def lost(self, batch: Writes) -> dict[Value, Key]:
        """Return the values that some of the `parents` remove, with their keys."""
        reference, former, lost = self.reference, self.former, dict[Value, Key]()
        for key, row in batch.items():
            if (before := former.parent.newest(key)) is not None:
                value = former.parent_value(before)
                if row is None or reference.parent_value(row) != value:
                    lost[value] = key
        lost = {value: key for value, key in lost.items() if not (reference.is_null(value) or self.is_made(value))}
        if former.parents.index.may_have_conflicts:
            return {value: key for value, key in lost.items() if not has_twin(former, self.parents, value)}
        return lost

    def accepts(self, batch: Writes) -> bool:
        """Whether none of these committed children stays without its parent."""
        reference = self.reference
        if reference.padded and not self._has_normal_values(filter(None, batch.values())):
            return False
        kept = {reference.child_value(row) for key, row in batch.items() if row and key not in self.children}
        return kept.isdisjoint(self._lost_among(kept))

    def _has_normal_values(self, rows: Iterator[Row]) -> bool:
        """Whether no padded text is removed on which one of the rows may depend (`Reference.normalized`)."""
        reference = self.reference
        stored = set(map(itemgetter(*reference.child_positions), rows))
        return not self._lost_among({value for value in stored if value != reference.normalized(value)})

    def _lost_among(self, values: Collection[Value]) -> dict[Value, Key]:
        return self.lost(written_parents(self.former, self.parents, values))

    def tolerates(self, holder: SpilledWrites, table: StoredTable, changed: Writes) -> bool:
        """Whether the rule still holds after others have changed these keys. `holder` stands for empty `parents`."""
        whole = self._replace(parents=self.parents or holder)
        may_lose_twin = self.former.parents.index.may_have_conflicts
        if table is self.former.parent and any(may_lose_twin or key in whole.parents for key in changed):
            return False
        return table is not self.reference.child or whole.accepts({key: table.newest(key) for key in changed})
