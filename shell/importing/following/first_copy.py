"""Begins a move: creates the slot, and imports the source as the slot's snapshot shows it."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import islice

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.shell.importing.collation import collated
from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.following import catalog, slot
from exdbsql.shell.importing.following.move import Move, Say, State, open_move
from exdbsql.shell.importing.following.source import Source, connect_source
from exdbsql.shell.importing.following.suspension import suspend_checks, suspend_triggers_and_identities
from exdbsql.shell.importing.loading.loader import Report, load
from exdbsql.shell.importing.steps import Options, Plan, Table
from exdbsql.shell.importing.tolerance import Tolerance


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
                report, plan = _load(move, snapshot, tables, options, tolerance, say)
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
    for name in catalog.ranges_by_language(source):
        say(f"Warning: the target sorts the range key of {name} by code point, and a partition can refuse a row.")
    for name in slot.names(source, slot.PREFIX):
        if state is None or name != state.slot:
            say(f"Warning: the source also has the slot or publication {name}, which this target does not follow.")


def _load(
    move: Move, snapshot: str, tables: catalog.Tables, options: Options, tolerance: Tolerance, say: Say
) -> tuple[Report, Plan]:
    definitions = slot.dump_definitions(move.source.url, f"--snapshot={snapshot}")
    by_name = {table.name: table for table in tables.values()}
    with slot.dump(move.source.url, f"--snapshot={snapshot}", "--no-blobs") as dumped:
        plan = collated(dumped, options)
        script = [
            _naming_keys(step, by_name.get(step.name)) if isinstance(step, Table) else step for step in plan.script
        ]
        move.write_alone("SESSION")
        suspend = partial(suspend_checks, move, say)
        report = load(move.connection, replace(plan, script=script), tolerance, before_rows=suspend)
    move.store("definition", catalog.definition_digests(definitions))
    suspend()  # The dump adds some checks after the rows.
    suspend_triggers_and_identities(move, report.rows)
    return report, plan


def _naming_keys(rows: Table, table: catalog.SourceTable | None) -> Table:
    """Makes an error name the row's key instead of its line in a dump that the user never sees."""
    if table is None:
        return rows

    def locate(number: int) -> str:
        lines = (line for chunk in rows.read([]) for line in chunk.data.splitlines())
        fields = next(islice(lines, number - 1, None)).decode(errors="replace").split("\t")
        return table.row_name(dict(zip(rows.columns, (None if one == NULL else one for one in fields), strict=False)))

    return replace(rows, locate=locate)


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
            move.end(state, "abandoned", say)
            move.clean_up(state)
