"""Plans the import of a SQLite database file or dump."""

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from operator import call, getitem
from pathlib import Path
from types import NoneType
from typing import Any, Final

from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.copy_text import encode_lines, escape, field
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.sqlite.column_types import define_conditions
from exdbsql.shell.importing.sqlite.comparisons import mark_untyped
from exdbsql.shell.importing.sqlite.database import Database, open_file, reporting
from exdbsql.shell.importing.sqlite.definitions import TableWriter
from exdbsql.shell.importing.sqlite.dump import restore
from exdbsql.shell.importing.sqlite.queries import prepared
from exdbsql.shell.importing.sqlite.rewrites import rewrite
from exdbsql.shell.importing.sqlite.syntax import fold, normalized, quoted, split_at
from exdbsql.shell.importing.sqlite.tables import SourceTable, describe_tables, next_rowid
from exdbsql.shell.importing.steps import Chunk, Definition, Name, Omission, Options, Plan, Table
from exdbsql.shell.importing.translation.expressions import Translator, UntranslatableError
from exdbsql.shell.importing.translation.names import Namespace
from exdbsql.shell.importing.translation.values import duration, integer, noting_losses
from exdbsql.shell.importing.translation.views import View, omitted_view, translate_views

_MAGIC: Final = b"SQLite format 3\0"
_CITEXT: Final = Definition('extension "citext"', "CREATE EXTENSION IF NOT EXISTS citext", required=True)

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_JULIAN_DAY: Final = 2440587.5
_FIRST_JULIAN_DAY, _LAST_JULIAN_DAY = 1721425.5, 5373484.5  # the years 1 to 9999
_LEAST_MILLISECONDS: Final = 10**11  # the year 1973, or 5138 if it were seconds


@contextmanager
def open_source(path: Path, options: Options) -> Iterator[Plan]:
    """Yields the plan. Raises `DataError` if the file is damaged or incomplete."""
    with path.open("rb") as file:
        is_dump = file.read(len(_MAGIC)) != _MAGIC
    with reporting(path):
        # An empty name is a temporary file, which disappears even if the process is killed.
        database = Database(path, "") if is_dump else open_file(path)
    with closing(database):
        with reporting(path):
            if is_dump:
                restore(database, options.encoding)
            plan = _plan(database, options, "utf-8" if is_dump else options.encoding or "utf-8")
        yield noting_losses(plan, options)


def _plan(database: Database, options: Options, encoding: str) -> Plan:
    stored = database.value("PRAGMA encoding")
    define_conditions(database, encoding if stored == "UTF-8" else stored)
    names = Namespace(keep_case=options.keep_case)
    tables = {fold(table.source_name): table for table in describe_tables(database, names, options)}
    _check_type_options(database, list(tables.values()), options)
    translator = Translator("sqlite", rewrite, {table.source_name: table.relation for table in tables.values()})
    untyped = {name for table in tables.values() for name in table.untyped}
    views = list(_views(database, translator, names, untyped, options))
    writers = [TableWriter(database, table, translator, names) for table in tables.values()]
    uses_citext = any(column.type == "citext" for table in tables.values() for column in table.columns.values())
    plan = Plan(
        before=[_CITEXT] if uses_citext else [],
        tables=[_table(writer) for writer in writers],
        after=[
            *(definition for writer in writers for definition in writer.additions()),
            *(definition for writer in writers for definition in writer.foreign_keys(tables)),
            *(view for view in views if isinstance(view, Definition)),
        ],
        next_values={
            (Name(None, table.name), table.rowid.name): next_rowid(database, table, table.rowid)
            for table in tables.values()
            if table.rowid
        },
        omissions=[
            *names.omissions,
            *(omission for table in tables.values() for omission in table.omissions),
            *(view for view in views if isinstance(view, Omission)),
            *_unsupported(database),
        ],
    )
    returned = encoding if stored == "UTF-8" else "utf-8"
    database.connection.text_factory = lambda data: data.decode(returned, "surrogateescape")
    return plan


def _check_type_options(database: Database, tables: Sequence[SourceTable], options: Options) -> None:
    known = {key for table in tables for column in table.columns.values() for key in table.type_keys(column)}
    for key in options.types:
        if fold(key) not in known:
            raise DataError(f'--type names column "{key}", which {database.path} does not have')


def _table(writer: TableWriter) -> Table:
    database, table = writer.database, writer.table
    create, stored = writer.create(), table.columns.values()
    return Table(
        Name(None, table.name),
        create,
        [column.name for column in stored],
        partial(read_rows, database, table.source_name, [column.source_name for column in stored]),
        lambda row: f"{database.path}, {table.subject()}, row {row}",
        database.value(f"SELECT count(*) FROM {quoted(table.source_name)} NOT INDEXED"),
    )


def _views(
    database: Database, translator: Translator, names: Namespace, untyped: set[str], options: Options
) -> Iterator[Definition | Omission]:
    views = []
    statements = database.objects("view")
    folded = set(map(fold, statements))
    for name, sql in statements.items():
        subject = f'view "{name}"'
        try:
            columns = [column for (column,) in database.rows("SELECT name FROM pragma_table_info(?)", name)]
            query = prepared(translator.parse(normalized(split_at(sql, "AS")[1])), folded)
        except (sqlite3.OperationalError, UntranslatableError) as error:
            yield omitted_view(name, error)
        else:
            mark_untyped(query, untyped)
            views.append(View(name, Name(None, names.add(name, subject)), query, columns))
    yield from translate_views(views, translator, keep_case=options.keep_case)


def _unsupported(database: Database) -> Iterator[Omission]:
    for name in sorted(database.virtual_tables):
        yield Omission(
            f'virtual table "{name}"', "virtual tables and their rows are not imported", Finding.VIRTUAL_TABLE
        )
    for name in database.objects("trigger"):
        yield Omission(f'trigger "{name}"', "triggers are not translated", Finding.LOST_TRIGGER)
    if version := database.value("PRAGMA user_version"):
        yield Omission(
            f"PRAGMA user_version = {version}",
            "the target has no such setting; keep it in a table",
            Finding.LOST_DEFINITION,
        )


def read_rows(database: Database, table: str, columns: Sequence[str], types: Sequence[str]) -> Iterator[Chunk]:
    """Yields the rows in the order of their storage."""
    encoders = [_encoders(name) for name in types]
    with reporting(f'{database.path}, table "{table}"'):
        rows = database.connection.execute(f"SELECT {', '.join(map(quoted, columns))} FROM {quoted(table)} NOT INDEXED")
        yield from encode_lines("\t".join(map(call, map(getitem, encoders, map(type, row)), row)) for row in rows)


def _encoders(type_name: str) -> dict[type, Callable[[Any], str]]:
    """Returns the encoder of each storage class for a column of this type."""
    encoders: dict[type, Callable[[Any], str]] = {NoneType: field, int: repr, float: repr, str: escape, bytes: _text}
    if type_name.startswith("timestamp") or type_name == "date":
        encoders.update({int: _moment, float: _moment})
    elif type_name in ("smallint", "integer", "bigint", "boolean"):
        encoders.update({float: integer, bytes: field})
    elif type_name == "bytea":
        encoders.update({int: _bytes, float: _bytes, str: _bytes, bytes: field})
    elif type_name.startswith("interval"):
        encoders[int] = duration
    return encoders


def _text(value: bytes) -> str:
    return escape(value.decode(errors="surrogateescape"))


def _bytes(value: str | float) -> str:
    return field(str(value).encode(errors="surrogateescape"))


def _moment(value: float) -> str:
    """A number is a Julian day, or Unix time in seconds or milliseconds. SQLite can store noon as an integer."""
    if _FIRST_JULIAN_DAY <= value < _LAST_JULIAN_DAY:
        return str(_EPOCH + timedelta(milliseconds=round((value - _EPOCH_JULIAN_DAY) * 86_400_000)))
    try:
        elapsed = timedelta(seconds=value) if abs(value) < _LEAST_MILLISECONDS else timedelta(milliseconds=value)
        return str(_EPOCH + elapsed)
    except OverflowError:
        return f"{value} (Unix time)"  # The target refuses this, and names the row and the column.
