"""Decides whether a row that fails a check aborts its exchange, or goes to the quarantine (:mod:`.quarantine`)."""

from collections.abc import Mapping
from dataclasses import field
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.sqlstate import PROGRAM_LIMIT_EXCEEDED
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

MAX_ROWS: Final = 1000
MAX_BYTES: Final = 4 << 20
"""The limits for one table and one sender. Each row can split a range of dots, so they are fewer than `MAX_RANGES`."""


@lazy_dataclass()
class Rejections:
    """The rejected keys of one attempt at an exchange, with their errors.

    Attributes:
        sources: the number of senders, or 0 if the exchange cannot be repeated.
        in_any_table: whether tables without a quarantine take part, because the rows depend on rejected ones.
        earlier: the keys that this attempt omits.
        found: the keys that it has rejected.
    """

    sources: int = 0
    in_any_table: bool = False
    earlier: Mapping[StoredTable, Mapping[Key, Error]] = field(default_factory=dict)
    found: dict[StoredTable, dict[Key, Error]] = field(default_factory=dict)

    def add(self, store: StoredTable, key: Key, error: Error) -> None:
        """Reject the change of a key, or raise its error. An omitted key fails again if a complete shipment lacks it."""
        is_allowed = self.sources and (self.in_any_table or store.definition.on_error == "quarantine")
        if not is_allowed or key in self.earlier.get(store, ()):
            raise error
        self.found.setdefault(store, {}).setdefault(key, error)
        if len(self.found[store]) > MAX_ROWS * self.sources:
            raise full_quarantine(store, error.message)

    def for_next_attempt(self) -> "Rejections":
        """Return the rejections that omit the keys found so far."""
        united = {store: {**self.earlier.get(store, {}), **found} for store, found in self.found.items()}
        return Rejections(self.sources, True, {**self.earlier, **united})


def full_quarantine(store: StoredTable, reason: str) -> OperationalError:
    """The error of an exchange that would exceed a limit."""
    return OperationalError(
        f"the quarantine of table {store.name} cannot hold more than {MAX_ROWS} rows or {MAX_BYTES >> 20} MB of one node",
        sqlstate=PROGRAM_LIMIT_EXCEEDED,
        detail=f"One row was rejected with this error: {reason}",
        hint="Correct the rows on either node, or discard those in exdb_quarantine.",
    )


def quarantine_warning(table: str, node: int, count: int) -> str:
    """Return the warning that an exchange has set rows aside."""
    rows = "1 row" if count == 1 else f"{count} rows"
    return (
        f"node {node} has quarantined {rows} of table {without_prefixes(table)}; exdb_quarantine there has the reasons"
    )
