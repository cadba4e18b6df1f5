"""Finds damage in a backup or a data directory. It only reads."""

import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from exdbsql.backup.encryption import Keys
from exdbsql.backup.file_format import REPLICATED, BackupFile, open_backup
from exdbsql.backup.files import file_errors
from exdbsql.backup.in_memory import BACKUP, read_settings
from exdbsql.backup.information import BackupInfo, Place, Progress
from exdbsql.backup.places import name_of
from exdbsql.backup.trial_recovery import node_id_of, recover_node, recover_standalone
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.durability.table_files import close_disk, restore_saved
from exdbsql.engine.log.wal import NODE_FORMAT, LogReader
from exdbsql.engine.placement.settings import SMALLEST_CACHE
from exdbsql.engine.query.runtime.digests import digest_text, hash_sum
from exdbsql.schema.errors import Error, OperationalError, ProtocolError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, split_name
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.sqlstate import DATA_CORRUPTED, DISK_FULL, UNDEFINED_FILE
from exdbsql.schema.types.codec import unpack_tuples
from exdbsql.schema.types.column_batches import count_rows


@dataclass(slots=True)
class Verification:
    """The result of a check that found no damage.

    Attributes:
        backup: the description of a backup file, or None for a directory.
        checked: the files and data directories that were read. An object or a stream is named by a string.
        warnings: findings that a crash can also cause.
        digests: the results of ``table_digest`` by table and node. The node of a replicated table is None.
    """

    backup: BackupInfo | None = None
    checked: list[Path | str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    digests: dict[tuple[str, int | None], str] = field(default_factory=dict)


def verify_place(path: Place, digests: bool, replay: bool, progress: Progress | None, keys: Keys) -> Verification:
    """Implement :func:`exdbsql.verify` for all but an archive."""
    if isinstance(name := name_of(path), Path):
        with file_errors(name):
            if strict_paths.is_dir(name):
                return _verify_folder(name, replay, progress)
    return _verify_backup(path, digests, progress, keys)


@contextmanager
def _decoding(path: Path | str) -> Iterator[None]:
    try:
        yield
    except (ProtocolError, LookupError, TypeError, ValueError) as problem:
        raise OperationalError(f"{path} is damaged: {problem}", sqlstate=DATA_CORRUPTED) from problem


def _verify_backup(
    path: Place, with_digests: bool, progress: Progress | None, keys: Keys | None = None
) -> Verification:
    with open_backup(path, progress, keys) as backup:
        return check_backup(backup, with_digests)


def check_backup(backup: BackupFile, with_digests: bool) -> Verification:
    """Decode all rows."""
    with _decoding(backup.path):
        info, total = backup.manifest.info, 0
        result = Verification(info, [backup.path])
        for node in (None, *info.nodes):
            every = (*backup.manifest.dictionary.tables.values(), *SYSTEM_TABLES.values())
            tables = {one.id: one for one in every if (one.kind is TableKind.REPLICATED) == (node is None)}
            sums, counts = dict.fromkeys(tables, 0), dict.fromkeys(tables, 0)
            for chunk, count in backup.chunks(REPLICATED if node is None else node):
                kind, table_id, *parts = unpack_tuples(chunk)
                if kind == "rows":
                    _check_rows(tables[table_id], *parts)
                    counts[table_id] += count
                    sums[table_id] += hash_sum(parts[1]) if with_digests else 0
            total += sum(counts.values())
            if with_digests:
                result.digests |= {
                    (shown_name(one.name), node): digest_text(sums[i], counts[i])
                    for i, one in tables.items()
                    if i not in SYSTEM_TABLES
                }
        if total != info.rows:
            raise ValueError(f"it has {total} rows instead of {info.rows}")
    return result


def _check_rows(table: Table, keys: Any, rows: Any) -> None:
    if set(map(len, rows)) != {len(table.columns)} or (table.primary_key is None and len(keys) != len(rows)):
        raise ValueError(f"the rows of {shown_name(table.name)} do not match its definition")


def shown_name(stored: str) -> str:
    """A name without the default database and schema."""
    database, schema, name = split_name(stored)
    return ".".join(filter(None, (database, schema if database or schema != PUBLIC_SCHEMA else "", name)))


def _verify_folder(folder: Path, replay: bool, progress: Progress | None) -> Verification:
    result = Verification()
    _verify_data(folder, result, replay, progress)
    for path in sorted(folder.iterdir()):
        if re.fullmatch(r"node-\d+", path.name):
            _verify_data(path, result, replay, progress)
        elif re.fullmatch(r"restored(-\d+)?", path.name):
            if read_settings(path) is not None:
                result.checked += _verify_backup(path / BACKUP, False, None).checked
        elif marker := re.fullmatch(r"node-(\d+)\.marker\.json", path.name):
            MembershipFile(folder, int(marker[1])).read()
            result.checked.append(path)
    if not result.checked:
        raise OperationalError(f"directory {folder} contains no database", sqlstate=UNDEFINED_FILE)
    return result


def _verify_data(folder: Path, result: Verification, replay: bool, progress: Progress | None) -> None:
    while True:
        reader = LogReader(folder)
        try:
            if not reader.is_new:
                _read_data(reader, replay, progress or (lambda done, total: None))
                result.checked.append(folder)
                result.warnings += reader.warnings
            return
        except Error, OSError:
            if not reader.is_superseded:  # by a checkpoint of the running database
                raise


def _read_data(reader: LogReader, replay: bool, progress: Progress) -> None:
    """The first pass names damaged files. The second one finds intact records that do not fit together."""
    size = reader.stored_bytes
    of_log = 2 * size if replay else size
    total = of_log + reader.table_bytes
    reader.progress = lambda done: progress(min(done, size), total)
    _check_records(reader)
    with closing(Disk(memory_bytes=SMALLEST_CACHE)) as disk:
        restore_saved(disk, reader)  # now, before a running database deletes them
        if replay:
            second = LogReader(reader.folder)
            second.progress = lambda done: progress(min(size + done, of_log), total)
            _replay(second)
        if disk.is_open:
            disk.verify(lambda done: progress(min(of_log + done, total), total))
            progress(total, total)


def _check_records(reader: LogReader) -> None:
    """Decode all records."""
    with _decoding(reader.checkpoint_path):
        records = map(unpack_tuples, reader.checkpoint())
        next(records, None)  # the head
        rows, last = 0, None
        for last in records:
            rows += count_rows(*last[2:]) if last[0] == "rows" else 0
        if last != ("end", rows):
            raise reader.incomplete_checkpoint()
    with _decoding(reader.folder):
        for record in reader.records():
            unpack_tuples(record)


def _replay(reader: LogReader) -> None:
    with _decoding(reader.folder):
        try:
            if reader.format_version == NODE_FORMAT:
                close_disk(recover_node(reader, node_id_of(reader)).engine)
            else:
                close_disk(recover_standalone(reader))
        except Error as error:
            if error.sqlstate == DISK_FULL:  # of the temporary folder
                raise
            message = f"{reader.folder} cannot be recovered: {error.message}"
            raise OperationalError(message, sqlstate=DATA_CORRUPTED, hint=error.hint) from error
