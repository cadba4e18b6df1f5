"""The variables that a statement of a routine sees. Each one that it uses becomes a typed parameter."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.txn.routine_host import Variable, Variables
from exdbsql.schema.base.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType


@lazy_dataclass()
class VariableUses:
    """The variables of one statement, and the answers that the routine has given.

    A statement is bound again when its tables grow. The kept answers give it the same parameters then.

    Attributes:
        tables: the row types of the transition tables, by name. Their rows are the first parameters.
        uses: the variables of the remaining parameters.
        results: the types of result columns that are untyped literals.
        values: in an inlined function, the expression for each key. Its variables are no parameters.
    """

    variables: Variables
    tables: Mapping[str, SqlType] = field(default_factory=dict)
    uses: list[Variable] = field(default_factory=list)
    results: Sequence[SqlType] = ()
    values: Sequence[Expr] | None = None
    _named: dict[tuple[str, ...], tuple[Variable, int] | None] = field(default_factory=dict)
    _numbered: dict[int, Variable | None] = field(default_factory=dict)

    def named(self, parts: tuple[str, ...]) -> tuple[Variable, int] | None:
        """As `Variables.named`."""
        if parts not in self._named:
            self._named[parts] = self.variables.named(parts)
        return self._named[parts]

    def numbered(self, number: int) -> Variable | None:
        """As `Variables.numbered`."""
        if number not in self._numbered:
            self._numbered[number] = self.variables.numbered(number)
        return self._numbered[number]

    def slot(self, variable: Variable) -> int:
        """The position of a variable among the parameters."""
        if variable not in self.uses:
            self.uses.append(variable)
        return len(self.tables) + self.uses.index(variable)
