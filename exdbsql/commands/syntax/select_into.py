"""Reads ``SELECT ... INTO name`` as the CREATE TABLE AS that it stands for."""

from dataclasses import replace

from exdbsql.commands.statement import Control
from exdbsql.commands.syntax.control import CreateTableAs, parse_control
from exdbsql.schema.errors import Error
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_statement


def read_select_into(sql: str) -> Control | None:
    """The statement, or None unless `sql` is a query whose first SELECT has INTO."""
    try:
        first = parse_statement(sql).tree
    except Error:
        return None
    while isinstance(first, nodes.SetOperation):
        first = first.left
    if not isinstance(first, nodes.Select) or (into := first.into) is None:
        return None
    kind, name = "TEMPORARY " if into.is_temporary else "", sql[into.table.start : into.table.end]
    made = parse_control(f"CREATE {kind}TABLE {name} AS {sql[: into.start]} {sql[into.end :]}")
    return replace(made, is_select_into=True) if isinstance(made, CreateTableAs) else made
