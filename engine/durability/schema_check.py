"""Compares a start-up schema with the definitions of a stored database.

A schema is accepted if it is empty, equals the original or the current definitions, or was accepted before. The data
directory lists the digests of accepted schemas, so later DDL does not invalidate a schema file.

Earlier releases read some schemas differently, and accepted some that SQL now refuses. Their directories therefore
accept any schema, and only log the differences. The stored text of the original schema tells the two kinds apart.
"""

import logging
import re
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from exdbsql.engine.durability.seed import Seed
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.files.disk_sync import sync_file, sync_folder
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.routine_lookup import written_name
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.schema.sqlstate import INVALID_SCHEMA_DEFINITION

log = logging.getLogger("exdbsql")

ACCEPTED_FILE: Final = "accepted-schemas"

_BINDING: Final = "-- Read as ordinary SQL.\n"
_STRICTNESS: Final = re.compile(r" WITH \(strict_conflicts = \w+\)|strict_conflicts = \w+, |, strict_conflicts = \w+")
"""The same schema gave this parameter another default in earlier releases, so the comparison ignores it."""


def original_text(schema: Dictionary, seed: Seed | None) -> str:
    """What a new directory stores of its start-up schema."""
    return "" if seed is not None and seed.refusal is not None else _BINDING + schema.to_sql()


def is_of_earlier_release(original: str) -> bool:
    """Whether the directory that stores this text may have been created by an earlier release."""
    return not original.startswith(_BINDING)


def schema_mismatch(
    original: str, current: Dictionary, given: Dictionary, seed: Seed | None, folder: Path
) -> Error | None:
    """Accept the given schema, or return its refusal or the error (42P15) that lists its differences."""
    is_binding, text = not is_of_earlier_release(original), _STRICTNESS.sub("", given.to_sql())
    if is_binding and seed is not None and seed.refusal is not None:
        return seed.refusal
    _warn_of_lenient_tables(current, given)
    if text in ("", _STRICTNESS.sub("", original.removeprefix(_BINDING))):
        return None
    path, digest = folder / ACCEPTED_FILE, sha256(text.encode()).hexdigest().encode()
    with suppress(OSError):
        if digest in path.read_bytes():
            return None
    lines = current.difference(given, Sides("in the database", "in the schema"))
    if not lines:
        _append(path, digest)
        return None
    if not is_binding or (seed is not None and seed.reads_clock):
        log.warning("the start-up schema differs from the stored definitions and is ignored:\n%s", "\n".join(lines))
        return None
    return ProgrammingError(
        f"the database in {folder} has definitions that differ from the given schema",
        sqlstate=INVALID_SCHEMA_DEFINITION,
        detail="\n".join(lines),
        hint="Open it with its original schema, or with an empty one, and bring it up to date with ALTER TABLE.",
    )


def _warn_of_lenient_tables(current: Dictionary, given: Dictionary) -> None:
    for name, table in given.tables.items():
        if table.strict_conflicts and name in current.tables and not current.tables[name].strict_conflicts:
            log.warning(
                "table %s lacks the strict_conflicts of the start-up schema; use ALTER TABLE", written_name(name)
            )


def _append(path: Path, digest: bytes) -> None:
    try:
        with path.open("ab", buffering=0) as file:
            file.write(digest + b"\n")
            sync_file(file.fileno())
        sync_folder(path.parent)
    except OSError as error:
        log.warning("cannot record the start-up schema in %s: %s", path, error)
