"""The statements and the variables of a routine in the language SQL."""

from __future__ import annotations

from collections.abc import Sequence

from exdbsql.engine.txn.routine_host import RoutineCall, Variable, Variables
from exdbsql.schema.lexer.statements import StatementText, split_statements
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.routines import Routine


def body_statements(routine: Routine) -> list[StatementText]:
    """The statements of a body. ``RETURN x`` is ``SELECT x``."""
    return split_statements(f"SELECT {routine.body}" if routine.body_form == "return" else routine.body)


class OutdatedBodyError(Exception):
    """A dictionary lacks the stored body that is running. DDL may have printed it again to keep its meaning."""

    def __init__(self, dictionary: Dictionary) -> None:
        self.dictionary = dictionary


class SqlArguments(Variables):
    """The inputs of a call as `Variables`. Their keys are their positions."""

    on_conflict = "use_column"

    def __init__(self, call: RoutineCall, row_limit: int | None = None) -> None:
        self.has_stored_names = call.routine.body_form != "string"
        self.row_limit, self._routine = row_limit, call.routine
        pairs = zip(call.routine.arguments, call.argument_types, strict=True)
        inputs = [(one.name, kind) for one, kind in pairs if one.mode not in ("out", "table")]
        self._name = bare_name(call.routine.name)
        self._inputs = [Variable(at, kind, call.collation_of(kind)) for at, (_, kind) in enumerate(inputs)]
        self._named = {name: self._inputs[at] for at, (name, _) in enumerate(inputs) if name}

    def named(self, parts: Sequence[str]) -> tuple[Variable, int] | None:
        """As `Variables.named`. The routine's name may qualify an argument."""
        if len(parts) > 1 and parts[0] == self._name and parts[1] in self._named:
            return self._named[parts[1]], 2
        return (self._named[parts[0]], 1) if parts[0] in self._named else None

    def numbered(self, number: int) -> Variable | None:
        """As `Variables.numbered`."""
        return self._inputs[number - 1] if number <= len(self._inputs) else None

    def check_text(self, dictionary: Dictionary) -> None:
        """As `Variables.check_text`. A body in a string is meant to be resolved anew."""
        own = self._routine
        bodies = (one.body for one in dictionary.routines.get(own.name, ()) if one.signature == own.signature)
        if self.has_stored_names and own.body not in bodies:
            raise OutdatedBodyError(dictionary)
