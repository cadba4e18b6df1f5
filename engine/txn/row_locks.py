"""The lock step of a statement with waiting locks. The statement continues after a wait, and never runs again.

A grant brings this node up to date with the previous holder. If that holder has changed a locked row, READ COMMITTED
goes on with the newest version. The higher isolation levels fail with 40001.
"""

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.moved_rows import moved_keys
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.backlog import room_for
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.isolation.lock_modes import KEY_SHARE, PROBE
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.codec import is_identical

Recheck = Callable[[Any, Key, Row | None], Any]
"""``recheck(item, key, newest row)`` returns the item with that row, or None if it no longer qualifies."""

_SINGLE_ROWS: Final = 8
_MOST_ROWS: Final = 512
KEYS_PER_REQUEST: Final = 16_384
"""The leader serves no other request and no commit while it grants these."""


def lock_rows(
    txn: Transaction, store: StoredTable, keys: Collection[Key], mode: int, snapshot: int
) -> Mapping[Key, Row | None]:
    """Lock rows that were read at `snapshot`. Return the newest versions of the changed ones, with None if deleted.

    The transaction keeps its snapshot until its next `refresh`.

    Raises:
        ConflictError: a row has changed, and the level is not READ COMMITTED.
    """
    if not keys or not txn.is_shared(store):
        return {}
    if len(keys) > KEYS_PER_REQUEST:
        txn.locker.expect(len(keys))
        rest, newest = iter(keys), dict[Key, Row | None]()
        while give_way() and (some := list(islice(rest, KEYS_PER_REQUEST))):
            newest.update(lock_rows(txn, store, some, mode, snapshot))
        return newest
    if txn.isolation != READ_COMMITTED:
        _check_unchanged(txn, store, keys, mode, snapshot)  # No wait could prevent this error.
        txn.locker.lock([(rows_of(store), keys, mode)])
        _check_unchanged(txn, store, keys, mode, snapshot)
        return {}
    txn.locker.lock([(rows_of(store), keys, mode)])
    if store.changed_at <= snapshot and not store.is_obsolete:
        return {}
    changed, store = changed_rows(txn, store, keys, mode, snapshot), store.identity.current
    if changed and (count := len(txn.newer_rows or ())) > _SINGLE_ROWS and count > room_for(txn, changed.items()):
        txn.summarize_newer(store)
    for key, row in changed.items():
        txn.note_newer(store, key, row)
    if gone := {key for key, row in changed.items() if row is None}:  # Their locks would delay new rows.
        txn.locker.unlock([(rows_of(store), gone, mode)], txn.locker.position - 1)
    return changed


def _check_unchanged(txn: Transaction, store: StoredTable, keys: Collection[Key], mode: int, snapshot: int) -> None:
    if (store.changed_at > snapshot or store.is_obsolete) and (rows := changed_rows(txn, store, keys, mode, snapshot)):
        raise constraints.write_conflict(store.identity.current, next(iter(rows)), None)


def current_version(store: StoredTable) -> StoredTable:
    """The version in which a locked row now is. DDL that keeps the rows, such as ADD FOREIGN KEY, does not wait for it.

    Raises:
        ConflictError: DDL has dropped or rewritten the table, which only a race or another node's DDL can do.
    """
    current = store.identity.current
    if not current.has_rows_of(store) or (current.is_obsolete and current is store.identity.current):
        raise constraints.altered_table_conflict(store.name)
    return current


def changed_rows(
    txn: Transaction, store: StoredTable, keys: Collection[Key], mode: int, snapshot: int
) -> dict[Key, Row | None]:
    """The newest values of the rows that others have changed. KEY_SHARE and PROBE regard only unique values."""
    if (current := current_version(store)) is store:
        written = store.changed_keys(snapshot, keys)
    else:  # No version lists all changes, so the rows are compared too.
        listed = _changed(store, keys, snapshot)
        written = [
            key for key in yielding(keys) if key in listed or not is_identical(store.newest(key), current.newest(key))
        ]
    own, changed = _own_writes(txn, store), {}
    for key in written:
        if key not in own:
            row = current.newest(key)
            if not mode & (KEY_SHARE | PROBE) or _concerns(current, mode, store.get(key, snapshot), row):
                changed[key] = row
    return changed


def with_same_unique_values(store: StoredTable, keys: Collection[Key], snapshot: int) -> list[Key]:
    """The keys of the rows that others have changed without an effect on KEY_SHARE."""
    current, changed = current_version(store), _changed(store, keys, snapshot)
    return [key for key in changed if not _concerns(current, KEY_SHARE, store.get(key, snapshot), current.newest(key))]


def _changed(store: StoredTable, keys: Collection[Key], since: int) -> set[Key]:
    """The keys that commits have written in this version of a table or in the current one."""
    return {key for one in {store, store.identity.current} for key in one.changed_keys(since, keys)}


def _own_writes(txn: Transaction, store: StoredTable) -> Container[Key]:
    """The keys that a transaction has written. It writes only to the current version of a table."""
    buffer = txn.by_table.get(store.identity.current)
    return () if buffer is None else buffer.writes


def _concerns(store: StoredTable, mode: int, old: Row | None, new: Row | None) -> bool:
    """Whether a change of a row matters to a lock of this mode."""
    if old is None or new is None or not mode & (KEY_SHARE | PROBE):
        return True
    indexes = (*store.unique_indexes, *store.exclusions) if mode == PROBE else store.unique_indexes
    return any(one.value_of(old) != one.value_of(new) for one in indexes)


def lock_found[T](
    txn: Transaction,
    store: StoredTable,
    items: list[T],
    keys: Sequence[Key | None],
    mode: int,
    snapshot: int,
    recheck: Recheck,
) -> list[T]:
    """Lock the target rows of a change, and return the items that still qualify.

    Args:
        items: each has a target row and the rows that are joined to it.
        keys: that of each target row, or None if MERGE has found no row.
    """
    found = [key for key in keys if key is not None] if None in keys else keys
    newest = lock_and_follow(txn, store, found, mode, snapshot)
    return rechecked(items, keys, newest, recheck) if newest else items


def rechecked[T](
    items: list[T], keys: Sequence[Key], newest: Mapping[Key, tuple[Key, Row | None]], recheck: Recheck
) -> list[T]:
    """The items that qualify with the `newest` versions of their target rows."""
    pairs = zip(yielding(items), keys, strict=True)
    return [new for item, key in pairs if (new := recheck(item, *newest[key]) if key in newest else item) is not None]


def lock_and_follow(
    txn: Transaction, store: StoredTable, keys: Collection[Key], mode: int, snapshot: int
) -> dict[Key, tuple[Key, Row | None]]:
    """Call `lock_rows` and `follow_moves`. Other rows that have taken some of the keys do not stay locked."""
    if not txn.is_shared(store):
        return {}
    position, kept = txn.locker.position, kept_keys(store, keys, snapshot) if store.identity.moves else keys
    before_wait = txn._database.head[0]
    changed = lock_rows(txn, store, kept, mode, snapshot)
    if mode == KEY_SHARE and txn.isolation == READ_COMMITTED and txn._database.head[0] > before_wait:
        # The holder of a FOR UPDATE lock may have changed the row. A wait does not tell for which of the keys it was.
        changed = {**changed, **{key: store.identity.current.newest(key) for key in _changed(store, kept, before_wait)}}
    if not (changed or store.identity.moves):
        return {}
    newest = follow_moves(txn, store, keys, changed, mode, snapshot)
    own = _own_writes(txn, store)
    if left := {key for key in newest.keys() - {new for new, _ in newest.values()} if key not in own}:
        txn.locker.unlock([(rows_of(store), left, mode)], position)
    return newest


def kept_keys(store: StoredTable, keys: Collection[Key], snapshot: int) -> list[Key]:
    """The keys that still stand for their rows of `snapshot`, as far as this node knows."""
    moved = moved_keys(store, keys, snapshot)
    return [key for key in keys if key not in moved]


def follow_moves(
    txn: Transaction,
    store: StoredTable,
    keys: Collection[Key],
    changed: Mapping[Key, Row | None],
    mode: int,
    snapshot: int,
) -> dict[Key, tuple[Key, Row | None]]:
    """After `lock_rows`, lock the rows that have new primary keys. Return the key and version of each changed row.

    A deleted row has no version, even if another row has taken its key.
    """
    if snapshot < txn._database.ddl_versions.state_replaced_at and changed:
        raise constraints.replaced_state_conflict()  # The node has skipped the commits that tell where the row is.
    newest = {key: (key, row) for key, row in changed.items()}
    locked: dict[Key, Key | None] = {}
    while (moved := moved_keys(store, keys, snapshot)) != locked:  # A row can move again during a wait.
        if txn.isolation != READ_COMMITTED:
            raise constraints.write_conflict(store, next(iter(moved)), None)
        own = _own_writes(txn, store)  # A cursor omits the rows of later own writes.
        targets = {old: key for old, key in moved.items() if key is not None and key not in own}
        newest |= dict.fromkeys(moved, (None, None))
        if targets:
            _await_publication(txn)
            rows = lock_rows(txn, store, [*targets.values()], mode, snapshot)
            newest |= {old: (key, rows.get(key, store.identity.current.newest(key))) for old, key in targets.items()}
        locked = moved
    return newest


def in_batches[T](lock: Callable[[list[T]], list[T]], items: Iterable[T], grows: bool) -> Iterator[T]:
    """Lock items shortly before their turn, because a routine can observe the order.

    A batch is one item. If it `grows`, it is a fraction of the items so far, which bounds the number of round trips.
    """
    rest, count = iter(items), 0
    while batch := list(islice(rest, min(1 + count // _SINGLE_ROWS, _MOST_ROWS) if grows else 1)):
        if preempted:
            give_way()
        count += len(batch)
        yield from lock(batch)


def catch_up(txn: Transaction) -> bool:
    """Under READ COMMITTED, take the newest snapshot after a wait. Return whether the snapshot has moved."""
    snapshot = txn.snapshot
    if txn.isolation == READ_COMMITTED:
        _await_publication(txn)
        txn.refresh()
    return txn.snapshot != snapshot


def _await_publication(txn: Transaction) -> None:
    """A commit changes its tables row by row, and then publishes their version."""
    with txn._database.commit_lock:
        pass
