"""Runs portals, and sends their answers at the client's pace.

The statements before a Sync form an implicit transaction. A single statement runs in autocommit mode, which is faster.
The thread that runs a statement also encodes its first `_FIRST_BYTES` of rows. The pool encodes the rest in chunks, and
computes a large result at the same pace (:mod:`exdbsql.session.streams`).
"""

from functools import lru_cache, partial
from time import perf_counter
from typing import Final

from exdbsql.commands.result_rows import ResultRows
from exdbsql.commands.syntax.cursor_syntax import ALL
from exdbsql.common.result import Answer, Shape
from exdbsql.pgwire import backend
from exdbsql.pgwire.implicit_blocks import (
    BEGINS_TRANSACTION,
    NEEDS_EXPLICIT_BLOCK,
    check_outside_block,
    opens_block,
)
from exdbsql.pgwire.output import Output
from exdbsql.pgwire.portals import Portal, fetches_binary, waiting_queries
from exdbsql.pgwire.results import CHUNK_BYTES
from exdbsql.pgwire.statements import ParsedStatement, Statement
from exdbsql.scheduling.executors import Executor
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.cancellation import StatementCancelled

_FIRST_BYTES: Final = 32 * 1024
_ALL_BINARY: Final = b"\0\1"


class Execution:
    """The statements of one connection.

    Attributes:
        is_implicit: whether the open transaction block ends with the next Sync.
    """

    def __init__(self, executor: Executor, output: Output) -> None:
        self.is_implicit = False
        self._executor, self._session, self._output = executor, executor.session, output
        self._plans, self._block, self._is_last = self._session.plans, self._session.block, False
        self._session.streams.is_enabled = True

    def open_block(self) -> None:
        """Begin an implicit block, unless a block is open."""
        self.is_implicit |= self._session.block.begin_if_idle()

    def commit(self) -> None:
        """End the implicit block. It stays open if the commit fails before it begins."""
        self._executor.commit()
        self.is_implicit = False
        self._output.add_notices()

    def prepare_for(self, portal: Portal, is_last: bool) -> None:
        """Open the implicit block if more statements may follow, and run the queries that must precede the portal."""
        session = self._session
        if not is_last and session.block.autocommitting and opens_block(portal.statement):
            self.open_block()
        if session.block.cursors:
            for waiting in waiting_queries(session.block.cursors, portal):
                self._executor.offload_statement(partial(waiting.result, session.open_query))

    def start(self, portal: Portal, is_last: bool) -> None:
        """Run the statement of a portal, and send its answer. `is_last`: a Sync follows."""
        statement, session = portal.statement, self._session
        if not statement.text:
            self._output.buffer += backend.EMPTY_QUERY
            return
        if not is_last or self._block.cursors:
            self.prepare_for(portal, is_last)
        finish = self._answer
        try:
            if statement.plan is not None and statement.plan.dictionary is not self._plans.catalog.dictionary:
                assert isinstance(statement, ParsedStatement)  # DDL has run since Bind
                self._executor.offload_statement(partial(statement.plan_again, session))
            if self.is_implicit:
                finish, self._is_last = self._answer_in_implicit_block, is_last
                if statement.word in NEEDS_EXPLICIT_BLOCK:
                    check_outside_block(session, statement.text)
            if portal.limit > 0 and statement.plan is not None and (is_last or not self._block.autocommitting):
                session.streams.demand = portal.limit
                session.streams.follows_settings = portal.cursor is not None and not self._block.autocommitting
            is_complete = self._executor.run(statement.text, portal.values, portal.is_small, finish, portal)
        except Error as error:
            statement.locate(error)
            self._drop_warning_of_begin(statement)
            raise
        finally:
            session.streams.demand, session.streams.follows_settings = None, False
        if not is_complete:
            self._send_rest(portal)

    def resume(self, portal: Portal) -> None:
        """Send further rows of a portal that has run."""
        portal.first = portal.position
        if portal.rows is None:
            is_complete = self._add_rows(portal, _FIRST_BYTES)
        else:
            self._session.timer.started, self._session.pipeline.last_query = perf_counter(), portal.statement.text
            if portal.rows.more is not None:
                self._session.streams.begin_sending()
            is_complete = False
        if not is_complete:
            self._send_rest(portal)

    def _drop_warning_of_begin(self, statement: Statement) -> None:
        if self.is_implicit and statement.word in BEGINS_TRANSACTION:
            session = self._session
            session.notices = [one for one in session.notices if one.sqlstate != states.ACTIVE_SQL_TRANSACTION]

    def _answer_in_implicit_block(self, answer: Answer, portal: Portal) -> bool:
        """BEGIN makes the block explicit, and COMMIT and ROLLBACK end it."""
        self._drop_warning_of_begin(portal.statement)
        self.is_implicit = self._session.block.is_open and portal.statement.word not in BEGINS_TRANSACTION
        if portal.statement.is_simple and self._is_last and self.is_implicit and answer[1] is None:
            self.commit()  # a Query answers its last statement with a completion or an error, but not with both
        return self._answer(answer, portal)

    def _answer(self, answer: Answer, portal: Portal) -> bool:
        """Add the start of an answer to the output. Return whether that is all of it."""
        session, output, statement = self._session, self._output, portal.statement
        shape, rows, count, more = portal.answer = answer
        if session.settings.values is not output.followed:
            output.follow_settings()
        if rows is None:
            if session.notices:
                output.add_notices()
            output.buffer += _completion(shape.kind, count)
            return True
        if statement.is_simple:
            if statement.word == "FETCH" and fetches_binary(session, statement.text):
                portal.formats = _ALL_BINARY
            if session.notices:
                output.add_notices(states.NAME_TOO_LONG)  # those of the parser precede the description
            row_format = output.row_formats[shape, portal.formats]
            output.buffer += row_format.description
        else:
            if statement.plan is not None and shape is not statement.plan.shape:
                _check_same_types(statement.plan.shape, shape)
            row_format = output.row_formats[shape, portal.formats]
        if session.notices:
            output.add_notices()
        if more is not None:
            portal.rows = ResultRows(rows, more)
            if portal.cursor is not None:
                portal.cursor.rows = portal.rows
            session.streams.begin_sending()
            return False
        if portal.limit or portal.cursor is not None:
            return self._add_rows(portal, _FIRST_BYTES)
        portal.position = row_format.write(output.buffer, rows, 0, end := len(rows), _FIRST_BYTES)
        if portal.position < end:
            return False
        output.buffer += _completion(shape.kind, count)
        return True

    def _send_rest(self, portal: Portal) -> None:
        """Send a chunk at a time. A cancellation ends the output, unless that would hide a commit."""
        executor = self._executor
        add = partial(self._add_rows, portal, CHUNK_BYTES) if portal.rows is None else partial(self._add_batch, portal)
        is_complete = False
        while not is_complete:
            if len(self._output.buffer) >= _FIRST_BYTES:
                self._output.flush()
            is_cancellable = self._session.streams.is_sending or portal.statement.word == "SELECT"
            if is_cancellable and executor.cancelled == executor.request:
                raise StatementCancelled.error()
            is_complete = executor.offload(add)

    def _add_rows(self, portal: Portal, limit_bytes: int) -> bool:
        """Add rows of a whole result until the output has about so many bytes. Return whether Execute is complete."""
        assert portal.answer is not None
        output, first = self._output, portal.first
        shape, rows, count, _ = portal.answer
        assert rows is not None
        is_suspended = 0 < portal.limit <= len(rows) - first
        end = first + portal.limit if is_suspended else len(rows)
        write = output.row_formats[shape, portal.formats].write
        portal.position = write(output.buffer, rows, portal.position, end, limit_bytes)
        if portal.position < end:
            return False
        if portal.cursor is not None:
            portal.cursor.position = end if is_suspended else end + 1
        output.buffer += backend.PORTAL_SUSPENDED if is_suspended else _completion(shape.kind, count - first)
        return True

    def _add_batch(self, portal: Portal) -> bool:
        """Like `_add_rows`, but it computes the next rows when all earlier ones have been added."""
        assert portal.answer is not None and portal.rows is not None
        streams, output, shape, rows = self._session.streams, self._output, portal.answer[0], portal.rows
        end = portal.first + portal.limit if portal.limit > 0 else ALL
        while len(output.buffer) < CHUNK_BYTES:
            streams.check_sending()
            at = portal.position
            wanted = rows.query.batch_size(end - at) if rows.query else 1
            rows.load(min(at + wanted, end), wanted)
            if at >= (stop := min(end, len(rows))):
                streams.end_sending(portal.statement.text)
                if portal.cursor is not None:
                    portal.cursor.position = at if at == end else at + 1
                output.buffer += backend.PORTAL_SUSPENDED if at == end else _completion(shape.kind, at - portal.first)
                return True
            write = output.row_formats[shape, portal.formats].write
            if portal.cursor is not None and portal.cursor.keys:
                shown = portal.cursor.shown([rows.kept[rows.offset(at)]])
                portal.position += write(output.buffer, shown, 0, 1, CHUNK_BYTES)
                continue
            portal.position = rows.start + write(
                output.buffer, rows.kept, rows.offset(at), rows.offset(stop), CHUNK_BYTES
            )
        return False


@lru_cache(maxsize=1024)
def _completion(kind: str, count: int) -> bytes:
    return backend.command_complete(Shape(kind).tag(count))


def _check_same_types(described: Shape, actual: Shape) -> None:
    if [column.type_name for column in described.columns or ()] != [
        column.type_name for column in actual.columns or ()
    ]:
        raise backend.ResultTypeChanged
