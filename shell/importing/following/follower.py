"""Applies the slot's transactions in batches, and reports the lag."""

import time
from collections.abc import Callable, Sequence
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, Error, IntegrityError, OperationalError
from exdbsql.shell.importing.following import catalog, slot
from exdbsql.shell.importing.following.aside import HINT, Aside
from exdbsql.shell.importing.following.changes import Changes
from exdbsql.shell.importing.following.move import Move, Say, State, open_move
from exdbsql.shell.importing.following.pacing import Pacing
from exdbsql.shell.importing.following.pgoutput import Begin, Change, Commit, Message, Relation, Truncate
from exdbsql.shell.importing.steps import Definition

# Each read makes the source decode its WAL from the oldest transaction that the slot holds, so a read has many batches.
_READ_MESSAGES: Final = 200_000
_BATCH_MESSAGES: Final = 5_000
_BATCH_BYTES: Final = 4 << 20
_IDLE_S: Final = 0.2
_RETRY_S: Final = 1.0
_REPORT_S: Final = 5.0
# These errors can pass: a lost connection or an unknown outcome, a conflict, a lack of memory, too many connections, a
# server that stops or starts, and a slot that another process reads.
_PASSING_STATES: Final = ("08", "40", states.OUT_OF_MEMORY, "53300", "57P", states.OBJECT_IN_USE)


class MoveEnded(Exception):
    """Another process has ended the move."""


class Follower:
    """Follows on one pair of connections. After an error, it must not be used again.

    Without `pacing`, each call of `read` reads the slot.
    """

    def __init__(self, move: Move, say: Say, pacing: Pacing | None = None) -> None:
        self._move, self._say, self._pacing = move, say, pacing
        self.state = self.lock()
        self._digests, self._definitions = move.stored("table"), move.stored("definition")
        move.target.query("ROLLBACK")
        self.tables = self._check_tables()
        self.aside = Aside(move)
        self._changes = Changes(move.target, self.tables, self.aside)
        self._reasons: list[str] = []  # those of the rows that are set aside, as last printed
        self._has_retried = False
        self._committed = 0  # the last position that this process has committed
        self._reached = self.state  # the state after the transactions of the open batch
        self._messages = self._batch_messages = self._batch_bytes = 0
        self._skips = self._has_changes = False
        self._end = self._held_bytes = 0  # the position that the target should reach, and the WAL of the slot
        self._check_at = self._report_at = 0.0
        self._current_at_s = time.time()  # The target has the source's transactions up to this time.

    def lock(self) -> State:
        """Begins a transaction that excludes other processes, and returns the state."""
        state = self._move.state(lock=True)
        if state is None or state.phase != "following":
            raise MoveEnded
        return state

    def _check_tables(self) -> catalog.Tables:
        """Returns the source's tables. Raises 55000 if they are not those of the copy."""
        tables = catalog.read_tables(self._move.source)
        catalog.refuse_changes(self._digests, catalog.table_digests(tables))
        return tables

    def check_definitions(self) -> Sequence[Definition]:
        """Returns all definitions of the source, from pg_dump. Raises 55000 if they are not those of the copy."""
        self._check_tables()
        definitions = slot.dump_definitions(self._move.source.url)
        catalog.refuse_changes(self._definitions, catalog.definition_digests(definitions))
        return definitions

    def read(self) -> bool:
        """Applies some of the source's transactions. Returns False if the next read is due at once."""
        try:
            return self._read()
        except DataError, IntegrityError:
            self.check_definitions()  # A deferred key that the source has dropped is the better explanation.
            raise

    def _read(self) -> bool:
        source, name = self._move.source, self.state.slot
        self._begin()
        slot.advance(source, name, self._committed)
        started_s, status = time.time(), slot.status(source, name)
        if not status.confirmed <= self.state.position <= status.flushed:
            raise OperationalError(
                f"the target is at {slot.lsn(self.state.position)}, but the slot has the changes from "
                f"{slot.lsn(status.confirmed)} to {slot.lsn(status.flushed)}",
                sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                detail="One side has returned to an earlier state, or something else has read the slot.",
                hint=slot.BEGIN_AGAIN,
            )
        self._end, self._held_bytes, self._messages = status.flushed, status.held_bytes, 0
        if self._pacing:
            self._pacing.observe(status, time.monotonic())
            self._end = min(self._end, self._pacing.wanted)
        if self.state.position < self._end and not (self._pacing and time.monotonic() < self._pacing.resume_at):
            slot.peek(source, name, status.flushed, _READ_MESSAGES, self._take)
            if self._messages < _READ_MESSAGES:
                self._reached = self._reached._replace(position=max(self._reached.position, status.flushed))
                if self._pacing:
                    self._pacing.note_read()
        if self._reached.position >= self._end:
            self._current_at_s = started_s
            if not self._has_retried:
                self._changes.flush()
                self._changes.retry()
                self._has_retried = True
        self._commit()
        self._report()
        if time.monotonic() >= self._check_at:
            self._check_tables()
            self._check_at = time.monotonic() + _REPORT_S
        return self._messages < _READ_MESSAGES

    def _begin(self) -> None:
        self._reached = self.state = self.lock()
        self._move.write_alone("LOCAL")
        self._move.target.query("SET CONSTRAINTS ALL DEFERRED")
        self._batch_messages = self._batch_bytes = 0

    def _commit(self) -> None:
        self._changes.flush()
        if self._reached.position != self._committed:
            self.state = self._move.update(self.state, self._reached)
        self._move.target.query("COMMIT")
        self._committed = self.state.position

    def _take(self, message: Message, size: int) -> None:
        self._messages += 1
        match message:
            case Begin(position, time_s):
                self._current_at_s = time_s
                self._skips, self._has_changes = position < self._reached.position, False
            case Relation():
                self._changes.describe(message)
            case _ if self._skips:
                pass
            case Change():
                self._changes.add(message, size)
                self._count(size)
            case Truncate():
                self._changes.truncate(message)
                self._count(size)
            case Commit(position):
                self._end_transaction(position)

    def _count(self, size: int) -> None:
        self._has_changes = True  # Before version 15, PostgreSQL also sends empty transactions.
        self._batch_messages += 1
        self._batch_bytes += size
        self._report()

    def _end_transaction(self, position: int) -> None:
        transactions = self._reached.transactions + self._has_changes
        self._reached = self._reached._replace(position=position, transactions=transactions)
        if self._batch_messages >= _BATCH_MESSAGES or self._batch_bytes >= _BATCH_BYTES:
            self._commit()
            self._begin()

    def report_aside(self) -> None:
        """Prints the rows that are set aside, if they are others than before."""
        if not self.aside.has_changed:
            return
        earlier, self._reasons, self.aside.has_changed = self._reasons, self.aside.reasons(), False
        if set(self._reasons) - set(earlier):
            self.check_definitions()  # A new label of an enum or a dropped constraint is the better explanation.
            self._say(f"Warning: {self.aside.summary()}:")
            for reason in self._reasons:
                self._say(f"  {reason}")
            self._say(f"The move goes on, but the cut-over needs all rows. {HINT}")
        elif earlier and not self._reasons:
            self._say("No row is set aside any more.")

    def _report(self) -> None:
        """Prints the lag, if that is due. The connection can be busy, so the sizes are those from before the read."""
        if time.monotonic() < self._report_at:
            return
        self._report_at = time.monotonic() + _REPORT_S
        behind, lag_s = max(0, self._end - self.state.position), max(0.0, time.time() - self._current_at_s)
        aside = f" Rows set aside: {count:,}." if (count := self.aside.count()) else ""
        self._say(
            f"Lag {lag_s:,.1f} s, {behind / 1e6:,.1f} MB. Position {slot.lsn(self.state.position)}, transactions "
            f"applied: {self.state.transactions:,}. The slot holds {self._held_bytes / 1e6:,.1f} MB of WAL.{aside}"
        )


def follow(url: str, place: str, say: Say) -> None:
    """Follows until another process ends the move."""

    def work(move: Move) -> None:
        follower = Follower(move, say, Pacing())
        while True:
            is_idle = follower.read()
            follower.report_aside()
            if is_idle:
                time.sleep(_IDLE_S)

    say("Following. To finish, stop the source's writers, and run this command with --cut-over in place of --follow.")
    try:
        keep_trying(url, place, work, say)
    except MoveEnded:
        say("Another command has ended the move.")


def keep_trying(url: str, place: str, work: Callable[[Move], None], say: Say) -> None:
    """Runs `work`, and again on new connections after each error that can pass. The first connections must succeed."""
    last = None
    while True:
        try:
            with open_move(url, place) as move:
                last = ""
                return work(move)
        except Error as error:
            if last is None or not (error.retryable or error.sqlstate.startswith(_PASSING_STATES)):
                raise
            if error.message != last:
                say(f"Trying again every second: {error.message}")
            last = error.message
            time.sleep(_RETRY_S)
