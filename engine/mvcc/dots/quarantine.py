"""The changes to one DISTRIBUTED table that this node has set aside. ``exdb_quarantine`` shows them."""

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Literal, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.types.codec import pack, unpack_tuples


class QuarantinedChange(NamedTuple):
    """An entry. It names its columns, as a `ResolvedConflict` does.

    Attributes:
        action: "exclude" means that the row has left the filter.
        row: the written row, or the row of this node that the change would remove.
        replaces: the dot of this node's version, if the sender had seen that.
        layout: equal while the table's rows keep their meaning.
    """

    time_us: int
    sender: int
    action: Literal["write", "delete", "exclude"]
    key: Key
    row: Row | None
    dot: Dot
    replaces: Dot | None
    row_filter: str | None
    layout: str
    sqlstate: str
    reason: str
    columns: Sequence[str]
    key_columns: Sequence[str]
    json_columns: Sequence[str]


class Quarantine:
    """Entries by dot. A pending exchange has its differences from the table's, with None for a removal."""

    __slots__ = ("by_dot",)

    def __init__(self, packed: bytes = b"") -> None:
        pairs = unpack_tuples(packed) if packed else ()
        self.by_dot: dict[Dot, QuarantinedChange | None] = {dot: one and QuarantinedChange(*one) for dot, one in pairs}

    def __iter__(self) -> Iterator[QuarantinedChange]:
        """A table's quarantine is replaced and never modified, so any thread may read it."""
        return filter(None, self.by_dot.values())

    def after(self, differences: "Quarantine", knowledge: Knowledge) -> "Quarantine":
        """Return the entries after an exchange, without those that the node has then received."""
        if not (self.by_dot or differences.by_dot):
            return self
        made, received = Quarantine(), cache(knowledge.under)
        entries = (self.by_dot | differences.by_dot).items()
        made.by_dot = {dot: one for dot, one in entries if one and dot not in received(one.row_filter)}
        return made

    def to_bytes(self) -> bytes:
        """Return the constructor's argument."""
        return pack([(dot, one and tuple(one)) for dot, one in self.by_dot.items()])
