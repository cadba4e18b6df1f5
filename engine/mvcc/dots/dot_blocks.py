"""The blocks of an origin's log of dots (:mod:`.version_vectors`). A block without lineages is a plain dict."""

from collections.abc import Iterable, Sequence
from typing import TypeAlias

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.distribution.dot_set import Dot, Lineage

Block: TypeAlias = dict[int, Key]
"""Keys by counter."""


class LineageBlock(Block):
    """A block in which some dots have a lineage. `lineages` has them by counter."""

    __slots__ = ("lineages",)

    def __init__(self, keys: Block, lineages: dict[int, Lineage]) -> None:
        super().__init__(keys)
        self.lineages = lineages

    def copy(self) -> "LineageBlock":
        return LineageBlock(self, self.lineages.copy())


def lineages_in(block: Block) -> dict[int, Lineage]:
    """Return the lineages of a block by counter."""
    return block.lineages if type(block) is LineageBlock else {}


def with_lineages(block: Block, dots: Sequence[Dot]) -> Block:
    """Add the lineages of some dots to a writable block. Return it, or its replacement."""
    lineages = {dot[1]: dot[2] for dot in dots if len(dot) == 3}
    if type(block) is not LineageBlock:
        return LineageBlock(block, lineages) if lineages else block
    block.lineages.update(lineages)
    return block


def part_of(block: Block, counters: Iterable[int]) -> Block:
    """Return a new block with some of the counters."""
    part = {counter: block[counter] for counter in counters}
    lineages = {counter: lineage for counter, lineage in lineages_in(block).items() if counter in part}
    return LineageBlock(part, lineages) if lineages else part


def dots_in(origin: int, block: Block, counters: Iterable[int]) -> list[tuple[Key, Dot]]:
    """Return the keys and dots of some counters."""
    lineages = lineages_in(block)
    return [(block[at], (origin, at, lineages[at]) if at in lineages else (origin, at)) for at in counters]
