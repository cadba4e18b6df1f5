"""Reads and writes large objects, as ordinary rows of a transaction.

1. An object has one metadata row, and a row for each page that was written. Missing bytes read as zeros.
2. Every change rewrites the metadata row. Writers of one object therefore wait or conflict there, and need no other lock.
3. The rows name databases by `Oids.database_key` and roles by OID, so renaming these changes no row.
"""

import secrets
from collections.abc import Iterable, Iterator
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.row_locks import catch_up, lock_rows
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError, NotSupportedError, OperationalError, invalid_argument
from exdbsql.schema.isolation.lock_modes import FOR_UPDATE
from exdbsql.schema.model.objects.large_objects import MAX_BYTES, PAGE_BYTES, LargeObject, missing_object
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_PAGES, LARGE_OBJECTS
from exdbsql.schema.model.withheld_tables import require_rows
from exdbsql.schema.threads.preemption import give_way, preempted

_NEW_OIDS: Final = range(2**14, 2**31)
"""Programs often keep the OID in an ``integer``."""
_BATCH_ROWS: Final = 256
_MAX_READ_BYTES: Final = 2**30 - 5


def may_have_objects(txn: Transaction) -> bool:
    """False if the transaction certainly sees no large object in any database."""
    store = txn._database.tables_by_id[LARGE_OBJECTS.id]
    return store in txn.by_table or store.count_at(txn.snapshot) != 0


class LargeObjects:
    """The objects of one database, by default the session's. The caller checks privileges."""

    def __init__(self, txn: Transaction, database: int | None = None) -> None:
        require_rows(txn.dictionary, [LARGE_OBJECTS])
        self.database = (
            txn.dictionary.oid_of.database_key(txn.given_values.path.database) if database is None else database
        )
        self._txn, stores = txn, txn._database.tables_by_id
        self._metadata, self._pages = stores[LARGE_OBJECTS.id], stores[LARGE_OBJECT_PAGES.id]
        for store in self._metadata, self._pages:
            if not txn.can_read(store):
                raise constraints.altered_table_conflict(store.name)

    # Reading

    def find(self, oid: int) -> LargeObject | None:
        """The metadata of an object, or None."""
        row = self._txn.get(self._metadata, (self.database, oid))
        return None if row is None else LargeObject(*row)

    def get(self, oid: int) -> LargeObject:
        """Like `find`, but raises 42704."""
        if (found := self.find(oid)) is None:
            raise missing_object(oid)
        return found

    def __iter__(self) -> Iterator[LargeObject]:
        return (LargeObject(*row) for rows in self._batches(self._metadata, (self.database,), 0) for row in rows)

    def pages(self, oid: int) -> Iterator[tuple[Any, ...]]:
        """The OID, the number and the bytes of each stored page."""
        return (row[1:] for rows in self._batches(self._pages, (self.database, oid), 0) for row in rows)

    def _batches(self, store: StoredTable, prefix: tuple[int, ...], first: int) -> Iterator[list[Row]]:
        """The rows whose keys are `prefix` and a number from `first` on. The caller may write between batches."""
        while rows := list(self._txn.range(store, (*prefix, first), (*prefix, MAX_BYTES), limit=_BATCH_ROWS)):
            yield rows
            first = rows[-1][len(prefix)] + 1
            if preempted:
                give_way()

    def _page(self, oid: int, number: int) -> bytes:
        row = self._txn.get(self._pages, (self.database, oid, number))
        return b"" if row is None else row[-1]

    def read(self, one: LargeObject, start: int, length: int) -> bytes:
        """At most `length` bytes."""
        end = min(start + length, one.size)
        if end - start > _MAX_READ_BYTES:
            raise OperationalError("large object read request is too large", sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED)
        parts = _page_parts(start, end)
        return b"".join(self._page(one.oid, number).ljust(high, b"\0")[low:high] for number, low, high in parts)

    def has_written(self, oid: int) -> bool:
        """Whether the transaction has changed an object."""
        overlay = self._txn.by_table.get(self._metadata)
        return overlay is not None and (self.database, oid) in overlay.writes

    # Writing

    def check_writable(self, command: str) -> None:
        """Raise an error unless the transaction and its node can change large objects."""
        if self._txn.is_read_only:
            message = f"cannot execute {command} in a read-only transaction"
            raise OperationalError(message, sqlstate=sqlstate.READ_ONLY_SQL_TRANSACTION)
        if (session := self._txn.given_values.locker) is None:
            raise NotSupportedError("changing large objects outside a session is not supported")
        session.before_large_object_write()

    def lock(self, oid: int, command: str) -> None:
        """Prepare to change an object. After a wait, READ COMMITTED sees what the previous writer has committed."""
        self.check_writable(command)
        txn, key = self._txn, (self.database, oid)
        if txn.takes_locks and not self.has_written(oid):
            while lock_rows(txn, self._metadata, [key], FOR_UPDATE, txn.snapshot):
                if not catch_up(txn):
                    raise constraints.write_conflict(self._metadata, key, None)

    def create(self, oid: int, command: str) -> LargeObject:
        """Create an object of the current role. For 0 the OID is random, so that nodes need not agree on a counter."""
        values = self._txn.given_values
        if oid:
            self.lock(oid, command)
            if self.find(oid):
                raise IntegrityError(
                    'duplicate key value violates unique constraint "pg_largeobject_metadata_oid_index"',
                    sqlstate=sqlstate.UNIQUE_VIOLATION,
                    detail=f"Key (oid)=({oid}) already exists.",
                )
        else:
            self.check_writable(command)
            while not oid or self.find(oid):
                oid = secrets.choice(_NEW_OIDS)
        made = LargeObject(self.database, oid, self._txn.below.access.role(values.current_user).id)
        self.save(made)
        return made

    def save(self, one: LargeObject) -> None:
        """Write the metadata of an object. As in the following methods, the caller has read it after `lock`."""
        if (catalog := self._txn.catalog) is not None and max(one.roles) >= catalog.base.access.next_role_id:
            raise NotSupportedError(  # The commit may give the role another OID.
                "a large object cannot refer to a role of the same transaction", hint="Commit CREATE ROLE first."
            )
        self._txn.write(self._metadata, {one[:2]: tuple(one._replace(revision=one.revision + 1))})

    def write(self, one: LargeObject, start: int, data: bytes) -> None:
        """Replace or add bytes."""
        if not data:
            return
        if (end := start + len(data)) > MAX_BYTES:
            raise invalid_argument(f"invalid large object write request size: {len(data)}")
        self.save(one._replace(size=max(one.size, end)))
        pages = []
        for number, low, high in _page_parts(start, end):
            at = number * PAGE_BYTES - start
            old = self._page(one.oid, number) if high - low < PAGE_BYTES else b""
            pages.append((number, old[:low].ljust(low, b"\0") + data[at + low : at + high] + old[high:]))
            if len(pages) == _BATCH_ROWS:
                self._put_pages(one.oid, pages)
                pages.clear()
        self._put_pages(one.oid, pages)

    def truncate(self, one: LargeObject, size: int) -> None:
        """Shorten or extend an object. Its last page is always stored."""
        if not 0 <= size <= MAX_BYTES:
            raise invalid_argument(f"invalid large object truncation target: {size}")
        last, length = divmod(size, PAGE_BYTES)
        self.save(one._replace(size=size))
        self._delete_pages(one.oid, last + 1)
        self._put_pages(one.oid, [(last, self._page(one.oid, last)[:length].ljust(length, b"\0"))])

    def copy(self, source: LargeObjects, one: LargeObject) -> None:
        """Add an object of another database."""
        self.check_writable("CREATE DATABASE")
        self.save(one._replace(database=self.database))
        for oid, number, data in source.pages(one.oid):
            self._put_pages(oid, [(number, data)])

    def unlink(self, one: LargeObject) -> None:
        """Delete an object."""
        self._txn.write(self._metadata, {one[:2]: None})
        self._delete_pages(one.oid, 0)

    def _put_pages(self, oid: int, pages: Iterable[tuple[int, bytes]]) -> None:
        txn = self._txn
        rows: dict[Key, Row | None] = {(self.database, oid, at): (self.database, oid, at, data) for at, data in pages}
        txn.write(self._pages, rows)
        if txn.bytes_bound and txn._database.memory.used + txn.bytes_bound > txn._database.memory.ceiling:
            txn._database.memory.check_overlays(txn.overlays, txn.bytes_bound)

    def _delete_pages(self, oid: int, first: int) -> None:
        for rows in self._batches(self._pages, (self.database, oid), first):
            self._txn.write(self._pages, dict.fromkeys(row[:-1] for row in rows))


def _page_parts(start: int, end: int) -> Iterator[tuple[int, int, int]]:
    """The number of each page in a range of bytes, and the bounds of the range within that page."""
    while start < end:
        number, low = divmod(start, PAGE_BYTES)
        yield number, low, min(PAGE_BYTES, low + end - start)
        start += PAGE_BYTES - low
        if preempted:
            give_way()
