"""Binds WHERE CURRENT OF as a comparison of the target's key with the key that the session's cursor is on."""

from collections.abc import Collection
from typing import Any

from exdbsql.engine.query.binder.system import system_columns
from exdbsql.engine.query.binder.system.system_columns import leaf_oid
from exdbsql.engine.query.ir.expressions import Call, Compare, Const, Expr
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, Source
from exdbsql.engine.txn.routine_host import RoutineHost
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT


def current_of(
    context: StatementContext, node: syntax.CurrentOf, target: Source, assigned: Collection[str]
) -> list[Expr]:
    """The conditions on the rows of a table. `assigned` has the columns that SET names."""
    table, scope = target.table, Scope.of(context, target)
    assert table is not None
    if table.primary_key is None:
        key: tuple[Expr, ...] = (system_columns.resolve(scope, syntax.ColumnRef(node.start, ("ctid",), node.start)),)
        if table.partition_key is not None:  # Rows of different partitions can have the same ctid.
            key += (leaf_oid(context, target, syntax.ColumnRef(node.start, ("tableoid",), node.start)),)
    else:
        key = tuple(map(target.implicit_column, table.key_positions))
    columns = (one.columns[at] for one in subtree_of(context.dictionary, table) for at in one.key_positions)
    changes_key = any(column.name in assigned or column.generated for column in columns)
    args, names = (_cursor_name(context, node), Const(TEXT, False, table.name)), (("current_key", _current_key),)
    template = f"current_key(txn, txn.given_values.host, {{0}}, {{1}}, {changes_key})"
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


def _current_key(txn: Transaction, host: RoutineHost | None, cursor: str | None, table: str, changes_key: bool) -> Any:
    if host is None:
        raise NotSupportedError("WHERE CURRENT OF is not supported without a session")
    if cursor is None:
        raise ProgrammingError("the cursor variable of WHERE CURRENT OF is null", sqlstate=sqlstate.UNDEFINED_OBJECT)
    return host.current_key(txn, cursor, table, changes_key)
