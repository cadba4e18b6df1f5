"""A pool of msgpack packers. Allocating a packer's buffer takes longer than packing a small message."""

from collections.abc import Callable
from typing import Any, Final

import msgpack

KEPT_BYTES: Final = 256 * 1024
"""A packer never gives room back: after a value of more bytes it is thrown away."""


class Packers:
    """A thread-safe pool of packers.

    Args:
        options: as ``msgpack.Packer`` takes them.
    """

    __slots__ = ("_idle", "_options")

    def __init__(self, **options: Any) -> None:
        self._options = options
        self._idle: list[Callable[[object], bytes]] = []

    def pack(self, value: object) -> bytes:
        """Serialize `value`. Exceptions from msgpack propagate."""
        try:
            pack = self._idle.pop()
        except IndexError:  # others have them all
            pack = msgpack.Packer(**self._options).pack
        packed = pack(value)  # where this raises, the packer may hold half a value, and is not used again
        if len(packed) <= KEPT_BYTES:
            self._idle.append(pack)
        return packed
