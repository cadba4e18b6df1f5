"""Decides which files make a table, and in which format."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.encodings import decode_file
from exdbsql.shell.importing.files.text_file import bad_file, open_bytes
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Omission

_FORMATS: Final = {
    **dict.fromkeys((".csv", ".tsv", ".tab", ".psv"), "csv"),
    **dict.fromkeys((".jsonl", ".ndjson", ".json"), "jsonl"),
    **dict.fromkeys((".parquet", ".parq", ".pq"), "parquet"),
    **dict.fromkeys((".xlsx", ".xlsm", ".xlsb", ".xls", ".ods"), "excel"),
}
_COMPRESSION: Final = re.compile(r"(?<=.)\.(gz|gzip|snappy|zstd)(?=$|\.parquet$)", re.IGNORECASE)
_WORKBOOK: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
_ARCHIVE: Final = re.compile(rb"BZh\d1AY|\xfd7zXZ|\x28\xb5\x2f\xfd")
_JSON: Final = re.compile(r'\s*(\[\s*)?\{\s*["}]')
# The names that Spark, Dask, DuckDB, Polars and pyarrow give to parts.
_PART: Final = re.compile(r"part[-._]\d|data_\d{1,3}\.|0\d{7}\.|[0-9a-f]{32}\b")
# Files that describe the parts, and have no rows.
_COMPANION: Final = re.compile(r"_.*|.*\.md|(readme|license)(\.txt|\.rst)?", re.IGNORECASE)


class Input(NamedTuple):
    """The file or the folder of parts for one table."""

    path: Path
    format: str
    parts: list[Path]

    @property
    def name(self) -> str:
        """The file's name without its extensions."""
        return _plain_name(self.path.resolve() if self.path.name in ("", "..") else self.path).stem


def find_inputs(path: Path, chosen_format: str | None) -> Iterator[Input | Omission]:
    """Yields the tables at `path`, and the entries of a folder that are skipped."""
    if not strict_paths.is_dir(path):
        yield Input(path, format_of(path, chosen_format), [path])
    elif parts := _parts(path):
        yield Input(path, "parquet", parts)
    else:
        yield from (_folder_entry(entry, chosen_format) for entry in _entries(path))


def _folder_entry(path: Path, chosen_format: str | None) -> Input | Omission:
    suffix = _plain_name(path).suffix.lower()
    if strict_paths.is_dir(path):
        parts = _parts(path)
        return (
            Input(path, "parquet", parts)
            if parts
            else Omission(str(path), "skipped, because it is a folder", Finding.SKIPPED_PART)
        )
    found = _FORMATS.get(suffix, chosen_format if suffix in (".txt", ".dat", "") else None)
    if found is None or chosen_format not in (None, found) or not strict_paths.is_file(path):
        reason = f"skipped, because it is not a {chosen_format or 'CSV, JSON, Parquet or Excel'} file"
        # by --format, or by its name
        is_excluded = strict_paths.is_file(path) and (found or _COMPANION.fullmatch(path.name))
        return Omission(str(path), reason, Finding.NO_DATA if is_excluded else Finding.SKIPPED_PART)
    return Input(path, format_of(path, chosen_format), [path])


def format_of(path: Path, chosen_format: str | None) -> str:
    """The format of a data file. Raises DataError for a compressed file."""
    with open_bytes(path) as file:
        start = file.read(256)
    suffix = _plain_name(path).suffix.lower()
    if _ARCHIVE.match(start):
        raise bad_file(path, "the file is an archive", "Unpack it.")
    if start.startswith(_WORKBOOK):
        return chosen_format or "excel"
    is_json = _JSON.match(decode_file(start, errors="replace"))
    by_content = "parquet" if start.startswith(b"PAR1") else "jsonl" if is_json else "csv"
    if _FORMATS.get(suffix) == "excel" and b"<" not in start:  # some programs export TSV as .xls
        return chosen_format or by_content
    return chosen_format or _FORMATS.get(suffix, by_content)


def _parts(folder: Path, *, any_name: bool = False) -> list[Path]:
    """The Parquet files of a folder that holds one table and nothing else."""
    any_name = (
        any_name
        or _is_parquet(folder)
        or strict_paths.exists(folder / "_SUCCESS")
        or strict_paths.exists(folder / "_metadata")
    )
    if strict_paths.exists(folder / "_delta_log"):
        raise bad_file(folder, "the parts of a Delta table can include deleted rows", "Export it as plain Parquet.")
    parts = []
    for entry in _entries(folder):
        if strict_paths.is_dir(entry) and "=" in entry.name:
            if not (inner := _parts(entry, any_name=True)) and _entries(entry):
                return []
            parts += inner
        elif strict_paths.is_file(entry) and _is_parquet(entry) and (any_name or _PART.match(entry.name)):
            parts.append(entry)
        elif not _COMPANION.fullmatch(entry.name):
            return []
    return parts


def _entries(folder: Path) -> list[Path]:
    """The entries that are not hidden, with part.2 before part.10."""
    try:
        entries = [entry for entry in folder.iterdir() if not entry.name.startswith((".", "~$"))]
    except OSError as error:
        raise bad_file(folder, f"cannot read the folder: {error.strerror}") from error
    return sorted(entries, key=lambda entry: re.sub(r"\d+", lambda digits: digits[0].zfill(20), entry.name))


def _is_parquet(path: Path) -> bool:
    return _FORMATS.get(_plain_name(path).suffix.lower()) == "parquet"


def _plain_name(path: Path) -> Path:
    return Path(_COMPRESSION.sub("", path.name))
