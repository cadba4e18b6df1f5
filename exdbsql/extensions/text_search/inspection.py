"""The functions that show how a text is parsed and normalized (PostgreSQL's manual, section 12.8)."""

from typing import Any, Final

from exdbsql.extensions.text_search.configurations import Configuration, Dictionary
from exdbsql.extensions.text_search.parser import Token, tokens
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.conversion import shortened

PARSER_OID: Final = 3722


def _check_parser(parser: str | int) -> None:
    if str(parser).lower().replace('"', "") not in ("default", "pg_catalog.default") and parser != PARSER_OID:
        message = f'text search parser "{shortened(str(parser))}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)


def token_types(parser: str | int) -> list[tuple[int, str, str]]:
    """``ts_token_type``."""
    _check_parser(parser)
    return [(kind.value, kind.name.lower(), kind.description) for kind in Token]


def parse(parser: str | int, text: str) -> list[tuple[int, str]]:
    """``ts_parse``."""
    _check_parser(parser)
    return [(kind.value, token) for kind, token in yielding(tokens(text))]


def lexize(dictionary: Dictionary, word: str) -> Array | None:
    """``ts_lexize``."""
    lexeme = dictionary.lexize(word)
    return None if lexeme is None else Array([lexeme] if lexeme else [])


def debug(configuration: Configuration, text: str) -> list[tuple[Any, ...]]:
    """``ts_debug``."""
    rows = []
    for kind, token in yielding(tokens(text)):
        used = configuration.dictionaries.get(kind)
        chain = (used.chain or (used,)) if used else ()
        results = ((one.stored(one.oid), lexemes) for one in chain if (lexemes := lexize(one, token)) is not None)
        listed = Array([one.stored(one.oid) for one in chain])
        rows.append((kind.name.lower(), kind.description, token, listed, *next(results, (None, None))))
    return rows
