"""Adds one commit to the version chains (:mod:`..base.versions`) of many keys.

Keys that share a chain go on to share one. Their new link is an empty list until the commit fills it, so the work for
each key can precede the commit. Pruning may shorten the chains meanwhile, but no other commit may change the keys.
The journal of a staged batch detects such a commit. It also keeps :mod:`.history` from lengthening the chains.
"""

from collections.abc import Collection, KeysView
from itertools import compress, islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Preimage, longer, wants_thinning
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.schema.memory.gc_untracking import untrack

_MERGED_PER_LOOPED: Final = 4
"""`dict.update` takes so many keys in the time that a loop needs for one."""


class BulkLinks:
    """The new link of each key."""

    def __init__(self) -> None:
        self._links: dict[Key, Any] = {}
        self._examples: list[tuple[list[Key], Preimage]] = []  # for each call of `add`, one key of each link

    def keys(self) -> KeysView[Key]:
        """Return the keys that were added. The result is valid until `apply`."""
        return self._links.keys()

    def add(self, store: MemoryRows, keys: Collection[Key], preimage: Preimage) -> None:
        """Give further keys their links, which will have `preimage`. This needs no lock."""
        if store._chains and any(chains := list(map(store._chains.get, keys))):
            examples = dict(zip(map(id, chains), keys, strict=True))
            by_chain: dict[int, list[Any]] = {chain: [] for chain in examples}
            links = dict(zip(keys, map(by_chain.get, map(id, chains)), strict=True))
            self._examples.append((list(examples.values()), preimage))
        else:
            first: list[Any] = []
            links = dict.fromkeys(keys, first)
            self._examples.append((list(islice(keys, 1)), preimage))
        if self._links:
            self._links.update(links)
        else:
            self._links = links
        untrack(self._links)

    def apply(self, store: MemoryRows, version: int) -> None:
        """Fill the links, and then show them to readers. `store` must be that of `add`, or have no chains."""
        chains, links, deep = store._chains, self._links, set[int]()
        for keys, preimage in self._examples:
            for key in keys:
                link = links[key]
                link += longer(chains.get(key), version, preimage)
                if wants_thinning(link):
                    deep.add(id(link))
        if deep:
            store._deep += compress(links, map(deep.__contains__, map(id, links.values())))
        if len(chains) * _MERGED_PER_LOOPED < len(links):
            for key, chain in chains.items():
                links.setdefault(key, chain)
            store._chains = links
        else:
            chains.update(links)
