"""Adds one commit to the version chains (:mod:`..base.versions`) of many keys.

Keys that share a chain go on to share one. Their new link is an empty list until the commit fills it, so the work for
each key can precede the commit. Pruning may shorten the chains meanwhile, but no other commit may change the keys.
Nor may :mod:`.history` lengthen them. The journal of a staged batch detects the former, and prevents the latter.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Any, Final

from exdbsql.engine.mvcc.base.gc_tuning import untrack
from exdbsql.engine.mvcc.base.versions import Chain, Key, Preimage, longer, wants_thinning
from exdbsql.engine.mvcc.memory.rows import MemoryRows

_MERGED_PER_LOOPED: Final = 4
"""`dict.update` takes so many keys in the time that a loop needs for one."""


class BulkLinks:
    """The new link of each key. The keys of a group have the same one."""

    def __init__(self) -> None:
        self._links: dict[Key, Any] = {}
        self._groups: list[Collection[Key]] = []

    def add(self, store: MemoryRows, keys: Collection[Key]) -> None:
        """Give further keys their links. This needs no lock. `keys` must not change until `apply`."""
        for group in _by_chain(keys, store._chains):
            shared: list[Any] = []
            links = dict.fromkeys(group, shared)
            if self._links:
                self._links.update(links)
            else:
                self._links = links
            self._groups.append(group)
        untrack(self._links)

    def apply(self, store: MemoryRows, version: int, preimage: Preimage) -> None:
        """Fill the links, and then show them to readers. `store` must be that of `add`, or have no chains."""
        chains, links = store._chains, self._links
        for group in filter(None, self._groups):
            key = next(iter(group))
            link = links[key][:] = longer(chains.get(key), version, preimage)
            if wants_thinning(link):
                store._deep += group
        if len(chains) * _MERGED_PER_LOOPED < len(links):
            for key, chain in chains.items():
                links.setdefault(key, chain)
            store._chains = links
        else:
            chains.update(links)


def _by_chain(keys: Collection[Key], chains: dict[Key, Chain]) -> Iterable[Collection[Key]]:
    if not chains or not any(found := list(map(chains.get, keys))):
        return [keys]
    groups = defaultdict(list)
    for key, chain in zip(keys, map(id, found), strict=True):
        groups[chain].append(key)
    return groups.values()
