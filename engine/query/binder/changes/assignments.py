"""Binds what a statement writes into a row: the column list and values of INSERT, and the SET clause."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property
from itertools import groupby, takewhile
from typing import Any, NamedTuple

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.definitions import bound_default, require_default
from exdbsql.engine.query.binder.queries.select_list import expanded
from exdbsql.engine.query.binder.scalars import records, rows, structures
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, null, python_call
from exdbsql.engine.query.library.array_assignment import assigned_element, assigned_slice
from exdbsql.engine.query.library.array_values import element_at
from exdbsql.engine.query.library.jsonb_subscripts import assigned_member
from exdbsql.engine.query.library.record_values import with_field
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema import sqlstate
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.objects.table import Column as TableColumn
from exdbsql.schema.model.objects.table import Identity, Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.sql_types import INTEGER, JSONB, TEXT, SqlType


class Value(NamedTuple):
    """A value to be written. `expr` is None for DEFAULT."""

    node: syntax.Node
    expr: Expr | None


def values_of(
    binder: ExpressionBinder, nodes: Sequence[syntax.Expression], types: Sequence[SqlType] = ()
) -> list[Value]:
    """The values of a row, in which ``t.*`` stands for several. `types` are those of their columns."""
    values: list[Value] = []
    for node in nodes:
        if isinstance(node, syntax.Row) and len(values) < len(types):
            values.append(Value(node, records.value_for(binder, node, types[len(values)])))
        else:
            exprs = [None] if isinstance(node, syntax.Default) else expanded(binder, node)
            values += [Value(node, expr) for expr in exprs]
    return values


class InsertedRows:
    """Makes whole rows of the values that an INSERT gives for its columns.

    Attributes:
        positions: the position in the table of each column of the list, or of all columns if there is no list.
        width: the number of values in the longest row so far.
    """

    def __init__(
        self, binder: ExpressionBinder, table: Table, columns: Sequence[syntax.TargetColumn], overriding: str | None
    ) -> None:
        self._binder = binder
        self._table = table
        self._columns = columns
        self._overriding = overriding
        self.width = 0
        self.positions = [_position(binder.context, table, c) for c in columns] or list(range(len(table.columns)))
        first: dict[int, syntax.TargetColumn] = {}
        for position, column in zip(self.positions, columns, strict=False):
            other = first.setdefault(position, column)
            if other is not column and not (other.path and column.path):
                message = f'column "{column.name}" specified more than once'
                raise binder.context.error(column, message, sqlstate.DUPLICATE_COLUMN)

    def defaults(self) -> list[Expr]:
        """The row of DEFAULT VALUES."""
        for position in range(len(self._table.columns)):
            require_default(self._binder.context, self._table, position)
        return list(self._all_defaults)

    @cached_property
    def _all_defaults(self) -> list[Expr]:
        dictionary = self._binder.context.dictionary
        return [bound_default(dictionary, self._table, i) for i in range(len(self._table.columns))]

    def types(self, node: syntax.Node, count: int) -> list[SqlType]:
        """The types that `count` values are converted to."""
        self._check_count(node, count)
        return self.all_types[:count]

    @cached_property
    def all_types(self) -> list[SqlType]:
        """The type for each of `positions`."""
        types = [self._table.columns[position].type for position in self.positions]
        for i, column in enumerate(self._columns):
            for is_field, group in groupby(column.path, lambda step: isinstance(step, str)):
                steps: list[Any] = list(group)
                if is_field:
                    for name in steps:
                        types[i] = dict(types[i].attributes or ()).get(name, types[i])
                elif not any(step.is_slice for step in steps):
                    types[i] = types[i].element or types[i]
        return types

    def row(self, node: syntax.Node, values: Sequence[Value]) -> list[Expr]:
        """The new row. `node` is the source of the values."""
        self._check_count(node, len(values))
        self.width = max(self.width, len(values))
        context, table = self._binder.context, self._table
        if context.name_log is not None and not self._columns:
            context.name_log.inserted[node] = len(values)
        new = list(defaults := self._all_defaults)
        for position in (p for p, column in zip(self.positions, self._columns, strict=False) if column.path):
            new[position] = null(table.columns[position].type)
        for i, (position, value) in enumerate(zip(self.positions, values, strict=False)):
            column = table.columns[position]
            path = self._columns[i].path if self._columns else ()
            if value.expr is None and not path:
                continue
            expr = _assigned(self._binder, column, path, new[position], value)
            if column.identity is None or self._overriding is None:
                _require_writable(context, value.node, table, position, inserting=True)
            if column.identity is None or self._overriding != "user":
                new[position] = expr
        for position in range(len(new)) if context.dictionary.guarded_built_ins else ():
            if new[position] is defaults[position]:
                require_default(context, table, position)
        return new

    def _check_count(self, node: syntax.Node, count: int) -> None:
        context = self._binder.context
        if count > len(self.positions):
            raise context.error(node, "INSERT has more expressions than target columns", sqlstate.SYNTAX_ERROR)
        if count < len(self._columns):
            raise context.error(node, "INSERT has more target columns than expressions", sqlstate.SYNTAX_ERROR)


def updated_row(binder: ExpressionBinder, assignments: Sequence[syntax.Assignment], target: Source) -> tuple[Expr, ...]:
    """The column values after SET. Each assignment applies to the result of the earlier ones."""
    context, table = binder.context, target.table
    assert table is not None
    new: list[Expr] = [target.implicit_column(i) for i in range(len(table.columns))]
    for assignment in assignments:
        for column, value in zip(assignment.columns, _assigned_values(binder, assignment, table), strict=True):
            if column.path and column.name == target.alias and not table.has_column(column.name):
                message = "SET requires an unqualified column name"
                raise context.error(column, message, sqlstate.UNDEFINED_COLUMN, "remove the table name")
            position = _position(context, table, column)
            if value.expr is None and not column.path:
                require_default(context, table, position)
                new[position] = bound_default(context.dictionary, table, position)
            else:
                _require_writable(context, value.node, table, position, inserting=False)
                new[position] = _assigned(binder, table.columns[position], column.path, new[position], value)
    return tuple(new)


def _assigned_values(binder: ExpressionBinder, node: syntax.Assignment, table: Table) -> list[Value]:
    value, count = node.value, len(node.columns)
    types = [table.column(c.name).type if table.has_column(c.name) and not c.path else TEXT for c in node.columns]
    if node.is_list and isinstance(value, syntax.Row):
        values = values_of(binder, value.fields, types)
    elif count == 1:
        values = [
            Value(value, None if isinstance(value, syntax.Default) else records.value_for(binder, value, types[0]))
        ]
    elif isinstance(value, syntax.Subquery):
        values = [Value(value, expr) for expr in rows.assigned_values(binder, value, count)]
    else:
        message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression"
        raise binder.context.error(value, message, sqlstate.FEATURE_NOT_SUPPORTED)
    if len(values) != count:
        raise binder.context.error(node, "number of columns does not match number of values", sqlstate.SYNTAX_ERROR)
    return values


def _position(context: StatementContext, table: Table, node: syntax.TargetColumn) -> int:
    if not table.has_column(node.name):
        raise context.error(
            node,
            f'column "{node.name}" of relation "{table.name}" does not exist',
            sqlstate.UNDEFINED_COLUMN,
            did_you_mean(node.name, table.column_names),
        )
    return table.column_index(node.name)


def _require_writable(
    context: StatementContext, node: syntax.Node, table: Table, position: int, *, inserting: bool
) -> None:
    """Reject a value other than DEFAULT for a generated column or a GENERATED ALWAYS identity column."""
    column = table.columns[position]
    if (column.generated is None and column.identity is not Identity.ALWAYS) or context.name_log is not None:
        return
    what = "a generated column" if column.generated is not None else "an identity column defined as GENERATED ALWAYS"
    verb = f'insert a non-DEFAULT value into column "{column.name}"'
    problem = context.error(
        node,
        f"cannot {verb}" if inserting else f'column "{column.name}" can only be updated to DEFAULT',
        sqlstate.GENERATED_ALWAYS,
        "use OVERRIDING SYSTEM VALUE to override" if inserting and column.generated is None else None,
    )
    problem.detail = f'Column "{column.name}" is {what}.'
    raise problem


def _assigned(
    binder: ExpressionBinder, column: TableColumn, path: Sequence[syntax.Index | str], old: Expr, value: Value
) -> Expr:
    """The value of a column after ``c = v``, ``c[i] = v``, ``c[i:j] = v``, ``c[key]... = v`` or ``c.f... = v``."""
    context, node = binder.context, value.node
    indexes = [step for step in path if isinstance(step, syntax.Index)]
    if len(indexes) < len(path):
        return _assigned_below_field(binder, column, path, old, value)
    if value.expr is None:
        raise context.error(node, "cannot set an array element to DEFAULT", sqlstate.FEATURE_NOT_SUPPORTED)
    if not path or column.type.name == "jsonb":
        new = operators.assigned(context, node, value.expr, column.type, column.name)
        keys = [_jsonb_key(binder, index) for index in indexes]
        return _assignment(assigned_member, JSONB, False, old, new, *keys) if path else new
    if keyed := structures.by_key(binder, old, indexes, value.expr):
        return keyed
    index = indexes[0]
    if column.type.element is None:
        message = f"cannot subscript type {column.type} because it does not support subscripting"
        raise context.error(index, message, sqlstate.DATATYPE_MISMATCH)
    is_slice = any(index.is_slice for index in indexes)
    args = [
        operators.assigned(context, node, value.expr, column.type if is_slice else column.type.element, column.name)
    ]
    for index in indexes:  # Beside a slice, [j] means [1:j].
        low, high = structures.slice_bounds(binder, index)
        args += (low if index.is_slice else Const(INTEGER, False, 1), high) if is_slice else (high,)
    return _assignment(assigned_slice if is_slice else assigned_element, column.type, is_slice, old, *args)


def _assigned_below_field(
    binder: ExpressionBinder, column: TableColumn, path: Sequence[syntax.Index | str], old: Expr, value: Value
) -> Expr:
    """An assignment whose path has a field name. The other fields of a NULL row become NULL."""
    context, kind, name = binder.context, column.type, path[0]
    if value.expr is None:
        raise context.error(value.node, "cannot set a subfield to DEFAULT", sqlstate.FEATURE_NOT_SUPPORTED)
    if not isinstance(name, str):
        indexes = list(takewhile(lambda step: not isinstance(step, str), path))
        element = _element(binder, old, indexes)
        new = _assigned(binder, TableColumn(column.name, element.known_type), path[len(indexes) :], element, value)
        return _assigned(binder, column, indexes, old, Value(value.node, new))
    where = f'cannot assign to field "{name}" of column "{column.name}" because'
    if not isinstance(kind, Composite):
        raise context.error(value.node, f"{where} its type {kind} is not a composite type", sqlstate.DATATYPE_MISMATCH)
    if name not in kind.shape.names:
        message = f"{where} there is no such column in data type {kind}"
        raise context.error(value.node, message, sqlstate.UNDEFINED_COLUMN)
    at = kind.shape.names.index(name)
    field = Call(kind.shape.types[at], True, "field", f"{{0}}.values[{at}]", (old,))
    new = _assigned(binder, TableColumn(name, field.known_type), path[1:], field, value)
    names = ("with_field", with_field), ("shape", kind.shape)
    return Call(kind, False, "assignment", f"with_field(shape, {{0}}, {at}, {{1}})", (old, new), False, names=names)


def _element(binder: ExpressionBinder, array: Expr, indexes: Sequence[Any]) -> Expr:
    """The array element whose field is assigned."""
    kind = array.known_type.element
    if kind is None or any(index.is_slice for index in indexes):
        message = f"cannot assign to a field of a subscripted value of type {array.type}"
        raise binder.context.error(indexes[0], message, sqlstate.DATATYPE_MISMATCH)
    args = (array, *(structures.slice_bounds(binder, index)[1] for index in indexes))
    return python_call(element_at, kind, True, "subscript", *args, strict=False)


def _assignment(function: Callable[..., Any], result: SqlType, nullable: bool, *args: Expr) -> Expr:
    return python_call(function, result, nullable, "assignment", *args, strict=False)


def _jsonb_key(binder: ExpressionBinder, subscript: syntax.Index) -> Expr:
    context = binder.context
    if subscript.is_slice or subscript.upper is None:
        raise context.error(subscript, "jsonb subscript does not support slices", sqlstate.DATATYPE_MISMATCH)
    key = binder.typed(subscript.upper)
    if not (key.known_type.is_text or key.known_type.is_integer):
        raise context.error(subscript, "a jsonb subscript must be text or an integer", sqlstate.DATATYPE_MISMATCH)
    return key
