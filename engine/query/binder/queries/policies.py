"""Applies row-level security, as the table "Policies Applied by Command Type" of PostgreSQL's CREATE POLICY says.

1. Policies for existing rows become the first filters of the table's scan, which is then a security barrier.
2. Policies for new rows, and for the rows that ON CONFLICT and MERGE act on, become write checks.
3. A row must pass one permissive policy and all restrictive ones, for each command that applies.

Plans are cached by role and ``row_security``, which are fields of the search path.

Only a condition with ``set_config`` that reads no row can precede the policies.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Literal

from exdbsql.engine.query.binder.queries.locking_clauses import locked_tables
from exdbsql.engine.query.ir.expressions import Case, Const, Expr, combined, conjuncts, true
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Scan, used_rels
from exdbsql.engine.query.ir.statements import Change, Insert, Merge, WriteCheck, events_of
from exdbsql.engine.query.semantics.scope import Scope, Source, SystemColumns, table_source
from exdbsql.schema.errors import DatabaseError, invalid_object
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.policies import Policy
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.row_security import is_restricted, policies_of, would_be_affected
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.values.session_zone import in_utc

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.queries.query import QueryBinder


def secured_scan(queries: QueryBinder, scan: Scan, source: Source, *, is_locked: bool) -> Scan:
    """The scan of a query, without the rows that policies hide."""
    policies = _applying(queries, source, queries.context.role)
    return scan if policies is None else _behind(scan, policies.filters(*["UPDATE"] * is_locked, "SELECT"))


def secured_change(queries: QueryBinder, change: Change, target: Source, role: str, *, is_read: bool) -> Change:
    """A change under the policies of its table. `is_read` tells that it needs SELECT there. See `StatementContext.role`."""
    if (policies := _applying(queries, target, role)) is None:
        return change
    checks = (*policies.write_checks(change, is_read=is_read), *change.row.write_checks)
    change = replace(change, row=replace(change.row, write_checks=checks))
    if isinstance(change, Insert):
        return _with_guarded_conflict(change, policies)
    filters = policies.filters(*(() if isinstance(change, Merge) else events_of(change)), *["SELECT"] * is_read)
    source = _with_target_filters(change.source, target.rel, filters)
    assert source is not None, "the source of a change scans its target"
    return replace(change, source=source)


def row_conditions(queries: QueryBinder, table: Table, rel: int, command: str, *, is_new: bool) -> tuple[Expr, ...]:
    """The conditions of one command on the existing or new rows of a table, which come from the relation `rel`."""
    row = policy_row(table, rel)
    policies = _applying(queries, row, "")
    return () if policies is None else policies.filters(command, is_new=is_new)


def _with_guarded_conflict(insert: Insert, policies: _Policies) -> Insert:
    """Unlike in PostgreSQL, the WHERE of DO UPDATE never reads a hidden row. Such a row goes on to fail its check."""
    conflict = insert.conflict
    if conflict is None or (condition := conflict.condition) is None or conflict.old_rel not in used_rels(condition):
        return insert
    for is_visible in reversed(policies.filters("SELECT")):
        condition = Case(BOOLEAN, True, ((is_visible, condition),), true())
    return replace(insert, conflict=replace(conflict, condition=condition))


def _behind(scan: Scan, filters: tuple[Expr, ...]) -> Scan:
    return replace(scan, filters=(*filters, *scan.filters), is_barrier=True) if filters else scan


def _with_target_filters(stream: Plan, rel: int, filters: tuple[Expr, ...]) -> Plan | None:
    match stream:
        case Scan() if stream.rel == rel:
            return _behind(stream, filters)
        case Filter() if child := _with_target_filters(stream.child, rel, filters):
            return replace(stream, child=child)
        case Join() if left := _with_target_filters(stream.left, rel, filters):
            return replace(stream, left=left)
        case Join() if right := _with_target_filters(stream.right, rel, filters):
            return replace(stream, right=right)
    return None


def _applying(queries: QueryBinder, source: Source, role: str) -> _Policies | None:
    context, table = queries.context, source.table
    assert table is not None
    path = (context.session_names or context.names).path
    user = role or path.user
    if context.only_checks or not is_restricted(context.dictionary, table.name, user):
        return None
    if not path.row_security:
        raise would_be_affected(context.dictionary, table.name, user, "query")
    context.concealed.add(table.name)
    return _Policies(queries, table, source, role, policies_of(context.dictionary, table.name, user))


class _Policies:
    """Binds the policies of one role for one use of a table."""

    def __init__(self, queries: QueryBinder, table: Table, source: Source, role: str, policies: list[Policy]) -> None:
        self._queries, self._table, self._source, self._role, self._policies = queries, table, source, role, policies

    def filters(self, *commands: str, is_new: bool = False) -> tuple[Expr, ...]:
        """The conditions on existing rows, or on new ones. As in PostgreSQL, the restrictive ones come first."""
        row = policy_row(self._table, self._source.rel)
        row.system = self._source.system
        groups: list[tuple[str, ...]] = []
        for command in commands:
            permissive, *restrictive = self._conditions(command, is_new=is_new).values()
            groups += *restrictive, permissive
        bound = (self._any(texts, row) for texts in dict.fromkeys(groups))
        return tuple(part for condition in bound for part in conjuncts(condition) if part != true())

    def write_checks(self, change: Change, *, is_read: bool) -> Iterator[WriteCheck]:
        """The checks that raise an error instead of skipping a row."""
        row = policy_row(self._table, change.row.row_rel)
        row.nullable = [True] * len(row.names)
        for event in events_of(change):
            is_merged_insert = isinstance(change, Merge) and event == "INSERT" and change.returning is None
            commands = [event, "SELECT"] if is_read and not is_merged_insert else [event]
            steps: list[tuple[Literal["policy", "conflict", "merge"], str]] = []
            if isinstance(change, Insert) and event == "UPDATE":
                steps += [("conflict", command) for command in commands]
            if isinstance(change, Merge) and event != "INSERT":
                steps.append(("merge", event))
            if event != "DELETE":
                steps += [("policy", command) for command in commands]
            checks = dict.fromkeys(
                (kind, name, texts)
                for kind, command in steps
                for name, texts in self._conditions(command, is_new=kind == "policy" and command == event).items()
            )
            yield from (WriteCheck((event,), self._any(texts, row), kind, name) for kind, name, texts in checks)

    def _conditions(self, command: str, *, is_new: bool) -> dict[str, tuple[str, ...]]:
        """The texts of the permissive policies under "", and then the text of each restrictive one under its name."""
        applying = (one for one in self._policies if one.command in ("ALL", command))
        texts = [(one, text) for one in applying if (text := (is_new and one.check) or one.using)]
        permissive = tuple(text for one, text in reversed(texts) if one.is_permissive)
        return {"": permissive, **{one.name: (text,) for one, text in texts if permissive and not one.is_permissive}}

    def _any(self, texts: tuple[str, ...], row: Source) -> Expr:
        parts = tuple(self._bound(text, row) for text in texts)
        if not parts:
            return Const(BOOLEAN, False, False)
        return true() if true() in parts else combined("or", parts)

    def _bound(self, text: str, row: Source) -> Expr:
        outer, name, tree = self._queries.context, self._table.name, parse_expression(text)
        if name in outer.securing and any(find_all(tree, syntax.Query)):
            raise invalid_object(f'infinite recursion detected in policy for relation "{bare_name(name)}"')
        inner = outer.for_stored_text(text, tree, self._role)
        inner.securing += (name,)
        condition = policy_condition(type(self._queries)(inner), tree, row)
        outer.adopt(inner)
        locked_tables(outer).extend(locked_tables(inner))
        return condition


def policy_row(table: Table, rel: int) -> Source:
    """A row of a table as its policies see it. Reading it needs no privilege."""
    row = table_source(table, bare_name(table.name), rel)
    row.system = SystemColumns()
    return row


def policy_condition(queries: QueryBinder, tree: syntax.Expression, row: Source) -> Expr:
    """Bind the expression of a policy. `queries` has the context of its text."""
    try:
        return in_utc(queries.expressions(Scope.of(queries.context, row), "POLICY").condition, tree)
    except DatabaseError as error:
        error.position = error.statement = None  # The client does not know the stored text.
        raise
