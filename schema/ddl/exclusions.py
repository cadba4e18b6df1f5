"""Parses an EXCLUDE constraint into the definition of its index."""

from exdbsql.schema.ddl.constraints import TableDraft, read_constraint_name
from exdbsql.schema.ddl.foreign_keys import read_timing
from exdbsql.schema.ddl.indexes import read_index_column, read_index_method
from exdbsql.schema.ddl.names import read_column_names
from exdbsql.schema.ddl.storage import accept_tablespace, read_parameters
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.table import Exclusion, IndexColumn, IndexDef
from exdbsql.schema.model.text.expressions import check_expression
from exdbsql.schema.types.utility_reader import UtilityReader


def next_is_exclusion(reader: UtilityReader) -> bool:
    """Whether an EXCLUDE constraint comes next, and not a column of that name."""
    start = 2 if reader.next_is("constraint") else 0
    return reader.peek(start) == "exclude" and (start > 0 or reader.peek() in ("using", "("))


def read_exclusion(reader: UtilityReader, draft: TableDraft) -> IndexDef:
    """``[CONSTRAINT name] EXCLUDE [USING method] (element WITH operator, ...)`` and the clauses that follow."""
    name = read_constraint_name(reader, draft)
    reader.expect("exclude")
    method = read_index_method(reader, unique=False) if reader.accept("using") else "btree"
    columns: list[IndexColumn] = []
    operators: list[str] = []
    for _ in reader.items():
        columns.append(read_index_column(reader, draft.name))
        reader.expect("with")
        operators.append(_read_operator(reader))
    include = read_column_names(reader) if reader.accept("include") else ()
    options = read_parameters(reader) if reader.accept("with") else {}
    accept_tablespace(reader, "using", "index")
    condition = None
    if reader.accept("where"):
        condition = reader.parsed(reader.inside_parentheses(), check_expression, draft.name, None, "index predicates")
    exclusion = Exclusion(tuple(operators), *read_timing(reader))
    if reader.next_is("not", "valid"):
        raise reader.unsupported("NOT VALID for an EXCLUDE constraint")
    return IndexDef(
        name, draft.name, tuple(columns), False, condition, include, False, method, tuple(options.items()), exclusion
    )


def _read_operator(reader: UtilityReader) -> str:
    is_wrapped = reader.accept("operator")
    if is_wrapped:
        reader.expect("(")
    if reader.peek() == ".":  # An extension's operator is in every schema.
        reader.name("a schema")
        reader.expect(".")
    token = reader.token()
    if token is None or token.kind is not TokenKind.SYMBOL or token.is_symbol("(", ")", "[", "]", ",", ".", ";", "::"):
        raise reader.error(expected="an operator")
    reader.take()
    if is_wrapped:
        reader.expect(")")
    return "<>" if token.value == "!=" else token.value
