"""The isolation levels, as `SHOW transaction_isolation` names them."""

from typing import Final

READ_COMMITTED: Final = "read committed"
REPEATABLE_READ: Final = "repeatable read"
SERIALIZABLE: Final = "serializable"
