"""Reads the UPDATE that :mod:`exdbsql.commands.definitions.catalog_update` executes."""

from typing import Final

from exdbsql.commands.syntax.control import InvalidateConstraints
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_statement

_NAMES: Final = (("pg_constraint",), ("pg_catalog", "pg_constraint"))


def read_catalog_update(sql: str) -> InvalidateConstraints | None:
    """The statement, or None unless `sql` is an UPDATE of pg_constraint. Its other forms raise NotSupportedError."""
    try:
        tree = parse_statement(sql).tree
    except Error:
        return None
    if not isinstance(tree, nodes.Update) or tree.table.parts not in _NAMES:
        return None
    match tree.assignments:
        case [nodes.Assignment(columns=[column], value=nodes.Boolean(value=False) as value, is_list=False)] if (
            column.name == "convalidated" and not (column.path or tree.with_ or tree.from_ or tree.returning)
        ):
            table = sql[tree.table.start : (tree.table.alias or tree.table).end]
            condition = sql[value.start + len("false") :].lstrip(") ") if tree.where else ""
            return InvalidateConstraints(f"SELECT oid FROM {table} {condition}")
    raise NotSupportedError(
        "the system catalogs are read-only", hint="Only UPDATE pg_constraint SET convalidated = false is supported."
    )
