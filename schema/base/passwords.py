"""SCRAM-SHA-256 verifiers in PostgreSQL's text format, and the removal of passwords from SQL text."""

import hashlib
import os
import re
from base64 import b64decode, b64encode
from contextlib import suppress
from typing import Final

from exdbsql.schema.base.tokens import TokenKind, scan

ITERATIONS: Final = 4096
SALT_BYTES: Final = 16
_VERIFIER: Final = re.compile(r"SCRAM-SHA-256\$([1-9]\d{0,8}):([\w+/=]+)\$([\w+/]{43}=):([\w+/]{43}=)", re.ASCII)


def normalize_password(password: str) -> bytes:
    """Apply SASLprep (RFC 4013). As in PostgreSQL, a password that it rejects or empties is used unchanged."""
    from scramp.utils import ScramException, saslprep  # Most embedded programs never need scramp.

    with suppress(ScramException):
        password = saslprep(password) or password
    return password.encode(errors="surrogatepass")


def make_verifier(password: str) -> str:
    """Return a verifier with a random salt."""
    from scramp.utils import h, hi, hmac  # ScramMechanism.make_auth_info cannot skip SASLprep.

    digest, random_salt = hashlib.sha256, os.urandom(SALT_BYTES)
    salted = hi(digest, normalize_password(password), random_salt, ITERATIONS)
    parts = random_salt, h(digest, hmac(digest, salted, b"Client Key")), hmac(digest, salted, b"Server Key")
    salt, stored_key, server_key = (b64encode(part).decode() for part in parts)
    return f"SCRAM-SHA-256${ITERATIONS}:{salt}${stored_key}:{server_key}"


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
    """Mask the strings and passwords of the role statements in a script, even if misspelt. Positions stay valid."""
    parts: list[str] = []
    end, previous, in_role, after_password = 0, "", False, False
    for token in scan(sql):
        is_string = token.kind in (TokenKind.STRING, TokenKind.UNFINISHED)
        if token.is_symbol(";"):
            in_role = after_password = False
        elif after_password or (is_string and (in_role or previous == "password")):
            parts += [sql[end : token.start], re.sub(r".", "*", sql[token.start : token.end])]
            end = token.end
        in_role |= previous in ("create", "alter") and token.is_word("role", "user", "group")
        after_password |= in_role and token.is_word("password")
        previous = token.value
    return "".join([*parts, sql[end:]])
