"""Searches inverted indexes in a snapshot after which many rows have changed.

Each changed row is a candidate of such a search. A reader that searches repeatedly therefore indexes the versions that
it sees, in the way of own writes. It then needs only the candidates of later commits.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from weakref import ref

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.inverted_scan import Branch
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.scan_state import scan_state
from exdbsql.engine.mvcc.tables.storage import View
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ConflictError

_MANY_CANDIDATES: Final = 256
_PLAIN_SEARCHES: Final = 2


def search_old(
    view: View, store: StoredTable, branches: Sequence[Branch], most: int, published: int
) -> list[Key] | None:
    """Like `Storage.search` for a view. All commits up to the version `published` are complete."""
    if not store.is_frozen_at(view.snapshot):
        with suppress(ConflictError):  # It has been frozen meanwhile.
            keys = _search_later_version(view, store, branches, most, published)
            if not store.is_frozen_at(view.snapshot):
                return keys
    return store.search(branches, view.snapshot, view.by_table.get(store), most)


def _search_later_version(
    view: View, store: StoredTable, branches: Sequence[Branch], most: int, published: int
) -> list[Key] | None:
    known = scan_state(view)
    indexes, own = tuple(ref(index) for index, _ in branches), view.by_table.get(store)
    searches, version, former = known.get(indexes, (0, view.snapshot, None))
    keys = store.search(branches, version, own, most)
    if keys is None:
        return None
    if former is not None:
        others = store.search(branches, version, former, most)
        return None if others is None else list(dict.fromkeys(keys + others))
    if min(len(keys), store.version_count()) > _MANY_CANDIDATES:
        if searches + 1 >= _PLAIN_SEARCHES:
            changed = store.changed_keys(version, keys)
            former = Overlay(store)
            former.put_many(dict(zip(changed, store.get_many(changed, version), strict=True)))
            version = published
        known[indexes] = searches + 1, version, former
    return keys
