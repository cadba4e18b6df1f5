"""Finds the table or index to which a key of the disk belongs, for messages about damage."""

from collections.abc import Callable
from typing import Protocol

from exdbsql.engine.disk.key_space import PREFIX_BYTES
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.dots.dot_moves import space_of_dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.structures.persistent_map import PersistentMap


class _Database(Protocol):
    tables_by_id: PersistentMap[int, StoredTable]


def subject_of(reference: Callable[[], _Database | None], key: bytes) -> str:
    """Describe the owner of a key in a weakly referenced database, or return "". Any thread may call this."""
    number, database = int.from_bytes(key[:PREFIX_BYTES]), reference()
    for store in () if database is None else database.tables_by_id.values():
        if isinstance(storage := store.storage, DiskStore):
            contents, dots = storage._contents, space_of_dots(store.distributed)
            if contents.rows.number == number or (dots is not None and dots.space.number == number):
                return f'table "{bare_name(store.name)}"'
            for index in store.secondary_indexes():
                if (space := contents.spaces.get(index)) is not None and space.number == number:
                    return f'index "{bare_name(index.name)}" of table "{bare_name(store.name)}"'
    return ""
