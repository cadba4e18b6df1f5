"""Binds functions in FROM."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from exdbsql.engine.query.binder.expressions import ExpressionBinder
from exdbsql.engine.query.binder.set_returning import SetCalls
from exdbsql.engine.query.binder.whole_rows import table_columns
from exdbsql.engine.query.functions.signatures import Resolved
from exdbsql.engine.query.ir.expressions import Call, Column, Expr
from exdbsql.engine.query.ir.plan import FunctionScan, OutputColumn, Plan
from exdbsql.engine.query.library import jsonb_reading
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.column_names import column_name
from exdbsql.schema import sqlstate
from exdbsql.schema.base.coercion_rules import follows_level_2, needs_level_2
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT, JSONB, TEXT, SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.from_clause import FromBinder

_POPULATE = ("json_populate_record", "json_populate_recordset", "jsonb_populate_record", "jsonb_populate_recordset")
_RECORDS = ("jsonb_to_recordset", "jsonb_to_record", "json_to_recordset", "json_to_record")


@dataclass(frozen=True, slots=True)
class _Function:
    """A function in FROM: its call, and its columns. A scalar function returns values instead of rows."""

    name: str
    call: Expr
    columns: tuple[OutputColumn, ...]
    is_scalar: bool = False


@dataclass(slots=True)
class _OutermostCall(SetCalls):
    """Receives the call of a set-returning function in FROM, which is `node`, and the columns of its rows."""

    node: syntax.Node | None = None
    columns: tuple[OutputColumn, ...] = ()

    def add(self, node: syntax.Node, call: Call, found: Resolved) -> Expr:
        if node is not self.node:
            message = "set-returning functions must appear at top level of FROM"
            raise self.context.error(node, message, sqlstate.FEATURE_NOT_SUPPORTED)
        self.calls.append(call)
        self.columns = tuple(OutputColumn(name, t, True) for name, t in found.columns)
        return Column(call.type, True, self.rel, 0, call.name)


class FunctionsInFrom:
    """Binds the functions of one item of FROM."""

    def __init__(self, owner: FromBinder) -> None:
        self.owner = owner
        self.context = owner.context

    def bind(self, node: syntax.FunctionTable) -> Plan:
        """The plan of ``f(...) [WITH ORDINALITY] [AS alias (columns)]`` or ``ROWS FROM (...)``, added to the scope."""
        alias = node.alias
        typed = alias.columns if alias is not None and any(column.type for column in alias.columns) else ()
        calls = [(call, part.columns) for part in node.functions for call in _single_unnests(part.call)]
        if typed and (len(calls) > 1 or calls[0][1] or (node.with_ordinality and node.is_rows_from)):
            message = "this ROWS FROM cannot have a column definition list after its alias"
            raise self.context.error(alias, message, sqlstate.SYNTAX_ERROR, "give each function its own list")
        if any(own for _, own in calls):
            needs_level_2("a column definition list in ROWS FROM")
        functions = [self._function(call, own or typed) for call, own in calls]
        first, name = functions[0], (alias and alias.name) or functions[0].name
        columns = [column for function in functions for column in function.columns]
        is_scalar = len(functions) == 1 and first.is_scalar
        # The alias names the column, unless the function's result has a name of its own, such as "value".
        if (
            is_scalar
            and alias is not None
            and (columns[0].name == first.name or alias.columns or not follows_level_2())
        ):
            columns[0] = replace(columns[0], name=name)
        if node.with_ordinality:
            columns.append(OutputColumn("ordinality", BIGINT, False))
        rel = self.context.new_rel()
        source = self.owner.add(replace(node, alias=None) if typed else node, name, rel, columns)
        source.is_scalar = is_scalar and not (node.with_ordinality and alias is not None and alias.columns)
        widths = tuple(len(f.columns) for f in functions)
        return FunctionScan(rel, tuple(f.call for f in functions), widths, name, node.with_ordinality)

    def _function(self, node: syntax.Expression, definitions: Sequence[syntax.ColumnDefinition]) -> _Function:
        binder = ExpressionBinder(self.context, self.owner.scope, self.owner.queries, "functions in FROM")
        if isinstance(node, syntax.Call) and _is_plain(node):
            if node.name in _RECORDS:
                return self._records(binder, node, definitions)
            if node.name in _POPULATE and not definitions:
                return self._populated(binder, node)
        sets = _OutermostCall(self.context, self.context.new_rel(), node=node)
        binder.sets = sets
        expr = binder.bind(node)
        if definitions:
            message = "a column definition list is only allowed for functions returning record"
            raise self.context.error(definitions[0], message, sqlstate.SYNTAX_ERROR)
        name = column_name(node, expr)
        if sets.calls:
            return _Function(name, sets.calls[0], sets.columns, len(sets.columns) == 1)
        if expr.type is None:
            expr = operators.resolved(self.context, node, expr, TEXT)
        call = Call(expr.type, False, name, "[({0},)]", (expr,), strict=False)
        return _Function(name, call, (OutputColumn(name, expr.type, expr.nullable),), is_scalar=True)

    def _records(
        self, binder: ExpressionBinder, node: syntax.Call, definitions: Sequence[syntax.ColumnDefinition]
    ) -> _Function:
        types = tuple(binder.type_of(d.type) for d in definitions if d.type is not None)
        if not definitions or len(types) < len(definitions):
            raise self.context.error(
                node,
                "a column definition list is required for functions returning record",
                sqlstate.SYNTAX_ERROR,
                "AS x (name type, ...)",
            )
        if len(node.args) != 1:
            message = f"function {node.name} takes one document, not {len(node.args)}"
            raise self.context.error(node, message, sqlstate.UNDEFINED_FUNCTION)
        names = tuple(d.name for d in definitions)
        return self._of_document(binder, node, node.args[0], node.name.replace("json_", "jsonb_"), names, types)

    def _populated(self, binder: ExpressionBinder, node: syntax.Call) -> _Function:
        """``jsonb_populate_record(NULL::t, document)``: the columns are those of the table."""
        columns = table_columns(binder, node.args[0]) if len(node.args) == 2 else None
        if columns is None:
            raise self.context.unsupported(node, f"{node.name}() of anything but NULL::table and a document")
        function = f"jsonb_to_{'recordset' if node.name.endswith('set') else 'record'}"
        return self._of_document(binder, node, node.args[1], function, *columns)

    def _of_document(
        self,
        binder: ExpressionBinder,
        node: syntax.Call,
        document: syntax.Expression,
        function_name: str,
        names: tuple[str, ...],
        types: tuple[SqlType, ...],
    ) -> _Function:
        name = node.name
        arg = operators.cast(self.context, node, binder.bind(document), JSONB)
        function = getattr(jsonb_reading, function_name)
        called = function.__name__
        made = (("record_names", names), ("record_types", types), (called, function))
        call = Call(JSONB, arg.nullable, name, f"{called}({{0}}, record_names, record_types)", (arg,), names=made)
        return _Function(name, call, tuple(OutputColumn(n, t, True) for n, t in zip(names, types, strict=True)))


def _is_plain(node: syntax.Call) -> bool:
    """Whether a call of a built-in function has nothing but a list of arguments."""
    return node.schema in (None, "pg_catalog") and not (
        node.is_star or node.is_distinct or node.is_variadic or node.order or node.filter or node.over
    )


def _single_unnests(node: syntax.Expression) -> list[syntax.Expression]:
    """``unnest(a, b)`` as ``unnest(a), unnest(b)``, side by side."""
    if isinstance(node, syntax.Call) and node.name == "unnest" and len(node.args) > 1 and _is_plain(node):
        return [replace(node, args=[arg]) for arg in node.args]
    return [node]
