"""Parses CREATE [OR REPLACE] VIEW, and the options and defaults in ALTER VIEW.

The query is stored as canonical text. :mod:`exdbsql.schema.changes.dependents` keeps its meaning when the
relations under it change.
"""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.alter import skip_to_next_action
from exdbsql.schema.ddl.names import read_located_columns, read_relation_name
from exdbsql.schema.ddl.storage import read_parameters
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.access import VIEW_OPTIONS
from exdbsql.schema.model.ddl_statements import CreateView, SetViewOptions
from exdbsql.schema.model.expressions import default_expression
from exdbsql.schema.model.queries import canonical_query
from exdbsql.schema.model.table import View
from exdbsql.schema.model.table_rules import require_new_column
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.utility_reader import UtilityReader

_CHECK_OPTIONS: Final = {
    ("with", "check", "option"): "cascaded",
    ("with", "cascaded", "check", "option"): "cascaded",
    ("with", "local", "check", "option"): "local",
}


def read_create_view(reader: UtilityReader, *, or_replace: bool, is_temporary: bool, is_recursive: bool) -> CreateView:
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
            raise _invalid('parameter "check_option" specified more than once')
        check_option = clause
    if is_recursive:
        reader.recursive_name = bare_name(name)
        own, listed = quote_name(bare_name(name)), ", ".join(map(quote_name, columns))
        query = canonical_query(f"WITH RECURSIVE {own} ({listed}) AS ({query}) SELECT {listed} FROM {own}")
    return CreateView(
        View(name, query, tuple(columns), is_temporary, check_option or ""),
        or_replace,
        frozenset(filter(options.get, options)),
    )


def read_option_change(reader: UtilityReader, name: str, if_exists: bool, *, resets: bool) -> SetViewOptions:
    """What follows ALTER VIEW name SET or RESET."""
    options, check_option = _read_options(reader, resets=resets)
    return SetViewOptions(name, options, if_exists, check_option=check_option)


def read_default_changes(reader: UtilityReader, name: str, if_exists: bool) -> SetViewOptions:
    """The list of ALTER COLUMN actions after ALTER VIEW name."""
    defaults: list[tuple[str, str | None]] = []
    while not defaults or reader.accept(","):
        reader.expect("alter")
        reader.accept("column")
        column, text = reader.name("a column name"), None
        if not reader.accept("drop", "default"):
            reader.expect("set", "default")
            text = reader.parsed(skip_to_next_action(reader), default_expression, None)
        defaults.append((column, text))
    return SetViewOptions(name, {}, if_exists, defaults=tuple(defaults))


def _read_options(reader: UtilityReader, *, resets: bool = False) -> tuple[dict[str, bool], str | None]:
    """Consume a list of parameters. Return the security options among them, and the check option."""
    given = read_parameters(reader, further=("check_option",))
    options = {name: BOOLEAN.parse(value) and not resets for name, value in given.items() if name in VIEW_OPTIONS}
    if (check_option := given.get("check_option")) is not None and resets:
        return options, ""
    if check_option not in (None, "local", "cascaded"):
        raise _invalid(f'invalid value for enum option "check_option": {check_option}')
    return options, check_option


def _invalid(message: str) -> ProgrammingError:
    return ProgrammingError(message, sqlstate=sqlstate.INVALID_PARAMETER_VALUE)
