"""SCRAM-SHA-256 verifiers in PostgreSQL's text format, and the removal of passwords from SQL text."""

import os
import re
from base64 import b64decode, b64encode
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.base.tokens import TokenKind, scan
from exdbsql.schema.errors import DataError

_ITERATIONS: Final = 4096
_SALT_BYTES: Final = 16
_VERIFIER: Final = re.compile(r"SCRAM-SHA-256\$([1-9]\d{0,8}):([\w+/=]+)\$([\w+/]{43}=):([\w+/]{43}=)", re.ASCII)


def make_verifier(password: str) -> str:
    """Return a verifier with a random salt. Raises DataError if SASLprep (RFC 4013) rejects the password."""
    from scramp import ScramException, ScramMechanism  # Most embedded programs never need it.

    try:
        *parts, iterations = ScramMechanism().make_auth_info(password, _ITERATIONS, os.urandom(_SALT_BYTES))
    except (ScramException, UnicodeError):
        raise DataError(
            "the password contains characters that SCRAM does not allow", sqlstate=sqlstate.INVALID_PARAMETER_VALUE
        ) from None
    salt, stored_key, server_key = (b64encode(part).decode() for part in parts)
    return f"SCRAM-SHA-256${iterations}:{salt}${stored_key}:{server_key}"


def parse_verifier(text: str) -> tuple[bytes, bytes, bytes, int] | None:
    """Return the salt, stored key, server key and iteration count, or None if `text` is not a verifier."""
    match = _VERIFIER.fullmatch(text)
    if match is None:
        return None
    try:
        salt, stored_key, server_key = (b64decode(part, validate=True) for part in match.groups()[1:])
    except ValueError:
        return None
    return salt, stored_key, server_key, int(match[1])


def redact(sql: str) -> str:
    """Mask the strings and passwords of the role statements in a script. Positions stay valid."""
    parts: list[str] = []
    end, previous, in_role, after_password = 0, "", False, False
    for token in scan(sql):
        if token.is_symbol(";"):
            in_role = after_password = False
        elif in_role and (after_password or token.kind in (TokenKind.STRING, TokenKind.UNFINISHED)):
            parts += [sql[end : token.start], re.sub(r".", "*", sql[token.start : token.end])]
            end = token.end
        in_role |= previous in ("create", "alter") and token.is_word("role", "user", "group")
        after_password |= in_role and token.is_word("password")
        previous = token.value
    return "".join([*parts, sql[end:]])
