"""Compares the rows of both sides by a sum of hashes, which needs neither an order nor memory.

The client hashes the output of COPY. That is many times faster than a hash function in the target's SQL.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

from exdbsql.shell.importing.following.catalog import SourceTable
from exdbsql.shell.importing.following.move import Move
from exdbsql.shell.importing.translation.names import quote_all
from exdbsql.shell.render.progress import progress_bar

# The target's COPY writes a backslash before a byte order mark, and PostgreSQL's does not.
_MARK: Final = "\ufeff".encode()


@dataclass(slots=True)
class _Sum:
    rows: int = 0
    hashes: int = 0

    def add(self, line: bytes) -> None:
        self.rows += 1
        self.hashes += int.from_bytes(blake2b(line, digest_size=16).digest())


def compare(move: Move, tables: Sequence[SourceTable]) -> tuple[int, list[str]]:
    """Returns the number of the source's rows, and a line for each table that differs."""
    total, differences = 0, []
    with progress_bar("comparing", unit=" tables") as report:
        for done, table in enumerate(tables, 1):
            query = f"SELECT {quote_all(column.name for column in table.columns) or 1} FROM {table}"
            theirs, ours = _source_sum(move, query), _target_sum(move, query)
            if theirs != ours:
                how = "other values" if theirs.rows == ours.rows else f"{ours.rows:,} rows instead of {theirs.rows:,}"
                differences.append(f"table {table} has {how}")
            total += theirs.rows
            report(done, len(tables))
    return total, differences


def _source_sum(move: Move, query: str) -> _Sum:
    found = _Sum()
    move.source.stream(query, lambda line: found.add(line.replace(_MARK, b"\\" + _MARK)))
    return found


def _target_sum(move: Move, query: str) -> _Sum:
    found, rest = _Sum(), b""
    output = move.connection.session.copy_out(f"COPY ({query}) TO STDOUT")
    while chunk := output.read():
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            found.add(line)
    output.finish()
    return found
