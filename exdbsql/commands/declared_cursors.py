"""SQL cursors: DECLARE, FETCH, MOVE and CLOSE.

DECLARE starts the query. FETCH computes the rows of a large result. A SCROLL cursor keeps them, if necessary in a
temporary file. A cursor with neither SCROLL nor NO SCROLL can move backward while it has the rows that it has
passed. Every cursor is insensitive. A query that has effects or reads settings computes only the fetched rows.

A cursor closes with its transaction. A cursor WITH HOLD survives COMMIT until CLOSE or the end of the session.
COMMIT stores its remaining rows if they are computed on demand, or if an error in them would have to undo writes.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from exdbsql.commands.context import CommandSession
from exdbsql.commands.cursor_keys import KeyedQuery, KeyPositions, keyed_query
from exdbsql.commands.open_cursor import OpenCursor
from exdbsql.commands.planning.statement_cache import DefinitionsChanged
from exdbsql.commands.result_rows import FilePages, ResultRows
from exdbsql.commands.syntax.cursor_syntax import (
    ALL,
    Close,
    Declare,
    Fetch,
)
from exdbsql.common.result import Answer, Shape
from exdbsql.engine.query.functions.output_forms import has_output_form, with_names_of_oids
from exdbsql.engine.query.library.row_versions import ANY_VERSION, identifier_in
from exdbsql.engine.query.runtime.spilling.work_area import work_area_in
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import NotSupportedError, OperationalError, ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import leaves_of
from exdbsql.schema.values.object_names import with_names


def run_cursor(session: CommandSession, statement: Declare | Fetch | Close) -> Answer:
    """Carry out one of them.

    Raises:
        ProgrammingError: a name that is taken (42P03) or not there (34000); what planning the query finds.
        OperationalError: no transaction for a cursor that is not WITH HOLD (25P01), backward with one that cannot (55000).
    """
    cursors = session.block.cursors
    match statement:
        case Declare():
            return _declare(session, statement)
        case Fetch(name):
            return _fetch(session, _known(cursors, name), statement)
        case Close(None):
            cursors.clear()
            return Shape("CLOSE CURSOR ALL"), None, 0, None
        case Close(str(name)):
            _known(cursors, name)
            del cursors[name]
    return Shape("CLOSE CURSOR"), None, 0, None


def _declare(session: CommandSession, statement: Declare) -> Answer:
    block = session.block
    if block.autocommitting and not statement.hold:
        raise OperationalError(
            "DECLARE CURSOR can only be used in transaction blocks",
            sqlstate=states.NO_ACTIVE_SQL_TRANSACTION,
            hint="BEGIN first, or declare it WITH HOLD",
        )
    if statement.name in block.cursors:
        raise ProgrammingError(f'cursor "{statement.name}" already exists', sqlstate=states.DUPLICATE_CURSOR)
    if first_keywords(statement.query, 1) != ("SELECT",):  # a SELECT may lock rows, but only WITH can change them
        planned = session.plan_query(statement.query, statement.parameters)
    elif (planned := session.plan(statement.query, statement.parameters)).changes_rows and statement.hold:
        raise NotSupportedError("DECLARE CURSOR WITH HOLD does not support locking clauses")
    query = KeyedQuery(statement.query, {})
    if not block.autocommitting:
        plan = partial(session.try_plan, parameters=statement.parameters)
        query = keyed_query(statement.query, planned.shape, session.names, plan, in_routine=False)
    if query.plan is not None and query.plan.dictionary is not planned.dictionary:
        raise DefinitionsChanged
    # The privileges and the positions of the keys hold only for this plan, so DDL makes DECLARE start again.
    shape, first, _, more = session.open_query(
        query.sql, statement.parameters, query.plan or (planned if query.keys else None)
    )
    if query.plan is not None and shape.columns:
        shown = shape.columns[: len(planned.shape.columns or ())]
        shape = planned.shape if shown == planned.shape.columns else Shape(shape.kind, shown)
    backward = statement.scroll is not False
    history = _history_bytes(session, statement) if backward and more else 0
    area = work_area_in(session.engine, block.given_values) if more else None
    rows = ResultRows(first or [], more, history, area=area, scrolls=bool(statement.scroll))
    if isinstance(more, FilePages):
        rows = ResultRows.complete(more.rows)
    elif statement.scroll and rows.query and rows.query.has_effects:
        session.run_cancellable(rows.load_all)
    block.cursors[statement.name] = OpenCursor(
        statement.text,
        shape,
        rows,
        backward,
        statement.hold,
        block.autocommitting,
        statement.is_binary,
        dictionary=session.dictionary,
        keys=query.keys,
        key_changes=query.key_changes(block.transaction),
    )
    return Shape("DECLARE CURSOR"), None, 0, None


def _history_bytes(session: CommandSession, statement: Declare) -> int | None:
    """Rows from disk share no values with their table, so a cursor keeps fewer of them."""
    stores = session.plan(statement.query, statement.parameters).statement.scanned_stores
    if not any(store.is_on_disk for store in stores):
        return session.history_bytes
    most = session.engine.placement.spill_bytes
    return min(most, session.history_bytes or most)


def _known(cursors: dict[str, OpenCursor], name: str) -> OpenCursor:
    found = cursors.get(name)
    if found is None:
        raise ProgrammingError(
            f'cursor "{name}" does not exist', sqlstate=states.INVALID_CURSOR_NAME, hint=did_you_mean(name, cursors)
        )
    return found


def current_key(cursors: dict[str, OpenCursor], name: str, txn: Transaction, table: str) -> tuple[Any, ...]:
    """The key for WHERE CURRENT OF. Raises 24000 unless the cursor is on a row of the table."""
    cursor, definition, problem = _known(cursors, name), txn.dictionary.tables[table], None
    if cursor.keys is None:
        raise NotSupportedError("WHERE CURRENT OF is not supported for a portal", hint="Use DECLARE.")
    if cursor.held:
        problem = "is held from a previous transaction"
    elif definition.id not in cursor.keys:
        problem = f'is not a simply updatable scan of table "{table}"'
    elif not 0 < cursor.position <= len(cursor.rows):
        problem = "is not positioned on a row"
    if problem:
        raise OperationalError(f'cursor "{name}" {problem}', sqlstate="24000")
    row = cursor.rows.kept[cursor.rows.offset(cursor.position - 1)]
    positions, holder = cursor.keys[definition.id], definition
    stored = _key_in(row, positions, definition)
    key = stored if definition.key_positions else (ANY_VERSION | stored[0],)
    if positions.leaf is not None:
        key += (oid := row[positions.leaf],)
        found = [
            one for one in leaves_of(txn.dictionary, definition) if txn.dictionary.oid_of.relation(one.name) == oid
        ]
        if not found:
            return (None,) * len(key)
        holder = found[0]
        stored = _key_in(row, cursor.keys[holder.id], holder)
    changes = cursor.key_changes
    if holder.key_positions and changes and changes.is_deleted(txn, holder, stored if stored[1:] else stored[0]):
        return (None,) * len(key)
    return key


def _key_in(row: Any, positions: KeyPositions, table: Table) -> tuple[Any, ...]:
    if not table.key_positions:
        return (identifier_in(row[positions.key[0]], table),)
    key = [row[at] for at in positions.key]
    for at, kind in enumerate(table.columns[position].type for position in table.key_positions):
        key[at] = kind.coerce(key[at]) if has_output_form(kind) else key[at]
    return tuple(key)


def _fetch(session: CommandSession, cursor: OpenCursor, statement: Fetch) -> Answer:
    result = cursor.result(session.open_query)
    if not cursor.backward and _goes_back(statement, cursor.position, len(result)):
        raise OperationalError(
            "cursor can only scan forward",
            sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Declare it with SCROLL option to enable backward scan.",
        )
    if result.more is not None and (needed := _needed(statement, cursor.position))[0] > len(result):
        session.run_cancellable(result.load, *needed)
        if cursor.key_changes:
            cursor.key_changes.note_new_rows()
    passed, position = _move(len(result), cursor.position, statement)
    if not statement.rows:
        cursor.position = position
        return Shape("MOVE"), None, len(passed), None
    start = result.offset(min(passed[0], passed[-1])) if passed else 0
    rows, cursor.position = result.kept[start : start + len(passed)][:: passed.step], position
    if cursor.shape.named_types:
        rows = with_names(session.object_names, with_names_of_oids, rows, cursor.shape.named_types)
    return Shape("FETCH", cursor.shape.columns), cursor.shown(rows), len(rows), None


def _goes_back(statement: Fetch, at: int, total: int) -> bool:
    """Whether the statement needs a scrollable cursor. Fetching the current row again does."""
    count = statement.count
    if statement.how == "absolute":
        return count < 0 or (at > 0 and count <= min(at, total))
    if count == 0:
        return statement.rows and 0 < at <= total
    if statement.how == "backward" and count == ALL and not statement.rows:
        return at > 0
    return statement.how == "backward" or count < 0


def _needed(statement: Fetch, at: int) -> tuple[int, int]:
    """The position up to which the statement needs the result, and how many rows it needs before that position."""
    count = statement.count
    if statement.how == "absolute":
        return (count, 1) if count >= 0 else (ALL, -count)
    if statement.how == "backward":
        return at, 1
    return at + count, count if statement.how == "forward" and statement.rows and count else 1


def _move(total: int, at: int, statement: Fetch) -> tuple[range, int]:
    """The indexes of the rows on the way from position `at`, and the new position."""
    count = statement.count
    if statement.how == "absolute":
        return _go_to(total, count if count >= 0 else total + 1 + count)
    if statement.how == "relative" or count == 0:
        return _go_to(total, at + count)
    if statement.how == "forward":
        return range(total)[at : at + count], min(at + count, total + 1)
    return range(total)[max(at - 1 - count, 0) : max(at - 1, 0)][::-1], max(at - count, 0)


def _go_to(total: int, position: int) -> tuple[range, int]:
    at = min(max(position, 0), total + 1)
    return range(total)[max(at - 1, 0) : at], at
