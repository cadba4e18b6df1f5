"""Describes each table: its columns with their names and types in the target, and its primary key."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.sqlite.column_types import Candidate, choose_types, declared_candidates
from exdbsql.shell.importing.sqlite.database import Database
from exdbsql.shell.importing.sqlite.spellings import operand_type
from exdbsql.shell.importing.sqlite.syntax import Clauses, affinity, elements, fold, quoted, split_at, table_clauses
from exdbsql.shell.importing.steps import Name, Omission, Options
from exdbsql.shell.importing.translation.expressions import Column, Relation
from exdbsql.shell.importing.translation.names import SYSTEM_COLUMNS, Namespace

_PLAIN_KEY: Final = re.compile(r"\W?\w+\W?(\s+(ASC|DESC))?", re.IGNORECASE)


@dataclass
class SourceColumn:
    """A column. `name` and `type` are those in the target."""

    source_name: str
    declaration: str
    not_null: bool
    default: str | None
    key_position: int
    name: str = ""
    type: str = ""
    operand_type: str = ""  # with its spelling, if an expression may read the column


@dataclass
class SourceTable:
    """A table. `name` is that in the target."""

    source_name: str
    name: str
    clauses: Clauses
    columns: dict[str, SourceColumn]  # by folded name
    rowid: SourceColumn | None = None
    omissions: list[Omission] = field(default_factory=list)

    @property
    def key(self) -> list[SourceColumn]:
        """The columns of the primary key."""
        return sorted((each for each in self.columns.values() if each.key_position), key=lambda each: each.key_position)

    @property
    def untyped(self) -> set[str]:
        """The folded names of the columns whose values SQLite does not convert."""
        return {name for name, each in self.columns.items() if affinity(each.declaration) == "BLOB"}

    @property
    def relation(self) -> Relation:
        """The table as the translator needs it."""
        columns = {
            each.source_name: Column(each.name, each.operand_type or each.type) for each in self.columns.values()
        }
        return Relation(Name(None, self.name), columns)

    def subject(self, column: SourceColumn | None = None) -> str:
        """Names the table or a column in messages."""
        return (f'column "{column.source_name}" of ' if column else "") + f'table "{self.source_name}"'

    def type_keys(self, column: SourceColumn) -> list[str]:
        """Returns the keys of `Options.types` that apply to a column, folded and in order of precedence."""
        return [fold(f"{self.source_name}.{column.source_name}"), fold(column.source_name)]


def describe_tables(database: Database, names: Namespace, options: Options) -> Iterator[SourceTable]:
    """Yields the ordinary tables."""
    statements = database.objects("table")
    django = "django_migrations" in statements
    views = fold(" ".join(database.objects("view").values()))
    for name, sql in statements.items():
        if database.is_internal(name):
            continue
        rows = database.rows('SELECT name, type, "notnull", dflt_value, pk FROM pragma_table_xinfo(?)', name)
        columns = {fold(row[0]): SourceColumn(*row) for row in rows}
        table = SourceTable(name, names.add(name, f'table "{name}"'), table_clauses(sql), columns)
        _name_columns(table, Namespace(keep_case=options.keep_case, reserved=SYSTEM_COLUMNS))
        _type_columns(database, table, options, django=django)
        _find_spellings(database, table, views)
        if django and not options.append:
            table.omissions += _possible_durations(database, table, options)
        # Every primary key has an index, except an alias of the rowid.
        indexed = database.value("SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk'", name)
        if table.key and not indexed and "int" in table.key[0].type.lower():
            table.rowid = table.key[0]
        yield table


def next_rowid(database: Database, table: SourceTable, column: SourceColumn) -> int:
    """Returns the key that SQLite would assign next. AUTOINCREMENT also skips the keys of deleted rows."""
    last = database.value(f"SELECT max({quoted(column.source_name)}) FROM {quoted(table.source_name)}") or 0
    if database.value("SELECT 1 FROM sqlite_master WHERE name = 'sqlite_sequence'"):
        used = database.value("SELECT max(CAST(seq AS INT)) FROM sqlite_sequence WHERE name = ?", table.source_name)
        last = max(last, used or 0)
    return min(max(int(last), 0) + 1, 2**63 - 1)


def _name_columns(table: SourceTable, names: Namespace) -> None:
    for column in table.columns.values():
        column.name = names.add(column.source_name, table.subject(column))
    table.omissions += names.omissions


def _type_columns(database: Database, table: SourceTable, options: Options, *, django: bool) -> None:
    given = {fold(key): name for key, name in options.types.items()}
    declared = {}
    for key, column in table.columns.items():
        column.type = next((given[each] for each in table.type_keys(column) if each in given), "")
        if not column.type:
            declaration = column.declaration or _referenced_declaration(database, table, column)
            if django and any(f'JSON_VALID("{column.source_name}")' in check for _, check in table.clauses.checks):
                declaration = "jsonb"
            declared[key] = declared_candidates(declaration, django=django)
        elif table.clauses.collations.get(key, "BINARY") != "BINARY" and re.match("(?i)text|varchar|char", column.type):
            reason = f"COLLATE {table.clauses.collations[key]} is left out, because of --type"
            table.omissions.append(Omission(table.subject(column), reason, Finding.LOST_COLLATION))
    for key, chosen in choose_types(database, table.source_name, declared).items():
        column = table.columns[key]
        notes = _set_type(column, chosen, declared[key], table.clauses.collations.get(key, "BINARY"))
        table.omissions += [Omission(table.subject(column), *note) for note in notes]


def _find_spellings(database: Database, table: SourceTable, views: str) -> None:
    """Each column costs a scan, so this skips those that no view, check, generated column or index can compute with."""
    expressions = [*(check for _, check in table.clauses.checks), *table.clauses.generated.values()]
    query = "SELECT sql FROM sqlite_master WHERE type = 'index' AND tbl_name = ? AND sql NOT NULL"
    for (sql,) in database.rows(query, table.source_name):
        expressions += [split_at(sql, "WHERE")[1], *(key for key in elements(sql) if not _PLAIN_KEY.fullmatch(key))]
    in_view, sql = _mentions(views, table.source_name), fold(" ".join(expressions))
    for column in table.columns.values():
        if in_view or _mentions(sql, column.source_name):
            column.operand_type = operand_type(database, table.source_name, column.source_name, column.type)


def _mentions(folded_sql: str, name: str) -> bool:
    return all(word in folded_sql for word in re.findall(r"\w+", fold(name)))


def _possible_durations(database: Database, table: SourceTable, options: Options) -> Iterator[Omission]:
    """Django declares both a DurationField and a BigIntegerField as bigint, so only the user can tell them apart."""
    links = database.rows('SELECT "from" FROM pragma_foreign_key_list(?)', table.source_name)
    for column in table.columns.values():
        is_key = column.key_position or (column.source_name,) in links
        is_given = any(fold(key) in table.type_keys(column) for key in options.types)
        if column.declaration.lower() == "bigint" and not is_key and not is_given:
            option = f"--type {table.source_name}.{column.source_name}=interval"
            yield Omission(
                table.subject(column),
                f"if it is a DurationField, Django needs {option} instead of bigint",
                Finding.POSSIBLE_DURATION,
            )


def _referenced_declaration(database: Database, table: SourceTable, column: SourceColumn) -> str:
    query = """
        SELECT parent.type FROM pragma_foreign_key_list(?) AS link, pragma_table_info(link."table") AS parent
        WHERE link."from" = ? AND coalesce(parent.name = link."to" COLLATE NOCASE, parent.pk = link.seq + 1)"""
    return database.value(query, table.source_name, column.source_name) or ""


def _set_type(
    column: SourceColumn, chosen: Candidate, declared: Sequence[Candidate], collation: str
) -> Iterator[tuple[str, Verdict]]:
    """Yields how the column differs from its declaration."""
    column.type, remark = chosen.type, chosen.remark
    if declared and chosen not in declared and not remark:
        remark = f"not all of its values fit {column.declaration or declared[0].type}"
    if remark:
        yield f"imported as {chosen.type}: {remark}; --type sets another type", chosen.verdict
    if collation != "BINARY" and re.match("text|varchar", chosen.type):
        if collation == "NOCASE":
            column.type = "citext"
            yield "COLLATE NOCASE becomes citext, which also ignores case outside ASCII", Finding.TRANSLATED_COLLATION
        else:
            yield f"COLLATE {collation} is not translated", Finding.LOST_COLLATION
