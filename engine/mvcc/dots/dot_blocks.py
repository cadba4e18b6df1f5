"""The blocks of an origin's log of dots (:mod:`.version_vectors`). A block without provenances is a plain dict."""

from collections.abc import Iterable, Sequence

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.distribution.dot_set import Dot, Provenance

Block = dict[int, Key]
"""Keys by counter."""


class ProvenanceBlock(Block):
    """A block in which some dots have a provenance. `provenances` has them by counter."""

    __slots__ = ("provenances",)

    def __init__(self, keys: Block, provenances: dict[int, Provenance]) -> None:
        super().__init__(keys)
        self.provenances = provenances

    def copy(self) -> ProvenanceBlock:
        return ProvenanceBlock(self, self.provenances.copy())


def provenances_in(block: Block) -> dict[int, Provenance]:
    """Return the provenances of a block by counter."""
    return block.provenances if type(block) is ProvenanceBlock else {}


def with_provenances(block: Block, dots: Sequence[Dot]) -> Block:
    """Add the provenances of some dots to a writable block. Return it, or its replacement."""
    provenances = {dot[1]: dot[2] for dot in dots if len(dot) == 3}
    if type(block) is not ProvenanceBlock:
        return ProvenanceBlock(block, provenances) if provenances else block
    block.provenances.update(provenances)
    return block


def part_of(block: Block, counters: Iterable[int]) -> Block:
    """Return a new block with some of the counters."""
    part = {counter: block[counter] for counter in counters}
    provenances = {counter: provenance for counter, provenance in provenances_in(block).items() if counter in part}
    return ProvenanceBlock(part, provenances) if provenances else part


def dots_in(origin: int, block: Block, counters: Iterable[int]) -> list[tuple[Key, Dot]]:
    """Return the keys and dots of some counters."""
    provenances = provenances_in(block)
    return [(block[at], (origin, at, provenances[at]) if at in provenances else (origin, at)) for at in counters]
