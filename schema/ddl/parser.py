"""The entry point of the recursive-descent DDL parser.

:mod:`exdbsql.schema.syntax` parses the embedded expressions and queries. The table kind has two spellings:
``CREATE DISTRIBUTED TABLE t (...)`` and ``CREATE TABLE t (...) DISTRIBUTED``.

Each kind of statement has its own module in this package. Other PostgreSQL DDL raises an error that names the feature.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from exdbsql.schema.ddl.access import AccessParser, is_access_statement
from exdbsql.schema.ddl.alter import read_alter_table
from exdbsql.schema.ddl.comments import read_comment
from exdbsql.schema.ddl.domains import read_alter_domain, read_create_domain
from exdbsql.schema.ddl.extensions import read_extension_statement
from exdbsql.schema.ddl.indexes import read_create_index
from exdbsql.schema.ddl.materialized_views import read_materialized_view_statement
from exdbsql.schema.ddl.member_names import with_member_names
from exdbsql.schema.ddl.names import read_dropped, read_if_exists, read_if_not_exists, read_relation_name
from exdbsql.schema.ddl.namespaces import read_namespace_statement
from exdbsql.schema.ddl.policies import read_policy_statement
from exdbsql.schema.ddl.publications import read_publication_statement
from exdbsql.schema.ddl.routines import read_routine_statement
from exdbsql.schema.ddl.schema_objects import read_object_statement
from exdbsql.schema.ddl.script_types import ScriptTypes
from exdbsql.schema.ddl.sequences import read_sequence_options
from exdbsql.schema.ddl.storage import (
    accept_column_setting,
    accept_parameter_change,
    accept_tablespace,
    read_parameters,
)
from exdbsql.schema.ddl.table import read_create_table
from exdbsql.schema.ddl.triggers import read_trigger_statement
from exdbsql.schema.ddl.types import read_alter_type, read_create_type
from exdbsql.schema.ddl.unsupported import unsupported_object
from exdbsql.schema.ddl.views import read_create_view, read_default_changes, read_option_change
from exdbsql.schema.lexer.statements import split_tokens
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import Token, tokenize
from exdbsql.schema.model.ddl_statements import (
    AlterIndex,
    AlterSequence,
    AlterView,
    AttachIndex,
    CreateSequence,
    DdlStatement,
    DropDomain,
    DropIndex,
    DropSequence,
    DropTable,
    DropType,
    DropView,
    NoEffect,
)
from exdbsql.schema.model.sequences import SequenceOptions
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.utility_reader import UtilityReader
from exdbsql.schema.versioning.overrides import overridable

_NO_TYPES: Final[Mapping[str, SqlType]] = MappingProxyType({})
_DROPS: Final[dict[str, Callable[..., DdlStatement]]] = {
    "table": DropTable,
    "index": DropIndex,
    "type": DropType,
    "domain": DropDomain,
    "sequence": DropSequence,
    "view": DropView,
}
_DDL_WORDS = frozenset({"CREATE", "DROP", "ALTER", "TRUNCATE", "COMMENT", "RENAME"})
_TEMPORARY: Final = tuple((*scope, word) for scope in ((), ("local",), ("global",)) for word in ("temp", "temporary"))
"""LOCAL and GLOBAL mean nothing before them, as in PostgreSQL."""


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
    known = ScriptTypes(types)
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
    if found := read_routine_statement(reader) or read_trigger_statement(reader) or read_namespace_statement(reader):
        return found
    if found := read_policy_statement(reader) or read_publication_statement(reader):
        return found
    if found := read_object_statement(reader) or read_extension_statement(reader):
        return found
    if (found := read_materialized_view_statement(reader)) is not None:
        return with_member_names(found)
    reader.take()
    stmt: DdlStatement | None = None
    if start.value == "create":
        stmt = _read_create(reader, start)
    elif read := {"drop": _read_drop, "alter": _read_alter, "comment": read_comment}.get(start.value):
        stmt = read(reader)
    if stmt is not None:
        return with_member_names(stmt)
    raise unsupported_object(reader, start.value, start)


def _read_create(reader: UtilityReader, start: Token) -> DdlStatement | None:
    if reader.next_is("index") or reader.next_is("unique", "index"):
        return read_create_index(reader)
    if reader.accept("type"):
        return read_create_type(reader)
    if reader.accept("domain"):
        return read_create_domain(reader)
    for modifiers in (("or", "replace"), ()):
        for scope in ((), *_TEMPORARY):
            is_recursive = reader.accept(*modifiers, *scope, "recursive", "view")
            if is_recursive or reader.accept(*modifiers, *scope, "view"):
                return read_create_view(
                    reader, or_replace=bool(modifiers), is_temporary=bool(scope), is_recursive=is_recursive
                )
    for scope in ((), *_TEMPORARY):
        if reader.accept(*scope, "sequence") or reader.accept("unlogged", "sequence"):
            if_not_exists, name = read_if_not_exists(reader), read_relation_name(reader)
            return CreateSequence(name, read_sequence_options(reader), if_not_exists, is_temporary=bool(scope))
    return read_create_table(reader, start)


def _read_alter(reader: UtilityReader) -> DdlStatement | None:
    if reader.accept("table"):
        return read_alter_table(reader)
    if reader.accept("sequence"):
        if_exists, name = read_if_exists(reader), read_relation_name(reader)
        if reader.accept("rename", "to"):
            return AlterSequence(name, SequenceOptions(), if_exists, reader.name("a sequence name"))
        if reader.accept("set", "logged") or reader.accept("set", "unlogged"):
            return AlterSequence(name, SequenceOptions(), if_exists)
        return AlterSequence(name, read_sequence_options(reader, altering=True), if_exists)
    if reader.key in ("index", "view"):
        return _read_rename(reader)
    if reader.accept("type"):
        return read_alter_type(reader)
    if reader.accept("domain"):
        return read_alter_domain(reader)
    return None


def _read_rename(reader: UtilityReader) -> DdlStatement:
    """INDEX or VIEW, a name, and RENAME TO or a storage setting."""
    kind = reader.take()
    if_exists = read_if_exists(reader)
    name = read_relation_name(reader)
    what = f"ALTER {kind.value.upper()}"
    if kind.is_word("index") and reader.accept("attach", "partition"):
        return AttachIndex(name, read_relation_name(reader))
    has_list = reader.peek() == "("
    if kind.is_word("view") and has_list and (verb := reader.accept_one_of("set", "reset")):
        return read_option_change(reader, name, if_exists, resets=verb == "reset")
    if kind.is_word("view") and reader.next_is("alter"):
        return read_default_changes(reader, name, if_exists)
    if kind.is_word("index") and has_list and (verb := reader.accept_one_of("set", "reset")):
        given = tuple((key, value if verb == "set" else None) for key, value in read_parameters(reader).items())
        return AlterIndex(name, bare_name(name), if_exists, given)
    if accept_parameter_change(reader) or (kind.is_word("index") and _accept_index_setting(reader)):
        return NoEffect(what, None if if_exists else name)
    if kind.is_word("view") and not reader.next_is("rename", "to") and reader.accept("rename"):
        reader.accept("column")
        column = reader.name("a column name")
        reader.expect("to")
        return AlterView(name, name, if_exists, (column, reader.name("a new name")))
    if not reader.accept("rename", "to"):
        following = reader.token()
        raise reader.unsupported(what if following is None else f"{what} ... {following.value.upper()}")
    new_name = reader.name("a name")
    if kind.is_word("index"):
        return AlterIndex(name, new_name, if_exists)
    return AlterView(name, new_name, if_exists)


def _accept_index_setting(reader: UtilityReader) -> bool:
    if not reader.accept("alter"):
        return accept_tablespace(reader, "set")
    reader.accept("column")
    reader.integer("a column number")
    if not accept_column_setting(reader):
        raise reader.error(expected="SET STATISTICS")
    return True


def _read_drop(reader: UtilityReader) -> DdlStatement | None:
    kind = "index" if reader.accept("index", "concurrently") else reader.accept_one_of(*_DROPS)
    return None if kind is None else _DROPS[kind](*read_dropped(reader, read_relation_name))
