"""The variables that a statement of a routine sees. Each one that it uses becomes a typed parameter."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import NamedTuple

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.txn.routine_host import Variable, Variables
from exdbsql.schema.errors import Error
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType


class Answers(NamedTuple):
    """What the binder has learnt about the variables of a statement, and those that became its parameters."""

    named: tuple[tuple[tuple[str, ...], tuple[Variable, int] | None], ...]
    numbered: tuple[tuple[int, Variable | None], ...]
    uses: tuple[Variable, ...]


@lazy_dataclass()
class VariableUses:
    """The variables of one statement, and the answers that the routine has given.

    A statement is bound again when its tables grow. The kept answers give it the same parameters then. Routines
    share the plan of a text if they have equal `options` and give equal `answers`.

    Attributes:
        tables: the row types of the transition tables, by name. Their rows are the first parameters.
        uses: the variables of the remaining parameters.
        results: the types of result columns that are untyped literals.
        values: in an inlined function, the expression for each key. Its variables are no parameters.
        is_expression: whether the code may become part of the routine, which follows changes of row types itself.
    """

    variables: Variables
    tables: Mapping[str, SqlType] = field(default_factory=dict)
    uses: list[Variable] = field(default_factory=list)
    results: Sequence[SqlType] = ()
    values: Sequence[Expr] | None = None
    is_expression: bool = False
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

    def options(self) -> tuple[object, ...]:
        """Before binding, all that the binder can learn without asking for a variable."""
        given = self.variables
        modes = given.on_conflict, given.row_limit, given.reads_statement_start, given.has_stored_names
        return modes, given.is_stored_text, tuple(self.tables.items()), tuple(self.uses), tuple(self.results)

    def answers(self) -> Answers:
        """After binding, the answers that the plan depends on."""
        return Answers(tuple(self._named.items()), tuple(self._numbered.items()), tuple(self.uses))

    def adopt(self, answers: Answers) -> bool:
        """Take the parameters of another plan if these variables give the same answers. Return whether they do."""
        try:
            is_same = all(self.variables.named(parts) == found for parts, found in answers.named)
        except Error:  # The binder reports it.
            return False
        if is_same := is_same and all(self.variables.numbered(at) == found for at, found in answers.numbered):
            self.uses = list(answers.uses)
        return is_same
