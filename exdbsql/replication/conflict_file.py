"""Appends the rows that lose a conflict to a file, because ``exdb_conflicts`` keeps only the latest ones.

Each line is a JSON object with the columns of that view, and the database. The file gets the losers of an exchange just
before its commit, so a crash can repeat some lines. A failure of the file is logged, and does not fail the exchange.
"""

import logging
import os
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final

from exdbsql.engine.distributed.resolution import ColumnNames
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.conflict_log import MAX_BYTES, MAX_ENTRIES, ResolvedConflict
from exdbsql.engine.mvcc.dots.quarantine_blocks import QuarantinedChange
from exdbsql.engine.query.library.json_values import embedded, node_of
from exdbsql.schema.errors import DataError
from exdbsql.schema.files.disk_sync import make_folder, sync_file, sync_folder
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.types.column_decoding import EPOCH_UTC
from exdbsql.schema.values.json_text import ordered
from exdbsql.schema.values.jsonb import Jsonb

log = logging.getLogger("exdbsql.cluster")

NAME: Final = "conflicts.jsonl"
FORMER_NAME: Final = "conflicts.1.jsonl"
MAX_FILE_BYTES: Final = 64 << 20
"""A full file takes the place of the former one."""


class ConflictFile:
    """The file of one node. One thread at a time appends."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / NAME
        self._unsynced_entries = self._unsynced_bytes = 0

    def append(self, table: str, losers: Sequence[ResolvedConflict]) -> None:
        """Append losers. The file is synced after 500 entries or 512 kB, before ``exdb_conflicts`` can drop them."""
        database, schema, name = split_name(table)
        rows = ({"datname": database, **conflict_row(schema, name, one)} for one in losers)
        lines = "".join(f"{Jsonb.of_root(ordered((key, node_of(one)) for key, one in row.items()))}\n" for row in rows)
        try:
            self._write(lines.encode(errors="backslashreplace"), len(losers))
        except OSError as error:
            log.error("%d losing rows of table %s could not be written to %s: %s", len(losers), name, self._path, error)

    def _write(self, data: bytes, count: int) -> None:
        make_folder(self._path.parent)
        with open(self._path, "a+b", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            if size := file.seek(0, os.SEEK_END):
                file.seek(-1, os.SEEK_END)
                data = data if file.read(1) == b"\n" else b"\n" + data  # A crash has cut the last line.
            file.write(data)
            file.flush()
            self._unsynced_entries += count
            self._unsynced_bytes += len(data)
            is_full = size + len(data) >= MAX_FILE_BYTES
            if is_full or self._unsynced_entries >= MAX_ENTRIES // 2 or self._unsynced_bytes >= MAX_BYTES // 2:
                sync_file(file.fileno())
                sync_folder(self._path.parent)
                self._unsynced_entries = self._unsynced_bytes = 0
        if is_full:
            self._path.replace(self._path.with_name(FORMER_NAME))


def conflict_row(schema: str, name: str, one: ResolvedConflict) -> dict[str, object]:
    """Return the row of ``exdb_conflicts`` for an entry of a table."""
    return {
        "resolved_at": EPOCH_UTC + timedelta(microseconds=one.time_us),
        "schemaname": schema,
        "relname": name,
        "key": document_of(one, one.losing_row or one.winning_row, one.key_columns),
        "losing_row": document_of(one, one.losing_row, one.columns),
        "winning_row": document_of(one, one.winning_row, one.columns),
        "losing_node": one.losing_node,
        "winning_node": one.winning_node,
        "rule": one.rule,
    }


def document_of(
    entry: ResolvedConflict | QuarantinedChange | ColumnNames, row: Row | None, names: Sequence[str]
) -> Jsonb | None:
    """Return some columns of one of an entry's rows as jsonb."""
    if row is None:
        return None
    values = dict(zip(entry.columns, row, strict=True))
    return Jsonb.of_root(ordered((name, _member(values[name], name in entry.json_columns)) for name in names))


def _member(value: object, is_json: bool) -> object:
    try:
        return node_of(embedded(value) if is_json else value)
    except DataError:  # json accepts documents that jsonb refuses, and one of them must not hide the other entries
        return str(value)
