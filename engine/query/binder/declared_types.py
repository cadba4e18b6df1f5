"""Resolves the types in the declarations of a PL/pgSQL body."""

from collections.abc import Sequence

from exdbsql.engine.query.binder.row_types import completed
from exdbsql.engine.query.binder.scalars.casts import declared_type
from exdbsql.engine.query.semantics.collation_derivation import stored_collation
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.names.search_path import Names, find_type
from exdbsql.schema.syntax.parse import Placeholders, read_whole
from exdbsql.schema.syntax.reader import Reader
from exdbsql.schema.syntax.type_names import read_type_name
from exdbsql.schema.types import pseudo_types
from exdbsql.schema.types.composite_types import Attribute, Composite
from exdbsql.schema.types.sql_types import RECORD, SqlType


class DeclaredTypes:
    """Implements :class:`exdbsql.schema.plpgsql.source.Types`."""

    def __init__(self, names: Names) -> None:
        self._names = names

    def named(self, text: str) -> SqlType:
        node = read_whole(Reader(text), read_type_name)
        context = StatementContext(text, self._names.dictionary, Placeholders(), ())
        context.names = self._names
        try:
            return declared_type(context, node)
        except ProgrammingError, NotSupportedError:
            return pseudo_types.parse_routine_type(text, self._names.types)

    def of_row(self, parts: Sequence[str]) -> Composite:
        names = self._names
        found = find_type(names.dictionary, names.relation(parts)) or names.dictionary.types.get(names.type(parts))
        row = found and completed(names.dictionary, found)
        if not isinstance(row, Composite):
            raise ProgrammingError(f'relation "{".".join(parts)}" does not exist', sqlstate=sqlstate.UNDEFINED_TABLE)
        return row

    def of_column(self, parts: Sequence[str]) -> Attribute:
        if len(parts) == 1:
            raise ProgrammingError(f'variable "{parts[0]}" does not exist', sqlstate=sqlstate.SYNTAX_ERROR)
        for member in self.of_row(parts[:-1]).members:
            if member.name == parts[-1]:
                return member
        message = f'column "{parts[-1]}" of relation "{parts[-2]}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN)

    def is_pseudo(self, declared: SqlType) -> bool:
        return declared != RECORD and pseudo_types.is_pseudo(declared)

    def collation(self, parts: Sequence[str]) -> str:
        return stored_collation(self._names, tuple(parts[parts[0] == "pg_catalog" :]))
