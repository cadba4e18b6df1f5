"""Checks spilled writes ahead of their commit, so that the commit only examines what others have changed since.

A *proof* says that one check of the commit passes. It makes the check in batches, and then follows the changes of the
tables that the check reads. Any change that could matter voids it. Without a proof, the commit makes the whole check, so
only the commit reports errors, and a proof changes no outcome (R2). On the origin, that check begins with the batch
that has failed here, so a failing commit is short too.
"""

from collections.abc import Callable, Container, Generator, Hashable, Iterable, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from exdbsql.engine.mvcc.base.reservations import SpilledReservations
from exdbsql.engine.mvcc.spill import spilled_writes
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import batch_in_memory
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import Waivers
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

KEYS_PER_STEP: Final = 500

Tolerates = Callable[[SpilledWrites, StoredTable, Writes], bool]
"""Given the writes, a table and the former rows of its changed keys: whether a check still passes."""


class Known(NamedTuple):
    """What a node knows of a commit besides its writes.

    Attributes:
        waivers: see `Waivers`.
        version: the tables that its DDL replaces have been copied up to this version.
        tables: by id, the committed tables of that version, each with its `rules_of`, or None if it allows no proof.
        snapshot: that of the transaction, on its origin.
        passed_at: the version against which its statements have checked all constraints, or -1.
        reserves: whether its node-local writes will wait for an outcome.
        reindexed: the committed tables that get an index from its DDL. That has been built up to `version`.
    """

    waivers: Waivers
    version: int
    tables: Mapping[int, tuple[StoredTable, object]]
    snapshot: int | None = None
    passed_at: int = -1
    reserves: bool = False
    reindexed: Container[StoredTable] = ()


def rules_of(table: StoredTable) -> object:
    """Return a value that changes with any DDL that can affect a check of the table's rows, or the name of a check."""
    return table.dropped, table.definition, [(index.name, index) for index in table.checked_indexes]


class Check(NamedTuple):
    """One check of some writes, which reads `tables`. It is known to pass for the version `passed_at`.

    `accepts` runs under the commit lock, and may fill `reserved`. It gets the batches of the writes, unless the check has
    other `batches`. `evidence` runs without the lock, and selects the rows of a rejected batch that the commit examines.
    """

    subject: Hashable
    tables: Iterable[StoredTable]
    accepts: Callable[[Writes], bool]
    tolerates: Tolerates
    passed_at: int = -1
    evidence: Callable[[Writes], Writes] = dict
    reserved: Mapping[StoredTable, SpilledReservations] = {}
    batches: Generator[Writes, None, None] | None = None


class Proof:
    """Follows the tables of a check. The constructor and `holds` need the commit lock.

    A table that the commit's DDL replaces or indexes must not change at all after `Known.version`. The check may read
    the copy or the new index, which lack the later changes. Nor may other DDL change one of the tables after that
    version, because the check was chosen and named then.
    """

    def __init__(self, check: Check, known: Known) -> None:
        committed = {one: known.tables[one.definition.id] for one in check.tables if one.definition.id in known.tables}
        self._rules = dict(committed.values())
        self._originals = [old for table, (old, _) in committed.items() if old is not table or old in known.reindexed]
        self._journals = {
            table: table.new_journal() for table in committed if table in self._rules and not table.dropped
        }
        self._version, self._tolerates, self._is_void = known.version, check.tolerates, False
        self.reserved = check.reserved

    def keys_behind(self) -> int:
        """Return the most keys of one table that `holds` has yet to examine."""
        return max([len(journal.former) for journal in self._journals.values()], default=0)

    def close(self) -> None:
        """Stop following the tables."""
        self._is_void, self._journals, self._originals, self._tolerates = True, {}, [], lambda *_: False
        self.reserved, self._rules = {}, {}

    def holds(self, writes: SpilledWrites, most: int | None = None) -> bool:
        """Whether the check still passes, as far as the next `most` changed keys of each table show."""
        journals, originals, rules = self._journals, self._originals, self._rules  # `close` takes no lock
        is_valid = not self._is_void and all(rules_of(table) == then for table, then in rules.items())
        is_valid = is_valid and all(old.changed_at <= self._version for old in originals)
        self._is_void = True  # also after an error
        for table, journal in journals.items():
            former = {key: journal.former.pop(key) for key in list(islice(journal.former, most))}
            is_valid = is_valid and journal.follows(table.followed())
            is_valid = is_valid and (not former or self._tolerates(writes, table, former))
        self._is_void = not is_valid
        if not is_valid:
            self.close()
        return is_valid


class Proofs:
    """The proofs of one commit."""

    def __init__(self, database: "EngineState", known: Known) -> None:
        self._database, self._known, self._is_origin = database, known, known.snapshot is not None
        self._proofs: dict[spilled_writes.Proof, SpilledWrites] = {}

    def follow(self, writes: SpilledWrites) -> None:
        """Let the batch of a table in memory catch up with the proofs."""
        if (batch := batch_in_memory(writes)) is not None:
            self._proofs[batch] = writes

    def prove(self, writes: SpilledWrites, check: Check) -> Steps[None]:
        """Give the writes a proof, unless the check fails. No lock is held between the steps."""
        lock = self._database.commit_lock
        with lock:
            is_proven = writes.is_proven(check.subject)
            proof = cast(Proof, writes.proofs[check.subject]) if is_proven else Proof(check, self._known)
            self._proofs[proof] = writes
            has_passed = all(table.changed_at <= check.passed_at for table in check.tables) and check.passed_at >= 0
        for batch in () if is_proven or has_passed else check.batches or writes.batches():
            with lock:  # The journals must start from the rows that `accepts` reads.
                if not proof.holds(writes):
                    return
                is_accepted = check.accepts(batch)
            if not is_accepted:
                del self._proofs[proof]
                proof.close()
                if self._is_origin:
                    writes.rejected[check.subject] = check.evidence(batch)
                return
            self.catch_up()
            yield len(batch)
        writes.proofs[check.subject] = proof

    def catch_up(self) -> bool:
        """Examine the latest changes, so that the journals stay short. Return whether all proofs still hold."""
        hold = True
        for proof, writes in self._proofs.items():
            for _ in range(1 + proof.keys_behind() // KEYS_PER_STEP):
                with self._database.commit_lock:
                    hold &= proof.holds(writes, KEYS_PER_STEP)
        return hold
