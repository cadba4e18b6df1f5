"""Completes GROUP BY. MySQL follows functional dependencies across joins, and the target only within one table."""

from collections.abc import Iterator, Mapping
from typing import TypeAlias

from sqlglot import exp

from exdbsql.shell.importing.steps import Name
from exdbsql.shell.importing.translation.expressions import Node

_Column: TypeAlias = tuple[str, str]  # the alias of the table, and the name


def add_dependent_keys(select: Node, primary_keys: Mapping[Name, list[str]]) -> None:
    """Adds the primary key of each table that has one row per group, so the groups stay the same."""
    group, joins = select.args.get("group"), select.args.get("joins")
    if not (group and joins) or any(join.side == "RIGHT" for join in joins):
        return
    keys = {
        table.alias: {(table.alias, column) for column in key}
        for table in (each.this for each in (select.args["from_"], *joins))
        if isinstance(table, exp.Table) and (key := primary_keys.get(Name(table.db or None, table.name)))
    }
    grouped = {(each.table, each.name) for each in group.expressions if isinstance(each, exp.Column)}
    known, dependencies = set(grouped), list(_dependencies(select))
    while found := {b for a, b in dependencies if a in known or keys.get(a[0], {a}) <= known} - known:
        known |= found
    for table, name in sorted(column for key in keys.values() if key <= known for column in key - grouped):
        group.append("expressions", exp.column(name, table))


def _dependencies(select: Node) -> Iterator[tuple[_Column, _Column]]:
    """Yields the pairs of equated columns in which the first determines the second."""
    conditions = [(join.args.get("on"), join.this if join.side else None) for join in select.args["joins"]]
    if where := select.args.get("where"):
        conditions.append((where.this, None))
    while conditions:
        condition, nullable = conditions.pop()  # `nullable` is the right side of a LEFT JOIN.
        if isinstance(condition, exp.Paren) or (isinstance(condition, exp.And) and not nullable):
            conditions += [(each, nullable) for each in condition.iter_expressions()]
        elif isinstance(condition, exp.EQ) and all(each.key == "column" for each in condition.iter_expressions()):
            a, b = ((each.table, each.name) for each in (condition.this, condition.expression))
            yield from ((x, y) for x, y in ((a, b), (b, a)) if not nullable or y[0] == nullable.alias)
