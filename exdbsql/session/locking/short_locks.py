"""The waiting row locks of short forms (:mod:`exdbsql.engine.query.codegen.write_fast_path`).

A short form computes its rows, locks them and only then writes them. If a row has changed by the end of a wait, the
form gives up and keeps its locks. It can then run again on a new snapshot, without a second request.
"""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.cluster.locks.table import LockRequest
from exdbsql.common.cancellation import Cancellation
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.lock_needs import Need, Needs, are_unchanged, grouped
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.lock_modes import (
    ACCESS_EXCLUSIVE_LOCK,
    EXCLUSION,
    FOR_UPDATE,
    KEY_SHARE,
    NO_KEY_UPDATE,
    RELATIONS,
    REPLACED,
    SHARED,
    UPDATED,
)
from exdbsql.schema.model.table import REPLICATED
from exdbsql.session.locking.lock_manager import KEYED_SPACES, LockManager
from exdbsql.session.locking.lock_owner import LockOwner, Wanted

FEW_KEYS: Final = 32


class ShortLocks(LockOwner):
    """Takes the locks of a few rows.

    Attributes:
        commits_next: whether the running short form is a whole transaction, which can run again after a conflict.
        outdated: the locks of a short form that gave up because its rows had changed, or None.
    """

    __slots__ = ("_attempt_from", "_is_standalone", "_repeated", "commits_next", "outdated")

    def __init__(self, manager: LockManager, engine: Engine, running: Cancellation) -> None:
        super().__init__(manager, engine, running)
        self.commits_next = False
        self.outdated: list[Need] | None = None
        self._is_standalone = manager.is_standalone
        self._repeated: list[Need] | None = None
        self._attempt_from: int | None = None
        """The position of the first lock of a statement that gave up and is about to run again."""

    def lock(self, transaction: Transaction, needs: list[Need], children: tuple[TableStore, ...]) -> bool:
        """Take the locks of a short form. Return whether its rows, and the referencing tables, are unchanged."""
        engine, position = self._engine, len(self._journal) + len(self._thin.needs)
        if self._repeated is not None:
            if needs != self._repeated:  # it must not wait while it holds the earlier locks
                return False
        elif self._is_standalone:
            if not self.take(needs):
                self._wait_for_rest(needs, position)
        else:
            wanted = self._wanted(grouped(self._not_selected(needs) if position else needs))
            may_repeat = self.commits_next and not transaction.given_values.statement  # else it would skip drawn values
            if may_repeat and are_unchanged(transaction, needs, children) and self.postpone(wanted):
                return True
            self.acquire_all(wanted)
        if transaction.snapshot == engine.head[0] or are_unchanged(transaction, needs, children):
            self._attempt_from = None
            return True
        if self._repeated is None:
            self._attempt_from, self.outdated = position, None if self.in_routine else needs
        return False

    def _not_selected(self, needs: list[Need]) -> list[Need]:
        """Leave out the updates of rows that a locking clause holds, which saves a request to the leader.

        UPDATED would only make unique checks wait as well. That matters if the update can free a value of an index.
        """
        held, tables, rest = self._held, self._engine.tables_by_id, []
        for need in needs:
            (space, key), mode = need
            if mode == UPDATED and (
                key in held.get((space, FOR_UPDATE), ()) or key in held.get((space, NO_KEY_UPDATE), ())
            ):
                store = tables.get(space[1])
                if store and not (store.exclusions or any(index.is_computed for index in store.unique_indexes)):
                    continue
            rest.append(need)
        return rest

    def _drop_held_references(self, needs: Needs) -> None:
        """Any other lock on a row protects its keys too, so KEY_SHARE need not be requested."""
        for (space, mode), keys in needs.items():
            for other in (SHARED, NO_KEY_UPDATE, FOR_UPDATE, UPDATED, REPLACED) if mode == KEY_SHARE else ():
                for key in keys.keys() & self._held.get((space, other), set()):
                    del keys[key]

    def _wait_for_rest(self, needs: list[Need], position: int) -> None:
        """Go on after `take`, which began at `position`. Only the contended locks go through the lock table."""
        local = self._local
        while (done := self.position - position) < len(needs):
            (space, key), mode = needs[done]
            if space[0] not in KEYED_SPACES:
                self.acquire_all(self._wanted(grouped(needs[done:])))
                return
            request = LockRequest(self.owner, space, {key}, mode)
            if not local.holds(request):
                self._used.add(local)
                self._request(local, request)
            self._thin.needs.append(needs[done])
            if done + 1 == len(needs) or self.take(needs[done + 1 :]):
                return

    def repeat(self, short: Callable[..., Any], plan: object, parameters: Any, transaction: Transaction) -> Any:
        """Run a short form again with the locks in `outdated`. It gives up if it needs other locks."""
        try:
            self._repeated, self.outdated = self.outdated, None
            outcome = short(plan, parameters, transaction)
        finally:
            self._repeated = None
        if outcome is not None and self._attempt_from is not None:  # it no longer finds its rows
            self._unlock_from(self._attempt_from)
            self._attempt_from = None
        return outcome

    def _take_few(self, wanted: list[Wanted]) -> bool:
        """Try thin locks."""
        if not self._is_standalone or not may_be_thin(wanted):
            return False
        self.active = True
        return self.take([((space, key), mode) for space, keys, mode, _ in wanted for key in keys])

    def _is_alone_in(self, store: TableStore) -> bool:
        return self.holds(RELATIONS, store.definition.id, ACCESS_EXCLUSIVE_LOCK)

    def _wanted(self, needs: Needs) -> list[Wanted]:
        tables, own = self._engine.tables_by_id, self._held.get((RELATIONS, ACCESS_EXCLUSIVE_LOCK), ())
        return [
            (space, keys, mode, store.kind is REPLICATED)
            for (space, mode), keys in needs.items()
            if (store := tables.get(space[1])) is not None and space[1] not in own
        ]


def may_be_thin(wanted: list[Wanted]) -> bool:
    """Whether `take` is suitable for the locks."""
    return all(len(keys) <= FEW_KEYS and space[0] != EXCLUSION for space, keys, _, _ in wanted)
