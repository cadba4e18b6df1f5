"""Decides whether a row that fails a check aborts its exchange, or goes to the quarantine (:mod:`.quarantine`)."""

import logging
from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, replace
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter
from exdbsql.engine.mvcc.dots.version_vectors import node_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.sqlstate import PROGRAM_LIMIT_EXCEEDED
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

MAX_ROWS: Final = 1000
MAX_BYTES: Final = 4 << 20
"""The limits for one table and one sender. Each row can split a range of dots, so they are fewer than `MAX_RANGES`."""

_REASON_LENGTH: Final = 1000


@lazy_dataclass()
class Rejections:
    """The rejected keys of one attempt at an exchange, with their errors.

    Attributes:
        sources: the number of senders, or 0 if the exchange cannot be repeated.
        in_any_table: whether tables without a quarantine take part, because only omitted changes can cause an error.
        earlier: the keys that this attempt omits.
        found: the keys that it has rejected.
        rivals: keys with the unique value of another incoming row. They count only if no other key is rejected, because
            that row may be among those.
        refused: by sender and table, the keys that it may not change, or that conflict. Other senders' changes stay.
        has_new_refusals: whether this attempt has added to those. It then ends before the constraints are checked.
        is_retry: whether the changes come from the quarantine.
        sites: the confined sites, if their rows must not abort this exchange (rule 12 of row_merge.py).
    """

    sources: int = 0
    in_any_table: bool = False
    earlier: Mapping[StoredTable, Mapping[Key, Error]] = field(default_factory=dict)
    found: dict[StoredTable, dict[Key, Error]] = field(default_factory=dict)
    rivals: dict[StoredTable, dict[Key, Error]] = field(default_factory=dict)
    refused: dict[tuple[int, StoredTable], dict[Key, Error]] = field(default_factory=dict)
    has_new_refusals: bool = False
    is_retry: bool = False
    sites: Collection[int] = ()

    def __bool__(self) -> bool:
        return bool(self.found or self.rivals or self.has_new_refusals)

    def has_site(self, origins: Iterable[int]) -> bool:
        """Whether an origin belongs to one of `sites`."""
        return any(origin >= 0 and node_of(origin) in self.sites for origin in origins)

    def is_by_site(self, store: StoredTable, *dots: Dot | None) -> bool:
        """Whether one of `sites` has written one of these versions, apart from its counters."""
        if store.definition.merges_columns:
            return self.has_site(origin for dot in dots if dot for _, origin in ColumnTimes.of(dot).stamps)
        return self.has_site(
            PnCounter.of(dot).edit[1][0] if store.definition.counters else dot[0] for dot in dots if dot
        )

    def omitted(self, store: StoredTable) -> list[Collection[Key]]:
        """The groups of a table's keys whose changes are set aside."""
        return [self.earlier.get(store, ()), *(keys for (_, one), keys in self.refused.items() if one is store)]

    def has_entries(self, *stores: StoredTable) -> bool:
        """Whether this or an earlier exchange has set aside a change of these tables, from which an error may follow."""
        return any(
            (one.distributed and one.distributed.conflicts.quarantine.by_dot) or any(self.omitted(one))
            for one in stores
        )

    def _has_quarantine(self, store: StoredTable) -> bool:
        return self.in_any_table or store.definition.on_error == "quarantine"

    def refuse(self, source: int, store: StoredTable, errors: Mapping[Key, Error], *, depends: bool = False) -> None:
        """Like `add`, for the changes of one sender."""
        if not errors:
            return
        if not (self.sources and (depends or self._has_quarantine(store))):
            raise next(iter(errors.values()))
        self.refused.setdefault((source, store), {}).update(errors)
        self.has_new_refusals = True
        if len(self.refused[source, store]) > MAX_ROWS:
            raise self.overflow_of(store)

    def add(self, store: StoredTable, key: Key, error: Error, *, depends: bool = False, is_rival: bool = False) -> None:
        """Reject the change of a key, or raise its error.

        An error that `depends` on a rejected change, or on a change of one of `sites`, needs no parameter.
        An omitted key fails again if a complete shipment lacks it. There is no change to set aside then.
        """
        if not (self.sources and (depends or self._has_quarantine(store))) or key in self.earlier.get(store, ()):
            raise error
        errors = (self.rivals if is_rival else self.found).setdefault(store, {})
        errors.setdefault(key, error)
        if len(errors) > MAX_ROWS * self.sources:
            raise self.overflow_of(store)

    def for_next_attempt(self) -> "Rejections":
        """Return the rejections that omit the keys found so far."""
        united = {store: {**self.earlier.get(store, {}), **new} for store, new in (self.found or self.rivals).items()}
        is_checked = self.in_any_table or not self.has_new_refusals
        return replace(
            self,
            in_any_table=is_checked,
            earlier={**self.earlier, **united},
            found={},
            rivals={},
            has_new_refusals=False,
        )

    def overflow_of(self, store: StoredTable) -> OperationalError:
        """Return the error of an exchange that would exceed a limit."""
        first = next(
            error
            for some in (self.refused or self.earlier or self.found or self.rivals).values()
            for error in some.values()
        )
        return OperationalError(
            f"the quarantine of table {store.name} cannot hold more than {MAX_ROWS} rows or {MAX_BYTES >> 20} MB of one node",
            sqlstate=PROGRAM_LIMIT_EXCEEDED,
            detail=f"The first row was rejected with this error: {reason_of(first)}",
            hint="Correct that row on either node. The other rows may depend on it.",
        )


def reason_of(error: Error) -> str:
    """Return the message and the detail of an error, with a bounded length."""
    return ": ".join(filter(None, (error.message, error.detail)))[:_REASON_LENGTH]


def quarantine_warning(table: str, node: int, count: int) -> str:
    """Return the warning that an exchange has set rows aside."""
    rows = "1 row" if count == 1 else f"{count} rows"
    return (
        f"node {node} has quarantined {rows} of table {without_prefixes(table)}; exdb_quarantine there has the reasons"
    )


def report_quarantined(table: str, node: int, count: int) -> None:
    """Log `quarantine_warning`."""
    logging.getLogger("exdbsql.cluster").warning("%s", quarantine_warning(table, node, count))
