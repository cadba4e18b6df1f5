"""Makes random UUIDs. One system call supplies the bits of many, because it is slow and releases the GIL."""

import os
from struct import Struct
from typing import Final
from uuid import UUID

_RANDOM_BITS: Final = 0xFFFFFFFF_FFFF_0FFF_3FFF_FFFFFFFFFFFF
_VERSION_4: Final = 0x00000000_0000_4000_8000_000000000000

_BLOCK: Final = Struct("16s" * 64)
_unused: Final[list[bytes]] = []

if hasattr(os, "register_at_fork"):  # not on Windows, which has no fork
    os.register_at_fork(after_in_child=_unused.clear)


def random_uuid() -> UUID:
    """Like `uuid.uuid4`. Any thread may call it."""
    while True:
        try:
            return UUID(int=int.from_bytes(_unused.pop()) & _RANDOM_BITS | _VERSION_4)
        except IndexError:
            _unused.extend(_BLOCK.unpack(os.urandom(_BLOCK.size)))
