"""Runs a plan in one transaction, so that an error, an interrupt or a crash leaves the target as it was."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Final, Literal, NamedTuple

from exdbsql import Connection
from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.loading import data_only, existing
from exdbsql.shell.importing.loading.data_only import match_name, match_table
from exdbsql.shell.importing.loading.ownership import Ownership
from exdbsql.shell.importing.loading.refusals import Refusals
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.losses import OF_DEFINITIONS, Finding
from exdbsql.shell.importing.objects import created_object, refreshed_view
from exdbsql.shell.importing.steps import Definition, Name, Omission, Plan, Step, Table, Writes
from exdbsql.shell.importing.tolerance import Tolerance
from exdbsql.shell.importing.translation.names import literal, qualified, quote
from exdbsql.shell.render.progress import progress_bar

IfExists = Literal["refuse", "replace", "append"]

_SETTINGS: Final = (
    "TimeZone = 'UTC'",
    "DateStyle = 'ISO, MDY'",
    "statement_timeout = 0",
    "idle_in_transaction_session_timeout = 0",
)
# With a snapshot from before its locks, the import would conflict with each writer of a replaced table.
_REPLACING_SETTINGS: Final = ("default_transaction_isolation = 'read committed'", "row_locks = wait")
_INPUT_SETTING: Final = re.compile(
    r"(?:RE)?SET\s+(?:(?:SESSION|LOCAL)\s+)?(DateStyle|IntervalStyle|Time\s*Zone)\b", re.IGNORECASE
)


class Report(NamedTuple):
    """The rows that each table has received, and what did not reach the target."""

    rows: dict[Name, int]
    omissions: list[Omission]
    is_compared: bool  # with the counts of the source


def definitions(plan: Plan) -> Iterator[Definition]:
    """Yields the statements that an import runs in an empty database, apart from the data."""
    yield from (Definition(f"large object {oid}", f"SELECT lo_create({oid})") for oid in plan.large_objects)
    yield from (step for step in plan.steps() if isinstance(step, Definition))
    yield from positions(plan)


def load(
    connection: Connection,
    plan: Plan,
    tolerance: Tolerance,
    *,
    if_exists: IfExists = "refuse",
    only_data: bool = False,
    before_rows: Callable[[], None] | None = None,
) -> Report:
    """Begins a transaction, and loads the plan. Raises 0A000 if `tolerance` refuses a loss. The caller commits.

    `before_rows` runs once, before the first of the new tables gets its rows.
    """
    if hasattr(connection.session, "may_use_files"):  # an embedded session
        connection.session.may_use_files = False  # a dump's functions run in this session
    connection.autocommit = True
    target = Target(connection)
    for setting in _SETTINGS + (_REPLACING_SETTINGS if if_exists == "replace" else ()):
        target.query(f"SET {setting}")
    if plan.collation:
        target.require(
            Definition("the order of text, which --collation sets", f"SELECT 'a' < 'B' COLLATE {quote(plan.collation)}")
        )
    target.query("BEGIN")
    if if_exists == "replace":
        for oid in plan.large_objects:
            target.query(f"SELECT lo_unlink(oid) FROM pg_largeobject_metadata WHERE oid = {oid}")

    def checked_omissions() -> list[Omission]:
        planned = [item for item in plan.omissions if not (only_data and item.loss in OF_DEFINITIONS)]
        tolerance.check(omissions := list(dict.fromkeys([*planned, *target.omissions])))
        return omissions

    if only_data:
        rows, steps = _fill(target, plan, if_exists)
        checked_omissions()  # A rollback would not move the sequences back.
        _advance_sequences(target, plan, steps)
    else:
        rows = _create(target, plan, if_exists, before_rows)
    return Report(rows, checked_omissions(), plan.has_counts)


def _create(target: Target, plan: Plan, if_exists: IfExists, before_rows: Callable[[], None] | None) -> dict[Name, int]:
    steps = plan.steps()
    objects = [item for item in map(created_object, definitions(plan)) if item is not None]
    tables = [item.name for item in objects if item.kind == "table"]
    undefined = [name for name in _names(steps) if name not in tables]
    # Without counts, a statement can have created or renamed a table.
    if undefined := [name for name in undefined if plan.has_counts or target.oid(name)]:
        raise DataError(
            f"the source has rows for {qualified(undefined[0])}, but does not define that table",
            hint="Use --data-only to load into existing tables.",
        )
    objects, replaces = existing.in_current_schema(target, objects), if_exists == "replace"
    if not replaces:
        existing.refuse_existing(target, objects)
    with existing.replacing(target, objects) if replaces else nullcontext():
        is_confined = any(isinstance(step, Definition) and step.is_confined for step in steps)
        ownership = Ownership(target) if is_confined or not plan.has_counts else None
        rows = _run(target, [*steps, *positions(plan)], {}, plan, ownership, before_rows)
        target.check_created_owners()
        for view, columns in plan.caseless.items():
            target.check_collations(view, columns)
        return ownership.counts() if ownership and not plan.has_counts else dict.fromkeys(tables, 0) | rows


def _fill(target: Target, plan: Plan, if_exists: IfExists) -> tuple[dict[Name, int], list[Table | Writes]]:
    """Returns the number of rows for each table, and the steps that have loaded them."""
    steps: list[Table | Writes] = []
    defined = []  # a dump with INSERTs has no step for the rows of an empty table
    for step in plan.steps():
        if not isinstance(step, Definition):
            steps.append(data_only.match_columns(target, step) if isinstance(step, Table) else step)
        elif step.changes_rows:
            reason = "--data-only and --append run only COPY and INSERT"
            if step.required and steps:  # An earlier statement cannot change the script's rows.
                raise DataError(f"{step.subject}: {reason}")
            target.omissions.append(Omission(step.subject, reason, Finding.SKIPPED_STATEMENT))
        elif _INPUT_SETTING.match(step.sql):
            target.require(step)
        elif (item := created_object(step)) and item.kind == "table" and target.oid(item.name):
            defined.append(item.name)
    names, appends = list(dict.fromkeys([*_names(steps), *defined])), if_exists == "append"
    if names:  # Concurrent writes would falsify the counts. TRUNCATE's lock comes first, to avoid a deadlock.
        mode = "ACCESS EXCLUSIVE" if if_exists == "replace" else "SHARE ROW EXCLUSIVE"
        target.attempt(f"LOCK TABLE {', '.join(map(qualified, names))} IN {mode} MODE")
    with nullcontext() if appends else data_only.without_triggers(target, names):
        if not appends:
            data_only.ensure_empty(target, names, truncate=if_exists == "replace")
        with data_only.in_key_order(target, steps) as ordered:
            before = {name: target.count(name) for name in names}
            rows = _run(target, steps if plan.reads_rows else ordered, before, plan)
    views = [qualified(view) for view in map(refreshed_view, definitions(plan)) if view and target.oid(view)]
    _run(target, [Definition(f"refresh of {view}", f"REFRESH MATERIALIZED VIEW {view}") for view in views], {}, plan)
    return rows, steps


def _names(steps: Sequence[Step]) -> list[Name]:
    return list(dict.fromkeys(step.name for step in steps if not isinstance(step, Definition) and step.name))


def _run(
    target: Target,
    steps: Sequence[Step],
    rows_before: dict[Name, int],
    plan: Plan,
    ownership: Ownership | None = None,
    before_rows: Callable[[], None] | None = None,
) -> dict[Name, int]:
    rows: Counter[Name] = Counter()
    places: dict[Name, Name] = {}  # A script can change its search path after it has created a table.
    refusals = Refusals(target)
    with progress_bar("import", unit=" steps") as report, refusals.guarding_defaults():
        for done, step in enumerate(steps, 1):
            if ownership and not isinstance(step, Definition) and step.name:
                # If the script's table is absent, the search path can find one of the target.
                name = step.name if target.oid(step.name) else step.name._replace(schema=None)
                ownership.require_own(name, "COPY" if isinstance(step, Table) else "INSERT")
            if isinstance(step, Definition) and refreshed_view(step):
                zone = target.value("SHOW TimeZone")
                target.query("RESET TimeZone")  # the view gets the rows that a later refresh would give it
                target.define(step)
                target.query(f"SET TimeZone = {literal(zone)}")
            elif isinstance(step, Definition):
                run = ownership.run if step.is_confined and ownership else target.define
                if (error := run(refusals.check_keys(step))) and plan.script:
                    refusals.note(step, error)
                if (
                    plan.script
                    and (item := created_object(replace(step, schema=None)))
                    and not item.name.schema
                    and item.kind == "table"
                ):
                    places[Name(step.schema, item.name.name)] = Name(
                        target.value("SELECT current_schema()"), item.name.name
                    )
            elif isinstance(step, Table):
                if before_rows and not rows:
                    before_rows()
                table = replace(step, name=places.get(step.name, step.name))
                rows[step.name] += target.copy(table) if step.name in rows_before else target.copy_into_new(table)
            else:
                count = sum(target.require(refusals.check_keys(each)) for each in step.read())
                if step.name is not None:
                    rows[step.name] += count
            report(done, len(steps))
    if not plan.has_counts:
        return {name: target.count(name) - count for name, count in rows_before.items()}
    for name, count in rows.items():
        if (found := target.count(places.get(name, name)) - rows_before.get(name, 0)) != count:
            raise DataError(f"the source has {count:,} rows for {qualified(name)}, but the table gained {found:,}")
    return dict(rows)


def positions(plan: Plan) -> Iterator[Definition]:
    """Yields the statements that give new sequences the positions of the source."""
    for (name, column), value in plan.next_values.items():
        sql = f"SELECT setval({_sequence_of(name, column)}, {value}, false)"
        yield Definition(f"sequence of {qualified(name)}.{quote(column)}", sql)
    for sequence, (value, is_called) in () if plan.script else plan.positions.items():
        yield Definition(f"sequence {sequence}", f"SELECT setval({literal(sequence)}, {value}, {is_called})")


def _advance_sequences(target: Target, plan: Plan, steps: Sequence[Table | Writes]) -> None:
    """Moves existing sequences past the source's positions and the loaded values.

    No sequence moves back, because a rollback does not undo setval().
    """
    for sequence, (value, is_called) in plan.positions.items():
        _pass_position(target, sequence, value, is_called=is_called)
    for (table, column), value in plan.next_values.items():
        name = match_table(target, table)
        if sequence := target.value(f"SELECT {_sequence_of(name, match_name(column, target.column_types(name)))}"):
            _pass_position(target, sequence, value, is_called=False)
    for name, column in dict.fromkeys(_loaded_integers(target, steps)):
        if sequence := target.value(f"SELECT {_sequence_of(name, column)}"):
            _pass_rows(target, sequence, name, column)


def _loaded_integers(target: Target, steps: Sequence[Table | Writes]) -> Iterator[tuple[Name, str]]:
    for step in steps:
        if step.name is not None:
            for column, kind in target.column_types(step.name).items():
                if kind in ("smallint", "integer", "bigint") and (isinstance(step, Writes) or column in step.columns):
                    yield step.name, column


def _pass_position(target: Target, sequence: str, value: int, *, is_called: bool) -> None:
    beyond = ("<" if _descends(target, sequence) else ">") + ("=" if is_called else "")
    _set(target, sequence, f"{value}, {is_called}", f"{value} {beyond} last_value")


def _pass_rows(target: Target, sequence: str, name: Name, column: str) -> None:
    """Also sets a used sequence that seems to be ahead, because nodes can hold lower values in blocks or ranges."""
    end, further, reaches = ("min", "least", "<=") if _descends(target, sequence) else ("max", "greatest", ">=")
    value = target.value(f"SELECT {end}({quote(column)}) FROM {qualified(name)}")
    if value is not None:
        # With ranges, last_value is the end of the last range, so setting it would waste the ranges of all nodes.
        current = f"nextval({literal(sequence)})" if target.is_node_local(name) else "last_value"
        _set(target, sequence, f"{further}({value}, {current})", f"is_called OR {value} {reaches} last_value")


def _descends(target: Target, sequence: str) -> bool:
    where = f"seqrelid = to_regclass({literal(sequence)}) AND seqincrement < 0"
    return bool(target.query(f"SELECT 1 FROM pg_sequence WHERE {where}"))


def _set(target: Target, sequence: str, arguments: str, condition: str) -> None:
    sql = f"SELECT setval({literal(sequence)}, {arguments}) FROM {sequence} WHERE {condition}"
    target.define(Definition(f"position of sequence {sequence}", sql))


def _sequence_of(name: Name, column: str) -> str:
    return f"pg_get_serial_sequence({literal(qualified(name))}, {literal(column)})"
