"""Refuses ``INSERT INTO t SELECT rec.*`` if another session has moved the columns of the table during the call.

The statement assigns the fields by position, and a ``record`` has no row type by which they could be converted.
"""

from collections.abc import Iterable

from exdbsql.engine.txn.routine_host import Columns, Variable
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.row_types import row_type
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.tree import walk
from exdbsql.session.routines.call_stack import CallStack
from exdbsql.session.routines.context import RoutineSession


def refuse_stale_records(
    session: RoutineSession, stack: CallStack, sql: str, tables: Iterable[str], uses: Iterable[Variable]
) -> None:
    """Raise 40001 if a statement inserts a ``record`` that may have the former columns of one of its tables."""
    records = [one.type.attributes for one in uses if one.type.attributes and not one.type.is_composite]
    if not records or stack.initial_dictionary is None:
        return
    for name in tables:
        old, new = _columns(stack.initial_dictionary, name), _columns(session.dictionary, name)
        is_own = any(_columns(before, name) != _columns(after, name) for before, _, after in stack.executed_ddl)
        if is_own or _starts_with(new, old):
            continue
        # With locks, only a COMMIT lets DDL follow the read. A record with other names is then taken by position.
        suspects = (one for one in records if not session.coordination.waits or _starts_with(old, one))
        if not all(_starts_with(new, one) for one in suspects) and _inserts_by_position(sql):
            shown = row_type(stack.initial_dictionary.tables[name])
            message = f"table {shown} was changed during the call, and a record does not have its new columns"
            raise ConflictError(message, hint="Run the transaction again.")


def _columns(dictionary: Dictionary, name: str) -> Columns:
    return row_type(dictionary.tables[name]).shape.attributes if name in dictionary.tables else ()


def _starts_with(columns: Columns, first: Columns) -> bool:
    return columns[: len(first)] == first


def _inserts_by_position(sql: str) -> bool:
    """Whether an INSERT without a column list expands a row."""
    return any(
        isinstance(part, syntax.Star) or (isinstance(part, syntax.Field) and part.name is None)
        for node in walk(parse_statement(sql, in_routine=True).tree)
        if isinstance(node, (syntax.Insert, syntax.MergeWhen)) and not node.columns
        for part in walk(node)
    )
