"""Partitions come and go on all nodes, beside writers and changes of the parent. What must hold after every entry:

1. Each row of a partition is within its bound.
2. No row that was inserted into the parent arrives in a table that is no partition.
3. No two bounds overlap.
4. Each partition has the columns and indexes of its parent.
"""

from random import Random

from exdbsim.engine_machine import SCHEMA, EngineMachine, Work
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.partitioning.partition_tree import partitions_of

_NAMES = ("p0", "p1", "p2")
_CREATE = "CREATE TABLE {name} PARTITION OF parent FOR VALUES IN ({value})"
_ATTACH = "ALTER TABLE parent ATTACH PARTITION {name} FOR VALUES IN ({value})"
STATEMENTS = (
    *[_CREATE, _CREATE, _ATTACH, "ALTER TABLE parent DETACH PARTITION {name}", "DROP TABLE {name}"] * 2,
    *["CREATE TABLE rest PARTITION OF parent DEFAULT", "DROP TABLE rest"] * 2,
    "ALTER TABLE parent ADD extra int",
    "ALTER TABLE parent DROP extra",
    "CREATE INDEX by_key ON parent (k)",
    "DROP INDEX by_key",
)


class PartitionMachine(EngineMachine):
    """Each row says whether it was inserted through the parent."""

    schema = f"""{SCHEMA}
    CREATE TABLE parent (k int, is_routed boolean) PARTITION BY LIST (k);
    CREATE TABLE rest PARTITION OF parent DEFAULT;
    """
    ddl_share = 0.0

    def _works(self) -> tuple[Work, ...]:
        return self._write, self._define, self._define

    def _write(self, transaction: Transaction, rng: Random) -> None:
        name = rng.choice((*["parent"] * 5, *_NAMES))
        self._run(transaction, f"INSERT INTO {name} VALUES ({rng.randrange(3)}, {name == 'parent'})")

    def _define(self, transaction: Transaction, rng: Random) -> None:
        text = rng.choice(STATEMENTS).format(name=rng.choice(_NAMES), value=rng.randrange(3))
        transaction.execute_ddl(parse_ddl(text)[0])

    def _routed_outside(self) -> dict[int, int]:
        stores = filter(None, map(self.engine.tables.get, _NAMES))
        outside = (store for store in stores if store.definition.partition_of is None)
        return {store.definition.id: sum(row[1] for row in store.rows_at().values()) for store in outside}

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        before = self._routed_outside()
        result = super().apply(index, origin, command)
        assert all(before.get(one, count) == count for one, count in self._routed_outside().items()), "a row is lost"
        known = self.engine.dictionary
        partitions = partitions_of(known, known.tables["parent"])
        listed = [int(value) for one in partitions for value in one.partition_of.bound.values]
        assert len(listed) == len(set(listed)), "the tree is inconsistent: bounds overlap"
        for one in partitions:
            keys = {row[0] for row in self.engine.tables[one.name].rows_at().values()}
            allowed = set(map(int, one.partition_of.bound.values)) or keys.difference(listed)
            assert keys <= allowed, "a row is outside its bound"
            assert one.columns == known.tables["parent"].columns, "the tree is inconsistent: columns differ"
            copies = [copy for copy in one.partition_of.copies if copy.name in known.indexes]
            assert len(copies) == len(known.indexes_of("parent")), "the tree is inconsistent: indexes differ"
        return result
