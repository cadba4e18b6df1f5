"""Plans the import of a SQLite database file or dump."""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.sqlite.column_types import define_conditions
from exdbsql.shell.importing.sqlite.comparisons import mark_untyped
from exdbsql.shell.importing.sqlite.database import Database, open_file, reporting
from exdbsql.shell.importing.sqlite.definitions import TableWriter
from exdbsql.shell.importing.sqlite.dump import restore
from exdbsql.shell.importing.sqlite.queries import prepared
from exdbsql.shell.importing.sqlite.rewrites import rewrite
from exdbsql.shell.importing.sqlite.rows import read_rows
from exdbsql.shell.importing.sqlite.syntax import fold, normalized, quoted, split_at
from exdbsql.shell.importing.sqlite.tables import SourceTable, describe_tables, next_rowid
from exdbsql.shell.importing.steps import Definition, Name, Omission, Options, Plan, Table
from exdbsql.shell.importing.translation.expressions import Translator, UntranslatableError
from exdbsql.shell.importing.translation.names import Namespace
from exdbsql.shell.importing.translation.values import noting_losses
from exdbsql.shell.importing.translation.views import View, omitted_view, translate_views

_MAGIC: Final = b"SQLite format 3\0"
_CITEXT: Final = Definition('extension "citext"', "CREATE EXTENSION IF NOT EXISTS citext", required=True)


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
        yield Omission(f'virtual table "{name}"', "virtual tables and their rows are not imported")
    for name in database.objects("trigger"):
        yield Omission(f'trigger "{name}"', "triggers are not translated")
    if version := database.value("PRAGMA user_version"):
        yield Omission(f"PRAGMA user_version = {version}", "the target has no such setting; keep it in a table")
