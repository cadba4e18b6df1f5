"""Prepares the load of rows into tables that the target already has."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Name, Omission, Table, Writes
from exdbsql.shell.importing.translation.names import literal, qualified, quote


class _ForeignKey(NamedTuple):
    table: int
    referenced: int
    table_sql: str
    name: str
    needs_altering: bool  # to be deferred


def match_name(name: str, candidates: Collection[str]) -> str:
    """Returns the only candidate that differs from `name` at most in case, or else `name`."""
    similar = [candidate for candidate in candidates if candidate.lower() == name.lower()]
    return similar[0] if len(similar) == 1 else name


def match_table(target: Target, name: Name) -> Name:
    """Returns the target's spelling of a table's name. Raises 42P01 if the table is missing."""
    if target.oid(name) is not None:
        return name
    schema = "current_schema()" if name.schema is None else literal(name.schema)
    tables = [row[0] for row in target.query(f"SELECT tablename FROM pg_tables WHERE schemaname = {schema}")]
    if (found := match_name(name.name, tables)) not in tables:
        raise ProgrammingError(
            f"the target has no table {qualified(name)}",
            sqlstate=states.UNDEFINED_TABLE,
            hint="--data-only and --append create no tables. --table names the table of a data file.",
        )
    return Name(name.schema, found)


def match_columns(target: Target, table: Table) -> Table:
    """Returns the table with the target's spelling of its name and its columns. Unnamed columns go by position."""
    name = match_table(target, table.name)
    columns = target.column_types(name)
    numbered = [f"column{n}" for n in range(1, len(columns) + 1)]
    if not table.columns or (list(table.columns) == numbered and "column1" not in columns):
        return replace(table, name=name, columns=list(columns))
    return replace(table, name=name, columns=[match_name(column, columns) for column in table.columns])


def ensure_empty(target: Target, names: Sequence[Name], *, truncate: bool) -> None:
    """Refuses or truncates tables that have rows."""
    tables = [qualified(name) for name in names]
    filled = [table for table in tables if target.query(f"SELECT 1 FROM {table} LIMIT 1")]
    if filled and not truncate:
        raise ProgrammingError(
            f"the target already has rows in {', '.join(filled)}",
            sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Add --replace to replace the rows, or --append to keep them.",
        )
    if filled and (error := target.attempt(f"TRUNCATE {', '.join(tables)}")):
        error.hint = "--replace empties only the tables that the source has."
        raise error


@contextmanager
def in_key_order(target: Target, steps: Sequence[Table | Writes]) -> Iterator[list[Table | Writes]]:
    """Yields the steps with referenced tables first. The keys that close a cycle are checked after the block."""
    oids = {step.name: (step.name and target.oid(step.name)) or 0 for step in steps}
    rows = target.query(
        "SELECT conrelid, confrelid, conrelid::regclass::text, conname, NOT condeferrable AND conparentid = 0 "
        "FROM pg_constraint WHERE contype = 'f'"
    )
    partitions = [(row[0], row[1]) for row in target.query("SELECT inhparent, inhrelid FROM pg_inherits")]
    loaded = {*oids.values(), *(parent for parent, _ in partitions)}
    # One COPY checks the references within its table at its end, but separate INSERTs do not.
    inserted = {oids[step.name] for step in steps if isinstance(step, Writes)}
    keys = [key for key in map(_ForeignKey._make, rows) if key.table in loaded and key.referenced in loaded]
    keys = [key for key in keys if key.table != key.referenced or key.table in inserted]
    rank = _ranks(loaded, [*partitions, *((key.table, key.referenced) for key in keys)])
    late = [key for key in keys if rank[key.table] <= rank[key.referenced]]
    alters = [f"ALTER TABLE {key.table_sql} ALTER CONSTRAINT {quote(key.name)}" for key in late if key.needs_altering]
    for alter in alters:
        target.query(f"{alter} DEFERRABLE")
    target.query(f"SET CONSTRAINTS ALL {'DEFERRED' if late else 'IMMEDIATE'}")
    yield sorted(steps, key=lambda step: rank[oids[step.name]])
    target.query("SET CONSTRAINTS ALL IMMEDIATE")
    for alter in alters:
        target.query(f"{alter} NOT DEFERRABLE")


def _ranks(tables: Collection[int], dependencies: Sequence[tuple[int, int]]) -> dict[int, int]:
    """Sorts the tables topologically, ignoring one dependency of each cycle."""
    graph: dict[int, set[int]] = {table: set() for table in sorted(tables)}
    for table, needed in dependencies:
        graph[table].add(needed)
    while True:
        try:
            return {table: rank for rank, table in enumerate(TopologicalSorter(graph).static_order())}
        except CycleError as error:
            needed, table = error.args[1][:2]
            graph[table].remove(needed)


@contextmanager
def without_triggers(target: Target, names: Sequence[Name]) -> Iterator[None]:
    """Disables the tables' INSERT and TRUNCATE triggers, because the source's rows already have their effects."""
    oids = {target.oid(name) for name in names}
    rows = target.query(
        "SELECT tgrelid, tgrelid::regclass::text, tgname, tgenabled = 'A' FROM pg_trigger "
        "WHERE NOT tgisinternal AND tgenabled IN ('O', 'A') AND tgtype::integer & (4 | 32) <> 0"
    )
    triggers = [row[1:] for row in rows if row[0] in oids]
    for table, trigger, _ in triggers:
        target.query(f"ALTER TABLE {table} DISABLE TRIGGER {quote(trigger)}")
        target.omissions.append(
            Omission(f'trigger "{trigger}" on {table}', "did not fire for the imported rows", Finding.SUSPENDED_TRIGGER)
        )
    yield
    for table, trigger, always in triggers:
        target.query(f"ALTER TABLE {table} ENABLE {'ALWAYS' if always else ''} TRIGGER {quote(trigger)}")
