"""Parses the statements on extensions."""

from functools import partial
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.comments import read_comment_text
from exdbsql.schema.ddl.names import read_dropped, read_if_not_exists
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.manifests import extensions
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, sibling_name
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.syntax.reader import STRING
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader

_BUILT_IN: Final = ("plpgsql", "pg_stat_statements")
"""Every database has them, and no statement changes them."""


def read_extension_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.accept("create", "extension"):
        return _read_create(reader)
    if reader.accept("alter", "extension"):
        return _read_alter(reader)
    if reader.accept("drop", "extension"):
        return _read_drop(reader)
    if reader.accept("comment", "on", "extension"):
        name, text = _read_name(reader), read_comment_text(reader)
        return ddl.NoEffect("COMMENT") if name in _BUILT_IN else ddl.CommentOnExtension(name, text)
    return None


def _read_name(reader: UtilityReader) -> str:
    token = reader.token()
    return reader.name() if token is not None and token.value in _BUILT_IN else reader.schema_name()


def _read_version(reader: UtilityReader) -> str:
    return reader.string() if reader.key == STRING else reader.name("a version")


def _read_create(reader: UtilityReader) -> ddl.DdlStatement:
    if_not_exists, token = read_if_not_exists(reader), reader.token()
    if token is not None and token.value in _BUILT_IN:
        return _read_built_in(reader, if_not_exists=if_not_exists)
    name = reader.schema_name()
    if bare_name(name) not in extensions():
        hint = f"The available extensions are {', '.join(sorted([*extensions(), *_BUILT_IN]))}."
        raise reader.unsupported(f'the extension "{bare_name(name)}"', at=token, hint=hint)
    reader.accept("with")
    options: dict[str, str] = {}
    while option := reader.accept_token("schema", "version", "cascade"):
        if option.value in options:
            raise reader.invalid(REPEATED_OPTION, option)
        read = reader.schema_name if option.is_word("schema") else partial(_read_version, reader)
        options[option.value] = "" if option.is_word("cascade") else read()
    if "schema" not in options and isinstance(reader, ResolvingReader):
        reader.add_schema_clause(name)
    schema = options.get("schema") or sibling_name(name, PUBLIC_SCHEMA)
    return ddl.CreateExtension(name, schema, options.get("version"), if_not_exists, "cascade" in options)


def _read_built_in(reader: UtilityReader, *, if_not_exists: bool) -> ddl.NoEffect:
    if reader.name() == "plpgsql" and not if_not_exists:
        raise ProgrammingError('extension "plpgsql" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)
    reader.accept("with")
    while option := reader.accept_one_of("schema", "version", "cascade"):
        if not option == "cascade" and reader.take().kind is TokenKind.SYMBOL:
            raise reader.error()
    return ddl.NoEffect("CREATE EXTENSION")


def _read_alter(reader: UtilityReader) -> ddl.DdlStatement:
    name = _read_name(reader)
    if reader.accept("update"):
        version = _read_version(reader) if reader.accept("to") else None
        if name not in _BUILT_IN:
            return ddl.AlterExtension(name, None, version)
        if version is None:
            return ddl.NoEffect("ALTER EXTENSION")
    if name in _BUILT_IN:
        raise reader.unsupported(f"altering the extension {name}")
    if word := reader.accept_token("add", "drop"):
        raise reader.unsupported(f"ALTER EXTENSION ... {word.value.upper()}", at=word)
    reader.expect("set", "schema")
    return ddl.AlterExtension(name, reader.schema_name(), None)


def _read_drop(reader: UtilityReader) -> ddl.DropExtension:
    names, if_exists, cascade = read_dropped(reader, _read_name)
    for name in () if if_exists else names:
        if name in _BUILT_IN:
            raise reader.unsupported(f"dropping the extension {name}")
    return ddl.DropExtension(tuple(name for name in names if name not in _BUILT_IN), if_exists, cascade)
