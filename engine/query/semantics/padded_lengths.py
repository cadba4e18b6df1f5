"""Finds the bpchar results whose values all come from one char(n), such as ``max(c)`` and ``array_agg(c)``.

A column without a length cannot store trailing spaces, so a relation that is made from such a result uses char(n).
"""

from collections.abc import Collection, Iterable
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Case, Coalesce, Column, Const, Expr, ScalarSubquery
from exdbsql.schema.types.sql_types import BPCHAR, SqlType, array_of, char

_COPY_VALUES: Final = (
    *("||", "array", "subscript", "slice", "unnest", "greatest", "least", "array_append", "array_prepend", "array_cat"),
    *("array_fill", "trim_array", "array_agg", "min", "max", "any_value", "mode"),
    *("lag", "lead", "first_value", "last_value", "nth_value"),
)
"""The functions whose strings are those of their arguments."""


class _Output(NamedTuple):
    plan: Any
    position: int


def padded_types(query: p.Plan, nodes: Collection[Any]) -> dict[int, SqlType]:
    """The type with a length for each such output column. `nodes` are those of the whole statement."""
    relations = {node.rel: node for node in nodes if isinstance(node, p.RELATIONS)}
    return {
        at: array_of(char(length)) if kind.is_array else char(length)
        for at, column in enumerate(p.output_columns(query))
        if (kind := column.type) and (kind.element or kind) == BPCHAR
        if (length := _only_length(_Output(query, at), relations))
    }


def _only_length(output: _Output, relations: dict[int, Any]) -> int | None:
    pending: list[Any] = [output]
    lengths, seen = set(), {}
    while pending:
        value = pending.pop()
        if id(value) in seen or (isinstance(value, Const) and value.value is None):
            continue
        seen[id(value)] = value
        if not isinstance(value, _Output):
            kind = value and value.type and (value.type.element or value.type)
            if kind is None or kind.name != BPCHAR.name:
                return None
            if kind.length:
                lengths.add(kind.length)
                continue
        pending += _sources(value, relations)
    return lengths.pop() if len(lengths) == 1 else None


def _sources(value: Any, relations: dict[int, Any]) -> Iterable[Any]:
    """The expressions, calls and output columns that supply a value. None stands for an unknown source."""
    match value:
        case _Output(p.Project(exprs=exprs), at):
            return [exprs[at]]
        case _Output(p.Values(rows=rows), at):
            return [row[at] for row in rows]
        case _Output(p.SetOperation(left=left, right=right), at):
            return [_Output(left, at), _Output(right, at)]
        case _Output(plan, at) if child := getattr(plan, "body", None) or getattr(plan, "child", None):
            return [_Output(child, at)]
        case ScalarSubquery():
            return [_Output(value.plan, 0)]
        case Column():
            return [_column_source(relations.get(value.rel), value.index)]
        case Case():
            return [*(result for _, result in value.whens), value.default]
        case Coalesce() | Call(template="{0}"):
            return value.args
        case Call(routine=None) | p.AggregateCall(machine=None) | p.WindowCall() if value.name in _COPY_VALUES:
            return [arg for arg in value.args if not _is_position(arg)]
    return [None]


def _is_position(arg: Expr) -> bool:
    return arg.type is not None and (arg.type.element or arg.type).is_integer


def _column_source(relation: Any, at: int) -> Any:
    match relation:
        case p.Derived():
            return _Output(relation.plan, at)
        case p.CteScan(table_rel=None) if not isinstance(relation.definition, p.Gathered):
            return _Output(relation.definition, at)
        case p.Aggregate() | p.GroupingSets():
            return (*relation.keys, *relation.calls)[at]
        case p.Window():
            return relation.calls[at].aggregate or relation.calls[at]
        case p.ProjectSet():
            return relation.calls[at]
        case p.FunctionScan() if set(relation.widths) == {1}:
            return relation.calls[at]
    return None
