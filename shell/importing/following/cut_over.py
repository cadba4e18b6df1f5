"""Ends a move whose source is no longer written. A refused cut-over can run again."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import batched
from typing import Any, Final

from exdbsql.shell.importing.following import catalog, slot
from exdbsql.shell.importing.following.aside import HINT
from exdbsql.shell.importing.following.catalog import OWN_RELATIONS
from exdbsql.shell.importing.following.comparison import compare
from exdbsql.shell.importing.following.follower import Follower, MoveEnded, keep_trying
from exdbsql.shell.importing.following.move import Move, Say, State, no_move
from exdbsql.shell.importing.following.pgoutput import Begin, Change, Message, Truncate
from exdbsql.shell.importing.following.source import Source
from exdbsql.shell.importing.loading.loader import load
from exdbsql.shell.importing.objects import created_object
from exdbsql.shell.importing.steps import Definition, Name, Omission
from exdbsql.shell.importing.tolerance import Tolerance
from exdbsql.shell.importing.translation.names import literal, qualified

_QUIET_S: Final = 1.0
_BATCH_SEQUENCES: Final = 100  # for each round trip
_WRITERS: Final = """
    SELECT 'process ' || pid || ' of ' || usename || ' has written in an open transaction' FROM pg_stat_activity
    WHERE datname = current_database() AND backend_xid IS NOT NULL AND usename IS NOT NULL
    UNION ALL SELECT 'transaction ' || quote_literal(gid) || ' is prepared' FROM pg_prepared_xacts
    WHERE database = current_database()"""


def cut_over(url: str, place: str, tolerance: Tolerance, say: Say) -> list[Omission]:
    """Applies the last changes, copies what the slot does not carry, compares the tables, and ends the move."""
    omissions: list[Omission] = []
    ended: State | None = None

    def work(move: Move) -> None:
        nonlocal ended
        if ended is None:
            state = move.state()
            if state is not None and state.phase == "cut over":
                _confirm(move, say)
            else:
                state, omissions[:] = _finish(move, Follower(move, say), tolerance, say)
                move.end(state, "cut over", say)
            ended = state
        move.clean_up(ended)

    try:
        keep_trying(url, place, work, say)
    except MoveEnded:
        raise no_move("--follow begins a move. --cut-over needs its finished copy, and runs only once.") from None
    say("The cut-over is complete. The slot and the publication are removed. Point the application at the target.")
    return omissions


def _confirm(move: Move, say: Say) -> None:
    """Checks a cut-over that committed but never reported success. The application may have gone on with the source."""
    _refuse_writers([row[0] for row in move.source.query(_WRITERS)])
    rows, differences = compare(move, list(catalog.read_tables(move.source).values()))
    if catalog.digest(repr(_unpublished(move.source))) not in move.stored("unpublished"):
        differences.append("a sequence or a large object of the source has changed")
    if differences:
        hint = "The target can no longer follow. Run --abandon. If the source has the newer data, begin again."
        raise catalog.refusal("an earlier cut-over was interrupted, and the two sides now differ", differences, hint)
    say(f"An earlier cut-over was interrupted. Compared {rows:,} rows again. The contents match the source.")


def _finish(move: Move, follower: Follower, tolerance: Tolerance, say: Say) -> tuple[State, list[Omission]]:
    """Leaves a transaction open that has locked the returned state, and has made the target equal to the source."""
    source = move.source
    _refuse_writers([row[0] for row in source.query(_WRITERS)])
    unpublished, end = _unpublished(source), slot.final_position(source)
    while not follower.read() or follower.state.position < end:
        pass
    follower.read()  # This advances the slot, so that `_check_quiet` decodes little.
    state = follower.lock()
    definitions = follower.check_definitions()
    if reasons := follower.aside.reasons():
        hint = f"The move goes on. {HINT} Then run --cut-over again."
        raise catalog.refusal(follower.aside.summary(), reasons, hint)
    time.sleep(_QUIET_S)
    _check_quiet(source, state, unpublished)
    rows, differences = compare(move, list(follower.tables.values()))
    if differences:
        _check_quiet(source, state, unpublished)  # A writer is the better explanation.
        hint = "The move goes on. Correct these rows in the target, or end the move with --abandon."
        raise catalog.refusal("the contents of the target differ from the source's", differences, hint)
    say(f"Compared {rows:,} rows. The contents match the source.")
    with slot.dump(source.url, "--data-only", "--blobs", "--exclude-table-data=*.*") as plan:
        script = [*plan.script, *_positions(unpublished[0]), *_refreshes(source, definitions)]
        report = load(move.connection, replace(plan, script=script, omissions=[]), tolerance, if_exists="replace")
    say(f"Copied the sequences ({len(unpublished[0]):,}) and the large objects ({len(plan.large_objects):,}).")
    follower.check_definitions()
    _check_quiet(source, state, unpublished)
    move.store("unpublished", {catalog.digest(repr(unpublished)): ""})
    return state, report.omissions


def _unpublished(source: Source) -> tuple[dict[str, tuple[int, bool]], object]:
    """Returns the positions of the sequences, and a value that changes with the large objects."""
    rows = source.query(f"SELECT nspname, relname FROM {OWN_RELATIONS} WHERE relkind = 'S' ORDER BY c.oid")
    names = [qualified(Name(*row)) for row in rows]
    reads = [f"SELECT {at}, last_value, is_called FROM {name}" for at, name in enumerate(names)]
    positions = {
        names[at]: (value, is_called)
        for batch in batched(reads, _BATCH_SEQUENCES, strict=False)
        for at, value, is_called in source.query(f"{' UNION ALL '.join(batch)} ORDER BY 1")
    }
    versions = "SELECT xmin FROM pg_largeobject_metadata"
    if source.value("SELECT has_table_privilege('pg_largeobject', 'SELECT')"):
        versions += " UNION ALL SELECT xmin FROM pg_largeobject"
    return positions, source.value(f"SELECT (count(*), sum(xmin::text::bigint))::text FROM ({versions}) v")


def _check_quiet(source: Source, state: State, unpublished: tuple[Any, ...]) -> None:
    """Raises 55000 if the source has a write that the target lacks. The caller has locked `state`."""
    reasons = dict.fromkeys(row[0] for row in source.query(_WRITERS))
    is_new = False

    def take(message: Message, _size: int) -> None:
        nonlocal is_new
        if isinstance(message, Begin):
            is_new = message.position >= state.position
        elif is_new and isinstance(message, Change | Truncate):
            reasons["rows have changed during the cut-over"] = None

    slot.peek(source, state.slot, slot.final_position(source), None, take)
    if _unpublished(source) != unpublished:
        reasons["a sequence or a large object has changed during the cut-over"] = None
    _refuse_writers(list(reasons))


def _refuse_writers(reasons: Sequence[str]) -> None:
    if reasons:
        hint = "The move goes on. Stop every program that writes to the source, and run --cut-over again."
        raise catalog.refusal("the source is still being written", reasons, hint)


def _positions(sequences: dict[str, tuple[int, bool]]) -> Iterator[Definition]:
    calls = [f"setval({literal(name)}, {value}, {is_called})" for name, (value, is_called) in sequences.items()]
    for batch in batched(calls, _BATCH_SEQUENCES, strict=False):
        yield Definition("sequences", f"SELECT {', '.join(batch)}", required=True)


def _refreshes(source: Source, definitions: Sequence[Definition]) -> Iterator[Definition]:
    """The dump has each materialized view after those that it reads."""
    rows = source.query(f"SELECT nspname, relname FROM {OWN_RELATIONS} WHERE relkind = 'm' AND relispopulated")
    filled = {Name(*row) for row in rows}
    for view in filter(None, map(created_object, definitions)):
        if view.kind == "materialized view":
            data = "" if view.name in filled else " WITH NO DATA"
            yield Definition(f"refresh of {view}", f"REFRESH MATERIALIZED VIEW {qualified(view.name)}{data}")
