"""Proves ahead of a large commit that no row still references a value that it removes."""

from collections.abc import Callable, Collection, Generator, Hashable, Iterator
from itertools import islice
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_key_checks import written_parents
from exdbsql.engine.txn.integrity.foreign_keys import Reference, Value
from exdbsql.engine.txn.large.proofs import KEYS_PER_STEP, Check, Known

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


class Removal(NamedTuple):
    """The writes of a commit to both tables of a foreign key.

    Attributes:
        subject: that of the proof, which either of the writes may hold.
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

    def lost(self, batch: Writes) -> dict[Value, None]:
        """Return the values that some of the `parents` remove."""
        reference, former, lost = self.reference, self.former, dict[Value, None]()
        for key, row in batch.items():
            if (before := former.parent.newest(key)) is not None:
                value = former.parent_value(before)
                if row is None or reference.parent_value(row) != value:
                    lost[value] = None
        return {value: None for value in lost if not (reference.is_null(value) or self.is_made(value))}

    def checks(self, database: "EngineState", known: Known) -> Iterator[tuple[SpilledWrites, Check]]:
        """Yield the check with the writes that get its proof, if any are spilled."""
        reference, is_spilled = self.reference, type(self.parents) is SpilledWrites
        if self.parents and type(holder := self.parents if is_spilled else self.children) is SpilledWrites:
            # The writes hold their proofs. A cycle would keep the journal of an abandoned commit.
            bare = Removal(self.subject, reference, self.former, {} if is_spilled else self.parents, {})
            tables, passed_at = (reference.child, *reference.parent_stores), -1 if reference.padded else known.passed_at
            yield (
                holder,
                Check(
                    self.subject,
                    tables,
                    self._accepts,
                    bare._tolerates,
                    passed_at,
                    batches=self._candidates(database, known),
                ),
            )

    def _accepts(self, batch: Writes) -> bool:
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

    def _lost_among(self, values: Collection[Value]) -> dict[Value, None]:
        return self.lost(written_parents(self.former, self.parents, values))

    def _tolerates(self, holder: SpilledWrites, table: StoredTable, changed: Writes) -> bool:
        whole = self._replace(parents=self.parents or holder)
        if table is self.former.parent and any(key in whole.parents for key in changed):
            return False
        return table is not self.reference.child or whole._accepts({key: table.newest(key) for key in changed})

    def _candidates(self, database: "EngineState", known: Known) -> Generator[Writes, None, None]:
        """Yield batches that include the children of all removed values. `_tolerates` sees those that come later."""
        reference, child = self.reference, self.reference.child
        has_index = bool(reference.children or reference.by_prefix) and child not in known.reindexed
        # A snapshot shows neither a table of uncommitted DDL, nor the rows that an exchange is installing.
        is_visible = database.tables_by_id.get(child.definition.id) is child and child.distributed is None
        for values in map(self.lost, batches_of(self.parents) if self.former.parent.count() else ()):
            yield {}  # Parents without children take steps too.
            if not values:
                continue
            if has_index and is_visible:
                reader = database.begin(read_only=True)
                try:
                    yield from in_steps(item[1:] for item in reference.children_seen(reader, values))
                finally:
                    reader.end()
            elif has_index and type(self.children) is not SpilledWrites:  # There are few, unless the commit fails.
                with database.commit_lock:
                    found = {key: child.newest(key) for _, key in reference.newest_children(values)}
                yield found
            else:
                yield from all_rows(child)
                return


def all_rows(table: StoredTable) -> Generator[Writes, None, None]:
    """Yield in short batches the rows that a table has when the first is requested."""
    for batch in batches_of(table.rows_at()):
        yield from in_steps(iter(batch.items()))


def in_steps(items: Iterator[tuple[Key, Row | None]], size: int = KEYS_PER_STEP) -> Generator[Writes, None, None]:
    """Yield items in batches that keep the commit lock briefly."""
    while batch := dict(islice(items, size)):
        yield batch
