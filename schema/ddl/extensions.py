"""Parses CREATE and DROP EXTENSION for the extensions that every database already has."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.base.manifests import manifests
from exdbsql.schema.base.tokens import Token, TokenKind
from exdbsql.schema.ddl.names import read_if_exists, read_if_not_exists
from exdbsql.schema.ddl.unsupported import unsupported_object
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.ddl_statements import NoEffect
from exdbsql.schema.types.token_reader import TokenReader

_BUILT_IN: Final = ("plpgsql", "pg_stat_statements")


def read_create_extension(reader: TokenReader, start: Token) -> NoEffect:
    """Consume the statement from the word EXTENSION on."""
    name = reader.peek(4 if reader.next_is("extension", "if", "not", "exists") else 1)
    if name is None or name.value not in (*_BUILT_IN, *(one.name for one in manifests() if one.version)):
        raise unsupported_object(reader, "create", start)
    reader.accept("extension")
    if not read_if_not_exists(reader) and name.value == "plpgsql":
        raise ProgrammingError('extension "plpgsql" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)
    reader.name()
    reader.accept("with")
    while option := reader.accept_one_of("schema", "version", "cascade"):
        if not option.is_word("cascade") and reader.take().kind is TokenKind.SYMBOL:
            raise reader.syntax_error()
    return NoEffect("CREATE EXTENSION")


def read_drop_extension(reader: TokenReader) -> NoEffect:
    """What follows DROP EXTENSION. Only built-in extensions exist, and they stay."""
    if_exists = read_if_exists(reader)
    names = [reader.name("an extension")]
    while reader.accept_symbol(","):
        names.append(reader.name("an extension"))
    reader.accept_one_of("cascade", "restrict")
    for name in () if if_exists else names:
        if name in _BUILT_IN:
            raise reader.not_supported(f"dropping the extension {name}")
        raise ProgrammingError(f'extension "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    return NoEffect("DROP EXTENSION")
