"""Reads a Parquet file, or the parts of one table. Importing this module needs the extra ``arrow``."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

from exdbsql.dbapi.arrow import data_columns
from exdbsql.dbapi.range_indexes import declared_indexes, range_indexes, with_indexes
from exdbsql.shell.importing.copy_text import NULL, escape
from exdbsql.shell.importing.files.arrow_values import (
    foreign_extension,
    has_nanoseconds,
    nanoseconds,
    sql_type,
    to_texts,
)
from exdbsql.shell.importing.files.conversion import Columns, type_family
from exdbsql.shell.importing.files.fields import join_columns, to_fields
from exdbsql.shell.importing.files.inference import Profile
from exdbsql.shell.importing.files.reader import EmptyFile
from exdbsql.shell.importing.files.spellings import LOCAL_BOOLEAN, SPELLINGS
from exdbsql.shell.importing.files.text_file import bad_file, open_bytes
from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.steps import Chunk, Omission, Options

# isort: split
import pyarrow as pa  # after `dbapi.arrow`, which explains a missing package
import pyarrow.parquet as pq

_BATCH_ROWS: Final = 4096
_BUFFER_BYTES: Final = 1 << 16
_NULL_PARTITION: Final = "__HIVE_DEFAULT_PARTITION__"
_DASK_INDEX: Final = "__null_dask_index__"


class ParquetFiles:
    """A `Reader`. Folders named ``column=value`` between `root` and a part give further columns."""

    def __init__(self, root: Path, parts: Sequence[Path], options: Options) -> None:
        self._root, self._options = root, options
        self._counts: dict[Path, int] = {}
        self._notes: list[Omission] = []
        schema = None
        for part in parts:
            with _open(part) as file:
                self._counts[part] = file.metadata.num_rows
                own = file.schema_arrow
                for name in (column.path for column in file.schema if column.physical_type == "INT96"):
                    if _loses_nanoseconds(part, name):
                        self._note(name, "the nanoseconds of INT96 timestamps are discarded", Finding.CONVERTED_VALUES)
                for name in declared_indexes(own):
                    if name in range_indexes(own, self._counts[part]):
                        own = own.append(pa.field(name, pa.int64()))
                    else:
                        self._note(
                            name,
                            "a file names this index of a data frame, but does not have its values",
                            Finding.SKIPPED_COLUMN,
                        )
                schema = _merged(schema, own, part)
        assert schema is not None
        kept = set(data_columns(schema)) - {_DASK_INDEX}
        self._kinds: dict[str, Any] = {}
        for field in schema:
            if field.name not in kept and sql_type(field.type) == "bigint":
                self._note(field.name, "skipped, because it is a data frame's unnamed index", Finding.SKIPPED_COLUMN)
                continue
            self._kinds[field.name] = field.type
            if extension := foreign_extension(field):
                self._note(
                    field.name,
                    f"the type {extension} has no SQL form, so the column has its internal values",
                    Finding.CONVERTED_VALUES,
                )
        types = {name: sql_type(kind) for name, kind in self._kinds.items()}
        types |= {name: found for name, found in self._partition_types().items() if name not in types}
        if not types:
            raise EmptyFile(f"{root}: the file has no columns")
        self.names, self.types = list(types), list(types.values())
        self.row_count = sum(self._counts.values())

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        yield from dict.fromkeys(self._notes)
        columns, parsed = self._parsed_strings(types)
        yield from columns.notes(parsed)
        for name, target in zip(self.names, types, strict=True):
            zone = getattr(self._kinds.get(name), "tz", None) or "UTC"
            if zone != "UTC" and target.startswith(("date", "time")) and not ("tz" in target or "with time" in target):
                reason = f"times in {zone} are converted to UTC, because the column is {target}"
                yield Omission(f'{self._root}, column "{name}"', reason, Finding.CONVERTED_VALUES)
            can_round = "[ns" in str(self._kinds.get(name)) and target.startswith(("time", "interval"))
            if can_round and self._has_nanoseconds(name):
                reason = f"nanoseconds are rounded to microseconds; --type {name}=text keeps them"
                yield Omission(f'{self._root}, column "{name}"', reason, Finding.CONVERTED_VALUES)

    def read(self, types: Sequence[str]) -> Iterator[Chunk]:
        columns, parsed = self._parsed_strings(types)
        converters, done = columns.converters(parsed), 0
        for batch in self._field_batches(types):
            columns.convert(converters, batch, done)
            yield join_columns(batch)
            done += len(batch[0])

    def _parsed_strings(self, types: Sequence[str]) -> tuple[Columns, list[str]]:
        """Profiles the strings that become numbers or dates, and blanks the types of the other columns."""
        parsed = [new if own == "text" and type_family(new) else "" for own, new in zip(self.types, types, strict=True)]
        profiles, done = [Profile(SPELLINGS if target else ()) for target in parsed], 0
        for batch in self._field_batches(types) if any(parsed) else ():
            for profile, fields in zip(profiles, batch, strict=True):
                profile.add(fields, done)
            done += len(batch[0])
        return Columns(self.names, profiles, self._options, self.locate), parsed

    def _field_batches(self, types: Sequence[str]) -> Iterator[list[list[str]]]:
        for part in self._counts:
            constants = self._partition(part)
            for batch in _batches(part):
                stored = set(batch.schema.names)
                yield [
                    _fields(part, batch, name, target) if name in stored else [constants.get(name, NULL)] * len(batch)
                    for name, target in zip(self.names, types, strict=True)
                ]

    def locate(self, row: int) -> str:
        for part, count in self._counts.items():
            if row <= count:
                return f"{part}, row {row}"
            row -= count
        return str(self._root)

    def _note(self, column: str, reason: str, verdict: Verdict) -> None:
        self._notes.append(Omission(f'{self._root}, column "{column}"', reason, verdict))

    def _has_nanoseconds(self, name: str) -> bool:
        batches = (batch for part in self._counts for batch in _batches(part, [name]))
        return any(has_nanoseconds(column) for batch in batches for column in batch.columns)

    def _partition(self, part: Path) -> dict[str, str]:
        pairs = (folder.split("=", 1) for folder in part.relative_to(self._root).parts[:-1])
        return {unquote(name): NULL if text == _NULL_PARTITION else escape(unquote(text)) for name, text in pairs}

    def _partition_types(self) -> dict[str, str]:
        standard = [spelling for spelling in SPELLINGS if spelling.convention is None and spelling is not LOCAL_BOOLEAN]
        profiles: dict[str, Profile] = {}
        for part in self._counts:
            for name, field in self._partition(part).items():
                profiles.setdefault(name, Profile(standard)).add([field], 0)
        return {name: profile.sql_type for name, profile in profiles.items()}


@contextmanager
def _open(path: Path, unit: str = "us") -> Iterator[Any]:
    """Spark's INT96 timestamps are read as microseconds, because nanoseconds overflow after the year 2262."""
    try:
        with open_bytes(path) as file:
            yield pq.ParquetFile(
                file,
                buffer_size=_BUFFER_BYTES,
                pre_buffer=False,
                coerce_int96_timestamp_unit=unit,
                page_checksum_verification=True,
            )
    except pa.ArrowException as error:
        raise bad_file(path, f"cannot read the Parquet file: {error}") from error


def _batches(path: Path, columns: list[str] | None = None) -> Iterator[Any]:
    with _open(path) as file:
        indexes = range_indexes(file.schema_arrow, file.metadata.num_rows)
        yield from with_indexes(file.iter_batches(_BATCH_ROWS, columns=columns, use_threads=False), indexes)


def _loses_nanoseconds(path: Path, column: str) -> bool:
    with _open(path) as coarse, _open(path, "ns") as fine:
        pairs = zip(*(file.iter_batches(_BATCH_ROWS, columns=[column]) for file in (coarse, fine)), strict=True)
        return any(nanoseconds(one.column(0)) != nanoseconds(other.column(0)) for one, other in pairs)


def _fields(path: Path, batch: Any, name: str, target: str) -> list[str]:
    try:
        return to_fields(to_texts(batch.column(name), target))
    except (pa.ArrowException, ValueError) as error:
        raise bad_file(f'{path}, column "{name}"', f"cannot convert a value to {target}: {error}") from error


def _merged(schema: Any, other: Any, part: Path) -> Any:
    """Parts may lack columns or have narrower types, but an integer never becomes a float."""
    if len(set(other.names)) < len(other.names):
        raise bad_file(part, f'the file has several columns "{max(other.names, key=other.names.count)}"')
    if schema is None or schema.equals(other):
        return other
    for name in set(schema.names) & set(other.names):
        kinds = {schema.field(name).type, other.field(name).type} - {pa.null()}
        if len(set(map(sql_type, kinds))) > 1 and not all(map(pa.types.is_signed_integer, kinds)):
            problem = f"the type is {other.field(name).type}, but {schema.field(name).type} in earlier parts"
            raise bad_file(
                f'{part}, column "{name}"', problem, "Import the parts one by one, with --type and --append."
            )
    return pa.unify_schemas([schema, other], promote_options="permissive")
