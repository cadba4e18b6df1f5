"""The state of a transaction with events for the change stream (:mod:`.system.stream_events`)."""

import secrets
from collections import Counter
from collections.abc import Mapping
from itertools import count
from typing import Final

from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.reading.read_set import ReadSet

KEY_BYTES: Final = 16


class EventState:
    """What a transaction with events keeps beside their rows.

    Attributes:
        key: encrypts the replicated events.
        ids: the keys of the rows. They begin at random, so that no two transactions conflict on them.
        tables: those whose transient rows follow the present definitions.
        transient_counts: the numbers of transient rows, by whether they are for the slots of the node.
        reads: the unique values of transient rows, unless locks protect them. See `check_values`.
        snapshot: the snapshot at the first event.
    """

    def __init__(self, snapshot: int) -> None:
        self.key, self.ids = secrets.token_bytes(KEY_BYTES), count(secrets.randbits(62))
        self.tables: set[int | str] = set()
        self.transient_counts = Counter[bool]()
        self.reads: ReadSet = {}
        self.snapshot = snapshot

    def check_values(self, written: Mapping[StoredTable, Overlay]) -> None:
        """Raise ConflictError if another commit has taken a unique value of a transient row.

        A subscriber could not insert that row. Certification repeats the check, because the read set includes `reads`.
        """
        for store, reads in self.reads.items():
            if store.changed_at <= self.snapshot:
                continue
            if reads.whole:
                raise constraints.changed_source_conflict(store.name, takes_locks=False)
            for index, values in reads.values.items():
                for key in store.lookup(index, values) if store.indexes.get(index.name) is index else ():
                    if key not in written[store].writes:
                        raise constraints.read_conflict(store, key, None)
