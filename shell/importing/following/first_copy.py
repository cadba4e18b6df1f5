"""Begins a move: creates the slot, and imports the source as the slot's snapshot shows it."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.shell.importing.collation import collated
from exdbsql.shell.importing.following import catalog, slot
from exdbsql.shell.importing.following.move import Move, Say, State, open_move
from exdbsql.shell.importing.following.source import Source, connect_source
from exdbsql.shell.importing.loading.loader import Report, load
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.steps import Name, Options, Plan
from exdbsql.shell.importing.tolerance import Tolerance
from exdbsql.shell.importing.translation.names import qualified, quote


def copy(url: str, place: str, options: Options, tolerance: Tolerance, say: Say) -> tuple[Report, Sequence[str]] | None:
    """Returns the report and the remarks, or None if the target has the copy.

    A copy that fails leaves nothing on either side. One that was killed starts again with a new slot.
    """
    with open_move(url, place) as move:
        state = _earlier_attempt(move, say)
        _warn(move.source, state, say)
        if state is not None and state.phase == "following":
            return None
        tables = catalog.check_source(move.source)
        try:
            with connect_source(url, is_replication=True) as replication:  # This checks the privilege.
                state = state or move.begin()
                say(f"Creating the slot and the publication {state.slot}. This waits for open transactions.")
                position, snapshot = slot.create(replication, state.slot, tables)
                say("Copying. To give up the move, run this command with --abandon in place of --follow.")
                report, plan = _load(move, snapshot, options, tolerance)
            move.store("table", catalog.table_digests(tables))
            move.update(state, state._replace(phase="following", position=position))
        except BaseException:
            if state is not None:
                move.connection.close()
                _give_up(url, place, state, say)
            raise
        move.target.query("COMMIT")
    return report, plan.remarks


def _earlier_attempt(move: Move, say: Say) -> State | None:
    """Returns the state to go on from, after cleaning up behind a killed command."""
    state = move.state(lock=True)
    if state is None or state.phase == "following":
        move.target.query("ROLLBACK")
        return state
    if state.phase == "cut over":
        raise OperationalError(
            "an earlier cut-over was interrupted",
            sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Run --cut-over again, which compares the two sides.",
        )
    if state.phase == "abandoned":
        move.target.query("ROLLBACK")
        move.clean_up(state)
        return None
    say("An earlier copy did not finish, so it starts again.")
    attempt = int(state.slot.removeprefix(state.prefix)) + 1
    new = move.update(state, state._replace(slot=f"{state.prefix}{attempt:04}"))
    move.target.query("COMMIT")
    slot.remove(move.source, state.slot)
    return new


def _warn(source: Source, state: State | None, say: Say) -> None:
    if source.value("SELECT current_setting('max_slot_wal_keep_size', true) = '-1'"):
        say("Warning: max_slot_wal_keep_size is unlimited, so a slot that nobody follows can fill the source's disk.")
    for name in slot.names(source, slot.PREFIX):
        if state is None or name != state.slot:
            say(f"Warning: the source also has the slot or publication {name}, which this target does not follow.")


def _load(move: Move, snapshot: str, options: Options, tolerance: Tolerance) -> tuple[Report, Plan]:
    definitions = slot.dump_definitions(move.source.url, f"--snapshot={snapshot}")
    with slot.dump(move.source.url, f"--snapshot={snapshot}", "--no-blobs") as dumped:
        plan = collated(dumped, options)
        move.write_alone("SESSION")
        report = load(move.connection, plan, tolerance)
    move.store("definition", catalog.definition_digests(definitions))
    move.store("undo", dict(_suspend(move.target, report.rows)))
    return report, plan


def _suspend(target: Target, tables: Iterable[Name]) -> Iterator[tuple[str, str]]:
    """Turns off what would keep a replica from storing the source's rows. Yields each undo, and the statement."""
    rows = target.query(
        "SELECT tgrelid, tgname, CASE tgenabled WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END FROM pg_trigger "
        "WHERE tgenabled IN ('A', 'R') AND NOT tgisinternal "
        "UNION ALL SELECT attrelid, attname, NULL FROM pg_attribute WHERE attidentity = 'a'"
    )
    names = {target.oid(table): qualified(table) for table in tables} if rows else {}
    for oid, name, firing in rows:
        if oid in names:
            alter, name = f"ALTER TABLE ONLY {names[oid]}", quote(name)
            if firing:
                sql, undo = f"{alter} DISABLE TRIGGER {name}", f"{alter} ENABLE {firing} TRIGGER {name}"
            else:
                sql, undo = (f"{alter} ALTER {name} SET GENERATED {when}" for when in ("BY DEFAULT", "ALWAYS"))
            target.query(sql)
            yield undo, sql


def _give_up(url: str, place: str, state: State, say: Say) -> None:
    """Uses new connections, because the failure can have broken the others."""
    try:
        with connect_source(url) as source:
            slot.remove(source, state.slot)
    except Error:
        say(f"Warning: the source may still have the slot {state.slot}. Run the command again, or with --abandon.")
        return
    with suppress(Error), open_move(url, place) as move:
        if move.state(lock=True) == state:
            move.end(state, "abandoned")
            move.clean_up(state)
