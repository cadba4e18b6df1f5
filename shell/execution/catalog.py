"""Caches the names of tables, views, columns, indexes, routines and nodes for completion.

The names are fetched with SQL on the link's worker, without delaying the prompt. A refresh never runs inside a
transaction, where it could hold a snapshot or abort the transaction. A stale cache only affects suggestions.
"""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from exdbsql.common.result import Result
from exdbsql.schema.errors import Error
from exdbsql.shell.connection.database import Connection
from exdbsql.shell.connection.link import Link

_STALE_AFTER_SECONDS = 15.0


@dataclass(frozen=True)
class Catalog:
    """A snapshot of the names. Views are listed as tables."""

    tables: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    indexes: tuple[str, ...] = ()
    nodes: tuple[int, ...] = ()
    functions: tuple[str, ...] = ()
    procedures: tuple[str, ...] = ()


def quoted_name(name: str) -> str:
    """A name as SQL text: in quotes where folding or spelling would make another name of it."""
    plain = name.isascii() and name.isidentifier() and name == name.lower()
    return name if plain else '"' + name.replace('"', '""') + '"'


def column_of(result: Result, name: str) -> int:
    """Place of the column that is called `name`.

    Raises:
        LookupError: there is none.
    """
    present = [column.name for column in result.columns or ()]
    if name not in present:
        raise LookupError(f"no column {name} among {', '.join(present)}")
    return present.index(name)


def values_of(result: Result, name: str) -> list[Any]:
    """The values of one column."""
    place = column_of(result, name)
    return [row[place] for row in result.rows]


_COLUMNS = """SELECT table_name, column_name FROM information_schema.columns
WHERE table_schema NOT IN ('pg_catalog', 'information_schema') ORDER BY table_name, ordinal_position"""
_ROUTINES = "SELECT DISTINCT proname, prokind = 'p' FROM pg_proc WHERE pronamespace <> 11 ORDER BY 1"


def fetch(connection: Connection) -> Catalog:
    """Read the names from the database.

    Raises:
        Error: the database would not say.
    """
    run = connection.session.execute
    tables: dict[str, list[str]] = {}
    for table, column in run(_COLUMNS).rows:
        tables.setdefault(str(table), []).append(str(column))
    indexes = tuple(str(name) for name in values_of(run("SHOW INDEXES"), "index"))
    routines = run(_ROUTINES).rows
    return Catalog(
        {name: tuple(found) for name, found in tables.items()},
        indexes,
        _nodes(connection),
        functions=tuple(str(name) for name, is_procedure in routines if not is_procedure),
        procedures=tuple(str(name) for name, is_procedure in routines if is_procedure),
    )


def _nodes(connection: Connection) -> tuple[int, ...]:
    """Ids of the nodes; none where the database is in no cluster."""
    try:
        found: Sequence[object] = values_of(connection.session.execute("SHOW NODES"), "node")
    except Error, LookupError:
        return ()
    return tuple(node for node in found if isinstance(node, int))


class CatalogKeeper:
    """Holds the latest :class:`Catalog` and renews it in the background."""

    def __init__(self) -> None:
        self.current = Catalog()
        self._fetched_at = float("-inf")
        self._under_way = False

    def invalidate(self) -> None:
        """Mark the cache as stale. Only a prompt refreshes it, so a script fetches no names."""
        self._fetched_at = float("-inf")

    def refresh_if_stale(self, link: Link) -> None:
        """Start a refresh of a stale cache, unless one is under way or a transaction is open."""
        is_fresh = time.monotonic() - self._fetched_at <= _STALE_AFTER_SECONDS
        if is_fresh or self._under_way or link.transaction_state != "idle":
            return
        self._under_way = link.in_background(self._renew) is not None

    def _renew(self, connection: Connection) -> None:
        """Runs on the worker; a database that cannot answer leaves the old picture."""
        try:
            if connection.transaction_state == "idle":
                self.current = fetch(connection)
        except Error, OSError, LookupError:
            pass
        finally:
            self._fetched_at = time.monotonic()
            self._under_way = False
