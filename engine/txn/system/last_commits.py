"""Tells an attached process whether a standalone database has committed a request whose answer it has lost.

Each commit of such a session also writes the number of its request to the session's row, so recovery keeps both or
neither. A missing row means that the session has committed nothing, but only within the *epoch* in which it began. An
epoch is a random number. A sweep of the rows begins a new one, and so does a restore, because backups omit the table.
A cluster has :mod:`exdbsql.replication.commit_ids` instead.
"""

import re
import secrets
from contextlib import suppress
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.objects.system_tables import LAST_COMMITS

MOST_ROWS: Final = 10_000
"""Beyond this number, the next session removes the rows of those that have ended."""
_EPOCH: Final = b""
"""The key of the row that has the epoch."""
_ID: Final = re.compile(r"s-([0-9]{1,18})-((?:[0-9a-f]{2})+)-([0-9]{1,18})")


class LastCommits:
    """Thread-safe."""

    def __init__(self, database: EngineState) -> None:
        self._database, self._store = database, database.tables_by_id[LAST_COMMITS.id]
        self._live: set[bytes] = set()

    def _number(self, session: bytes) -> int | None:
        return None if (row := self._store.newest(session)) is None else int(row[1])

    def begin(self, session: bytes) -> str:
        """Register a session. Return the text that, with the number of a request, forms the ID of its commit."""
        with self._database.commit_lock:
            if self._number(_EPOCH) is None or self._store.count() > max(MOST_ROWS, 2 * len(self._live)):
                self._begin_epoch()
            self._live.add(session)
            return f"s-{self._number(_EPOCH) or 0}-{session.hex()}-"

    def _begin_epoch(self) -> None:
        """A database that cannot write still serves readers. Without an epoch, a missing row means "unknown"."""
        database = self._database
        if not database.disk.shortage:
            rows: dict[Key, Row | None] = dict.fromkeys(self._store.rows_at().keys() - self._live)
            rows[_EPOCH] = _EPOCH, 1 + secrets.randbits(56)
            with suppress(OperationalError):
                database.publish([(self._store, rows)], database.head[1])

    def end(self, session: bytes) -> None:
        """Note that a session can no longer commit."""
        self._live.discard(session)

    def write(self, transaction: Transaction, session: bytes, request: int) -> None:
        """Add the row to a transaction that is about to commit."""
        transaction.write(self._store, {session: (session, request)})

    def status(self, commit_id: str) -> str | None:
        """Return "committed", "void" or "unknown", or None for another kind of ID. The commit may await its flush."""
        if (parts := _ID.fullmatch(commit_id)) is None:
            return None
        epoch, session, request = int(parts[1]), bytes.fromhex(parts[2]), int(parts[3])
        with self._database.commit_lock:
            last = self._number(session)
            if last == request:
                return "committed"
            is_absent = epoch == self._number(_EPOCH) if last is None else last < request
            return "void" if is_absent and session not in self._live else "unknown"
