"""SCRAM-SHA-256 verifiers in PostgreSQL's text format, and the removal of passwords from SQL text.

The verifier of a password with two forms (:mod:`exdbsql.schema.credentials.saslprep`) ends with a second pair of keys.
"""

import hashlib
import hmac
import os
import re
from base64 import b64decode, b64encode
from typing import Final, NamedTuple

from exdbsql.schema.credentials.saslprep import password_forms
from exdbsql.schema.lexer.tokens import TokenKind, scan

ITERATIONS: Final = 4096
SALT_BYTES: Final = 16
_KEYS: Final = r"\$([\w+/]{43}=):([\w+/]{43}=)"
_VERIFIER: Final = re.compile(rf"SCRAM-SHA-256\$([1-9]\d{{0,8}}):([\w+/=]+){_KEYS}(?:{_KEYS})?", re.ASCII)
_HEAD: Final = re.compile(rb"SCRAM-SHA-256\$\d")
_TAIL: Final = re.compile(rb":[\w+/]{43}=")
_TAIL_BYTES: Final = 300


class Verifier(NamedTuple):
    """What a server stores of a password. `keys` has the stored key and the server key of each form."""

    salt: bytes
    iterations: int
    keys: tuple[tuple[bytes, bytes], ...]

    def __str__(self) -> str:
        pairs = "".join(f"${b64encode(stored).decode()}:{b64encode(server).decode()}" for stored, server in self.keys)
        return f"SCRAM-SHA-256${self.iterations}:{b64encode(self.salt).decode()}{pairs}"


def derive_keys(form: bytes, salt: bytes, iterations: int) -> tuple[bytes, bytes, bytes]:
    """Return the client key, the stored key and the server key (RFC 5802)."""
    salted = hashlib.pbkdf2_hmac("sha256", form, salt, iterations)
    client_key = hmac.digest(salted, b"Client Key", "sha256")
    return client_key, hashlib.sha256(client_key).digest(), hmac.digest(salted, b"Server Key", "sha256")


def make_verifier(password: str) -> str:
    """Return a verifier with a random salt."""
    salt = os.urandom(SALT_BYTES)
    keys = tuple(derive_keys(form, salt, ITERATIONS)[1:] for form in password_forms(password))
    return str(Verifier(salt, ITERATIONS, keys))


def parse_verifier(text: str) -> Verifier | None:
    """Return None if `text` is not a verifier."""
    match = _VERIFIER.fullmatch(text)
    if match is None:
        return None
    try:
        salt, *keys = (b64decode(part, validate=True) for part in match.groups()[1:] if part)
    except ValueError:
        return None
    return Verifier(salt, int(match[1]), tuple(zip(keys[::2], keys[1::2], strict=True)))


def contains_verifier(data: bytes) -> bool:
    """Whether data has a verifier, or begins with the rest of one that was cut in two."""
    return bool(_HEAD.search(data) or _TAIL.search(data, 0, _TAIL_BYTES))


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
