"""`ScriptTypes`, the types that the next statement of a list of definitions can name."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from exdbsql.schema.changes.enum_changes import altered_type
from exdbsql.schema.changes.namespace_changes import moved_types
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.objects.row_types import relation_of, row_type
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType


class ScriptTypes(Mapping[str, SqlType]):
    """The types of a dictionary, changed by the statements that were parsed so far.

    The dictionary checks each column's type again when it applies the statement.
    """

    def __init__(self, below: Mapping[str, SqlType]) -> None:
        self._below = below
        self._own: dict[str, SqlType | None] = {}

    def __getitem__(self, name: str) -> SqlType:
        own = relation_of(name)
        found = self._own[own] if own in self._own else self._below[name]
        if found is None:
            raise KeyError(name)
        return found

    def __iter__(self) -> Iterator[str]:
        return (name for name in {**self._below, **self._own} if name in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def follow(self, stmt: ddl.DdlStatement) -> None:
        """Take a statement into account."""
        match stmt:
            case ddl.CreateType(made) | ddl.AlterDomain(_, made):
                self._own[made.name] = made
                if isinstance(made, RangeType):
                    self._own[made.partner_name] = made.partner
            case ddl.CreateTable(table) if table.name not in self:
                self._own[table.name] = row_type(table)
            case ddl.AlterType(name, action) if name in self:
                with suppress(ProgrammingError):  # the dictionary reports it
                    made = altered_type(self[name], action)
                    self._own |= {name: None, made.name: made}
            case ddl.DropType(names) | ddl.DropTable(names):
                self._own |= dict.fromkeys(names)
            case ddl.SetSchema() | ddl.AlterSchema():
                self._own |= moved_types(dict(self), stmt)
