"""Converts rows to another layout without evaluating anything: each new column is an old one or a constant."""

from collections.abc import Callable, Iterable

from exdbsql.engine.mvcc.base.generated_code import define_cached
from exdbsql.engine.mvcc.base.versions import Row


class Projection:
    """A conversion that cannot fail.

    Attributes:
        width: the number of old columns.
        positions: for each new column, the position of the old one, or None.
        constants: for each new column without a position, the value that older rows get.
        convert: returns the new row for an old one.
    """

    __slots__ = ("constants", "convert", "positions", "width")

    def __init__(self, width: int, positions: Iterable[int | None], constants: Iterable[object]) -> None:
        self.width, self.positions, self.constants = width, tuple(positions), tuple(constants)
        self.convert = self._compile()

    def _compile(self) -> Callable[[Row], Row]:
        if self.positions == tuple(range(self.width)):
            return tuple  # It returns its argument.
        values = (f"c{at}, " if old is None else f"row[{old}], " for at, old in enumerate(self.positions))
        scope = {f"c{at}": value for at, value in enumerate(self.constants)}
        return define_cached("convert", ["def convert(row):", f"    return ({''.join(values)})"], scope)

    def then(self, later: Projection) -> Projection:
        """Return one projection with the effect of both."""
        positions = [None if at is None else self.positions[at] for at in later.positions]
        return Projection(self.width, positions, later.convert(self.constants))
