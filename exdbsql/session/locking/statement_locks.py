"""The row locks that a statement takes before it changes or returns rows (:mod:`exdbsql.engine.txn.row_locks`).

In a cluster, the locks of new keys and referenced rows are queued, so that they share a round trip.

1. The queue is settled before another row lock, a new snapshot, another statement and the end of the statement.
2. A *repeated* INSERT, which reads nothing, may leave its locks in the queue for its next run. Its caller settles the
   queue before anything else can observe their outcome.
3. If that INSERT reads the clock or a sequence, it leaves no lock on a referenced row. The next run must follow the
   commit of that row's holder. A wait for a new key either ends in an error, or its holder has not stored the key.

A transaction with too many locks *escalates*: it locks all keys of a space. It still requests single keys and releases
them at once, because the lock on all keys may have passed their holders (:mod:`exdbsql.cluster.locks.table`).
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import lru_cache, partial
from itertools import filterfalse, takewhile
from math import ceil
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.backlog import most_keys
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.row_locker import NEW_KEY, Need, Space, written_by_others
from exdbsql.engine.txn.row_locks import KEYS_PER_REQUEST, changed_rows
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import CLAIM, KEY_SHARE, SHARED
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.sqlstate import LOCK_NOT_AVAILABLE
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.session.locking.lock_manager import LockManager
from exdbsql.session.locking.lock_owner import LockOwner, lock_timeout

_COVER_UPDATED: Final = modes.NO_KEY_UPDATE | modes.FOR_UPDATE | modes.REPLACED
"""The locks that may save an update its request to the leader."""

_COVER_KEY_SHARE: Final = _COVER_UPDATED | modes.UPDATED | SHARED
"""The locks that conflict with all that KEY_SHARE conflicts with."""

_WRITING: Final = _COVER_UPDATED | modes.UPDATED | modes.EXCLUSIVE
_LARGEST_SET: Final = 500_000
"""A set stops all threads while it grows. The session, its node and the leader each grow one in the same request."""
_SPACES: Final = 3
"""A transaction may hold so many times the locks of one space."""
_SMALL_SHARE: Final = 100
"""Beyond that, and after `expect`, the limit of a space is divided by this number."""
_MOST_QUEUED: Final = 4096
_LARGE_WRITER: Final = "", None
"""A key that orders the writers that escalate in a table. Each could otherwise take a lock that the other needs next."""


@lazy_dataclass()
class _Queued:
    needs: Sequence[Need]
    verify: Callable[[], None]
    run: int | None


class StatementLocks(LockOwner):
    """The requests of a session's statements, and their queue.

    Attributes:
        repeated: the running INSERT, if it may leave its locks in the queue for its next run; or None.
        queued_by: the value of `repeated` at the last addition to the queue, or None if the queue is empty.
        run: identifies the running statement of a client's pipeline, or is None.
        failed_run: the `run` whose queued lock has last caused an error.
    """

    __slots__ = ("_expects_many", "_key_count", "_most_keys", "_queue", "_queued_keys", "queued_by")

    def __init__(self, manager: LockManager, engine: Engine, running: Cancellation) -> None:
        super().__init__(manager, engine, running)
        self.repeated: PlannedStatement | None = None
        self.queued_by: PlannedStatement | None = None
        self.run: int | None = None
        self.failed_run: int | None = None
        self._queue: list[_Queued] = []
        self._key_count = self._queued_keys = 0
        self._most_keys = min(most_keys(engine), _LARGEST_SET)
        self._has_left_locks = self._expects_many = False

    @property
    def is_idle(self) -> bool:
        """Whether the session is between statements, and has no queued lock. Any thread may ask."""
        return not (self._running.started or self._running.thread or self._queue)

    def lock(self, needs: Iterable[Need], waits: bool = True, escalates: bool = True, is_claim: bool = False) -> bool:
        """Take locks with few calls of each lock table. Without `waits`, return False if one is busy; others may stay."""
        if self._queue:
            self.settle()
        local: list[LockRequest] = []
        remote: list[LockRequest] = []
        merged: list[tuple[StoredTable, Collection[Key]]] = []
        cluster = self.manager.cluster
        for space, keys, wanted in needs:
            store, mode = self._engine.tables_by_id.get(space[1]), modes.REPLACED if wanted == NEW_KEY else wanted
            if store is None:
                continue
            is_merged = store.distributed is not None and store.definition.merges_columns
            if is_merged and space == rows_of(store) and ALL not in keys and self.waits:
                merged.append((store, keys))
            if missing := self._missing(store, space, keys, mode) if self._held else (*keys,):
                self._key_count += len(missing)
                if (
                    self._key_count > self._most_keys
                    and escalates
                    and self._escalate(store, (space, missing, mode), wanted == NEW_KEY, is_claim)
                ):
                    position = self.position
                    if not self.lock([(space, missing, mode)], waits, escalates=False):
                        return False
                    self.unlock_from(position)
                    continue
                requests = local if cluster is None or store.kind is not REPLICATED else remote
                requests.append(request := LockRequest(self.owner, space, missing, mode, waits))
                request.is_new = wanted == NEW_KEY
        if local and not self._acquire(self._local, local):
            return False
        for store, keys in merged:  # Later exchanges yield to these locks (distributed/merge_target.py).
            with self._engine.commit_lock:  # The current step of an exchange may have begun before they were granted.
                may_be_reserved = bool(store.reserved)
            if may_be_reserved and (reserved := self._reserved(store, keys)):
                if not waits:
                    return False
                self.await_reservations(store, reserved)
        if cluster is None or not remote:
            return True
        if self._key_count > KEYS_PER_REQUEST and any(len(one.keys) > KEYS_PER_REQUEST for one in remote):
            return all(map(partial(self._acquire, cluster), _short_calls(remote)))
        return self._acquire(cluster, remote)

    def expect(self, count: int) -> None:
        """Announce the locks of many rows, so that a lock on all rows can replace them from the start."""
        if count > self._most_keys:
            self.settle()  # The queued locks must not escalate instead.
            self._key_count, self._expects_many = self._key_count + count, True

    def count_keys(self, count: int) -> bool:
        """Count keys that are to be locked without `lock`, or return False if they could require an escalation."""
        if fits := self._key_count + count <= self._most_keys:
            self._key_count += count
        return fits

    def _escalate(self, store: StoredTable, single: Need, are_new: bool, is_claim: bool) -> bool:
        """Lock all keys of a space if it is time, and return whether `single` may be released. A claim does not wait."""
        (space, keys, mode), is_expected, self._expects_many = single, self._expects_many, False
        is_limited = self._engine.memory.limit is not None and self._engine.in_cluster
        if mode == modes.PROBE or not (is_limited or self._engine.placement.allows_disk(store.definition)):
            return False
        needs: list[Need] = [(("unique", space[1]), [_LARGE_WRITER], modes.EXCLUSIVE)] if mode & _WRITING else []
        needs.append((space, [ALL], KEY_SHARE if are_new else mode))
        count, most = len(self._held_keys(space, mode)) + len(keys), self._most_keys
        if is_expected or sum([len(one) for held in self._held.values() for one in held.values()]) > _SPACES * most:
            count *= _SMALL_SHARE
        if count <= most and any(self._missing(store, *need) for need in needs):
            return False
        may_have_skipped = any(
            ALL in self._held_keys(space, one) for one in (modes.FOR_UPDATE, modes.NO_KEY_UPDATE, SHARED)
        )
        if may_have_skipped and self.lock(needs, waits=False, escalates=False):  # It must not wait for those rows.
            return True
        return self.lock(needs, waits=not is_claim, escalates=False)

    def _missing(self, store: StoredTable, space: Space, keys: Collection[Any], mode: int) -> tuple[Any, ...]:
        """The keys that no own lock covers. Only the same mode covers ALL, because a stronger one passes more holders."""
        held, missing = self._held, tuple(keys)
        if modes.RELATIONS in held and space[1] in self._held_keys(modes.RELATIONS, modes.ACCESS_EXCLUSIVE_LOCK):
            return ()
        for other, locked in held[space].items() if space in held else ():
            if locked.isdisjoint(missing):
                continue
            if other == mode or (missing != (ALL,) and self._covers(store, other, mode)):
                missing = tuple(filterfalse(locked.__contains__, missing))
        return missing

    def _covers(self, store: StoredTable, held: int, wanted: int) -> bool:
        if wanted == KEY_SHARE:
            return held & _COVER_KEY_SHARE != 0
        is_stronger = wanted == modes.UPDATED and held & _COVER_UPDATED != 0
        return is_stronger and not self.manager.is_standalone and not _may_free_values(store)

    def lock_soon(self, needs: Sequence[Need], verify: Callable[[], None]) -> None:
        """Take locks and then call `verify`, at the latest in `settle`."""
        if self.manager.is_standalone:
            self.lock(needs)
            verify()
            return
        if self.repeated is not None and self.repeated.statement.volatile_functions.get():
            for space, keys, mode in needs:
                store = self._engine.tables_by_id.get(space[1])
                if mode == KEY_SHARE and store is not None and self._missing(store, space, keys, mode):
                    self.repeated = None  # rule 3
        self._queue.append(_Queued(needs, verify, self.run))
        self.queued_by, self.active = self.repeated, True
        self._queued_keys += len(needs[-1][1])
        if self._queued_keys > _MOST_QUEUED:
            self.settle()

    def settle(self) -> None:
        """Take the queued locks, and verify them."""
        if queue := self._queue:
            self._queue, self.queued_by, self._queued_keys = [], None, 0
            self._settle(queue)
            self.failed_run = None

    def _settle(self, queue: list[_Queued]) -> None:
        """A request waits only for the locks of one run, so that a timeout or a deadlock names that run."""
        first = queue[0]
        self.failed_run = first.run
        needs = first.needs if len(queue) == len(first.needs) == 1 else _merged_needs(queue)
        if self.lock(needs, first.run == queue[-1].run):
            for entry in queue:
                self.failed_run = entry.run
                entry.verify()
        else:
            self._settle(queue[: len(queue) // 2])
            self._settle(queue[len(queue) // 2 :])

    def abandon_queue(self) -> None:
        """Count the first queued run as failed, and forget the queue. The transaction must fail."""
        if self._queue:
            self.failed_run, self._queue, self.queued_by = self._queue[0].run, [], None

    def _drop_queue(self) -> None:
        """Forget the queued locks of a failed statement. The earlier runs of a pipeline still need their outcome."""
        self._queue, self.queued_by = [entry for entry in self._queue if entry.run != self.run], None

    def end_statement(self) -> None:
        """Call `settle`, unless an enclosing statement will."""
        if self._queue:
            self._has_left_locks = self.repeated is not None
            if self.repeated is None:
                self.settle()

    def before_volatile(self) -> None:
        """Settle the locks that ended statements have left in the queue."""
        if self._has_left_locks:
            self._has_left_locks = False
            self.settle()

    def reach_server(self, space: Space) -> None:
        """Bring this node up to date with the transactions that have released locks in a space."""
        self.settle()
        if self._is_replicated(space[1]):
            self._reach_leader()

    def unlock(self, needs: Sequence[Need], position: int) -> None:
        """Release those of the locks that were taken since a position."""
        keys = {(space, mode): keys for space, keys, mode in needs}
        self._unlock_some(position, lambda space, mode, key: key in keys.get((space, mode), ()))

    def claim(self, transaction: Transaction, store: StoredTable, keys: Sequence[Key], mode: int) -> bool:
        """Lock all the rows without waiting, or return False and lock none. An optimistic session refuses changed rows."""
        if not transaction.is_shared(store):
            return True
        space, mode = rows_of(store), self._claim_mode(mode)
        keys = [key for key in keys if key not in self._held_keys(space, mode)]
        if not keys or self._unavailable(transaction, store, keys, mode):
            return not keys
        self.settle()  # The queued locks of the statement must stay if the claim fails.
        position, escalates = self.position, self.waits
        self._has_met_all = False
        if not self.lock([(space, keys, mode)], waits=False, escalates=escalates, is_claim=True):
            self.unlock_from(position)
            self._check_refusal(store)
            # SKIP LOCKED tries several keys again in parts.
            # Only a second request tells why a leader of 0.5.0 has refused a single key.
            if len(keys) > 1 or not (self._may_have_old_leader(store) and self._lock_free(store, keys, mode, 1)):
                return False
        if not self.waits and self._changed(transaction, store, keys, mode):  # The last holder has just committed.
            self.unlock_from(position)
            return False
        return True

    def claim_first(
        self, transaction: Transaction, store: StoredTable, keys: Sequence[Key], mode: int, most: int, after: int = 0
    ) -> list[bool]:
        """See :meth:`RowLocker.claim_first`."""
        if not transaction.is_shared(store):
            return [True] * min(most, len(keys))
        self.settle()
        missing = {*self._missing(store, rows_of(store), keys, self._claim_mode(mode))}
        own = [at for at, key in enumerate(keys) if key not in missing]
        keys = keys[: own[most - 1] + 1] if len(own) >= most else keys
        offered = [key for key in keys if key in missing]
        refused = self._unavailable(transaction, store, offered, self._claim_mode(mode)) if offered else set()
        wanted = Counter(filterfalse(refused.__contains__, offered))
        # Whichever keys are free, fewer than `most` available rows precede the last granted one.
        count = ceil(max(1, most - len(own)) / max(wanted.values(), default=1))
        decided = self._claim_free(transaction, store, list(wanted), mode, count, after) if wanted else {}
        verdicts = []
        for key in takewhile(lambda key: key in decided or key not in wanted, keys):
            verdicts.append(decided.get(key, key not in refused))
            if not (most := most - verdicts[-1]):
                break
        return verdicts

    def _claim_free(
        self, transaction: Transaction, store: StoredTable, keys: list[Key], mode: int, most: int, after: int
    ) -> dict[Key, bool]:
        """Lock the first `most` free keys. Return whether each key is locked, up to the last one that was examined."""
        position = self.position
        if not self.count_keys(min(most, len(keys))):
            return self._claim_by_halves(transaction, store, keys[:most], mode)
        mode = self._claim_mode(mode)
        granted = self._lock_free(store, keys, mode, most, after)
        if len(granted) == most:
            keys = keys[: max(at for at, key in enumerate(keys) if key in granted) + 1]
        if not self.waits and (changed := self._changed(transaction, store, list(granted), mode)):
            self._unlock_some(position, lambda space, mode, key: key in changed)  # Their holders have just committed.
            granted = granted - changed
        return {key: key in granted for key in keys}

    def _lock_free(self, store: StoredTable, keys: Sequence[Key], mode: int, most: int, after: int = 0) -> set[Key]:
        """Lock the first `most` free keys in one request, and return them. Raises like `_check_refusal`.

        A leader of 0.5.0 does not report a lock on all rows. Until level 6, the request therefore begins with a spare key,
        which is released at once. No row and no other session has that key, so only such a lock can refuse it.
        """
        cluster, position = self.manager.cluster if store.kind is REPLICATED else None, self.position
        spare = [(None, *self.owner)] if self._may_have_old_leader(store) else []
        request = LockRequest(self.owner, rows_of(store), [*spare, *keys], mode, False)
        request.most, request.after, self._has_met_all = most + len(spare), after, False
        granted: set[Any] = request.keys if self._acquire(cluster or self._local, [request]) else set()
        if spare:
            self._has_met_all, granted = not granted.issuperset(spare), granted.difference(spare)
            if granted and not self._has_met_all:
                self._unlock_some(position, lambda space, mode, key: key in spare)
            else:
                self.unlock_from(position)
        self._check_refusal(store)
        return granted

    def _may_have_old_leader(self, store: StoredTable) -> bool:
        return not self._engine.features.has_level_6() and self.manager.cluster is not None and store.kind is REPLICATED

    def _check_refusal(self, store: StoredTable) -> None:
        """Raise 55P03 if the last refusal has met a lock on all rows. SKIP LOCKED would skip free ones."""
        if self._has_met_all:
            raise OperationalError(
                f'could not obtain lock on row in relation "{store.name}"',
                sqlstate=LOCK_NOT_AVAILABLE,
                detail="A large transaction has locked all rows of the table, so the free ones are unknown.",
                hint="Repeat the statement when that transaction has ended, or divide it into smaller ones.",
            )

    def _claim_by_halves(self, txn: Transaction, store: StoredTable, keys: list[Key], mode: int) -> dict[Key, bool]:
        """Like `_claim_free` for all the keys, for a transaction that may escalate."""
        if (is_locked := self.claim(txn, store, keys, mode)) or not (half := len(keys) // 2):
            return dict.fromkeys(keys, is_locked)
        first = self._claim_by_halves(txn, store, keys[:half], mode)
        return first | self._claim_by_halves(txn, store, keys[half:], mode)

    def _claim_mode(self, mode: int) -> int:
        return mode if self.waits else SHARED if mode & (SHARED | KEY_SHARE) else CLAIM

    def _unavailable(self, transaction: Transaction, store: StoredTable, keys: Sequence[Key], mode: int) -> set[Key]:
        """The rows that this node refuses to a claim without a request."""
        found = written_by_others(self._engine.snapshots, transaction, store, keys)
        if store.reserved.keys or store.reserved.spilled:
            found.update(self._reserved(store, keys))
        return found if self.waits else found | self._changed(transaction, store, keys, mode)

    def _changed(self, transaction: Transaction, store: StoredTable, keys: Sequence[Key], mode: int) -> set[Key]:
        snapshot, claims = transaction.snapshot, self.manager.recent_claims
        claimed = claims.after(snapshot, store, keys) if store.kind is TableKind.DISTRIBUTED else ()
        return {*keys} if store.is_obsolete else {*claimed, *changed_rows(transaction, store, keys, mode, snapshot)}

    def applied_since(self, position: int) -> int:
        """See :meth:`RowLocker.applied_since`."""
        cluster = self.manager.cluster
        return cluster.applied if cluster is not None and any(one[0] for one in self._granted[position:]) else 0

    @property
    def round_trip_ms(self) -> float:
        """The network time of a request for a cluster-wide lock."""
        cluster = self.manager.cluster
        return 0.0 if cluster is None else cluster.round_trip_ms

    def _reserved(self, store: StoredTable, keys: Collection[Key]) -> list[Key]:
        """The keys that an exchange or a pending commit is changing."""
        if not (store.reserved.keys or store.reserved.spilled):
            return []
        with self._engine.commit_lock:
            return [key for key in keys if store.reserved.key_taken(key, None)]

    def await_reservations(self, store: StoredTable, keys: Sequence[Key]) -> None:
        """Wait while an exchange or a pending commit is changing one of these node-local rows.

        Raises:
            ConflictError: the node is cut off, so the wait could last as long as its absence.
            OperationalError: as `acquire`.
        """
        ends = monotonic() + self.lock_timeout_s
        for key in self._reserved(store, keys):
            self.on_wait()
            while self._reserved(store, [key]):
                if self.manager.is_cut_off:
                    raise constraints.pending_conflict(store, constraints.key_text(store, key))
                if monotonic() >= ends:
                    raise lock_timeout()
                self.pause()
                self.check_cancelled()

    def lock_sequence(self, sequence_id: int) -> None:
        """With waiting locks, wait for uncommitted DDL on a sequence, and delay later DDL until the transaction ends."""
        if self.waits and (wanted := _use_of_sequence(sequence_id)) not in self.weak:
            self.lock_weakly(wanted)


@lru_cache(1024)
def _use_of_sequence(sequence_id: int) -> modes.TableLocks:
    return frozenset([(sequence_id, modes.ROW_EXCLUSIVE_LOCK)])


def _short_calls(requests: Iterable[LockRequest]) -> Iterator[list[LockRequest]]:
    """Split requests, so that the leader can serve commits between the parts."""
    for one in requests:
        keys = tuple(one.order)
        for at in range(0, len(keys), KEYS_PER_REQUEST):
            yield [LockRequest(one.owner, one.space, keys[at : at + KEYS_PER_REQUEST], one.mode, one.waits)]


def _merged_needs(queue: list[_Queued]) -> list[Need]:
    """Return one need for each space and mode."""
    merged: dict[tuple[Space, int], list[Any]] = {}
    for entry in queue:
        for space, keys, mode in entry.needs:
            merged.setdefault((space, mode), []).extend(keys)
    return [(space, keys, mode) for (space, mode), keys in merged.items()]


def _may_free_values(store: StoredTable) -> bool:
    """Whether an update that keeps all key columns can free a value. Checks wait for UPDATED, but not for FOR UPDATE."""
    return bool(store.exclusions) or any(index.is_computed for index in store.unique_indexes)
