"""Classifies statements and encodes their parameters for the client protocol."""

from collections.abc import Sequence
from itertools import islice
from typing import Any, Final

from exdbsql.protocol.messages import COMMITTING, NAMED
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import InternalError, ProgrammingError
from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.types import codec

_WORDS_BEFORE_TABLE: Final = {"INSERT": 2, "UPDATE": 1, "DELETE": 2, "MERGE": 2, "WITH": 1}


def may_commit(operation: str, arguments: Sequence[Any], alone: bool) -> bool:
    """Whether a request may commit, so that a lost reply leaves its outcome unknown. `alone` means autocommit."""
    if operation == "execute":
        return alone or first_word(arguments[0]) in ("COMMIT", "END")
    return operation == "commit" or (alone and operation.removesuffix(NAMED) in COMMITTING)


def changed_by(sql: str) -> str | None:
    """Return a cache key for the table that a statement changes, or None for other statements."""
    word = first_word(sql)
    if word not in _WORDS_BEFORE_TABLE:
        return None
    parts = [word] if word == "WITH" else []
    is_name = True
    for token in islice(scan(sql), _WORDS_BEFORE_TABLE[word], None):
        if token.is_word("only"):
            continue
        if not (is_name or token.is_symbol(".")):
            break
        parts.append(token.value)
        is_name = not is_name
    return " ".join(parts)


def packed(rows: Sequence[Any], what: str = "parameter") -> bytes:
    """Rows of parameters as one piece.

    Raises:
        ProgrammingError: a value that is none of SQL's.
    """
    try:
        return codec.pack_rows(rows)
    except InternalError as error:
        raise no_sql_value(error, what) from error


def no_sql_value(error: InternalError, what: str = "parameter") -> ProgrammingError:
    """The error of a parameter that the codec does not take."""
    return ProgrammingError(
        f"a {what} is not a SQL value: {error.message.rpartition(': ')[2]}", sqlstate=states.DATATYPE_MISMATCH
    )
