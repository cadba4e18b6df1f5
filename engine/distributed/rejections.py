"""Decides whether a row that fails a check aborts its exchange, or goes to the quarantine (:mod:`.quarantine`)."""

import logging
import sys
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, replace
from typing import Final, NamedTuple

from exdbsql.engine.distributed.quotas import Quotas
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter
from exdbsql.engine.mvcc.dots.quarantine import SMALL_ROWS
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.sqlstate import PROGRAM_LIMIT_EXCEEDED
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

log = logging.getLogger("exdbsql.cluster")

_REASON_LENGTH: Final = 1000
_SHORT_LENGTH: Final = 200
"""The length of the texts that an exchange keeps for each of many rows."""

type Deletes = list[tuple[StoredTable, Key, Dot]]


class Cause(NamedTuple):
    """A rejected row on which others depend, and the reason for its own rejection."""

    row: str
    reason: str

    @staticmethod
    def of(store: StoredTable, key: Key, reason: str) -> Cause:
        """Name a row."""
        return Cause(f"{key_text(store, key):.{_SHORT_LENGTH}} of table {without_prefixes(store.name)}", reason)


class Reason(NamedTuple):
    """What an entry needs of an error. Many errors would take too much memory."""

    sqlstate: str
    message: str
    detail: str
    cause: Cause | None = None

    @staticmethod
    def of(error: Error, length: int = _REASON_LENGTH) -> Reason:
        """Return the reason of an error."""
        return Reason(error.sqlstate, sys.intern(error.message[:length]), (error.detail or "")[:length])

    @property
    def text(self) -> str:
        """The message and the detail."""
        return ": ".join(filter(None, (self.message, self.detail)))[:_REASON_LENGTH]


@lazy_dataclass()
class Rejections:
    """The rejected keys of one attempt at an exchange, with their reasons.

    Attributes:
        quotas: None if the exchange cannot be repeated, and so cannot set rows aside.
        in_any_table: whether tables without a quarantine take part, because only omitted changes can cause an error.
        earlier: the keys that this attempt omits.
        found: the keys that it has rejected.
        rivals: keys with the unique value of another incoming row. They count only if no other key is rejected, because
            that row may be among those.
        refused: by sender and table, the keys that it may not change, or that conflict. Other senders' changes stay.
        has_new_refusals: whether this attempt has added to those, or to `waiting`. It then ends at once.
        deleting: by outline and sender, some of the deletes that this attempt applies (:mod:`.waiting_deletes`).
        waiting: the outlines whose deletes wait, with the cause.
        is_retry: whether the changes come from the quarantine.
        is_discard: whether they are undone.
        sites: the confined sites, if their rows must not abort this exchange (rule 12 of row_merge.py).
        count: the rejected keys of all attempts.
    """

    quotas: Quotas | None = None
    in_any_table: bool = False
    earlier: Mapping[StoredTable, dict[Key, Reason]] = field(default_factory=dict)
    found: dict[StoredTable, dict[Key, Reason]] = field(default_factory=dict)
    rivals: dict[StoredTable, dict[Key, Reason]] = field(default_factory=dict)
    refused: dict[tuple[int, StoredTable], dict[Key, Reason]] = field(default_factory=dict)
    has_new_refusals: bool = False
    deleting: dict[tuple[bytes, int], Deletes] = field(default_factory=dict)
    waiting: dict[bytes, Cause] = field(default_factory=dict)
    is_retry: bool = False
    is_discard: bool = False
    sites: Collection[int] = ()
    count: int = 0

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

    def omitted(self, store: StoredTable) -> list[dict[Key, Reason]]:
        """The groups of a table's keys whose changes are set aside."""
        return [self.earlier.get(store, {}), *(keys for (_, one), keys in self.refused.items() if one is store)]

    def has_entries(self, *stores: StoredTable) -> bool:
        """Whether this or an earlier exchange has set aside a change of these tables, from which an error may follow."""
        return any(
            (one.distributed and one.distributed.conflicts.quarantine) or any(self.omitted(one)) for one in stores
        )

    def _has_quarantine(self, store: StoredTable) -> bool:
        return self.in_any_table or store.definition.on_error == "quarantine"

    def refuse(self, source: int, store: StoredTable, errors: Mapping[Key, Error], *, depends: bool = False) -> None:
        """Like `add`, for the changes of one sender."""
        if not errors:
            return
        if not (self.quotas and (depends or self._has_quarantine(store))):
            raise next(iter(errors.values()))
        self.has_new_refusals = True
        for key, error in errors.items():
            self.note(self.refused.setdefault((source, store), {}), key, self._reason(error))

    def add(self, store: StoredTable, key: Key, error: Error, *, depends: bool = False, is_rival: bool = False) -> None:
        """Reject the change of a key, or raise its error.

        An error that `depends` on a rejected change, or on a change of one of `sites`, needs no parameter.
        An omitted key fails again if a complete shipment lacks it. There is no change to set aside then.
        """
        if not (self.quotas and (depends or self._has_quarantine(store))) or key in self.earlier.get(store, ()):
            raise error
        self.note((self.rivals if is_rival else self.found).setdefault(store, {}), key, self._reason(error))

    def _reason(self, error: Error) -> Reason:
        return Reason.of(error, _REASON_LENGTH if self.count < SMALL_ROWS else _SHORT_LENGTH)

    def note(self, reasons: dict[Key, Reason], key: Key, reason: Reason) -> None:
        """Add to the reasons of one table. Raises OperationalError if the exchange has rejected too many keys."""
        if key not in reasons:
            reasons[key] = reason
            self.count += 1
            if self.quotas and self.count > self.quotas.rows_at_once:
                raise self.overflow(f"one exchange cannot quarantine more than {self.quotas.rows_at_once} rows")

    def reason_for(self, store: StoredTable, key: Key) -> Reason | None:
        """Return why this attempt omits the change of a key."""
        return next((reasons[key] for reasons in self.omitted(store) if key in reasons), None)

    def for_next_attempt(self) -> Rejections:
        """Return the rejections that omit the keys found so far."""
        united = {store: {**self.earlier.get(store, {}), **new} for store, new in (self.found or self.rivals).items()}
        is_checked = self.in_any_table or not self.has_new_refusals
        return replace(
            self,
            in_any_table=is_checked,
            earlier={**self.earlier, **united},
            count=self.count - (sum(map(len, self.rivals.values())) if self.found else 0),
            found={},
            rivals={},
            has_new_refusals=False,
            deleting={},
        )

    def overflow(self, message: str) -> OperationalError:
        """Log and return the error for an exceeded quota. A confined site does not get its detail."""
        refused = [(store, reasons) for (_, store), reasons in self.refused.items()]
        groups = [*refused, *self.earlier.items(), *self.found.items(), *self.rivals.items()]
        causes = Counter(one.cause for _, reasons in groups for one in reasons.values() if one.cause)
        first = (Cause.of(store, key, one.text) for store, reasons in groups for key, one in reasons.items())
        cause = causes.most_common(1)[0][0] if causes else next(first)
        message += f"; {'most rejected rows depend on' if causes else 'the first rejected row is'} {cause.row}"
        log.warning("%s: %s", message, cause.reason)
        return OperationalError(
            message,
            sqlstate=PROGRAM_LIMIT_EXCEEDED,
            detail=f"That row was rejected with this error: {cause.reason}",
            hint="Correct that row on either node, or resolve other entries of exdb_quarantine.",
        )


def quarantine_warning(table: str, node: int, count: int) -> str:
    """Return the warning that an exchange has set rows aside."""
    rows = "1 row" if count == 1 else f"{count} rows"
    advice = "TABLE exdb_quarantine on that node shows the reasons"
    return f"node {node} has quarantined {rows} of table {without_prefixes(table)}; {advice}"


def report_quarantined(table: str, node: int, count: int, causes: Counter[str]) -> None:
    """Log `quarantine_warning`, with the row on which most of these depend."""
    named = "".join(f"; {rows} of them depend on {row}" for row, rows in causes.most_common(1))
    log.warning("%s%s", quarantine_warning(table, node, count), named)
