"""Binds the change of an automatically updatable view as a change of its base relation.

1. The base relation is the first one below the view that is a table or has INSTEAD OF triggers for the change.
2. The view's columns are expressions over a row of that relation, and its conditions filter the scan.
3. CHECK OPTION turns the conditions into write checks.
4. The statement needs the same privileges on each relation, as the owner of the view above it or as the invoker.
   Below a view, those are for the columns that the statement assigns and that the view reads.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from exdbsql.engine.query.binder.changes.triggers import view_as_table
from exdbsql.engine.query.binder.queries.locking_clauses import locked_tables
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.binder.queries.select_list import bind_targets
from exdbsql.engine.query.binder.queries.view_rules import NO_COLUMNS, SimpleView, has_instead_of, simple_view
from exdbsql.engine.query.ir.expressions import Case, Const, Expr, conjuncts
from exdbsql.engine.query.ir.leakproof import is_leakproof
from exdbsql.engine.query.ir.statements import WriteCheck
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext, note_read
from exdbsql.engine.query.semantics.scope import Source, Visible, alias_of, joined_source, renamed, schemas_of
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored

VERBS: Final = {"INSERT": "insert into", "UPDATE": "update", "DELETE": "delete from"}


class ViewRow(NamedTuple):
    """A row of the base relation as the target shows it, and the condition of each view, the innermost first."""

    source: Source
    conditions: list[tuple[View, Expr]]


class TargetViews:
    """The views between the target of a change and its base relation. There are none if the target is that relation.

    Attributes:
        layers: the views, the outermost first.
        base: the base relation.
        table: that relation, or the columns of a view with INSTEAD OF triggers.
        names: the column names of each of the views, and then those of the base relation.
        role: as whom the statement reaches it. It is empty for the current role.
        is_read: whether the statement has required SELECT on its target so far.
    """

    def __init__(self, context: StatementContext, node: syntax.TableRef, events: Collection[str]) -> None:
        self._context = context
        self._hiding: list[Expr] = []
        self.layers: list[SimpleView] = []
        self.base: Table | View = context.view(node) or context.table(node, None)
        while isinstance(self.base, View) and context.name_log is None and not self._has_triggers(self.base, events):
            self.layers.append(self._layer(self.base, events))
            self.base = self.layers[-1].base
        self.role, self.is_read = context.role_in(self.layers[-1].view) if self.layers else "", False
        if isinstance(self.base, Table):
            context.tables[self.base.name] = self.base
        self.table = self.base if isinstance(self.base, Table) else view_as_table(context.dictionary, self.base)
        self.names = [*(layer.row_type.shape.names for layer in self.layers), self.table.column_names]
        self._read = [set[str]() for _ in self.names]

    def _has_triggers(self, view: View, events: Collection[str]) -> bool:
        found = [has_instead_of(self._context.dictionary, view, event) for event in events]
        if any(found) and not all(found):
            self._layer(view, [event for event, has in zip(events, found, strict=True) if not has])
            detail = "MERGE is not supported for views with INSTEAD OF triggers for some actions but not all."
            raise NotSupportedError(f'cannot merge into view "{view.name}"', detail=detail)
        return all(found)

    def _layer(self, view: View, events: Collection[str]) -> SimpleView:
        found = simple_view(self._context.dictionary, view)
        if isinstance(found, SimpleView) and (found.has_updatable_column or set(events) == {"DELETE"}):
            return found
        event = next(iter(events))
        raise OperationalError(
            f'cannot {VERBS[event]} view "{view.name}"',
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            detail=found if isinstance(found, str) else NO_COLUMNS,
            hint=f"Change its tables, or give the view an INSTEAD OF {event} trigger.",
        )

    def require_write(self, privilege: str, names: Collection[str] = ()) -> None:
        """Record a privilege for the columns of the target that the statement assigns. They must be updatable."""
        columns = [names]
        for layer, (own, below) in zip(self.layers, pairwise(self.names), strict=True):
            positions = (layer.positions[own.index(name)] for name in columns[-1])
            columns.append(["" if at is None else below[at] for at in positions])
        self._require(privilege, columns)

    def require_read(self, *positions: int | None) -> None:
        """Record that the statement reads its target, and some of its columns."""
        if not self.is_read:
            self.is_read = True
            self._require("SELECT", self._read)
        for position in positions:
            note_read(self._read[0], self.names[0], position)

    def _require(self, privilege: str, columns: Sequence[Collection[str]]) -> None:
        self._context.require(self.layers[0].view if self.layers else self.base, privilege, None, columns[0])
        for layer, below in zip(self.layers, columns[1:], strict=True):
            self._context.require(layer.base, privilege, self._context.role_in(layer.view), below)

    def row(self, stored: Source) -> ViewRow:
        """Bind the views over a row of the base relation. Only the statement's own references require SELECT."""
        if not self.layers:
            return ViewRow(stored, [])
        source, conditions = stored, []
        for depth, layer in reversed(list(enumerate(self.layers, 1))):
            source = replace(source, on_read=partial(note_read, self._read[depth], self.names[depth]))
            source, condition = in_utc(bind_stored, self._bound, layer, source)
            conditions += [] if condition is None else [(layer.view, condition)]
        return ViewRow(replace(source, alias=stored.alias, on_read=stored.on_read), conditions)

    def _bound(self, layer: SimpleView, below: Source) -> tuple[Source, Expr | None]:
        context, query = self._context, layer.query
        inner = context.for_stored_text(layer.view.query, query, context.role_in(layer.view))
        row = replace(below, alias=alias_of(layer.item), names=renamed(inner, below.names, layer.item.alias))
        binder = row_binder(inner, "SELECT", row)
        columns = [
            Visible(one.name, None, 0, operators.typed(inner, one.node, one.expr))
            for one in bind_targets(binder, query.targets)
        ]
        condition = None if query.where is None else binder.condition(query.where)
        context.take_over(inner, layer.view)
        locked_tables(context).extend(locked_tables(inner))
        source = joined_source(below.alias, below.rel, columns, layer.row_type.shape.names)
        source.schemas, source.row_type = schemas_of(layer.view), layer.row_type
        return source, condition

    def filters(self, row: ViewRow) -> tuple[Expr, ...]:
        """The conditions of the scan. Afterwards, `guarded` knows those below a security barrier."""
        conditions, found, options = dict(row.conditions), list[Expr](), self._context.dictionary.access.view_options
        for layer in reversed(self.layers):
            if layer.view in conditions:
                found += self.guarded(conjuncts(conditions[layer.view]), row.source.rel)
            if (layer.view.name, "security_barrier") in options:
                self._context.concealed.update(self._context.tables)
                self._hiding = list(found)
        return tuple(found)

    def guarded(self, conditions: Iterable[Expr], rel: int) -> list[Expr]:
        """Conditions that the optimizer may test in any order. Only leakproof ones see the rows that a barrier hides."""
        found = []
        for one in conditions:
            for guard in reversed(self._hiding) if self._hiding and not is_leakproof(one, rel) else ():
                one = Case(BOOLEAN, True, ((guard, one),), Const(BOOLEAN, False, False))
            found.append(one)
        return found

    def write_checks(self, new: Source) -> Sequence[WriteCheck]:
        """The checks of CHECK OPTION on a new row. CASCADED also applies to the views below."""
        checked, is_cascaded = [], False
        for layer in self.layers:
            is_cascaded |= layer.view.check_option == "cascaded"
            checked += [layer.view] if is_cascaded or layer.view.check_option else []
        conditions = self.row(new).conditions if checked else ()
        return [WriteCheck(("INSERT", "UPDATE"), one, "view", view.name) for view, one in conditions if view in checked]
