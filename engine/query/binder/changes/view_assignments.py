"""Translates the column list of INSERT and the SET clause from the columns of a view to those of its base relation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from exdbsql.engine.query.binder.changes.assignments import InsertedRows, updated_row
from exdbsql.engine.query.binder.changes.view_targets import VERBS
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.queries.view_rules import SimpleView
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.objects.table import Identity, Table
from exdbsql.schema.syntax import nodes as syntax


class InsertedViewRows(InsertedRows):
    """The rows of an INSERT into the first of `layers`. A column takes the default of the outermost view that has one."""

    def __init__(
        self,
        binder: ExpressionBinder,
        layers: Sequence[SimpleView],
        table: Table,
        node: syntax.Insert | syntax.MergeWhen,
    ) -> None:
        defaults: dict[int, str] = {}
        for depth, layer in enumerate(layers):
            for name, text in layer.view.defaults:
                defaults.setdefault(_position(layers[depth:], layer.row_type.shape.names.index(name), "INSERT"), text)
        for column in (table.columns[at] for at in defaults):
            if column.generated or column.identity is Identity.ALWAYS:
                raise NotSupportedError(
                    f'a default of a view for the generated column "{column.name}" is not supported'
                )
        columns = _base_columns(binder.context, layers, table, node.columns, "INSERT")
        super().__init__(binder, _with_defaults(table, defaults), columns, node.overriding)
        self._layers = layers
        if not columns:
            self.positions = []
            for at in range(len(layers[0].positions)):
                try:
                    self.positions.append(_position(layers, at, "INSERT"))
                except NotSupportedError:  # It is an error only if a row has that many values.
                    break

    def _check_count(self, node: syntax.Node, count: int) -> None:
        names = self._layers[0].row_type.shape.names
        if not self._columns and count <= len(names):
            implied = [syntax.TargetColumn(node.start, name, ()) for name in names[:count]]
            _base_columns(self._binder.context, self._layers, self._table, implied, "INSERT")
        super()._check_count(node, count)


def updated_view_row(
    binder: ExpressionBinder, layers: Sequence[SimpleView], assignments: Sequence[syntax.Assignment], stored: Source
) -> tuple[Expr, ...]:
    """The row of the base relation after SET. As in PostgreSQL, DEFAULT is only that of the named view."""
    table, named = stored.table, [column for one in assignments for column in one.columns]
    assert table is not None
    columns = dict(zip(named, _base_columns(binder.context, layers, table, named, "UPDATE"), strict=True))
    own = dict(layers[0].view.defaults)
    defaults = {table.column_index(base.name): own.get(column.name) for column, base in columns.items()}
    translated = [replace(one, columns=[columns[column] for column in one.columns]) for one in assignments]
    return updated_row(binder, translated, replace(stored, table=_with_defaults(table, defaults)))


def base_names(layers: Sequence[SimpleView], table: Table, names: Sequence[str]) -> list[str]:
    """The columns of the base relation that valid assignments to `names` change."""
    own = layers[0].row_type.shape.names
    return [table.columns[_position(layers, own.index(name), "UPDATE")].name for name in names]


def _base_columns(
    context: StatementContext,
    layers: Sequence[SimpleView],
    table: Table,
    columns: Sequence[syntax.TargetColumn],
    event: str,
) -> list[syntax.TargetColumn]:
    names, found, assigned_by = layers[0].row_type.shape.names, [], dict[str, str]()
    for column in columns:
        if column.name not in names:
            message = f'column "{column.name}" of relation "{layers[0].view.name}" does not exist'
            raise context.error(column, message, sqlstate.UNDEFINED_COLUMN, did_you_mean(column.name, names))
        name = table.columns[_position(layers, names.index(column.name), event)].name
        if assigned_by.setdefault(name, column.name) != column.name:
            raise context.error(column, f'multiple assignments to same column "{name}"', sqlstate.SYNTAX_ERROR)
        found.append(replace(column, name=name))
    return found


def _position(layers: Sequence[SimpleView], at: int, event: str) -> int:
    """The position in the base relation of a column of the first view."""
    for layer in layers:
        if (below := layer.positions[at]) is None:
            raise NotSupportedError(
                f'cannot {VERBS[event]} column "{layer.row_type.shape.names[at]}" of view "{layer.view.name}"',
                detail="View columns that are not columns of their base relation are not updatable.",
            )
        at = below
    return at


def _with_defaults(table: Table, defaults: Mapping[int, str | None]) -> Table:
    columns = list(table.columns)
    for at, text in defaults.items():
        if columns[at].identity is not Identity.ALWAYS:
            columns[at] = replace(columns[at], default=text, identity=None)
    return replace(table, columns=tuple(columns))
