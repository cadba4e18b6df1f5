"""Parses CREATE, ALTER and DROP VIEW.

The query is stored as canonical text. :mod:`exdbsql.schema.changes.dependents` keeps its meaning when the
relations under it change.
"""

from typing import Final

from exdbsql.schema.ddl.alter import skip_to_next_action
from exdbsql.schema.ddl.names import (
    read_dropped,
    read_if_exists,
    read_located_columns,
    read_relation_name,
    read_temporary,
)
from exdbsql.schema.ddl.storage import read_parameters
from exdbsql.schema.ddl.unsupported import unsupported_action
from exdbsql.schema.errors import invalid_option
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.access import VIEW_OPTIONS
from exdbsql.schema.model.objects.table import View
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.table_rules import require_new_column
from exdbsql.schema.model.text.expressions import default_expression
from exdbsql.schema.model.text.queries import canonical_query
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.utility_reader import UtilityReader

_CHECK_OPTIONS: Final = {
    ("with", "check", "option"): "cascaded",
    ("with", "cascaded", "check", "option"): "cascaded",
    ("with", "local", "check", "option"): "local",
}


def read_view_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.accept("alter", "view"):
        return _read_alter(reader)
    if reader.accept("drop", "view"):
        return ddl.DropView(*read_dropped(reader, read_relation_name))
    start = reader.at
    if reader.accept("create"):
        or_replace, is_temporary = reader.accept("or", "replace"), read_temporary(reader)
        if (is_recursive := reader.accept("recursive", "view")) or reader.accept("view"):
            return _read_create(reader, or_replace=or_replace, is_temporary=is_temporary, is_recursive=is_recursive)
    reader.move_to(start)
    return None


def _read_create(reader: UtilityReader, *, or_replace: bool, is_temporary: bool, is_recursive: bool) -> ddl.CreateView:
    """What follows CREATE [OR REPLACE] [TEMPORARY] [RECURSIVE] VIEW."""
    name = read_relation_name(reader)
    columns: list[str] = []
    if reader.next_is("("):
        for column, offset in read_located_columns(reader):
            with reader.locating(offset):
                require_new_column(column, columns)
            columns.append(column)
    elif is_recursive:
        raise reader.error(expected="a list of columns")
    options, check_option = _read_options(reader) if reader.accept("with") else ({}, None)
    reader.expect("as")
    if reader.key not in ("select", "with", "values", "table", "("):
        raise reader.error(expected="a query")
    start = reader.start
    while reader.key != END and not any(reader.next_is(*words) for words in _CHECK_OPTIONS):
        reader.take()
    query = reader.parsed((start, reader.end), canonical_query)
    if clause := next((option for words, option in _CHECK_OPTIONS.items() if reader.accept(*words)), None):
        if check_option:
            raise invalid_option('parameter "check_option" specified more than once')
        check_option = clause
    if is_recursive:
        reader.recursive_name = bare_name(name)
        own, listed = quote_name(bare_name(name)), ", ".join(map(quote_name, columns))
        query = canonical_query(f"WITH RECURSIVE {own} ({listed}) AS ({query}) SELECT {listed} FROM {own}")
    return ddl.CreateView(
        View(name, query, tuple(columns), is_temporary, check_option or ""),
        or_replace,
        frozenset(filter(options.get, options)),
    )


def _read_alter(reader: UtilityReader) -> ddl.DdlStatement:
    if_exists, name = read_if_exists(reader), read_relation_name(reader)
    if reader.peek() == "(" and (verb := reader.accept_one_of("set", "reset")):
        options, check_option = _read_options(reader, resets=verb == "reset")
        return ddl.SetViewOptions(name, options, if_exists, check_option=check_option)
    if reader.next_is("alter"):
        return ddl.SetViewOptions(name, {}, if_exists, defaults=tuple(reader.list_of(_read_default_change)))
    if reader.accept("rename", "to"):
        return ddl.AlterView(name, reader.name(), if_exists)
    if not reader.accept("rename"):
        raise unsupported_action(reader, "ALTER VIEW")
    reader.accept("column")
    column = reader.name("a column name")
    reader.expect("to")
    return ddl.AlterView(name, name, if_exists, (column, reader.name("a new name")))


def _read_default_change(reader: UtilityReader) -> tuple[str, str | None]:
    reader.expect("alter")
    reader.accept("column")
    column = reader.name("a column name")
    if reader.accept("drop", "default"):
        return column, None
    reader.expect("set", "default")
    return column, reader.parsed(skip_to_next_action(reader), default_expression, None)


def _read_options(reader: UtilityReader, *, resets: bool = False) -> tuple[dict[str, bool], str | None]:
    """Consume a list of parameters. Return the security options among them, and the check option."""
    given = read_parameters(reader, further=("check_option",))
    options = {name: BOOLEAN.parse(value) and not resets for name, value in given.items() if name in VIEW_OPTIONS}
    if (check_option := given.get("check_option")) is not None and resets:
        return options, ""
    if check_option not in (None, "local", "cascaded"):
        raise invalid_option(f'invalid value for enum option "check_option": {check_option}')
    return options, check_option
