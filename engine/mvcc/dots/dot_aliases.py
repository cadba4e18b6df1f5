"""The other dots of rows that an exchange has merged without an operator.

A merged row has a dot that its sender may never receive. The sender's next change would conflict with it, although
nobody else has changed the row. A user's change on the node that made an *alias* of the row therefore wins. The winner
of another conflict does not, because two nodes could then swap their rows for ever.

Forgetting an alias costs only that conflict, so their number is bounded.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.types.codec import pack, unpack

MAX_ROWS: Final = 20_000
MAX_ALIASES: Final = 64


class DotAliases:
    """For the latest merged keys, the dot of the row and its aliases. A negative origin marks a dot without a number."""

    __slots__ = ("_by_key",)

    def __init__(self, packed: bytes = b"") -> None:
        self._by_key: OrderedDict[Key, tuple[Dot, Sequence[Dot]]] = OrderedDict(
            unpack(packed, None, False) if packed else ()
        )

    def of(self, key: Key, dot: Dot) -> Sequence[Dot]:
        """Return the aliases of a key's row, if it still has this dot."""
        recorded, aliases = self._by_key.get(key, (None, ()))
        return aliases if recorded == dot else ()

    def set(self, key: Key, dot: Dot, aliases: Iterable[Dot]) -> None:
        """Replace the entry of a key."""
        self._by_key.pop(key, None)
        if numbered := tuple(alias for alias in dict.fromkeys(aliases) if alias[0] >= 0):
            self._by_key[key] = dot, numbered[-MAX_ALIASES:]
            if len(self._by_key) > MAX_ROWS:
                self._by_key.popitem(last=False)

    def extend(self, other: DotAliases, dot_of: Callable[[Key], Dot | None]) -> None:
        """Add the entries of an exchange whose dots have just been stored."""
        for key, (dot, aliases) in other._by_key.items():
            if numbered := (dot if dot[0] >= 0 else dot_of(key)):
                self.set(key, numbered, aliases)

    def to_wire(self) -> list[Any]:
        """Return the constructor's arguments."""
        return [pack(list(self._by_key.items()))] if self._by_key else []
