"""Binds INSERT, UPDATE and DELETE."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.changes.assignments import InsertedRows, Value, updated_row, values_of
from exdbsql.engine.query.binder.changes.conflict_targets import arbiters
from exdbsql.engine.query.binder.changes.triggers import firing
from exdbsql.engine.query.binder.changes.view_assignments import InsertedViewRows, base_names, updated_view_row
from exdbsql.engine.query.binder.changes.view_targets import TargetViews
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.definitions import bound_check, generated_columns
from exdbsql.engine.query.binder.queries.from_clause import FromBinder
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.binder.queries.select_list import bind_targets
from exdbsql.engine.query.binder.system import system_columns
from exdbsql.engine.query.binder.system.system_columns import key_of, leaf_oid, scan_of
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, conjuncts
from exdbsql.engine.query.ir.plan import (
    Derived,
    Filter,
    Join,
    OneRow,
    OutputColumn,
    Plan,
    Project,
    Values,
    output_columns,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.statements import (
    GIVEN_COLUMNS,
    CheckedRow,
    Delete,
    Insert,
    Merge,
    OnConflict,
    Returning,
    Update,
    events_of,
)
from exdbsql.engine.query.ir.volatility import differs_per_call
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.outputs import convert_outputs
from exdbsql.engine.query.semantics.scope import Scope, Source, SystemColumns, alias_of, table_source
from exdbsql.engine.query.semantics.set_returning import SetCalls
from exdbsql.engine.txn.routine_host import RoutineHost
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.objects.domains import expanded, required_domains
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, XID

MOST_REPEATED_DEFAULTS: Final = 5000
"""The most omitted values that the rows of VALUES write out."""


class ChangeBinder:
    """Binds one statement that changes a table. `queries` has the tables of its WITH clause in scope.

    Attributes:
        views: the updatable views through which the statement reaches its table.
        table: that table, or the columns of a view with INSTEAD OF triggers.
        target: the old rows of the table.
        shown: those rows with the columns of the relation that the statement names.
        scan: the plan that reads them with their keys.
        row: the constraints of the new rows.
    """

    def __init__(self, queries: QueryBinder, node: syntax.Change, privilege: str | None) -> None:
        self.context = context = queries.context
        self.queries, self._item = queries, node.table
        self.views = views = TargetViews(context, node.table, [privilege] if privilege else _merge_events(node))
        self.scan: Plan
        self.table = views.table
        if isinstance(views.base, Table):
            self.target = self._source(alias_of(node.table), context.new_rel())
            keyed = self.table.primary_key is None or self.table.partition_key is not None
            self.scan = scan_of(
                self.target, keyed=keyed, only=(views.layers[-1].item if views.layers else node.table).only
            )
        else:
            self._read_view(node, views.base)
        if privilege is not None:
            views.require_write(privilege)
        self.row, self.shown = _checked_row(context, self.table), self.target
        if views.layers:
            self._apply_views(node)
        if context.name_log is not None:
            context.name_log.sources[node.table.start] = self.target

    def _read_view(self, node: syntax.Change, view: View) -> None:
        """Set `target` and `scan`. SELECT on the view is required only if the statement reads a column."""
        context, known = self.context, len(self.context.requirements)
        self.target = target = self._source(alias_of(node.table), context.new_rel())
        self.scan = FromBinder(Scope(context), self.queries).view(view, target.alias, target.rel, node.table)
        needed = [] if isinstance(node, syntax.Insert) else context.requirements[known:]
        context.requirements[known:] = [one for one in needed if one.key.name != self.table.name]

    def _apply_views(self, node: syntax.Change) -> None:
        """Add the conditions of the updatable views to `scan` and `row`."""
        if not isinstance(node, syntax.Insert):
            old = self.views.row(self.target)
            self.shown, filters = old.source, self.views.filters(old)
            self.scan = Filter(self.scan, filters) if filters else self.scan
        if not isinstance(node, syntax.Delete):
            checks = self.views.write_checks(self._written())
            self.row = replace(self.row, write_checks=(*self.row.write_checks, *checks))

    def _written(self, xmax: Expr | None = None, leaf: Column | None = None, is_written: Expr | None = None) -> Source:
        written = self._source(self.target.alias, self.row.row_rel)
        written.system = SystemColumns(
            None if self.target.system is None else self.target.system.row_id, xmax, leaf, is_written
        )
        return written

    def _source(self, alias: str, rel: int) -> Source:
        """A source for rows of the target. A reference to one of its columns requires SELECT."""
        source = table_source(self.table, alias, rel)
        source.item = self._item
        source.on_read = self.views.require_read
        return source

    def key(self) -> tuple[Expr, ...]:
        """What identifies a row of the target. For a view, that is the whole row."""
        if self.row.is_view:
            return tuple(map(self.target.implicit_column, range(len(self.table.columns))))
        return key_of(self.target)

    def with_triggers[C: (Insert, Update, Delete, Merge)](
        self, change: C, assignments: Sequence[syntax.Assignment] = ()
    ) -> C:
        """The change with the triggers that it may fire."""
        found = firing(self.context.dictionary, self.table, events_of(change), self.assigned(assignments))
        return change if found is None else replace(change, row=replace(change.row, firing=found))

    def assigned(self, assignments: Sequence[syntax.Assignment]) -> list[str]:
        """The columns of the table that SET names."""
        names = [column.name for assignment in assignments for column in assignment.columns]
        return base_names(self.views.layers, self.table, names) if self.views.layers else names

    def inserted_rows(self, binder: ExpressionBinder, node: syntax.Insert | syntax.MergeWhen) -> InsertedRows:
        """What makes rows of the table from the values of an INSERT."""
        if self.views.layers:
            return InsertedViewRows(binder, self.views.layers, self.table, node)
        return InsertedRows(binder, self.table, node.columns, node.overriding)

    def updated_row(self, binder: ExpressionBinder, assignments: Sequence[syntax.Assignment]) -> tuple[Expr, ...]:
        """The row of the table after SET."""
        if self.views.layers:
            row = updated_view_row(binder, self.views.layers, assignments, self.target)
        else:
            row = updated_row(binder, assignments, self.target)
        self.views.require_write("UPDATE", [column.name for one in assignments for column in one.columns])
        return row

    def require_insert(self, node: syntax.Insert | syntax.MergeWhen, rows: InsertedRows) -> None:
        """Require INSERT on the columns for which `rows` has received values."""
        self.views.require_write("INSERT", [one.name for one in node.columns] or self.views.names[0][: rows.width])

    # INSERT

    def insert(self, node: syntax.Insert) -> Insert:
        """INSERT INTO ... VALUES, SELECT, or DEFAULT VALUES."""
        self.target.system = SystemColumns()  # ON CONFLICT finds rows without a scan.
        rows = self.inserted_rows(self.queries.expressions(Scope(self.context), "INSERT"), node)
        query = node.source
        source: Plan
        if query is None:
            source = Values((tuple(rows.defaults()),), self._columns_of([rows.defaults()]))
        elif isinstance(query, syntax.Values) and not (
            query.with_ or query.order or query.limit or query.offset or query.locks
        ):
            source = self._from_values(query, rows, has_paths=any(column.path for column in node.columns))
        else:
            source = self._from_query(query, rows)
        self.require_insert(node, rows)
        conflict = None if node.conflict is None else self._conflict(node.conflict)
        insert = Insert(self.row, source, conflict, self.returning(node, None))
        return self.with_triggers(insert, node.conflict.assignments if node.conflict else ())

    def _from_values(self, node: syntax.Values, inserted: InsertedRows, *, has_paths: bool) -> Plan:
        context = self.context
        listed = None if has_paths else literal_lists.find(context, "rows", node.rows)
        sets = SetCalls(context, context.new_rel()) if len(node.rows) == 1 else None
        binder = self.queries.expressions(Scope(context), "VALUES", sets)
        rows = [inserted.row(row, values_of(binder, row.fields, inserted.all_types)) for row in node.rows]
        columns = self._columns_of(rows)
        if listed is not None:
            return literal_lists.rows(context, listed, rows, columns, inserted.positions)
        if sets is not None and sets.calls:
            plan, exprs = sets.expand(OneRow(), rows[0])
            return Project(plan, tuple(exprs), columns, len(exprs))
        if len(rows) * (len(columns) - inserted.width) > MOST_REPEATED_DEFAULTS:
            return self._with_defaults_once(rows, columns, inserted.positions[: inserted.width])
        return Values(tuple(map(tuple, rows)), columns)

    def _with_defaults_once(self, rows: list[list[Expr]], columns: tuple[OutputColumn, ...], given: list[int]) -> Plan:
        """VALUES without the omitted columns, and a projection that adds them. Volatile defaults keep their order."""
        exprs, rel = list(rows[0]), self.context.new_rel()
        kept = [at for at, expr in enumerate(exprs) if at in given or differs_per_call(expr)]
        values = Values(tuple(tuple([row[at] for at in kept]) for row in rows), tuple(columns[at] for at in kept))
        for index, (at, column) in enumerate(zip(kept, values.columns, strict=True)):
            exprs[at] = Column(column.type, column.nullable, rel, index, column.name)
        return Project(Derived(rel, values, GIVEN_COLUMNS, len(kept)), tuple(exprs), columns, len(exprs))

    def _from_query(self, node: syntax.Query, inserted: InsertedRows) -> Plan:
        plan = self.queries.bind(node, None)
        columns = output_columns(plan)
        types = [c.type or t.unconstrained for c, t in zip(columns, inserted.types(node, len(columns)), strict=True)]
        plan, rel = convert_outputs(self.context, plan, types), self.context.new_rel()
        values = [Value(node, Column(c.type, c.nullable, rel, i, c.name)) for i, c in enumerate(output_columns(plan))]
        new = inserted.row(node, values)
        return Project(Derived(rel, plan, "source", len(columns)), tuple(new), self._columns_of([new]), len(new))

    def _columns_of(self, rows: Sequence[Sequence[Expr]]) -> tuple[OutputColumn, ...]:
        return tuple(
            OutputColumn(c.name, c.type, any(row[i].nullable for row in rows)) for i, c in enumerate(self.table.columns)
        )

    def _conflict(self, node: syntax.OnConflict) -> OnConflict:
        context, table = self.context, self.table
        self.shown = self.views.row(self.target).source
        keys = arbiters(context, node, table, self.shown)
        if node.constraint is not None:  # Otherwise the conflict target has named the columns.
            known = {} if self.views.layers else {name: at for at, name in enumerate(table.column_names)}
            self.views.require_read(*(known.get(name) for key in keys for name in key.columns))
        elif keys:
            self.views.require_read()
        if not node.assignments:
            if node.where is not None:  # Unlike in PostgreSQL, this condition is accepted. It has no effect.
                self.queries.expressions(Scope.of(self.context, self.shown), "ON CONFLICT").condition(node.where)
            return OnConflict(keys)
        if not (node.elements or node.constraint):
            message = "ON CONFLICT DO UPDATE requires inference specification or constraint name"
            raise context.error(node, message, sqlstate.SYNTAX_ERROR)
        excluded = self._source("excluded", context.new_rel())
        excluded.nullable, excluded.item = [True] * len(table.columns), None
        absent = Column(INTEGER, False, excluded.rel, -1, "system column")
        if self.views.layers:  # A view may list system columns, which a proposed row lacks.
            excluded.system = SystemColumns(absent, leaf=absent)
        excluded = self.views.row(excluded).source
        scope = Scope.of(self.context, self.shown)
        scope.relations.append(excluded)
        scope.sources.append(excluded)
        binder = self.queries.expressions(scope, "ON CONFLICT")
        new_row = self.updated_row(binder, node.assignments)
        condition = None if node.where is None else binder.condition(node.where)
        if self.views.layers and absent in walk((new_row, condition)):
            raise context.unsupported(node, "a system column of EXCLUDED")
        return OnConflict(keys, self.target.rel, excluded.rel, new_row, condition)

    # UPDATE and DELETE

    def update(self, node: syntax.Update) -> Update:
        """UPDATE ... SET ... [FROM ...] [WHERE ...]."""
        scope, source = self._joined(node.from_)
        new_row = self.updated_row(self.queries.expressions(scope, "UPDATE"), node.assignments)
        source = self._filtered(node, scope, source)
        returning = self.returning(node, scope)
        update = Update(self.row, source, self.target.rel, self.key(), new_row, bool(node.from_), returning)
        return self.with_triggers(update, node.assignments)

    def delete(self, node: syntax.Delete) -> Delete:
        """DELETE FROM ... [USING ...] [WHERE ...]."""
        scope, source = self._joined(node.from_)
        source = self._filtered(node, scope, source)
        returning = self.returning(node, scope)
        return self.with_triggers(Delete(self.row, source, self.target.rel, self.key(), bool(node.from_), returning))

    def _joined(self, from_: Sequence[syntax.FromItem]) -> tuple[Scope, Plan]:
        scope = Scope.of(self.context, self.shown)
        if not from_:
            return scope, self.scan
        others = FromBinder(scope, self.queries).bind(from_)
        if self.views.layers and self.target.rel in used_rels(others):  # It could see rows behind a security barrier.
            message = f'invalid reference to FROM-clause entry for table "{self.target.alias}"'
            raise self.context.error(from_[0], message, sqlstate.INVALID_COLUMN_REFERENCE)
        return scope, Join("inner", self.scan, others, ())

    def _filtered(self, node: syntax.Update | syntax.Delete, scope: Scope, source: Plan) -> Plan:
        if (where := node.where) is None:
            return source
        if isinstance(where, syntax.CurrentOf):
            if self.views.layers or self.row.is_view:
                raise self.context.unsupported(where, "WHERE CURRENT OF on a view")
            return Filter(source, tuple(_current_of(self.context, where, replace(self.target, on_read=None))))
        conditions = self.views.guarded(
            conjuncts(self.queries.expressions(scope, "WHERE").condition(where)), self.target.rel
        )
        if isinstance(source, Filter):
            return Filter(source.child, (*source.conditions, *conditions))
        return Filter(source, tuple(conditions))

    def returning(self, node: syntax.Change, joined: Scope | None, before: Scope | None = None) -> Returning | None:
        """RETURNING sees the new row in place of the target, the other relations of `joined`, and those `before` it."""
        if not node.returning:
            return None
        context, scope = self.context, Scope(self.context) if before is None else before.copy()
        is_upsert = isinstance(node, syntax.Insert) and node.conflict is not None and node.conflict.assignments
        mark = Column(XID, False, self.row.row_rel, len(self.table.columns), "xmax")
        xmax = mark if is_upsert else None if isinstance(node, (syntax.Delete, syntax.Merge)) else Const(XID, False, 0)
        leaf = Column(INTEGER, False, mark.rel, mark.index + 2, "leaf")
        action = Column(TEXT, False, mark.rel, mark.index + 1, "merge_action")
        is_written: Expr = Const(BOOLEAN, False, xmax is not None)
        if isinstance(node, syntax.Merge):
            is_written = operators.comparison(context, node, "!=", action, Const(TEXT, False, "DELETE"))
        written = self.views.row(self._written(xmax, leaf if self.table.partition_key else None, is_written)).source
        scope.add(written)
        if joined is not None:
            scope.relations += joined.relations[1:]
            scope.sources += joined.sources[1:]
            scope.visible += joined.visible[len(written.names) :]
        context.made["merge action"] = action if isinstance(node, syntax.Merge) else None
        outputs = bind_targets(self.queries.expressions(scope, "RETURNING"), node.returning)
        del context.made["merge action"]
        if not outputs:
            raise context.error(node.returning[0], "RETURNING must have at least one column", sqlstate.SYNTAX_ERROR)
        exprs = [operators.typed(context, o.node, o.expr) for o in outputs]
        columns = (
            OutputColumn(o.name, expr.type, expr.nullable, o.origin, o.domain)
            for o, expr in zip(outputs, exprs, strict=True)
        )
        return Returning(tuple(exprs), tuple(columns), any(part in (mark, action, leaf) for part in walk(tuple(exprs))))


def _merge_events(node: syntax.Change) -> list[str]:
    assert isinstance(node, syntax.Merge)
    return [when.action.upper() for when in node.whens if when.action != "nothing"]


def _checked_row(context: StatementContext, table: Table) -> CheckedRow:
    required, table, rel = required_domains(table), expanded(table), context.new_rel()
    checks = [(c.name, bound_check(context.dictionary, table, c, rel)) for c in table.checks]
    known = {check.expression for check in table.checks}
    for partition in subtree_of(context.dictionary, table)[1:]:
        own = (check for check in partition.checks if check.expression not in known)
        checks += [(c.name, bound_check(context.dictionary, partition, c, context.new_rel())) for c in own]
    return CheckedRow(table, rel, tuple(checks), generated_columns(table, context.dictionary, rel), required)


def _current_of(context: StatementContext, node: syntax.CurrentOf, target: Source) -> list[Expr]:
    """Bind WHERE CURRENT OF as a comparison of the target's key with the key that the session's cursor is on."""
    table = target.table
    assert table is not None
    if table.primary_key is None:
        key: tuple[Expr, ...] = (system_columns.place_of_key(target),)
        if table.partition_key is not None:  # Rows of different partitions can have the same ctid.
            key += (leaf_oid(context, target, syntax.ColumnRef(node.start, ("tableoid",), node.start)),)
    else:
        key = tuple(map(target.implicit_column, table.key_positions))
    args, names = (_cursor_name(context, node), Const(TEXT, False, table.name)), (("current_key", _current_key),)
    template = "current_key(txn, txn.given_values.host, {0}, {1})"
    values = (
        Call(one.type, True, "current_of", f"{template}[{at}]", args, strict=False, names=names, volatility="stable")
        for at, one in enumerate(key)
    )
    return [Compare(BOOLEAN, True, "==", one, value) for one, value in zip(key, values, strict=True)]


def _cursor_name(context: StatementContext, node: syntax.CurrentOf) -> Expr:
    """A cursor variable of a routine hides a cursor of its name."""
    found = context.variables and context.variables.named((node.cursor,))
    if found and found[0].type.name == "refcursor":
        return context.variable(found[0])
    return Const(TEXT, False, node.cursor)


def _current_key(txn: Transaction, host: RoutineHost | None, cursor: str | None, table: str) -> Any:
    if host is None:
        raise NotSupportedError("WHERE CURRENT OF is not supported without a session")
    if cursor is None:
        raise ProgrammingError("the cursor variable of WHERE CURRENT OF is null", sqlstate=sqlstate.UNDEFINED_OBJECT)
    return host.current_key(txn, cursor, table)
