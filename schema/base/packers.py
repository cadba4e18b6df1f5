"""Packers of msgpack that are used again: to make one takes longer than to pack a small message, for the room that it begins with."""

from collections.abc import Callable
from typing import Any, Final

import msgpack

KEPT_BYTES: Final = 256 * 1024
"""A packer never gives room back: after a value of more bytes it is thrown away."""


class Packers:
    """Packs values, in any number of threads at once.

    Args:
        options: as ``msgpack.Packer`` takes them.
    """

    __slots__ = ("_idle", "_options")

    def __init__(self, **options: Any) -> None:
        self._options = options
        self._idle: list[Callable[[object], bytes]] = []

    def pack(self, value: object) -> bytes:
        """`value` as bytes. Raises what msgpack raises."""
        try:
            pack = self._idle.pop()
        except IndexError:  # others have them all
            pack = msgpack.Packer(**self._options).pack
        packed = pack(value)  # where this raises, the packer may hold half a value, and is not used again
        if len(packed) <= KEPT_BYTES:
            self._idle.append(pack)
        return packed
