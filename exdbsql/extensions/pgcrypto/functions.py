"""The functions of pgcrypto, without encryption."""

import hashlib
import hmac
import secrets
from typing import Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.repeatable import repeatable
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.pgcrypto.passwords import crypt, gen_salt
from exdbsql.schema.errors import OperationalError, invalid_argument
from exdbsql.schema.types.sql_types import BYTEA, INTEGER, TEXT
from exdbsql.schema.values.conversion import shortened

_MAX_RANDOM_BYTES: Final = 1024
_BITS: Final = (224, 256, 384, 512)
_ALGORITHMS: Final = {
    "md5": "md5",
    "blake2b512": "blake2b",
    "blake2s256": "blake2s",
    **{f"sha{dash}{bits}": f"sha{bits}" for bits in (1, *_BITS) for dash in ("", "-")},
    **{f"sha3-{bits}": f"sha3_{bits}" for bits in _BITS},
}
"""The names in `hashlib` by those in OpenSSL. Every build of Python has these, so all nodes do."""


def _algorithm(name: str) -> str:
    if name.lower() not in _ALGORITHMS:
        message = f'Cannot use "{shortened(name)}": No such hash algorithm'
        hint = f"The algorithms are {', '.join(_ALGORITHMS)}."
        raise invalid_argument(message, hint=hint)
    return _ALGORITHMS[name.lower()]


def _bytes(data: str | bytes) -> bytes:
    return data.encode() if isinstance(data, str) else data


def _digest(data: str | bytes, algorithm: str) -> bytes:
    return hashlib.new(_algorithm(algorithm), _bytes(data)).digest()


def _hmac(data: str | bytes, key: str | bytes, algorithm: str) -> bytes:
    return hmac.digest(_bytes(key), _bytes(data), _algorithm(algorithm))


def _random_bytes(count: int) -> bytes:
    if not 1 <= count <= _MAX_RANDOM_BYTES:
        raise OperationalError("Length not in range", sqlstate="39000", hint=f"Ask for 1 to {_MAX_RANDOM_BYTES} bytes.")
    return secrets.token_bytes(count)


MODULE: Final = Module(
    [
        *(Function.by("digest", (t, TEXT), BYTEA, _digest) for t in (TEXT, BYTEA)),
        *(Function.by("hmac", (t, t, TEXT), BYTEA, _hmac) for t in (TEXT, BYTEA)),
        Function.by("crypt", (TEXT, TEXT), TEXT, crypt),
        *(repeatable("gen_salt", args, TEXT, gen_salt) for args in ((TEXT,), (TEXT, INTEGER))),
        repeatable("gen_random_bytes", (INTEGER,), BYTEA, _random_bytes),
    ]
)
