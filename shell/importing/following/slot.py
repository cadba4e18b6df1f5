"""The replication slot and the publication of a move. They share a name, and the source gets nothing else."""

import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Final, NamedTuple

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.shell.importing.following.catalog import Tables
from exdbsql.shell.importing.following.pgoutput import Message, decode
from exdbsql.shell.importing.following.source import Source
from exdbsql.shell.importing.postgresql.source import open_server
from exdbsql.shell.importing.steps import Definition, Options, Plan, Step
from exdbsql.shell.importing.translation.names import quote

PREFIX: Final = "exdbsql_follow_"
BEGIN_AGAIN: Final = "End the move with --abandon, and begin again."
_OWN_STATEMENT: Final = re.compile(f"(?:CREATE|ALTER) PUBLICATION {PREFIX}")
_SLOTS: Final = "pg_replication_slots WHERE database = current_database()"
_POLL_S: Final = 0.05


class SlotStatus(NamedTuple):
    """Positions are byte offsets in the source's WAL."""

    confirmed: int  # The slot sends no transaction that committed before this.
    flushed: int  # the end of the WAL that the slot can read
    held_bytes: int
    inserted: int  # the end of the WAL, including what is not yet flushed
    snapshot: str  # It changes whenever a transaction that has written ends.
    has_writer: bool  # whether an open transaction has written in this database
    spilled_bytes: int  # what all reads have written to the source's disk; PostgreSQL 13 does not count it


def create(replication: Source, name: str, tables: Tables) -> tuple[int, str]:
    """Returns the slot's position and the name of its snapshot, which lasts until the connection ends."""
    listed = ", ".join(f"ONLY {table}" for table in tables.values())
    # From PostgreSQL 18 on, REPLICA IDENTITY FULL makes UPDATE fail unless the generated columns are published.
    options = " WITH (publish_generated_columns = stored)" * (replication.major_version >= 18)
    replication.execute(f"CREATE PUBLICATION {name}{listed and ' FOR TABLE '}{listed}{options}")
    replication.execute("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
    replication.execute(f"CREATE_REPLICATION_SLOT {name} LOGICAL pgoutput USE_SNAPSHOT")
    position = _line(replication, f"SELECT confirmed_flush_lsn - '0/0' FROM {_SLOTS} AND slot_name = '{name}'")
    return int(position), _line(replication, "SELECT pg_export_snapshot()")


def _line(replication: Source, query: str) -> str:
    lines: list[bytes] = []
    replication.stream(query, lines.append)
    return lines[0].decode()


def names(source: Source, prefix: str) -> list[str]:
    """Returns the names of the database's slots and publications that start with `prefix`."""
    both = f"SELECT slot_name::text FROM {_SLOTS} UNION SELECT pubname FROM pg_publication"
    return [row[0] for row in source.query(f"SELECT * FROM ({both}) n (name) WHERE starts_with(name, $1)", prefix)]


def remove(source: Source, prefix: str) -> list[str]:
    """Drops the slots and publications whose names start with `prefix`, and returns these names."""
    found = names(source, prefix)
    for name in found:
        while not _drop_slot(source, name):
            time.sleep(_POLL_S)
        source.execute(f"DROP PUBLICATION IF EXISTS {quote(name)}")
    return found


def _drop_slot(source: Source, name: str) -> bool:
    """The session of a killed import can still use the slot, as while its creation waits for a transaction."""
    try:
        source.query(f"SELECT pg_drop_replication_slot(slot_name) FROM {_SLOTS} AND slot_name = $1", name)
    except Error as error:
        if error.sqlstate not in (states.OBJECT_IN_USE, states.UNDEFINED_OBJECT):
            raise
        source.query(f"SELECT pg_terminate_backend(active_pid) FROM {_SLOTS} AND slot_name = $1", name)
        return False
    return True


def status(source: Source, name: str) -> SlotStatus:
    """Raises 55000 if the slot can no longer be read."""
    spilled = "SELECT spill_bytes FROM pg_stat_replication_slots WHERE slot_name = $1::text"
    rows = source.query(
        "SELECT confirmed_flush_lsn, pg_current_wal_flush_lsn(), (pg_current_wal_lsn() - restart_lsn)::bigint, "
        "pg_current_wal_insert_lsn(), pg_current_snapshot()::text, "
        "EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND backend_xid IS NOT NULL), "
        f"coalesce(({spilled if source.major_version >= 14 else 'NULL'}), 0) "
        f"FROM {_SLOTS} AND slot_name = $1 AND wal_status <> 'lost'",
        name,
    )
    if not rows:
        raise OperationalError(
            f"the source no longer has the slot {name}, or the WAL that it needs",
            sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
            detail="A failover loses a slot, and so does a lag beyond max_slot_wal_keep_size.",
            hint=BEGIN_AGAIN,
        )
    return SlotStatus(*rows[0])


def final_position(source: Source) -> int:
    """Returns a position after every commit so far, including asynchronous ones, once the slot can read up to it."""
    position: int = source.value("SELECT pg_current_wal_insert_lsn()")
    while source.value("SELECT pg_current_wal_flush_lsn()") < position:
        source.query("SELECT pg_current_xact_id()::text")  # Its commit makes the source flush what precedes it.
        time.sleep(_POLL_S)
    return position


def peek(source: Source, name: str, end: int, limit: int | None, consume: Callable[[Message, int], object]) -> None:
    """Passes on each message and its size, for whole transactions up to `end`. The one that reaches `limit` is last."""
    # These encodings store bytes that are no characters. Converting one would fail every read, so the client decodes.
    own = source.encoding if source.encoding.startswith(("SQL_ASCII", "WIN125")) else "UTF8"
    encoding = own.replace("WIN", "cp").replace("SQL_ASCII", "UTF8")
    named = f"CASE WHEN set_config('client_encoding', '{own}', true) <> '' THEN '{name}' END::name"
    arguments = f"{named}, '{lsn(end)}', {limit or 'NULL'}, 'proto_version', '1', 'publication_names', '{name}'"
    query = f"SELECT encode(data, 'hex') FROM pg_logical_slot_peek_binary_changes({arguments})"
    source.stream(query, lambda line: consume(decode(bytes.fromhex(line.decode()), encoding), len(line) // 2))


def advance(source: Source, name: str, position: int) -> None:
    """Lets the source discard the transactions that committed before `position`."""
    source.query(
        f"SELECT pg_replication_slot_advance(slot_name, $2) FROM {_SLOTS} AND slot_name = $1 "
        "AND confirmed_flush_lsn < $2 AND wal_status <> 'lost'",
        name,
        position,
    )


def lsn(position: int) -> str:
    """Returns a position as PostgreSQL prints it."""
    return f"{position >> 32:X}/{position & 0xFFFFFFFF:X}"


@contextmanager
def dump(url: str, *flags: str) -> Iterator[Plan]:
    """Runs pg_dump, and leaves out the publications of moves."""
    with open_server(url, Options(), flags) as plan:
        yield replace(plan, script=[step for step in plan.script if not _is_own(step)])


def dump_definitions(url: str, *flags: str) -> Sequence[Definition]:
    """Returns the statements that create the source's objects."""
    with dump(url, "--schema-only", *flags) as plan:
        return [step for step in plan.script if isinstance(step, Definition)]


def _is_own(step: Step) -> bool:
    return isinstance(step, Definition) and _OWN_STATEMENT.match(step.sql) is not None
