"""Makes random UUIDs."""

from os import urandom
from typing import Final
from uuid import UUID

_RANDOM_BITS: Final = 0xFFFFFFFF_FFFF_0FFF_3FFF_FFFFFFFFFFFF
_VERSION_4: Final = 0x00000000_0000_4000_8000_000000000000


def random_uuid() -> UUID:
    """Like `uuid.uuid4`, with fewer argument checks in the constructor."""
    return UUID(int=int.from_bytes(urandom(16)) & _RANDOM_BITS | _VERSION_4)
