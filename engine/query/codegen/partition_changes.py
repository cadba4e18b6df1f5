"""Generates the steps that differ for a change of a partitioned table.

The loop is that of :mod:`.changes`. It leaves routing, row triggers, constraints and writes to a `PartitionWriter`, so
the code does not depend on the leaves.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.codegen.change_steps import assigned_columns
from exdbsql.engine.query.codegen.changes import ChangeCompiler, StatementState
from exdbsql.engine.query.codegen.row_checks import generated_columns
from exdbsql.engine.query.ir.statements import Change, Insert, Merge, OnConflict, Update
from exdbsql.engine.txn.writes.partitions import PartitionWriter, routing_of
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.partitioning.partition_tree import all_copies, ancestors_of, keys_to_rows, subtree_of
from exdbsql.schema.sqlstate import INVALID_COLUMN_REFERENCE

_ROWS: Final = {"INSERT": "row", "UPDATE": "key, old, row", "DELETE": "key, old"}


class PartitionChangeCompiler(ChangeCompiler):
    """Compiles one change. The variable ``key`` is a `LeafKey`."""

    def __init__(self, statement: StatementState, change: Change) -> None:
        super().__init__(statement, change)
        table, firing, catalog = change.row.table, change.row.firing, self.module.database
        keeps_leaf = isinstance(change, Update) and not (
            statement.is_observed or _assigns_key(catalog.dictionary, change)
        )
        has_actions = isinstance(change, Update) and not keeps_leaf and keys_to_rows(catalog.dictionary, table.name)
        routing = routing_of(catalog, table, firing.columns if firing else (), is_observed=statement.is_observed)
        triggers = catalog.dictionary.triggers.get(table.name, ())
        self.routing = routing._replace(
            is_buffered=self.is_buffered or not (self.writes_singly or firing or has_actions),
            keeps_leaf=keeps_leaf,
            may_move=not isinstance(change, Insert),
            is_captured_merge=isinstance(change, Merge) and any(one.old_table or one.new_table for one in triggers),
        )
        self.writer, self.writes_singly = self.module.name("writer"), True
        self.leaf = f"{self.writer}.leaf.number"
        self.new_key = f"{self.writer}.key_after(key, row)"

    def begin(self) -> None:
        """Also create the writer."""
        super().begin()
        bind = self.module.bind
        self.frame.add(
            f"{self.writer} = {bind('PartitionWriter', PartitionWriter)}(statement, {bind('routing', self.routing)})"
        )

    def _flushing(self) -> list[str]:
        return [f"keys = {self.writer}.flush()"] * self.routing.is_buffered

    def _searching(self, function: str, conflict: OnConflict, arguments: str) -> str:
        dictionary, table = self.module.database.dictionary, self.change.row.table
        copies = [
            {one.id: name for one, name in all_copies(dictionary, table, key.name, "index")}
            for key in conflict.arbiters
        ]
        leaves = [leaf.table.id for leaf in self.routing.tree.leaves]
        valid = [names for names in copies if all(leaf in names for leaf in leaves)]  # ON ONLY makes an invalid index.
        if copies and not valid:
            message = "there is no unique or exclusion constraint matching the ON CONFLICT specification"
            raise ProgrammingError(message, sqlstate=INVALID_COLUMN_REFERENCE)
        arbiters = [tuple(names[leaf] for names in valid) for leaf in leaves]
        return f"{self.writer}.{function}({self.module.bind('arbiters', arbiters)}, {arguments})"

    def _before_row(self, event: str, *, has_triggers: bool) -> str | None:
        arguments = f"{self.triggers[event]}, " * (event == "UPDATE") + _ROWS[event]
        return f"{self.writer}.before_{event.lower()}({arguments})"

    def _row_checks(self, event: str, nullable: Sequence[bool], assigned: frozenset[int] | None) -> list[str]:
        policies = self._testing("policy", event)
        generating = generated_columns(self.rows.streams, self.change.row) if policies else []
        rows = "row, old" if event == "UPDATE" else "row"
        return [*generating, *policies, f"row = {self.writer}.accepted({rows})"]

    def _storing(self, event: str) -> list[str]:
        return [
            f"{'keys = ' * (event == 'INSERT')}{self.writer}.{event.lower()}({self.triggers[event]}, {_ROWS[event]})"
        ]


def _assigns_key(dictionary: Dictionary, change: Update) -> bool:
    """Whether SET may change the partition key of any level. An expression may read the whole row."""
    table = change.row.table
    names = {table.columns[at].name for at in assigned_columns(change.row, change.new_row, change.target_rel)}
    keys = (one.partition_key for one in (*ancestors_of(dictionary, table), *subtree_of(dictionary, table)))
    return any(part.expression or part.name in names for key in keys if key for part in key.parts)
