"""Reads what is left of a standalone database's checkpoint, table files and log, and lists what is not."""

from bisect import bisect_left
from collections.abc import Generator, Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.binding import require_rocksdb
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.key_space import PREFIX_BYTES, prefix_of
from exdbsql.engine.disk.manifest import read_sequences, write_manifest
from exdbsql.engine.disk.range_cache import Batch
from exdbsql.engine.disk.readable import Gap, around_gaps, readable
from exdbsql.engine.disk.rocks import BEYOND_KEYS, Rocks
from exdbsql.engine.disk.saved_files import TABLE_FILE, Files, Inventory, restore_files
from exdbsql.engine.log.damaged_records import stretches
from exdbsql.engine.log.lock_file import read_synced_lengths
from exdbsql.engine.log.padding import unpadded_size
from exdbsql.engine.mvcc.dots.dot_space import DOT_KEYS, keyed_dots
from exdbsql.engine.mvcc.encoding.layouts import Layouts
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.column_batches import count_rows

_CACHE_BYTES: Final = 16 << 20


class ReadableFiles:
    """One pass over a data directory.

    Attributes:
        schema: the start-up schema, once `image` has passed it.
    """

    def __init__(self, checkpoint: Path, losses: list[str]) -> None:
        self.schema = ""
        self._checkpoint, self._losses = checkpoint, losses
        self._files: Files = ()
        self._rocks: Rocks | None = None
        self._has_manifest = True
        self._rows = 0

    def _records(self, path: Path, effect: str = "", *, is_last: bool = False) -> Generator[bytes | None, None, int]:
        """Yield the records of a file, and return where they end."""
        end = unpadded_size(path)
        for start, end, record, is_corrected in stretches(path, is_last_segment=is_last):
            if record is None:
                self._losses.append(f"{path}: bytes {start} to {end} are unreadable{effect}")
            elif is_corrected:
                self._losses.append(f"{path}: one byte of the record at byte {start} was corrected by its checksum")
            yield record
        return end

    def log(self) -> Iterator[bytes | None]:
        """Yield the records after the checkpoint, and None where some are lost."""
        folder, first = self._checkpoint.parent, int(self._checkpoint.stem)
        synced = read_synced_lengths(folder)
        last = max(
            [first, *synced, *(int(one.stem) for one in strict_paths.glob(folder, "*.wal") if one.stem.isdigit())]
        )
        effect = "; any commits there are lost, so rows may be missing, outdated or not deleted"
        for number in range(first, last + 1):
            if not strict_paths.exists(path := folder / f"{number:012}.wal"):
                self._losses.append(f"{path} is missing{effect}")
                yield None
                continue
            size = yield from self._records(path, effect, is_last=number == last)
            if size < synced.get(number, 0):
                self._losses.append(f"{path}: bytes {size} to {synced[number]} are missing{effect}")
                yield None

    def image(self, engine: Engine) -> Iterator[bytes]:
        """Yield the image for an engine that loads each chunk at once. Tables on disk arrive as rows."""
        records = self._records(self._checkpoint)
        yield self._head(records)
        with TemporaryDirectory(prefix="exdbsql-", ignore_cleanup_errors=True) as scratch:
            try:
                yield from self._contents(engine, records, Path(scratch))
            finally:
                self._rocks = None
        yield pack(["end", self._rows])

    def _head(self, records: Iterator[bytes | None]) -> bytes:
        for record in filter(None, records):
            match unpack_tuples(record):
                case (int(), _, _) as inventory:
                    self._files = Inventory(*inventory).files
                case (str(schema),):
                    self.schema = schema
                case ("head", _, _, definitions) if definitions is not None:
                    return record
        raise OperationalError(
            f"{self._checkpoint}: the definitions of the tables are unreadable, so no row can be saved",
            sqlstate=DATA_CORRUPTED,
            hint="If another node of a cluster has the data, start this one with an empty folder. Else restore a backup.",
        )

    def _contents(self, engine: Engine, records: Iterator[bytes | None], scratch: Path) -> Iterator[bytes]:
        order: list[int | None] = []  # the table of each "rows" record, and None for a lost record
        on_disk, found, expected = set(), 0, None
        for record in records:
            if record is None:
                order.append(None)
                continue
            kind, first, *rest = unpack_tuples(record)
            if kind == "saved":
                on_disk.add(first)
                yield from self._saved_rows(engine.tables_by_id[first], rest[0], scratch)
            elif kind == "saved dots":
                yield from self._saved_dots(engine.tables_by_id[first], rest[0][0], scratch)
            elif kind == "end":
                expected = first
            else:
                if kind == "rows":
                    order.append(first)
                    found += count_rows(*rest)
                yield record
        self._rows += found
        if expected is None:
            self._losses.append(f"{self._checkpoint}: its end is missing")
            order.append(None)
        elif found < expected:
            self._losses.append(f"{self._checkpoint}: {expected - found:,} rows are lost")
        if None in order:
            suspects = {one for pair in pairwise(order) if None in pair and found != expected for one in pair}
            if not all(
                0 < at < len(order) - 1 and order[at - 1] == order[at + 1]
                for at, one in enumerate(order)
                if one is None
            ):
                suspects |= (
                    {one.id for one in engine.dictionary.tables.values() if one.partition_key is None}
                    - on_disk
                    - set(order)
                )
            names = sorted(engine.tables_by_id[one].name for one in suspects if one is not None)
            self._losses += [f'table "{name}" may have had rows in the unreadable part' for name in names]

    def _saved_rows(self, store: StoredTable, state: Sequence[Any], scratch: Path) -> Iterator[bytes]:
        number, _, layouts, missing = state[:4]
        decode = Layouts.from_wire(store, layouts).decode_many
        ranges: list[list[str]] = []
        before, gap_ends = "its start", None
        for found in self._read(prefix_of(number), prefix_of(number + 1), scratch):
            if isinstance(found, Gap):
                if gap_ends is None:
                    ranges.append([before, "its end"])
                gap_ends = max(gap_ends or b"", found.stop)
                continue
            keys, rows = decode(found[1])
            if gap_ends is not None and found[0][-1] >= gap_ends:
                ranges[-1][1], gap_ends = key_text(store, keys[bisect_left(found[0], gap_ends)]), None
            before, missing, self._rows = key_text(store, keys[-1]), missing - len(rows), self._rows + len(rows)
            yield pack(["rows", store.definition.id, keys if store.primary is None else None, rows])
        if missing:
            where = "".join(f", between {low} and {high}" for low, high in ranges)
            self._losses.append(f'table "{store.name}": {missing:,} rows are lost in damaged table files{where}')

    def _saved_dots(self, store: StoredTable, number: int, scratch: Path) -> Iterator[bytes]:
        prefix = prefix_of(number)
        for found in self._read(prefix + DOT_KEYS[0], prefix + DOT_KEYS[1], scratch):
            if isinstance(found, Gap):
                self._losses.append(
                    f'table "{store.name}": some records of its changes for SCATTER and GATHER are lost'
                )
            else:
                yield pack(
                    ["dots", store.definition.id, keyed_dots([key[PREFIX_BYTES:] for key in found[0]], found[1])]
                )

    def _read(self, start: bytes, stop: bytes, scratch: Path) -> Iterator[Batch | Gap]:
        """Without the manifest, the order of the files is unknown. Only a cursor does not depend on it."""
        rocks = self._rocks = self._rocks or self._open(scratch)
        return (
            readable(rocks, start, stop) if self._has_manifest else around_gaps(rocks.cursor(start, stop), start, stop)
        )

    def _open(self, scratch: Path) -> Rocks:
        saved = self._checkpoint.with_suffix(".tables")
        require_rocksdb(f"opening the tables on disk in {saved.parent}", "The stored data is unchanged.")
        files = self._files or [
            (path.name, path.stat().st_size, 0) for path in sorted(strict_paths.glob(saved, f"*{TABLE_FILE}"))
        ]
        self._has_manifest = bool(self._files)
        for file in files:
            try:
                restore_files(saved, [file], scratch, True)
            except DiskError as error:
                self._losses.append(error.message)
                self._has_manifest &= file[0].endswith(TABLE_FILE)
        if not self._has_manifest:
            if (sequences := read_sequences(saved)) is None:
                sequences = {}
                self._losses.append(f"{saved}: the order of the files is lost, so rows may be outdated or not deleted")
            tables = [file[:2] for file in files if file[0].endswith(TABLE_FILE)]
            write_manifest(scratch, [(name, size, b"", BEYOND_KEYS, sequences.get(name, 0)) for name, size in tables])
        return Rocks(scratch, _CACHE_BYTES, is_read_only=True)
