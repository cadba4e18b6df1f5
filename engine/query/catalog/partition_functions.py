"""Implements the system information functions for partitions."""

from exdbsql.engine.partitions.bounds import bounds_of
from exdbsql.engine.query.catalog.definitions import index_part_sql
from exdbsql.engine.query.catalog.object_names import ObjectNames
from exdbsql.schema.model.objects.partitions import PartitionOf
from exdbsql.schema.model.objects.table import IndexColumn, Table
from exdbsql.schema.model.partitioning.partition_members import index_subtree_of, table_of_index
from exdbsql.schema.model.partitioning.partition_tree import key_as_index, original_of, subtree_of
from exdbsql.schema.model.printing.partition_printer import ConstraintWriter, bound_sql, key_sql


class PartitionLookups(ObjectNames):
    """The part of `Lookups` that concerns partitions."""

    def _table(self, oid: int) -> Table | None:
        return self._source.dictionary.tables.get(self.relation(oid))

    def shown_bound(self, text: str, relation: int) -> str:
        """``pg_get_expr`` of ``relpartbound``."""
        if (table := self._table(relation)) is None or (place := table.partition_of) is None:
            return text
        types = bounds_of(self._source.dictionary, place.parent).types
        return bound_sql(place.bound, types) if text == bound_sql(place.bound) else text

    def pg_get_partkeydef(self, oid: int) -> str | None:
        """What follows PARTITION BY."""
        if (table := self._table(oid)) is None or table.partition_key is None:
            return None
        source, index = self._source, key_as_index(table)
        return key_sql(
            table.partition_key, lambda text: index_part_sql(source, index, IndexColumn("", expression=text), False)
        )

    def pg_get_partition_constraintdef(self, oid: int) -> str | None:
        """The condition that all rows of a partition fulfil."""
        table = level = self._table(oid)
        conditions: list[str] = []
        while level is not None and level.partition_of is not None:
            conditions[:0] = self._conditions(level.partition_of)
            level = self._source.dictionary.tables[level.partition_of.parent]
        return self._source.expression_sql(" AND ".join(conditions), table) if conditions else None

    def _conditions(self, place: PartitionOf) -> list[str]:
        dictionary = self._source.dictionary
        bounds = bounds_of(dictionary, place.parent)
        assert bounds.table.partition_key is not None
        writer = ConstraintWriter(bounds.table.partition_key, bounds.types, dictionary.oid_of.relation(place.parent))
        if not place.bound.is_default:
            return writer.conditions(place.bound)
        others = (dictionary.tables[name].partition_of for name in bounds.names[:-1])
        return writer.outside([one.bound for one in others if one is not None])

    def _table_of(self, name: str) -> Table | None:
        return self._source.dictionary.tables.get(name) or table_of_index(self._source.dictionary, name)

    def _with_ancestors(self, name: str) -> list[int]:
        """The OIDs of a table or index and of its ancestors. A relation outside all trees has none."""
        names, first = [name], self._table_of(name)
        for one in names:
            if (table := self._table_of(one)) is not None and table.partition_of is not None:
                names += filter(None, [table.partition_of.parent if one == table.name else original_of(table, one)])
        is_in_tree = len(names) > 1 or (first is not None and first.partition_key is not None)
        return list(map(self._source.oid_of.relation, names)) if is_in_tree else []

    def pg_partition_root(self, oid: int) -> int | None:
        """The top of the tree."""
        return next(reversed(self._with_ancestors(self.relation(oid))), None)

    def pg_partition_ancestors(self, oid: int) -> list[tuple[int]]:
        """A relation and its ancestors."""
        return [(one,) for one in self._with_ancestors(self.relation(oid))]

    def pg_partition_tree(self, oid: int) -> list[tuple[int, int | None, bool, int]]:
        """The OID, the parent, whether it is a leaf, and the level of a relation and of each descendant."""
        name, dictionary = self.relation(oid), self._source.dictionary
        if (top := self._table_of(name)) is None or not (depth := len(self._with_ancestors(name))):
            return []
        tables = [(one, one.name) for one in subtree_of(dictionary, top)]
        rows = []
        for table, member in tables if name == top.name else index_subtree_of(dictionary, top, name):
            own, *above = self._with_ancestors(member)
            rows.append((own, above[0] if above else None, table.partition_key is None, len(above) + 1 - depth))
        return rows
