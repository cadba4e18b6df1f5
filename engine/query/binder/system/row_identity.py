"""Decides from the equalities of a statement whether some values identify a row, and whether two rows are the same."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.context import StatementContext


class Row(NamedTuple):
    """The row of one use of a table. `use` is empty for an inserted row, which may be any row of the table."""

    table: str
    use: tuple[int, ...]


class Cell(NamedTuple):
    """A column of a row, by its position or as one of the constants below."""

    row: Row
    column: int


XMIN: Final = -1
CTID: Final = -2


class RowIdentity:
    """The known equalities. `single` has the rows of scalar subqueries, whose conditions need no declared key."""

    def __init__(self, context: StatementContext) -> None:
        self._context = context
        self.single: set[Row] = set()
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
        """Whether the cells and the constants cover a key of a row."""
        known = self._closure([*cells, *self._constants])
        return any(all(Cell(row, column) in known for column in key) for key in self._keys(row))

    def may_be_same(self, one: Row, other: Row) -> bool:
        """Whether the rows agree in a key. Two parameters are taken to be equal."""
        if one.table != other.table:
            return False
        keys = self._keys(one, takes_any=one in self.single or other in self.single)
        agree = (all(self._agree(Cell(one, at), Cell(other, at)) for at in key) for key in keys)
        return not (one.use and other.use) or any(agree)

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

    def _keys(self, row: Row, *, takes_any: bool = False) -> list[list[int]]:
        """With `takes_any`, or if the table declares no key, any column may serve as one."""
        dictionary = self._context.dictionary
        table = dictionary.tables[row.table]
        names = table.column_names
        unique = [*table.unique_keys, *(one.as_key() for one in dictionary.indexes_of(row.table) if one.unique)]
        keys = [list(map(names.index, key.columns)) for key in unique if key.columns and set(key.columns) <= set(names)]
        return [[CTID], *(keys if keys and not takes_any else ([at] for at in range(len(names))))]
