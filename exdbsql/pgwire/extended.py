"""The messages of the extended protocol that manage statements and portals: Parse, Bind, Describe and Close."""

import struct
from functools import partial
from time import perf_counter
from typing import Final

from exdbsql.common.binary_values import decode_text
from exdbsql.common.result import Shape
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.implicit_blocks import BEGINS_TRANSACTION, ENDS_TRANSACTION
from exdbsql.pgwire.output import Output, remember
from exdbsql.pgwire.portals import BoundCursor, Portal, portal_of
from exdbsql.pgwire.statements import DESCRIBED_LATE, NO_ROWS, NamedStatement, ParsedStatement, Statement, from_sql
from exdbsql.scheduling.executors import Executor
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.memory.size_limits import SMALL
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.session.forecast import FEW_BYTES
from exdbsql.session.plans import SHORT_TEXT

_BLOCK_CONTROL: Final = BEGINS_TRANSACTION | ENDS_TRANSACTION
"""These statements use no definitions, so the node need not be current for them."""


class ExtendedProtocol:
    """The statements and portals of one connection. Each message's method takes the message's body and the next type.

    Attributes:
        statement: the unnamed statement.
        portal: the unnamed portal.
    """

    def __init__(self, executor: Executor, output: Output) -> None:
        self.statement: ParsedStatement | None = None
        self.portal: Portal | None = None
        self._executor, self._session, self._output = executor, executor.session, output
        self._parsed: dict[tuple[bytes, tuple[int, ...], str], ParsedStatement] = {}
        self._session.unnamed_portal = self._unnamed_portal_text

    def parse(self, body: bytes, following: int) -> None:
        """Parse."""
        name, sql, oids = frontend.parse(body)
        session, output = self._session, self._output
        if not name:
            self.statement = None
        statement = self._parsed.get((sql, oids, output.encoding))
        text = decode_text(sql, output.encoding) if statement is None else statement.text
        session.timer.started, session.pipeline.last_query = perf_counter(), text  # for pg_stat_activity, if it waits
        if session.consistency.catches_up:
            session.consistency.before_planning(text)
        if statement is not None and statement.plan is not None:
            session.table_access.lock_weakly(statement.plan.table_locks)  # the description must hold until it has run
        if statement is None or not statement.is_current(session):
            statement = self._new_statement(decode_text(sql, output.encoding), oids)
            if len(sql) <= SHORT_TEXT:
                remember(self._parsed, (sql, oids, output.encoding), statement)
        if session.block.failed:
            self._check_runs_after_error(statement)
        if name:
            self._add_named(name, statement, len(sql))
        else:
            self.statement = statement
        if session.notices:
            output.add_notices()
        output.buffer += backend.PARSE_COMPLETE

    def _new_statement(self, sql: str, oids: tuple[int, ...]) -> ParsedStatement:
        """Only a text that needs planning leaves the event loop."""
        session = self._session
        known = None if any(oids) or len(sql) > SHORT_TEXT else session.known_plan(sql)
        if known is not None and session.forecast.never_blocks(known):
            return ParsedStatement(session, sql, oids)
        return self._executor.offload_statement(partial(ParsedStatement, session, sql, oids))

    def _add_named(self, name: bytes, statement: ParsedStatement, size: int) -> None:
        session, key = self._session, decode_text(name, self._output.encoding)
        if key in session.prepared:
            raise ProgrammingError(
                f'prepared statement "{key}" already exists', sqlstate=states.DUPLICATE_PREPARED_STATEMENT
            )
        if statement.word not in ENDS_TRANSACTION:
            session.check_held(len(name) + size)
        session.prepared[key] = NamedStatement(
            key, (), statement.text, statement, source=statement.source, parameter_types=statement.type_names
        )

    def bind(self, body: bytes, following: int) -> None:
        """Bind."""
        if len(body) > SHORT_TEXT and not self._executor.is_in_pool:
            self._executor.offload_statement(partial(self.bind, body, following))
            return
        name, source, rest = (*body.split(b"\0", 2), b"", b"")[:3]
        session, output = self._session, self._output
        try:
            statement = self._statement(source)
            if session.block.failed:
                self._check_runs_after_error(statement)
            plan = statement.plan
            # The description must hold until the portal runs. A statement that runs at once takes its own locks.
            if plan is not None and (following != frontend.RUN or session.coordination.contested):
                session.timer.started, session.pipeline.last_query = perf_counter(), statement.text
                session.table_access.lock_weakly(plan.table_locks)
            if name and (key := decode_text(name, output.encoding)) in session.block.cursors:
                raise ProgrammingError(f'cursor "{key}" already exists', sqlstate=states.DUPLICATE_CURSOR)
            if len(rest) > SMALL:  # The values can be far larger than their text, so they obey the memory limits.
                values = session.run_cancellable(output.date_style.run, statement.decode, rest, output.encoding)
            elif output.date_style is DEFAULT:
                values = statement.decode(rest, output.encoding)
            else:
                values = output.date_style.run(statement.decode, rest, output.encoding)
        except Error, struct.error:
            frontend.bind_layout(rest)  # a malformed message takes precedence
            raise
        portal = Portal(statement, values, statement.result_formats, len(body) <= FEW_BYTES)
        if plan is not None:
            if statement.needs_planning(session):
                self._executor.offload_statement(partial(statement.plan_again, session))
            if len(portal.formats) > 2 and plan.gives_rows:
                _ = output.row_formats[plan.shape, portal.formats].description  # checks the number of formats
        if name:
            if statement.word not in ENDS_TRANSACTION:
                session.check_held(len(body))
            session.block.cursors[key] = BoundCursor(
                statement.source, self._shape(statement), parameter_bytes=len(body), portal=portal
            )
        else:
            self.portal = portal
        output.buffer += backend.BIND_COMPLETE

    def describe(self, body: bytes, following: int) -> None:
        """Describe."""
        is_portal, name = frontend.target(body, frontend.DESCRIBE)
        if is_portal:
            self.describe_portal((not name and self.portal) or self.named_portal(name))
            return
        session, output, statement = self._session, self._output, self._statement(name)
        if statement.plan is not None and statement.plan.gives_rows:
            session.block.check_not_failed()
        output.buffer += backend.parameter_description(statement.oids)
        if statement.needs_planning(session) and not session.block.failed:
            self._executor.offload_statement(partial(statement.plan_again, session))
        shape = self._shape(statement)
        output.buffer += backend.NO_DATA if shape.columns is None else output.row_formats[shape, b""].description

    def describe_portal(self, portal: Portal) -> None:
        """Add the RowDescription of a portal, or NoData."""
        output, plan = self._output, portal.statement.plan
        if portal.answer is not None:
            shape = portal.answer[0]
        else:
            shape = self._shape(portal.statement) if plan is None else plan.shape
        if shape.columns is None:
            output.buffer += backend.NO_DATA
            return
        if self._session.block.failed:
            self._session.block.check_not_failed()
        output.buffer += output.row_formats[shape, portal.formats].description

    def close(self, body: bytes, following: int) -> None:
        """Close."""
        is_portal, name = frontend.target(body, frontend.CLOSE)
        if name:
            named = self._session.block.cursors if is_portal else self._session.prepared
            named.pop(decode_text(name, self._output.encoding), None)
        elif is_portal:
            self.portal = None
        else:
            self.statement = None
        self._output.buffer += backend.CLOSE_COMPLETE

    def named_portal(self, name: bytes) -> Portal:
        """The portal or cursor of that name. Raises 34000."""
        key, cursors = decode_text(name, self._output.encoding), self._session.block.cursors
        if key not in cursors:
            raise ProgrammingError(f'portal "{key}" does not exist', sqlstate=states.INVALID_CURSOR_NAME)
        return portal_of(cursors[key])

    def _statement(self, name: bytes) -> ParsedStatement:
        """The statement of that name. The node's definitions are current for it."""
        session, statement = self._session, self.statement
        if name or statement is None:
            key = name.decode() if name.isascii() else decode_text(name, self._output.encoding)
            prepared = session.prepared.get(key)
            if prepared is None:
                what = f'prepared statement "{key}"' if name else "unnamed prepared statement"
                raise ProgrammingError(f"{what} does not exist", sqlstate=states.UNDEFINED_PREPARED_STATEMENT)
            if type(prepared) is not NamedStatement:
                if session.consistency.catches_up:
                    session.consistency.before_planning(prepared.text)
                return self._executor.offload_statement(partial(from_sql, session, prepared))
            statement = prepared.statement
        if session.consistency.catches_up and statement.word not in _BLOCK_CONTROL:
            session.consistency.before_planning(statement.text, is_planned=statement.plan is not None)
        return statement

    def _shape(self, statement: Statement) -> Shape:
        if statement.word in DESCRIBED_LATE:
            return self._executor.offload_statement(partial(statement.shape, self._session))
        return NO_ROWS if statement.plan is None else statement.plan.shape

    def _check_runs_after_error(self, statement: Statement) -> None:
        if statement.text and statement.word not in ENDS_TRANSACTION:
            self._session.block.check_not_failed()

    def _unnamed_portal_text(self) -> str | None:
        statement = self.portal and self.portal.statement
        return statement.source if isinstance(statement, ParsedStatement) else None
