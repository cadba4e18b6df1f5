"""Plans the import of a data file, or of a folder with one table for each file."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from exdbsql.schema.files import strict_paths
from exdbsql.shell.importing.files.csv_file import CsvFile
from exdbsql.shell.importing.files.discovery import Input, find_inputs
from exdbsql.shell.importing.files.json_file import read_arrays
from exdbsql.shell.importing.files.reader import EmptyFile, Reader
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Chunk, Name, Omission, Options, Plan, Table
from exdbsql.shell.importing.translation.names import SYSTEM_COLUMNS, Namespace, qualified, quote
from exdbsql.shell.importing.translation.values import noting_losses


@contextmanager
def open_source(path: Path, options: Options) -> Iterator[Plan]:
    """Examines all files. Raises DataError if one is malformed or ambiguous."""
    yield noting_losses(_Planner(options).plan(path), options)


class _Planner:
    def __init__(self, options: Options) -> None:
        self._options = options
        self._names = Namespace(keep_case=options.keep_case)
        self._notes: list[Omission] = []
        self._unused_types = set(options.types)

    def plan(self, path: Path) -> Plan:
        found = list(find_inputs(path, self._options.format))
        inputs = [entry for entry in found if isinstance(entry, Input)]
        self._notes += [entry for entry in found if isinstance(entry, Omission)]
        if self._options.table and len(inputs) > 1:
            raise bad_file(path, f"--table names one table, but the folder has {len(inputs)}")
        tables: list[Table] = []
        for entry in inputs:
            try:
                tables += self._tables(entry, is_alone=len(inputs) == 1)
            except EmptyFile:
                if entry.path == path:
                    raise
                self._notes.append(Omission(str(entry.path), "skipped, because it is empty", Finding.NO_DATA))
        if not tables:
            hint: str | None = "For .txt files, set --format."
            if any(strict_paths.is_dir(entry) for entry in path.iterdir()):
                hint = "A subfolder is read only if it has Parquet parts, directly or in folders named column=value."
            raise bad_file(path, "the folder has no CSV, JSON, Parquet or Excel file with data", hint)
        if self._unused_types:
            hint = f"The columns are {', '.join(tables[0].columns)}." if len(tables) == 1 else None
            raise bad_file(path, f'--type names the column "{min(self._unused_types)}", which does not exist', hint)
        self._notes[:0] = self._names.omissions
        return Plan(tables=tables, omissions=self._notes)

    def _tables(self, entry: Input, *, is_alone: bool) -> Iterator[Table]:
        """A file's only table has the file's name. Other tables have the names of their sheets or arrays."""
        readers = _open_readers(entry, self._options, self._notes)
        if not readers:
            raise EmptyFile(f"{entry.path}: the file is empty")
        if self._options.table and len(readers) > 1:
            hint = f"Set --sheet to one of {', '.join(map(repr, readers))}."
            raise bad_file(entry.path, f"--table names one table, but the file has {len(readers)}", hint)
        for part, reader in readers.items():
            is_named = part and (len(readers) > 1 or self._options.sheet)
            label = entry.name if not is_named else part if is_alone else f"{entry.name}_{part}"
            yield self._table(entry, label, reader)

    def _table(self, entry: Input, label: str, reader: Reader) -> Table:
        name, columns = self._table_name(entry, label), self._column_names(entry, reader)
        types = [
            self._chosen_type((name.name, label), (column, original)) or inferred
            for column, original, inferred in zip(columns, reader.names, reader.types, strict=True)
        ]
        if not self._options.append:
            reader.read(types)  # reports an ambiguous column before any table is loaded
            self._notes += reader.notes(types)
        lines = ",\n".join(f"    {quote(column)} {sql_type}" for column, sql_type in zip(columns, types, strict=True))
        create = f"CREATE TABLE {qualified(name)} (\n{lines}\n)"
        read = partial(self._read_for_existing, reader) if self._options.append else reader.read
        return Table(name, create, columns, read, reader.locate, reader.row_count)

    def _read_for_existing(self, reader: Reader, types: Sequence[str]) -> Iterator[Chunk]:
        """Also adds the table's notes to the plan, because they depend on the types in the target."""
        self._notes += reader.notes(types)
        return reader.read(types)

    def _table_name(self, entry: Input, label: str) -> Name:
        if not self._options.table:
            return Name(None, self._names.add(_printable(label), f"table of {entry.path}"))
        schema, _, table = self._options.table.rpartition(".")
        folded = Namespace(keep_case=self._options.keep_case).add(schema) if schema else None
        return Name(folded, self._names.add(table, f"table of {entry.path}"))

    def _column_names(self, entry: Input, reader: Reader) -> list[str]:
        names = Namespace(keep_case=self._options.keep_case, reserved=SYSTEM_COLUMNS, clash=Finding.RENAMED_COLUMN)
        columns = [
            names.add(_printable(name) or f"column{number}", f'{entry.path}, column "{name}"')
            for number, name in enumerate(reader.names, 1)
        ]
        self._notes += names.omissions
        return columns

    def _chosen_type(self, tables: tuple[str, str], columns: tuple[str, str]) -> str | None:
        """Each pair has the name in the target and in the source."""
        keys = [*(f"{table}.{column}" for table in tables for column in columns), *columns]
        self._unused_types -= set(keys)
        return next(filter(None, map(self._options.types.get, keys)), None)


def _printable(name: str) -> str:
    """Headers wrap over lines, and a file's name need not be valid UTF-8."""
    return " ".join(name.replace("\0", " ").split()).encode(errors="replace").decode()


def _open_readers(entry: Input, options: Options, notes: list[Omission]) -> Mapping[str, Reader]:
    if entry.format == "excel":
        from exdbsql.shell.importing.files.workbook import read_sheets

        return read_sheets(entry.path, options, notes)
    if entry.format == "parquet":
        from exdbsql.shell.importing.files.parquet_files import ParquetFiles  # needs an optional package

        return {"": ParquetFiles(entry.path, entry.parts, options)}
    file = TextFile(entry.path, options.encoding, options.skip_lines or 0)
    return {"": CsvFile(file, options)} if entry.format == "csv" else read_arrays(file, options, notes)
