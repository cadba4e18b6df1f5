"""Parses CREATE [OR REPLACE] VIEW and DROP VIEW.

The query is stored as canonical text. :mod:`exdbsql.schema.changes.view_dependencies` keeps its meaning when the
relations under it change. WITH CHECK OPTION is not supported.
"""

from exdbsql.schema.base.identifiers import quote_name
from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.ddl.constraints import within
from exdbsql.schema.ddl.names import read_column_names, read_relation_name
from exdbsql.schema.ddl.storage import read_parameters
from exdbsql.schema.model.access import VIEW_OPTIONS
from exdbsql.schema.model.ddl_statements import CreateView
from exdbsql.schema.model.queries import canonical_query
from exdbsql.schema.model.table import View
from exdbsql.schema.model.table_rules import require_new_column
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.token_reader import TokenReader


def read_create_view(reader: TokenReader, *, or_replace: bool, is_temporary: bool, is_recursive: bool) -> CreateView:
    """What follows CREATE [OR REPLACE] [TEMPORARY] [RECURSIVE] VIEW."""
    name = read_relation_name(reader)
    columns: list[str] = []
    following = reader.peek()
    if following is not None and following.is_symbol("("):
        for column, token in read_column_names(reader):
            with reader.at(token):
                require_new_column(column, columns)
            columns.append(column)
    elif is_recursive:
        raise reader.syntax_error(expected="a list of columns")
    options = read_view_options(reader) if reader.accept("with") else {}
    reader.expect("as")
    if not any(reader.next_is(word) for word in ("select", "with", "values", "table")) and not reader.next_is_symbol(
        "("
    ):
        raise reader.syntax_error(expected="a query")
    start = reader.offset
    while reader.peek() is not None:
        if (
            reader.next_is("with", "check", "option")
            or reader.next_is("with", "cascaded")
            or reader.next_is("with", "local")
        ):
            raise reader.not_supported("WITH CHECK OPTION")
        reader.take()
    with within(reader, start):
        query = canonical_query(reader.slice(start, reader.previous_end()))
    if is_recursive:
        reader.recursive_name = bare_name(name)
        own, listed = quote_name(bare_name(name)), ", ".join(map(quote_name, columns))
        query = canonical_query(f"WITH RECURSIVE {own} ({listed}) AS ({query}) SELECT {listed} FROM {own}")
    return CreateView(
        View(name, query, tuple(columns), is_temporary), or_replace, frozenset(filter(options.get, options))
    )


def read_view_options(reader: TokenReader) -> dict[str, bool]:
    """Consume a list of parameters and return the security options among them."""
    return {name: BOOLEAN.parse(value) for name, value in read_parameters(reader).items() if name in VIEW_OPTIONS}
