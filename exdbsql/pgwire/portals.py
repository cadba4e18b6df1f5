"""Portals: statements with their parameter values.

Named portals and the cursors of DECLARE share one name space, as in PostgreSQL. Both are entries of the transaction
block's `cursors`, so COMMIT, ROLLBACK TO and CLOSE treat them alike. Only the unnamed portal is not.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from exdbsql.commands.context import CommandSession
from exdbsql.commands.open_cursor import OpenCursor
from exdbsql.commands.result_rows import ResultRows
from exdbsql.commands.syntax.control import parse_control
from exdbsql.commands.syntax.cursor_syntax import Fetch
from exdbsql.common.result import Answer, Parameters
from exdbsql.pgwire.implicit_blocks import NEEDS_EXPLICIT_BLOCK
from exdbsql.pgwire.statements import Statement
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError

_CHANGES_NO_ROWS: Final = NEEDS_EXPLICIT_BLOCK | {"BEGIN", "SELECT", "SHOW", "DECLARE", "FETCH", "MOVE", "CLOSE"}


class Portal:
    """A statement with its parameters. The first Execute runs it.

    Attributes:
        formats: the packed result formats of Bind.
        is_small: whether the values are.
        rows: the result of a cursor, or one that arrives in batches. Other results are only in `answer`.
        position: the number of rows that have been sent.
        first, limit: the position at which the last Execute began, and its row limit.
        cursor: the entry of a named portal, which keeps its position between two Executes.
    """

    __slots__ = ("answer", "cursor", "first", "formats", "is_small", "limit", "position", "rows", "statement", "values")

    def __init__(
        self, statement: Statement, values: tuple[Any, ...] = (), formats: bytes = b"", is_small: bool = True
    ) -> None:
        self.statement, self.values, self.formats = statement, values, formats
        self.is_small = is_small
        self.position = self.first = self.limit = 0
        self.answer: Answer | None = None
        self.rows: ResultRows | None = None
        self.cursor: OpenCursor | None = None


@dataclass(slots=True, eq=False)
class BoundCursor(OpenCursor):
    """The cursor that Bind opens for a named portal."""

    portal: Portal = field(kw_only=True)

    def result(self, open_query: Callable[[str, Parameters], Answer]) -> ResultRows:
        """Run the statement, unless Execute or FETCH has already run it."""
        portal = self.portal
        if self.shape.columns is None:
            raise OperationalError(
                "cannot fetch from a portal that returns no rows", sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE
            )
        if portal.answer is None:
            portal.answer = open_query(portal.statement.text, portal.values)
        self.shape, first, _, more = portal.answer
        if portal.rows is None:
            portal.rows = self.rows = ResultRows(first or [], more)
        return portal.rows


def waiting_queries(cursors: Mapping[str, OpenCursor], starting: Portal) -> list[BoundCursor]:
    """The named queries that must run before another portal starts, because they must not see changes after Bind."""
    if starting.statement.word in _CHANGES_NO_ROWS:
        return []
    return [
        cursor
        for cursor in cursors.values()
        if isinstance(cursor, BoundCursor) and cursor.portal is not starting and cursor.portal.answer is None
        if (plan := cursor.portal.statement.plan) is not None and not plan.writes
    ]


def fetches_binary(session: CommandSession, text: str) -> bool:
    """Whether a FETCH reads a cursor that was declared BINARY."""
    fetch = parse_control(text)
    return isinstance(fetch, Fetch) and session.block.cursors[fetch.name].is_binary


def portal_of(cursor: OpenCursor) -> Portal:
    """The portal through which Execute reads a cursor, at the cursor's position."""
    if isinstance(cursor, BoundCursor):
        portal = cursor.portal
    else:
        portal = Portal(Statement(cursor.text, 0, "SELECT"))
        portal.answer, portal.rows = (cursor.shape, [], -1, None), cursor.rows
    if portal.rows is not None:
        portal.position = min(cursor.position, len(portal.rows))
    elif portal.answer is not None:
        portal.position = min(cursor.position, len(portal.answer[1] or ()))
    portal.cursor = cursor
    return portal
