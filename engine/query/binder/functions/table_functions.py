"""Binds functions in FROM."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest
from typing import Any

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines.built_in_calls import require_execute
from exdbsql.engine.query.binder.scalars.casts import base_type, declared_type
from exdbsql.engine.query.binder.scalars.field_domains import value_test
from exdbsql.engine.query.binder.scalars.value_domains import domain_of, field_domains_of
from exdbsql.engine.query.ir.expressions import Call, Column, Expr
from exdbsql.engine.query.ir.plan import FunctionScan, OutputColumn, Plan
from exdbsql.engine.query.library import json_records, jsonb_reading
from exdbsql.engine.query.library.record_values import record_fields
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.column_names import column_name
from exdbsql.engine.query.semantics.scope import owned_fields
from exdbsql.engine.query.semantics.set_returning import Columns, SetCalls
from exdbsql.schema import sqlstate
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import BIGINT, JSON, JSONB, SqlType, record_of
from exdbsql.schema.values.record import Shape
from exdbsql.schema.versioning.overrides import overridable

_RECORDS = ("jsonb_to_recordset", "jsonb_to_record", "json_to_recordset", "json_to_record")


@lazy_dataclass(frozen=True)
class _Function:
    """A function in FROM: its call, and its columns. A scalar function returns values instead of rows."""

    name: str
    call: Expr
    columns: tuple[OutputColumn, ...]
    is_scalar: bool = False


@lazy_dataclass()
class _OutermostCall(SetCalls):
    """Receives the call of a set-returning function in FROM, which is `node`, and the columns of its rows."""

    node: syntax.Node | None = None
    columns: tuple[OutputColumn, ...] = ()

    def add(self, node: syntax.Node, call: Call, columns: Columns) -> Expr:
        if self.node is None or node.start != self.node.start:
            message = "set-returning functions must appear at top level of FROM"
            raise self.context.error(node, message, sqlstate.FEATURE_NOT_SUPPORTED)
        self.calls.append(call)
        self.columns = tuple(OutputColumn(name, t, True) for name, t in columns)
        return Column(call.type, True, self.rel, 0, call.name)


class FunctionsInFrom:
    """Binds the functions of one item of FROM."""

    def __init__(self, binder: ExpressionBinder) -> None:
        self._binder = binder
        self.context = binder.context

    def bind(self, node: syntax.FunctionTable) -> Plan:
        """The plan of ``f(...) [WITH ORDINALITY] [AS alias (columns)]`` or ``ROWS FROM (...)``, added to the scope."""
        alias = node.alias
        typed = alias.columns if alias is not None and any(column.type for column in alias.columns) else ()
        calls = [(call, part.columns) for part in node.functions for call in _single_unnests(part.call)]
        if typed and (len(calls) > 1 or calls[0][1] or (node.with_ordinality and node.is_rows_from)):
            message = "this ROWS FROM cannot have a column definition list after its alias"
            raise self.context.error(alias, message, sqlstate.SYNTAX_ERROR, "give each function its own list")
        functions = [self._with_domains(call, own or typed) for call, own in calls]
        first, name = functions[0], (alias and alias.name) or functions[0].name
        columns = [column for function in functions for column in function.columns]
        is_scalar = len(functions) == 1 and first.is_scalar
        if is_scalar and alias is not None and alias_names_column(alias, first.name, columns[0].name):
            columns[0] = replace(columns[0], name=name)
        if node.with_ordinality:
            columns.append(OutputColumn("ordinality", BIGINT, False))
        rel = self.context.new_rel()
        source = self._binder.scope.add_item(replace(node, alias=None) if typed else node, name, rel, columns)
        source.is_scalar = is_scalar and not (node.with_ordinality and alias is not None and alias.columns)
        if (kind := first.call.type) is not None and kind.is_composite and len(columns) == len(kind.attributes or ()):
            source.row_type = kind
        runs = [owned_fields(one.call.type, [column.name for column in one.columns]) for one in functions]
        source.fields_of = [*runs, ("", ["ordinality"] * node.with_ordinality)]
        widths = tuple(len(f.columns) for f in functions)
        return FunctionScan(rel, tuple(f.call for f in functions), widths, name, node.with_ordinality)

    def _with_domains(self, node: syntax.Expression, definitions: Sequence[syntax.ColumnDefinition]) -> _Function:
        function = self._function(node, definitions)
        if definitions:
            domains = [one.type and base_and_domain(declared_type(self.context, one.type))[1] for one in definitions]
            tests = {at: value_test(self.context.dictionary, one.base, one)[0] for at, one in enumerate(domains) if one}
            if tests and not self.context.is_isolated:
                call, names = function.call, (("in_domains", partial(_in_domains, tests)),)
                call = Call(call.type, call.nullable, function.name, "in_domains({0}, txn)", (call,), names=names)
                function = replace(function, call=call)
        elif function.is_scalar:
            domains = [domain_of(self._binder, node)]
        else:
            domains = [domain for _, domain in field_domains_of(self._binder, node)]
        pairs = zip_longest(function.columns, domains[: len(function.columns)])
        return replace(function, columns=tuple(replace(one, domain=domain) for one, domain in pairs))

    def _function(self, node: syntax.Expression, definitions: Sequence[syntax.ColumnDefinition]) -> _Function:
        if isinstance(node, syntax.Call) and _is_plain(node) and node.name in _RECORDS:
            is_overloaded = bool(self.context.names.routines((node.name,)))
            if definitions or not is_overloaded:
                return self._records(node, definitions)
        sets = _OutermostCall(self.context, self.context.new_rel(), node=node)
        if definitions:
            self.context.defined_rows[node] = record_of(self._defined(node, definitions))
        expr = self._binder.for_clause(self._binder.clause, sets=sets).bind(node)
        name, routine = column_name(node, expr), self.context.called.get(node)
        if sets.calls:
            is_table = isinstance(node, syntax.Call) and node.json is not None
            function = _Function(name, sets.calls[0], sets.columns, len(sets.columns) == 1 and not is_table)
        else:
            expr = operators.typed(self.context, node, expr)
            call = Call(expr.type, False, name, "[({0},)]", (expr,), strict=False)
            function = _Function(name, call, (OutputColumn(name, expr.type, expr.nullable),), is_scalar=True)
        if routine is not None:
            self.context.has_queries_in_from = True  # The planner may replace the call by its query.
            output = routine.outputs[0].name if len(routine.outputs) == 1 else ""  # It names the only column.
            function = replace(function, columns=(replace(function.columns[0], name=output or name),))
            if definitions and (len(routine.outputs) > 1 or expr.known_type.is_composite):
                which = "with OUT parameters" if routine.result == "record" else "returning a named composite type"
                message = f"a column definition list is redundant for a function {which}"
                raise self.context.error(definitions[0], message, sqlstate.SYNTAX_ERROR)
        if function.is_scalar and expr.known_type.is_record:
            return self._expanded(node, function, definitions)
        if definitions:
            message = "a column definition list is only allowed for functions returning record"
            raise self.context.error(definitions[0], message, sqlstate.SYNTAX_ERROR)
        return function

    def _expanded(
        self, node: syntax.Node, function: _Function, definitions: Sequence[syntax.ColumnDefinition]
    ) -> _Function:
        """A function of records has their fields as its columns."""
        kind = function.call.known_type
        is_known = kind.attributes is not None and not definitions
        shape = Shape((kind.attributes or ()) if is_known else self._defined(node, definitions))
        names = ("record_fields", record_fields), ("shape", shape)
        call = Call(
            kind, function.call.nullable, function.name, "record_fields(shape, {0})", (function.call,), names=names
        )
        return _Function(function.name, call, tuple(OutputColumn(name, t, True) for name, t in shape.attributes))

    def _defined(
        self, node: syntax.Node, definitions: Sequence[syntax.ColumnDefinition]
    ) -> tuple[tuple[str, SqlType], ...]:
        columns = tuple((d.name, base_type(self.context, d.type)) for d in definitions if d.type is not None)
        if not definitions or len(columns) < len(definitions):
            message = 'a column definition list is required for functions returning "record"'
            raise self.context.error(node, message, sqlstate.SYNTAX_ERROR, "AS x (name type, ...)")
        return columns

    def _records(self, node: syntax.Call, definitions: Sequence[syntax.ColumnDefinition]) -> _Function:
        shape = Shape(self._defined(node, definitions))
        if len(node.args) != 1:
            message = f"function {node.name} takes one document, not {len(node.args)}"
            raise self.context.error(node, message, sqlstate.UNDEFINED_FUNCTION)
        require_execute(self._binder, node)
        name, names, types = node.name, shape.names, shape.types
        is_json = name.startswith("json_")
        arg = operators.cast(self.context, node, self._binder.bind(node.args[0]), JSON if is_json else JSONB)
        function = getattr(json_records if is_json else jsonb_reading, name)
        called = function.__name__
        made = (("record_names", names), ("record_types", types), (called, function))
        call = Call(JSONB, arg.nullable, name, f"{called}({{0}}, record_names, record_types)", (arg,), names=made)
        return _Function(name, call, tuple(OutputColumn(n, t, True) for n, t in zip(names, types, strict=True)))


def _in_domains(tests: Mapping[int, Any], rows: Iterable[Sequence[Any]], txn: object) -> list[Sequence[Any]]:
    """Check rows against the domains of a column definition list."""
    listed = list(rows)
    for row in yielding(listed):
        for at, test in tests.items():
            test(row[at], txn)
    return listed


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


@overridable
def alias_names_column(alias: syntax.Alias, function: str, column: str) -> bool:
    """Whether the alias names the only column. A result may have a name of its own, such as ``value``."""
    return column == function or bool(alias.columns)
