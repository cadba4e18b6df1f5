"""Searches a table on disk: the newest entries first, and then the keys that have changed since the snapshot."""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.conflicts import find_overlapping
from exdbsql.engine.mvcc.encoding.term_search import find
from exdbsql.engine.mvcc.indexing.term_search import Matches
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.inverted_scan import Branch, overlap_probe, own_candidates
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.schema.threads.preemption import give_way, yielding

MOST_KEYS: Final = 100_000
"""The result is a list, so a search for more rows scans the table."""


def search(
    store: DiskRows, branches: Sequence[Branch], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """See `Storage.search`."""
    contents = store._contents.at(snapshot)
    keys: dict[Key, object] = {}
    is_exact = len(branches) == 1 and overlay is None
    for branch in branches:
        index, room = branch[0], max(0, min(most, MOST_KEYS - len(keys)))
        if (found := _find(contents.space_of(index), branch, room)) is None:
            return None
        is_exact = is_exact and type(found) is Matches
        keys.update(dict.fromkeys(_keys_of(contents, found)))
        if overlay is not None and type(writes := overlay.writes) is SpilledWrites:
            if (own := _find(writes.entries(index).space, branch, room)) is None:
                return None
            keys.update(dict.fromkeys(writes.item(stored_key)[0] for stored_key in yielding(own)))
        elif overlay is not None:
            keys.update(dict.fromkeys(own_candidates(overlay, *branch)))
    if contents.versions.latest > snapshot:
        return list(keys | contents.versions.former_rows(snapshot))
    return Matches(keys) if is_exact else list(keys)


def _find(space: KeySpace, branch: Branch, most: int) -> list[bytes] | None:
    index, conditions = branch
    if not isinstance(index, ExclusionIndex):
        return find(space, conditions, most)
    probe = overlap_probe(index, conditions)
    return probe and find_overlapping(space, *probe, most)


def _keys_of(contents: Contents, stored_keys: list[bytes]) -> list[Key]:
    """A key comes from its row. Few rows go through the cache, because the caller reads them next."""
    step, keys = contents.batch_rows, []
    if len(stored_keys) <= step // 2:
        return [key for key, _ in filter(None, contents.items(stored_keys))]
    for at in range(0, len(stored_keys), step):
        give_way()
        datas = contents.rows.get_many(stored_keys[at : at + step])
        keys += contents.layouts.decode_many(list(filter(None, datas)), frozenset())[0]
    return keys
