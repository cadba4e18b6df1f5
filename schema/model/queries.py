"""Normalizes the query of a view and finds the relations that it reads."""

from functools import lru_cache

from sqlglot import exp
from sqlglot.errors import ParseError, SqlglotError

from exdbsql.schema import sqlstate
from exdbsql.schema.base.sql_parser import parse_text
from exdbsql.schema.errors import OperationalError, ProgrammingError
from exdbsql.schema.model.canonical import canonical_text, shadow, types_before_strings
from exdbsql.schema.model.expressions import identifier_name, parse_error, types_below


def canonical_query(text: str) -> str:
    """A query as canonical text. Raises ProgrammingError 42601, and 42P02 for parameters, with a position."""
    root = parse_query(text)
    if root.find(exp.Parameter, exp.Placeholder) is not None:
        message = "parameters are not allowed in views"
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_PARAMETER, position=0, statement=text)
    return canonical_text(text)


def is_values_list(query: str) -> bool:
    """Whether a canonical query is a bare VALUES list."""
    return "VALUES" in query and isinstance(parse_query(query), exp.Values)


@lru_cache(maxsize=256)
def read_relations(query: str) -> frozenset[str]:
    """The tables and views that a canonical query reads, those of its WITH clauses left out where they hide others."""
    root = parse_query(query)
    hidden = {identifier_name(cte.args["alias"].this) for cte in root.find_all(exp.CTE)}
    return frozenset({identifier_name(table.this) for table in table_nodes(root)} - hidden)


def table_nodes(root: exp.Expr) -> list[exp.Table]:
    """The nodes that name a table or a view. The names in a locking clause are aliases."""
    tables = [table for table in root.find_all(exp.Table) if isinstance(table.this, exp.Identifier)]
    tables = [table for table in tables if not isinstance(table.parent, exp.Lock)]
    return [table for table in tables if table.args.get("db") or not _is_common_table(table)]


def _is_common_table(table: exp.Table) -> bool:
    name = identifier_name(table.this)
    node: exp.Expr = table
    while (parent := node.parent) is not None:
        if isinstance(parent, exp.With):
            visible = parent.expressions[: None if parent.args.get("recursive") else node.index]
        else:
            clause = parent.args.get("with_")
            visible = [] if clause is None or clause is node else clause.expressions
        if any(identifier_name(cte.args["alias"].this) == name for cte in visible):
            return True
        node = parent
    return False


@lru_cache(maxsize=256)
def mentioned_names(query: str) -> frozenset[str]:
    """All names in a canonical query, whatever they mean."""
    return frozenset(map(identifier_name, parse_query(query).find_all(exp.Identifier)))


@lru_cache(maxsize=256)
def types_in_query(query: str) -> frozenset[str]:
    """The types, other than built-in ones, that a canonical query refers to."""
    return types_below(parse_query(query)) | types_before_strings(query)


def parse_query(text: str) -> exp.Expr:
    """The tree of a query, with the positions of its names."""
    try:
        found = parse_text(shadow(text))
    except ParseError as problem:
        raise parse_error(problem, text) from problem
    except RecursionError:
        raise OperationalError("the statement is nested too deeply", sqlstate=sqlstate.STATEMENT_TOO_COMPLEX) from None
    except SqlglotError as problem:
        message = f"cannot read this query: {problem}"
        raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, position=0, statement=text) from problem
    root = found[0] if len(found) == 1 else None
    if not isinstance(root, exp.Query | exp.Values):
        message = "syntax error: this is not a query"
        raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, position=0, statement=text)
    return root
