"""The record of a move in its target, and the connections to both sides."""

import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Final, Literal, NamedTuple

import exdbsql
from exdbsql.client.remote_session import RemoteSession
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.shell.importing.following import slot
from exdbsql.shell.importing.following.catalog import identify
from exdbsql.shell.importing.following.source import TEXT_SETTINGS, Source, connect_source
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.translation.names import literal

SCHEMA: Final = "exdbsql_follow"
ITEMS: Final = f"{SCHEMA}.item"
PIECES: Final = f"{SCHEMA}.piece"
_SETTINGS: Final = TEXT_SETTINGS | {"row_locks": "wait", "read_consistency": "linearizable", "synchronous_commit": "on"}
_DROPPED: Final = (
    *(states.INVALID_SCHEMA_NAME, states.UNDEFINED_TABLE, states.UNDEFINED_COLUMN),
    *(states.UNDEFINED_OBJECT, states.UNDEFINED_FUNCTION),
)

Say = Callable[[str], None]
"""Prints a line for the user."""
Kind = Literal["table", "definition", "undo", "validation", "row", "unpublished"]


class State(NamedTuple):
    """The only row of the table ``move``."""

    source: str
    slot: str  # The part up to its last underscore names the move, and the rest an attempt to copy.
    phase: Literal["copying", "following", "cut over", "abandoned"]
    position: int  # The target has exactly the source's transactions that committed before this.
    transactions: int  # the number of those that followed the copy

    @property
    def prefix(self) -> str:
        """The start of the names of all slots that this move has created."""
        return self.slot[: self.slot.rindex("_") + 1]


class Move:
    """Both sides of a move."""

    def __init__(self, source: Source, connection: exdbsql.Connection) -> None:
        self.source, self.connection, self.target = source, connection, Target(connection)
        self._identity = identify(source)
        for name, value in _SETTINGS.items():
            self.target.query(f"SET {name} = {literal(value)}")
        try:  # The effects of triggers and cascades arrive from the source.
            self.target.query("SET session_replication_role = replica")
        except Error as error:
            error.hint = "A move needs a superuser in the target, to keep triggers and cascades from running twice."
            raise

    def state(self, *, lock: bool = False) -> State | None:
        """Returns None if the target has no move. With `lock`, a transaction begins, and excludes other processes."""
        if lock:
            self.target.query("BEGIN")
        try:
            state = State(*self.target.query(f"SELECT * FROM {SCHEMA}.move{' FOR UPDATE' * lock}")[0])
        except Error as error:
            if error.sqlstate in (states.UNDEFINED_TABLE, states.INVALID_SCHEMA_NAME):
                return None
            raise
        if state.source != self._identity:
            raise OperationalError(
                "the target is in a move from another database",
                sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                hint=f"Give that SOURCE. If it is gone for good, run DROP SCHEMA {SCHEMA} CASCADE in the target.",
            )
        return state

    def write_alone(self, scope: Literal["LOCAL", "SESSION"]) -> None:
        """Turns off locks and barriers, which cost each statement up to two round trips to the leader.

        The node has caught up in `state`, and `update` detects another process that has written since.
        """
        self.target.query(f"SET {scope} read_consistency = local")
        self.target.query(f"SET {scope} row_locks = optimistic")

    def begin(self) -> State:
        """Records a new move."""
        state = State(self._identity, f"{slot.PREFIX}{secrets.token_hex(4)}_0001", "copying", 0, 0)
        self.target.query("BEGIN")
        self.target.query(f"CREATE SCHEMA {SCHEMA}")
        columns = "source text PRIMARY KEY, slot text, phase text, position bigint, transactions bigint"
        self.target.query(f"CREATE TABLE {SCHEMA}.move ({columns})")
        self.target.query(f"CREATE TABLE {ITEMS} (kind text, key text, value text)")
        self.target.query(f"CREATE INDEX ON {ITEMS} (key) WHERE kind = 'row'")
        self.target.query(f"CREATE TABLE {PIECES} (key text PRIMARY KEY, value text)")
        self.target.change(f"INSERT INTO {SCHEMA}.move VALUES ($1, $2, $3, $4, $5)", [state])
        self.target.query("COMMIT")
        return state

    def update(self, old: State, new: State) -> State:
        """Replaces the state, and returns `new`. Raises 55000 if another process has done so first."""
        sql = (
            f"UPDATE {SCHEMA}.move SET slot = $1, phase = $2, position = $3, transactions = $4 "
            "WHERE slot = $5 AND phase = $6 AND position = $7 AND transactions = $8"
        )
        if not self.target.change(sql, [new[1:] + old[1:]]):
            raise OperationalError(
                "another process has taken over this move", sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE
            )
        return new

    def store(self, kind: Kind, items: Mapping[str, str]) -> None:
        """Keeps facts about the copy until the move ends."""
        if items:
            self.target.change(f"INSERT INTO {ITEMS} VALUES ($1, $2, $3)", [(kind, *one) for one in items.items()])

    def stored(self, kind: Kind) -> dict[str, str]:
        """Returns what `store` has kept."""
        return {row[0]: row[1] for row in self.target.query(f"SELECT key, value FROM {ITEMS} WHERE kind = '{kind}'")}

    def end(self, state: State, phase: Literal["cut over", "abandoned"], say: Say) -> None:
        """Commits the transaction that has locked `state`, with the target's definitions restored."""
        if state.phase == "following":
            for undo in sorted(self.stored("undo")):  # A COMMENT follows the ALTER that adds its constraint.
                if (refusal := self.target.attempt(undo)) and refusal.sqlstate not in _DROPPED:
                    raise refusal
            self.target.query("SET LOCAL search_path TO DEFAULT")  # The function of a check can depend on it.
            for sql, subject in self.stored("validation").items():
                if refusal := self.target.attempt(sql):
                    say(f"Warning: {subject} stays NOT VALID, so it checks only new rows: {refusal.message}")
        self.update(state, state._replace(phase=phase))
        self.target.query("COMMIT")

    def clean_up(self, state: State) -> None:
        """Removes what an ended move has left on both sides. It can run again."""
        slot.remove(self.source, state.prefix)
        self.target.query(f"DROP SCHEMA IF EXISTS {SCHEMA} CASCADE")


@contextmanager
def open_move(url: str, place: str) -> Iterator[Move]:
    """Connects to both sides. Closing rolls back an open transaction."""
    with connect_source(url) as source:
        connection = exdbsql.connect(place)
        try:
            connection.autocommit = True
            session = connection.session
            if isinstance(session, RemoteSession) and Target(connection).value("SELECT pg_is_in_recovery()"):
                session.resume()  # The node has no quorum, so try the other hosts of TARGET.
            yield Move(source, connection)
        finally:
            with suppress(Error):  # It can be closed or broken.
                connection.close()


def abandon(url: str, place: str | None, say: Say) -> None:
    """Ends a move without a cut-over. Without a target, it removes what any move has left in the source's database."""
    if place is None:
        with connect_source(url) as source:
            names = slot.remove(source, slot.PREFIX)
        say(f"Removed the slot and the publication {', '.join(names)}." if names else "The source has no move.")
        return
    with open_move(url, place) as move:
        if (state := move.state(lock=True)) is None:
            raise no_move("Without TARGET, --abandon removes the slots of all moves from the source's database.")
        move.end(state, "abandoned", say)
        move.clean_up(state)
    say("Abandoned the move. The slot and the publication are removed, and the target keeps the tables that it has.")


def no_move(hint: str) -> OperationalError:
    """Returns the error for a command that needs a move."""
    message = "the target follows no source"
    return OperationalError(message, sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE, hint=hint)
