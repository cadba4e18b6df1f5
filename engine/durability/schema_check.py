"""Compares a start-up schema with the definitions of a stored database.

A schema is accepted if it is empty, equals the original or the current definitions, or was accepted before. The data
directory lists the digests of accepted schemas, so later DDL does not invalidate a schema file.
"""

import logging
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.files.disk_sync import sync_file, sync_folder
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.schema.sqlstate import INVALID_SCHEMA_DEFINITION
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.sql_types import TEXT, array_of

log = logging.getLogger("exdbsql")

ACCEPTED_FILE: Final = "accepted-schemas"


def schema_mismatch(original: str, current: Dictionary, given: Dictionary, folder: Path) -> ProgrammingError | None:
    """Accept the given schema, or return the error (42P15) that lists its differences from the current one."""
    text = given.to_sql()
    if text in ("", original):
        return None
    path, digest = folder / ACCEPTED_FILE, sha256(text.encode()).hexdigest().encode()
    with suppress(OSError):
        if digest in path.read_bytes():
            return None
    lines = with_startup_types(current, given).difference(given, Sides("in the database", "in the schema"))
    if not lines:
        _append(path, digest)
        return None
    return ProgrammingError(
        f"the database in {folder} has definitions that differ from the given schema",
        sqlstate=INVALID_SCHEMA_DEFINITION,
        detail="\n".join(lines),
        hint="Open it with its original schema, or with an empty one, and bring it up to date with ALTER TABLE.",
    )


def with_startup_types(current: Dictionary, given: Dictionary) -> Dictionary:
    """`current` for a comparison with a start-up schema, which derives less exact column types from a query."""
    tables = {
        name: replace(table, columns=tuple(_startup_column(one, other) for one in table.columns))
        for name, other in given.tables.items()
        if (table := current.tables.get(name)) and table.column_names == other.column_names
    }
    return replace(current, tables=current.tables.updated(tables))


def _startup_column(column: Column, given: Table) -> Column:
    """A table does not record whether a query created it, so this also applies to declared columns."""
    kind, wanted = column.type, given.column(column.name).type
    if (wanted.element or wanted).trimmed:
        wanted = wanted.unconstrained
    derived = [kind.unconstrained] if kind.is_array else []
    if column.keeps_padding:
        derived.append(array_of(TEXT) if kind.is_array else TEXT)
    if given.query is not None and not kind.names_objects:
        derived.append(kind.represented_as)
    return replace(column, type=wanted, key_rule=given.column(column.name).key_rule) if wanted in derived else column


def _append(path: Path, digest: bytes) -> None:
    try:
        with path.open("ab", buffering=0) as file:
            file.write(digest + b"\n")
            sync_file(file.fileno())
        sync_folder(path.parent)
    except OSError as error:
        log.warning("cannot record the start-up schema in %s: %s", path, error)
