"""Transaction IDs and their outcomes (R18).

A transaction gets an ID only when it asks for one. Its commit then inserts the outcome as one of its own rows, so every
snapshot sees the outcome exactly if it sees the transaction. Aborting an ID inserts the same key. The first committer
wins, so any node may abort any ID at any time.

A site that cannot use the log gives *site IDs*. They lie above all others, and have neither an order nor an outcome.
"""

import secrets
from collections.abc import Iterable
from itertools import count
from typing import Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError, invalid_argument
from exdbsql.schema.model.objects.system_tables import ASSIGNED_IDS, OUTCOMES
from exdbsql.schema.model.objects.table import REPLICATED

FIRST_NORMAL_ID: Final = 3
"""PostgreSQL reserves 0 for no transaction, and 1 and 2 for rows that every snapshot sees."""

FIRST_ID: Final = 1000
KEPT_OUTCOMES: Final = 100_000
"""It is the same on all nodes, and so part of the protocol."""

FIRST_SITE_ID: Final = 2**62
_COUNTER_BITS: Final = 52


class Assignment(NamedTuple):
    """An ID, with the node that has asked for it and that node's name for the request."""

    id: int
    node: int
    token: bytes


class SiteIds:
    """The site IDs of one process. Thread-safe.

    An ID has ten bits of the node ID and a counter. That starts at random, like the origin of dots, because a stored
    one would repeat its values after the loss or the restore of a disk.
    """

    def __init__(self, node_id: int) -> None:
        self._node_id, self._counter = node_id, count(secrets.randbits(_COUNTER_BITS))

    def assign(self) -> Assignment:
        """Return a new ID."""
        number = self._node_id << _COUNTER_BITS | next(self._counter) % 2**_COUNTER_BITS
        return Assignment(FIRST_SITE_ID + number % FIRST_SITE_ID, self._node_id, b"")


def refuse_site_id(transaction_id: int) -> None:
    """Raise 0A000 for a site ID."""
    if transaction_id >= FIRST_SITE_ID:
        raise NotSupportedError(f"a site has assigned transaction ID {transaction_id}, so its outcome is not recorded")


class IdSnapshot(NamedTuple):
    """PostgreSQL's form of a snapshot. The IDs below `xmax` have ended, except those in `running`."""

    xmin: int
    xmax: int
    running: tuple[int, ...]


class TransactionIds:
    """The IDs as a registered snapshot sees them. Under the commit lock, that may be `NEWEST`."""

    def __init__(self, database: EngineState, snapshot: int = NEWEST) -> None:
        self._assigned, self._outcomes = database.tables_by_id[ASSIGNED_IDS.id], database.tables_by_id[OUTCOMES.id]
        self._listed = self._assigned.rows_at(snapshot)
        self.upcoming: int = max(self._listed, default=FIRST_ID - 1) + 1
        self.running = {
            one: Assignment(*row) for one, row in self._listed.items() if self._outcomes.get(one, snapshot) is None
        }

    def status(self, transaction_id: int) -> str | None:
        """The result of ``pg_xact_status``, which is None if the outcome is no longer kept."""
        refuse_site_id(transaction_id)
        if not 0 <= transaction_id < self.upcoming:
            raise invalid_argument(f"transaction ID {transaction_id % 2**64} is in the future")
        if transaction_id in self.running:
            return "in progress"
        if 0 < transaction_id < FIRST_NORMAL_ID:
            return "committed"
        outcome = self._outcomes.newest(transaction_id)
        return None if outcome is None else "committed" if outcome[1] else "aborted"

    def as_snapshot(self, own: int | None = None, aborted: Iterable[int] = ()) -> IdSnapshot:
        """As in PostgreSQL, the reader's `own` ID holds back `xmin`, but is not listed."""
        running, xmax = self.running.keys() - aborted, self.upcoming
        while xmax - 1 in running:
            xmax -= 1
        listed = sorted(one for one in running if one < xmax and one != own)
        return IdSnapshot(min(running, default=xmax), xmax, tuple(listed))

    def assigning(self, node: int, token: bytes) -> Changes:
        """The changes that assign the upcoming ID, and remove what is no longer needed."""
        ended, oldest = sorted(self._listed.keys() - self.running), self.upcoming - KEPT_OUTCOMES
        assigned: dict[Key, Row | None] = {**dict.fromkeys(ended), self.upcoming: (self.upcoming, node, token)}
        expired = [one for one in (*ended, oldest) if one <= oldest and self._outcomes.newest(one) is not None]
        return [(self._assigned, assigned), (self._outcomes, dict.fromkeys(expired))]

    def aborting(self, ids: Iterable[int]) -> Changes:
        """The changes that abort those of some IDs that are still running."""
        return [(self._outcomes, {one: (one, False) for one in ids if one in self.running})]


def current_ids(database: EngineState) -> TransactionIds:
    """The IDs in the newest version. The caller holds no lock."""
    reader = database.begin(read_only=True)
    try:
        return TransactionIds(database, reader.snapshot)
    finally:
        reader.end()


def write_outcome(transaction: Transaction, assignment: Assignment) -> None:
    """Add the outcome to a transaction that is about to commit. A later abort of its ID is then a conflict."""
    if assignment.id >= FIRST_SITE_ID:
        if REPLICATED in transaction.written_kinds:  # A reader that relies on snapshots would miss its rows.
            raise lost_id("The site assigned the transaction's ID while it was offline.")
        return
    database = transaction._database
    if current_ids(database).running.get(assignment.id) != assignment:
        raise lost_id()
    transaction.write(database.tables_by_id[OUTCOMES.id], {assignment.id: (assignment.id, True)})


def lost_id(
    detail: str = "The transaction has an ID, and its node was out of contact with the leader.",
) -> OperationalError:
    """It is no ConflictError, because the session must not repeat the transaction with the same ID."""
    return OperationalError(
        "the cluster has aborted this transaction",
        sqlstate=sqlstate.SERIALIZATION_FAILURE,
        detail=detail,
        hint="Run the transaction again.",
        retryable=True,
    )
