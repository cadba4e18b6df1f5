"""``crypt`` and ``gen_salt`` with bcrypt."""

import re
import string
from typing import Final

import bcrypt

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError, invalid_argument
from exdbsql.schema.threads.preemption import blocking

MAX_COST: Final = 16
"""A call of the library cannot be cancelled. It takes about 4 seconds at this cost, and each step doubles that."""

_DEFAULT_COST: Final = 6
_COSTS: Final = range(4, 32)
_PASSWORD_BYTES: Final = 72
_DIGITS: Final = f"./{string.ascii_uppercase}{string.ascii_lowercase}{string.digits}"
_SALT: Final = re.compile(r"\$2a\$([0-9]{2})\$[./A-Za-z0-9]{22}")
_OTHER_SALTS: Final = {"$1$": "md5", "_": "xdes", "$2x$": "$2x$", "$2b$": "$2b$", "$2y$": "$2y$"}


def _unsupported(kind: str) -> NotSupportedError:
    return NotSupportedError(
        f'the salt type "{kind}" is not supported', hint="Use gen_salt('bf'), whose salts start with $2a$."
    )


def gen_salt(kind: str, cost: int = 0) -> str:
    """A random salt. A cost of 0 selects the default."""
    if kind.lower() in ("des", "xdes", "md5"):
        raise _unsupported(kind.lower())
    if kind.lower() != "bf":
        raise invalid_argument("gen_salt: Unknown salt algorithm")
    if cost and cost not in _COSTS:
        raise invalid_argument("gen_salt: Incorrect number of rounds")
    return bcrypt.gensalt(cost or _DEFAULT_COST, b"2a").decode()


def crypt(password: str, salt: str) -> str:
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
