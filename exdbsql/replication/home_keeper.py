"""A voter's background work for homes: it copies from them, finishes the moves to itself, and takes on databases.

:mod:`exdbsql.replication.homes` has the rules.
"""

import logging
from collections.abc import Callable
from functools import partial
from time import monotonic, time
from typing import Any, Final

from exdbsql.cluster.threads.waits import Wait, cancelled
from exdbsql.engine.database import Database as Engine
from exdbsql.replication.homes.moves import Check, HomeMoves, pause
from exdbsql.replication.homes.voter_states import REQUEST, VoterStates
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import ClusterError, Error
from exdbsql.schema.model.homes import home_tables, needing_homes
from exdbsql.schema.model.objects.homes import Home
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.exchange")

COPY_S: Final = 1.0
"""The pause between two copies."""

QUIET_S: Final = 10.0
"""How long a new home waits for the last commits and exchanges of a voter."""

REMINDER_S: Final = 600.0
"""The log reports the problems of a database at most once in this time."""


class HomeKeeper:
    """The keeper of one node. Its thread runs only while a database needs a home.

    Attributes:
        problems: by the shown name of a database, why the last two attempts to copy it or to give it a home have failed.
            A single failure is usual beside DDL, or when a voter stops.
    """

    def __init__(self, engine: Engine, replication: Replication, commit_ddl: Callable[[DdlStatement], None]) -> None:
        gate, peers = replication.homes, replication.peer_sessions
        self._engine, self._gate, self._replication = engine, gate, replication
        self._states = VoterStates(engine, gate, peers)
        self.moves = HomeMoves(engine, gate, self._states, commit_ddl)
        self.problems: dict[str, str] = {}
        self.task = Task("homes", self._step, engine.supervisor)
        self._errors: dict[str, str] = {}
        self._copied: dict[str, object] = {}
        self._logged_at: dict[str, float] = {}
        peers.actions[REQUEST] = self._states.answer

    def wake(self) -> None:
        """Look at the definitions soon. The caller may hold the commit lock."""
        if self._engine.dictionary.database_homes or needing_homes(self._engine.dictionary):
            self.task.wake()

    def _step(self) -> float | None:
        dictionary = self._engine.dictionary
        needing = needing_homes(dictionary)
        databases, errors = sorted({*needing, *dictionary.database_homes}), {}
        for database in databases if self._may_act() else ():
            node, home = self._replication.node, self._gate.home_of(database)
            try:
                if database in needing:
                    self._tend(node, database, home, partial(self._check, database, home))
                else:  # The setting was reset while the database got its home.
                    self.moves.replace(database, home, None)
            except Error as error:
                if not self._is_outdated(database, home):
                    errors[self._gate.shown(database)] = error.message
        self.problems = {name: message for name, message in errors.items() if name in self._errors}
        self._errors = errors
        for name, message in self.problems.items():
            if monotonic() - self._logged_at.get(name, -REMINDER_S) >= REMINDER_S:
                self._logged_at[name] = monotonic()
                log.error('the voters cannot exchange database "%s": %s', name, message)
        return COPY_S if databases else None

    def _may_act(self) -> bool:
        is_member = self._replication.has_synchronised and not self._replication.is_detached
        return is_member and self._engine.features.has_level_6() and self._gate.node_id in self._gate.voters()

    def _is_outdated(self, database: str, home: Home | None) -> bool:
        return self.task.stopped.is_set() or self._gate.home_of(database) != home

    def _check(self, database: str, home: Home | None) -> None:
        if self._is_outdated(database, home):
            raise cancelled()

    def _tend(self, node: Any, database: str, home: Home | None, check: Check) -> None:
        own, voters, answering = node.node_id, self._gate.voters(), self._states.answering()
        if home is not None and home.node == own:
            if home.awaited:
                self._open(node, database, home, check)
            elif self._gate.may_lack_rows(database, home):
                self.moves.replace(database, home, own, answering, fallback=own)
        elif voters == {own}:
            self.moves.replace(database, home, own)
        elif home is None:
            self._take_on(node, database, voters, check)
        elif home.node in answering and not home.awaited:
            self._copy(node, database, home, check)

    def _ship(self, node: Any, command: str, database: str, voter: int, check: Check) -> None:
        node.exchange.ship(command, home_tables(self._engine.dictionary, database), [voter], wait=Wait(check))

    def _copy(self, node: Any, database: str, home: Home, check: Check) -> None:
        began = time()
        theirs, ours = (self._states.of(one, database, check) for one in (home.node, node.node_id))
        versions = home, theirs.packed_vectors, ours.packed_vectors
        if versions != self._copied.get(database):
            if any(self._engine.exchange.count_unknown_to(*known) for known in theirs.vectors().items()):
                self._ship(node, "scatter", database, home.node, check)
            self._ship(node, "gather", database, home.node, check)
            self._copied[database] = versions
        self._require_whole(database, home.node)
        self._states.copied_at[database] = began

    def _require_whole(self, database: str, voter: int) -> None:
        """Raise ClusterError if this node has quarantined changes that applications have seen on another voter."""
        with self._engine.commit_lock:
            tables = map(self._engine.table, home_tables(self._engine.dictionary, database))
            if any(one.distributed and one.distributed.conflicts.quarantine.counts()[voter] for one in tables):
                raise ClusterError(f"some rows of node {voter} are in the quarantine of node {self._gate.node_id}")

    def _take_on(self, node: Any, database: str, voters: set[int], check: Check) -> None:
        """Become the first home, if this is the lowest voter that has judged all quarantined changes.

        It gathers before the database is closed, so that rows which clash cannot interrupt the applications.
        """
        if (states := self._states.of_all(database, check)).keys() != voters:
            return
        held = [one.quarantined() for one in states.values()]
        chosen = next((voter for voter, one in states.items() if all(map(one.has_judged, held))), None)
        if chosen in (None, node.node_id):
            for voter in sorted(voters - {node.node_id}):
                self._ship(node, "gather", database, voter, check)
        if chosen is None:
            raise ClusterError("each voter lacks a change that another one has quarantined")
        if chosen == node.node_id:
            self.moves.replace(database, None, chosen, voters)

    def _open(self, node: Any, database: str, home: Home, check: Check) -> None:
        failures = []
        for voter in home.awaited:
            try:
                self._take_rows(node, database, home, voter, check)
            except Error as error:
                check()
                failures.append(f"cannot take the rows of node {voter}: {error.message}")
        self._states.failures[database] = failure = "; ".join(failures)
        name, opening = self._gate.shown(database), home.fallback if failures else home.node
        if failures:
            log.warning('the move of database "%s" to this node has a problem: %s', name, failure)
        self.moves.replace(database, home, opening)
        if opening == home.node:
            self._states.copied_at.pop(database, None)
            log.info('node %d is the home of database "%s"', opening, name)

    def _take_rows(self, node: Any, database: str, home: Home, voter: int, check: Check) -> None:
        deadline = monotonic() + QUIET_S
        while not self._try_gather(node, database, home, voter, check):
            if monotonic() > deadline:
                raise ClusterError(f"its commits and exchanges did not end within {QUIET_S:g} s")
            pause(check)
        if voter == home.fallback:
            self._require_whole(database, voter)

    def _try_gather(self, node: Any, database: str, home: Home, voter: int, check: Check) -> bool:
        """Return False if a voter may still change the database, or if another exchange or DDL is in the way."""
        state = self._states.of(voter, database, check)
        if state.version != home.version or not state.is_quiet:
            return False
        try:
            self._ship(node, "gather", database, voter, check)
        except Error as error:
            if error.retryable:
                return False
            raise
        return True
