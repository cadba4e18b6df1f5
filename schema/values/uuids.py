"""Makes `uuid.UUID` values without the argument checks of the constructor, which take most of its time."""

from os import urandom
from typing import Final
from uuid import UUID, SafeUUID

_set_int: Final = vars(UUID)["int"].__set__
_set_is_safe: Final = vars(UUID)["is_safe"].__set__
_UNKNOWN: Final = SafeUUID.unknown
_RANDOM_BITS: Final = 0xFFFFFFFF_FFFF_0FFF_3FFF_FFFFFFFFFFFF
_VERSION_4: Final = 0x00000000_0000_4000_8000_000000000000


def uuid_of(number: int) -> UUID:
    """The UUID of an integer of 128 bits."""
    made = object.__new__(UUID)
    _set_int(made, number)
    _set_is_safe(made, _UNKNOWN)
    return made


def random_uuid() -> UUID:
    """Like `uuid.uuid4`."""
    return uuid_of(int.from_bytes(urandom(16)) & _RANDOM_BITS | _VERSION_4)
