"""The functions of pgcrypto, without encryption. ``crypt`` and ``gen_salt`` use bcrypt."""

import hashlib
import hmac
import re
import secrets
import string
from typing import Final

import bcrypt

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError, invalid_argument
from exdbsql.schema.threads.preemption import blocking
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

MAX_COST: Final = 16
"""A call of the library cannot be cancelled. It takes about 4 seconds at this cost, and each step doubles that."""

_DEFAULT_COST: Final = 6
_COSTS: Final = range(4, 32)
_PASSWORD_BYTES: Final = 72
_DIGITS: Final = f"./{string.ascii_uppercase}{string.ascii_lowercase}{string.digits}"
_SALT: Final = re.compile(r"\$2a\$([0-9]{2})\$[./A-Za-z0-9]{22}")
_OTHER_SALTS: Final = {"$1$": "md5", "_": "xdes", "$2x$": "$2x$", "$2b$": "$2b$", "$2y$": "$2y$"}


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


def _unsupported(kind: str) -> NotSupportedError:
    return NotSupportedError(
        f'the salt type "{kind}" is not supported', hint="Use gen_salt('bf'), whose salts start with $2a$."
    )


def _gen_salt(kind: str, cost: int = 0) -> str:
    """A random salt. A cost of 0 selects the default."""
    if kind.lower() in ("des", "xdes", "md5"):
        raise _unsupported(kind.lower())
    if kind.lower() != "bf":
        raise invalid_argument("gen_salt: Unknown salt algorithm")
    if cost and cost not in _COSTS:
        raise invalid_argument("gen_salt: Incorrect number of rounds")
    return bcrypt.gensalt(cost or _DEFAULT_COST, b"2a").decode()


def _crypt(password: str, salt: str) -> str:
    """The hash of the first 72 bytes of a password. `salt` may be an earlier hash."""
    if len(salt) > 1 and not salt.startswith("$2a$"):
        raise _unsupported(next((kind for start, kind in _OTHER_SALTS.items() if salt.startswith(start)), "des"))
    found = _SALT.match(salt)
    if found is None or int(found[1]) not in _COSTS:
        raise invalid_argument("invalid salt")
    if int(found[1]) > MAX_COST:
        message = f"bcrypt cost {found[1]} exceeds the maximum of {MAX_COST}"
        raise OperationalError(message, sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED)
    last = _DIGITS[_DIGITS.index(found[0][-1]) & 0x30]  # The library rejects the four unused bits.
    with blocking():  # The library releases the GIL.
        return bcrypt.hashpw(password.encode()[:_PASSWORD_BYTES], (found[0][:-1] + last).encode()).decode()


MODULE: Final = Module(
    [
        *(Function.by("digest", (t, TEXT), BYTEA, _digest) for t in (TEXT, BYTEA)),
        *(Function.by("hmac", (t, t, TEXT), BYTEA, _hmac) for t in (TEXT, BYTEA)),
        Function.by("crypt", (TEXT, TEXT), TEXT, _crypt),
        *(Function.by("gen_salt", args, TEXT, _gen_salt, volatility="volatile") for args in ((TEXT,), (TEXT, INTEGER))),
        Function.by("gen_random_bytes", (INTEGER,), BYTEA, _random_bytes, volatility="volatile"),
    ]
)
