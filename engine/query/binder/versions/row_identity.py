"""Decides from the equalities of a statement whether some values identify a row, and whether two rows are the same."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from itertools import product
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.model.objects.row_types import system_table
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of


class Row(NamedTuple):
    """The row of one use of a table. `use` is empty for an inserted row, which may be any row of the table."""

    table: str
    use: tuple[int, ...]


class Cell(NamedTuple):
    """A column of a row, by its name or as one of the constants below."""

    row: Row
    column: Hashable


XMIN: Final = -1
CTID: Final = -2


class RowIdentity:
    """The known equalities.

    Attributes:
        single: the rows of scalar subqueries and of changes, whose conditions need no declared key.
        listed: the cells that must be in some list of values.
        apart: the pairs of rows that are tested for a difference in some column.
    """

    def __init__(self, context: StatementContext) -> None:
        self._context = context
        self.single: set[Row] = set()
        self.listed: set[Cell] = set()
        self.apart: set[frozenset[Row]] = set()
        self._equal: dict[Cell, set[Cell]] = defaultdict(set)
        self._constants: dict[Cell, Expr | None] = {}

    def equate(self, one: Cell, other: Cell) -> None:
        """Record that two cells are equal."""
        self._equal[one].add(other)
        self._equal[other].add(one)

    def fix(self, cell: Cell, constant: Expr | None) -> None:
        """Record that a cell has the same value in all rows. `constant` is that value, if the statement has it."""
        self._constants[cell] = constant

    def identifies(self, cells: Iterable[Cell], row: Row) -> bool:
        """Whether the cells and the constants cover a key of a row, also through the joins of other such rows."""
        known, size = {*cells, *self._constants}, -1
        while size < (size := len(known)):
            found = {one for one in {cell.row for cell in known} if self._covers_key(known, one)}
            known = self._closure([*known, *(cell for cell in self._equal if cell.row in found)])
        return self._covers_key(known, row)

    def _covers_key(self, cells: set[Cell], row: Row) -> bool:
        return bool(row.table) and any(all(Cell(row, column) in cells for column in key) for key in self._keys(row))

    def may_be_same(self, one: Row, other: Row, joined: tuple[str, ...] = ()) -> bool:
        """Whether the rows agree in a key. Two parameters are taken to be equal. `joined` has the visited tables."""
        if not (one.table and other.table) or self._root(one) != self._root(other):
            return False
        is_single = not self.single.isdisjoint((one, other)) and {one, other} not in self.apart

        def agree(a: Cell, b: Cell) -> bool:
            if self._agree(a, b) or (is_single and {a, b} <= self.listed):
                return True
            seen = (*joined, one.table)
            return any(
                c.column == d.column and c.row.table not in seen and self.may_be_same(c.row, d.row, seen)
                for c, d in product(self._equal[a], self._equal[b])
            )

        keys = self._keys(one, takes_any=is_single)
        equal = (all(agree(Cell(one, at), Cell(other, at)) for at in key) for key in keys)
        return not (one.use and other.use) or any(equal)

    def table(self, row: Row) -> Table:
        """The table or catalog of a row."""
        return system_table(row.table) or self._context.dictionary.tables[row.table]

    def _root(self, row: Row) -> str:
        table = self.table(row)
        return [table, *ancestors_of(self._context.dictionary, table)][-1].name

    def _agree(self, one: Cell, other: Cell) -> bool:
        if other in self._closure([one]):
            return True
        left, right = self._texts(one), self._texts(other)
        return bool(left and right and (left & right or None in left | right))

    def _texts(self, cell: Cell) -> set[str | None]:
        constants = (self._constants[one] for one in self._closure([cell]) if one in self._constants)
        return {None if one is None else self._context.constant_text(one) for one in constants}

    def _closure(self, cells: list[Cell]) -> set[Cell]:
        found = set(cells)
        for cell in cells:
            cells += self._equal[cell] - found
            found |= self._equal[cell]
        return found

    def _keys(self, row: Row, *, takes_any: bool = False) -> list[Sequence[str | int]]:
        """With `takes_any`, or if the table declares no key, any column may serve as one."""
        dictionary = self._context.dictionary
        table = self.table(row)
        names = table.column_names
        unique = [*table.unique_keys, *(one.as_key() for one in dictionary.indexes_of(row.table) if one.unique)]
        keys = [key.columns for key in unique if key.columns and set(key.columns) <= set(names)]
        return [[CTID], *(keys if keys and not takes_any else ([name] for name in names))]
