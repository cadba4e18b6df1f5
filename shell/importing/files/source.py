"""Plans the import of a data file, or of a folder with one table for each file."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from exdbsql.shell.importing.files.csv_file import CsvFile
from exdbsql.shell.importing.files.discovery import Input, find_inputs
from exdbsql.shell.importing.files.json_file import JsonFile
from exdbsql.shell.importing.files.reader import EmptyFile, Reader
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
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
        tables = []
        for entry in inputs:
            try:
                tables.append(self._table(entry, _open_reader(entry, self._options)))
            except EmptyFile:
                if entry.path == path:
                    raise
                self._notes.append(Omission(str(entry.path), "skipped, because it is empty"))
        if not tables:
            hint: str | None = "Save workbooks as CSV. For .txt files, set --format."
            if any(entry.is_dir() for entry in path.iterdir()):
                hint = "A subfolder is read only if it has Parquet parts, directly or in folders named column=value."
            raise bad_file(path, "the folder has no CSV, JSON or Parquet file with data", hint)
        if self._unused_types:
            hint = f"The columns are {', '.join(tables[0].columns)}." if len(tables) == 1 else None
            raise bad_file(path, f'--type names the column "{min(self._unused_types)}", which does not exist', hint)
        self._notes[:0] = self._names.omissions
        return Plan(tables=tables, omissions=self._notes)

    def _table(self, entry: Input, reader: Reader) -> Table:
        name, columns = self._table_name(entry), self._column_names(entry, reader)
        types = [
            self._chosen_type((name.name, entry.name), (column, original)) or inferred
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

    def _table_name(self, entry: Input) -> Name:
        if not self._options.table:
            return Name(None, self._names.add(_printable(entry.name), f"table of {entry.path}"))
        schema, _, table = self._options.table.rpartition(".")
        folded = Namespace(keep_case=self._options.keep_case).add(schema) if schema else None
        return Name(folded, self._names.add(table, f"table of {entry.path}"))

    def _column_names(self, entry: Input, reader: Reader) -> list[str]:
        names = Namespace(keep_case=self._options.keep_case, reserved=SYSTEM_COLUMNS)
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


def _open_reader(entry: Input, options: Options) -> Reader:
    if entry.format == "parquet":
        from exdbsql.shell.importing.files.parquet_files import ParquetFiles  # needs an optional package

        return ParquetFiles(entry.path, entry.parts)
    file = TextFile(entry.path, options.encoding)
    return CsvFile(file, options) if entry.format == "csv" else JsonFile(file, options)
