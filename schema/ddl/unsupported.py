"""Errors that name the kinds of PostgreSQL objects that exdbsql does not have."""

from typing import Final

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.tokens import Token
from exdbsql.schema.types.utility_reader import UtilityReader

_SUPPORTED: Final = (
    *("table", "index", "view", "sequence", "type", "temporary", "schema", "database"),
    *("function", "procedure", "aggregate", "trigger", "policy", "extension", "publication"),
)
_OTHERS: Final = (
    "access method", "default privileges", "foreign data wrapper",
    "foreign table", "large object", "operator class", "operator family",
    "text search parser", "text search template", "user mapping", "role", "rule", "server",
    "tablespace",
)  # fmt: skip


def unsupported_object(reader: UtilityReader, command: str, at: Token | None) -> NotSupportedError:
    """The error for `command`, such as CREATE, followed by the kind of object that comes next."""
    while reader.accept_one_of("or", "replace", "trusted", "procedural"):
        pass
    kind = next((kind for kind in _OTHERS if reader.next_is(*kind.split())), "")
    hint = None
    if not kind and (token := reader.token()) is not None:
        kind = token.value.lower()
        hint = None if kind in _SUPPORTED else did_you_mean(kind, _SUPPORTED)
    return reader.unsupported(f"{command} {kind}".strip().upper(), at=at, hint=hint)


def unsupported_action(reader: UtilityReader, command: str) -> NotSupportedError:
    """The error for `command`, such as ALTER VIEW, followed by the action that comes next."""
    token = reader.token()
    return reader.unsupported(command if token is None else f"{command} ... {token.value.upper()}")
