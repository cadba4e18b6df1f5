"""The entry point of the recursive-descent DDL parser.

:mod:`exdbsql.schema.syntax` parses the embedded expressions and queries. The table kind has two spellings:
``CREATE DISTRIBUTED TABLE t (...)`` and ``CREATE TABLE t (...) DISTRIBUTED``.

Each kind of statement has its own module in this package. Other PostgreSQL DDL raises an error that names the feature.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from exdbsql.schema.changes.enum_changes import altered_type
from exdbsql.schema.changes.namespace_changes import moved_types
from exdbsql.schema.ddl.access import AccessParser, is_access_statement
from exdbsql.schema.ddl.alter import read_alter_table
from exdbsql.schema.ddl.comments import read_comment
from exdbsql.schema.ddl.event_triggers import read_event_trigger_statement
from exdbsql.schema.ddl.extensions import read_extension_statement
from exdbsql.schema.ddl.indexes import read_index_statement
from exdbsql.schema.ddl.materialized_views import read_materialized_view_statement
from exdbsql.schema.ddl.member_names import with_member_names
from exdbsql.schema.ddl.names import read_dropped, read_relation_name
from exdbsql.schema.ddl.namespaces import read_namespace_statement
from exdbsql.schema.ddl.policies import read_policy_statement
from exdbsql.schema.ddl.publications import read_publication_statement
from exdbsql.schema.ddl.routines import read_routine_statement
from exdbsql.schema.ddl.schema_objects import read_object_statement
from exdbsql.schema.ddl.sequences import read_sequence_statement
from exdbsql.schema.ddl.table import read_create_table
from exdbsql.schema.ddl.triggers import read_trigger_statement
from exdbsql.schema.ddl.types import read_type_statement
from exdbsql.schema.ddl.unsupported import unsupported_object
from exdbsql.schema.ddl.views import read_view_statement
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.statements import split_tokens
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.objects.row_types import relation_of, row_type
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_statements import DdlStatement, DropTable
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.utility_reader import UtilityReader
from exdbsql.schema.versioning.overrides import overridable

_NO_TYPES: Final[Mapping[str, SqlType]] = MappingProxyType({})
_READERS: Final[tuple[Callable[[UtilityReader], DdlStatement | None], ...]] = (
    read_namespace_statement,  # It takes SET SCHEMA from the readers below.
    read_index_statement,
    read_view_statement,
    read_materialized_view_statement,
    read_sequence_statement,
    read_type_statement,
    read_routine_statement,
    read_trigger_statement,
    read_policy_statement,
    read_publication_statement,
    read_event_trigger_statement,
    read_object_statement,
    read_extension_statement,
    read_comment,
)
"""Each reads the statements on one kind of object, and consumes nothing of any other statement."""
_DDL_WORDS = frozenset({"CREATE", "DROP", "ALTER", "TRUNCATE", "COMMENT", "RENAME"})


def parse_ddl(text: str, types: Mapping[str, SqlType] = _NO_TYPES) -> list[DdlStatement]:
    """The DDL statements of `text`, separated by semicolons.

    `types`: the types that the dictionary has already (:attr:`exdbsql.schema.model.dictionary.Dictionary.types`); those that
    `text` makes are known to the statements behind.

    Raises ProgrammingError (42601 and PostgreSQL's codes for wrong definitions), DataError (a default that does not
    fit) or NotSupportedError, each with `position` in `text`.
    """
    return [stmt for stmt, _ in located_ddl(text, types)]


def located_ddl(text: str, types: Mapping[str, SqlType] = _NO_TYPES) -> list[tuple[DdlStatement, int]]:
    """As `parse_ddl`, each statement with the offset where it begins."""
    located: list[tuple[DdlStatement, int]] = []
    known = _ScriptTypes(types)
    for tokens in split_tokens(tokenize(text)):
        reader = UtilityReader(text, tokens, end=tokens[-1].end, types=known)
        stmt = read_ddl(reader)
        reader.expect_end()
        located.append((stmt, tokens[0].start))
        known.follow(stmt)
    return located


def is_ddl(keywords: tuple[str, ...]) -> bool:
    """Whether a statement with these first keywords (see `first_keywords`) is for `parse_ddl`."""
    return bool(keywords) and keywords[0] in _DDL_WORDS


@overridable
def read_ddl(reader: UtilityReader) -> DdlStatement:
    """One statement, consumed up to its end or to the first token that it cannot have."""
    if reader.accept("as", "role"):
        role = reader.name()
        database = reader.name() if reader.accept("in", "database") else ""
        if is_access_statement(reader):
            return AccessParser(reader, role, role, database).statement()
        return replace(read_ddl(reader), role=role)
    if is_access_statement(reader) and not reader.next_is("alter", "table"):
        raise reader.unsupported(
            "a statement on roles or privileges in a list of definitions", hint="Execute each statement separately."
        )
    start = reader.token()
    if start is None or not start.is_word(*(word.lower() for word in _DDL_WORDS)):
        raise reader.error(hint="Only CREATE TABLE, DROP TABLE and other DDL statements are allowed here.")
    for read in (*_READERS, _read_table_statement):
        if (found := read(reader)) is not None:
            return with_member_names(found)
    raise unsupported_object(reader, start.value, start)


def _read_table_statement(reader: UtilityReader) -> DdlStatement | None:
    """It consumes the first word of any statement, so it is the last reader."""
    if reader.accept("alter", "table"):
        return read_alter_table(reader)
    if reader.accept("drop", "table"):
        return DropTable(*read_dropped(reader, read_relation_name))
    verb = reader.take()
    return read_create_table(reader, verb) if verb.value == "create" else None


class _ScriptTypes(Mapping[str, SqlType]):
    """The types that the next statement can name: those of a dictionary, changed by the statements parsed so far.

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
