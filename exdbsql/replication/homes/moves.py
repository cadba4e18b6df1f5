"""Logs the changes of a home, and begins the moves of ALTER CLUSTER MOVE HOME and of a planned stop."""

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from time import sleep
from typing import Final

from exdbsql.engine.database import Database as Engine
from exdbsql.replication.homes.gate import HomeGate
from exdbsql.replication.homes.voter_states import VoterState, VoterStates
from exdbsql.schema.errors import ClusterError, Error
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.homes import needing_homes
from exdbsql.schema.model.objects.homes import Home, HomeChange
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase, DdlStatement

log = logging.getLogger("exdbsql.exchange")

POLL_S: Final = 0.02

Check = Callable[[], None]


def pause(check: Check) -> None:
    """Wait between two looks at a move, unless `check` raises an error."""
    check()
    sleep(POLL_S)


class HomeMoves:
    """The moves that one node begins. `commit_ddl` commits a statement as the superuser."""

    def __init__(
        self, engine: Engine, gate: HomeGate, states: VoterStates, commit_ddl: Callable[[DdlStatement], None]
    ) -> None:
        self._engine, self._gate, self._states, self._commit_ddl = engine, gate, states, commit_ddl

    def replace(
        self,
        database: str,
        old: Home | None,
        node: int | None,
        awaited: Iterable[int] = (),
        fallback: int | None = None,
    ) -> Home | None:
        """Log and return the next entry. Raises OperationalError 55000 if `old` is no longer the present one."""
        others = tuple(sorted(set(awaited) - {node}))
        new = None if node is None else Home(node, self._engine.dictionary.version + 1, others, fallback)
        self._commit_ddl(AlterDatabase(database, home=HomeChange(old, new)))
        return new

    def move(self, database: str, target: int, check: Check, *, force: bool = False) -> list[str]:
        """Make a voter the home, wait until it is open, and return warnings. A cancellation does not stop the move.

        Raises:
            ClusterError: a voter is missing, or the target could not take all rows. The home then stays.
        """
        name, old = self._gate.shown(database), self._gate.home_of(database)
        if database not in needing_homes(self._engine.dictionary):
            raise ClusterError(f'database "{name}" has no home, because its new tables are not DISTRIBUTED by default')
        states = self._states.of_all(database, check)
        if target not in states:
            raise ClusterError(f'node {target} cannot be the home of database "{name}": it is not a connected voter')
        needed = self._gate.voters() if old is None else {old.node, *old.awaited}
        if (missing := needed - states.keys()) and not force:
            raise ClusterError(
                f'cannot move the home of database "{name}" without the rows of {_nodes(missing)}',
                detail="Only connected voters can pass on their rows.",
                hint="Start that voter. If it is lost, add FORCE, which goes on without its latest rows.",
            )
        if old is not None and needed == {target}:
            return []
        warnings = _warnings(states, missing, needed - missing - {target})
        if force and (count := sum(count for _, count, _ in states[target].entries)):
            warnings.append(f"node {target} does not serve the {count} changes in its own quarantine")
        if any(
            one.kind is TableKind.LOCAL and split_name(one.name)[0] == database
            for one in self._engine.dictionary.tables.values()
        ):
            warnings.append(f"LOCAL tables do not move, so node {target} serves its own rows of them")
        fallback = target if force else old and (old.fallback if old.awaited else old.node)
        home = self.replace(database, old, target, states if force else needed, fallback)
        if home is not None and home.awaited and (failure := self._await_opening(database, home, check)):
            warnings.append(f"rows of other voters may be missing: {failure}")
        return warnings

    def _await_opening(self, database: str, home: Home, check: Check) -> str:
        """Return the failure in spite of which the target of a forced move has opened, or ""."""
        while self._gate.home_of(database) == home:
            if home.node not in self._states.answering():
                if home.fallback != home.node:
                    self.replace(database, home, home.fallback)
                break
            pause(check)
        failure = f"node {home.node} does not answer"
        with suppress(ClusterError):
            failure = self._states.of(home.node, database, check).failure
        if (now := self._gate.home_of(database)) is not None and now.node == home.node and not now.awaited:
            return failure
        name, reason = self._gate.shown(database), failure or "another statement has changed the home"
        raise ClusterError(f'the home of database "{name}" was not moved to node {home.node}: {reason}')

    def hand_over(self, stopping: Collection[int], check: Check) -> None:
        """Before a stop, move this node's homes to voters that are not `stopping`. A failure is only logged."""
        for database, home in sorted(self._engine.dictionary.database_homes.items()):
            if home.node != self._gate.node_id:
                continue
            for target in sorted(self._states.answering() - {home.node, *stopping}):
                try:
                    check()
                    for warning in self.move(database, target, check):
                        log.warning('database "%s": %s', self._gate.shown(database), warning)
                    break
                except Error as error:
                    log.warning('cannot hand database "%s" over: %s', self._gate.shown(database), error.message)


def _nodes(ids: Collection[int]) -> str:
    return f"node{'s' * (len(ids) > 1)} {', '.join(map(str, sorted(ids)))}"


def _warnings(states: Mapping[int, VoterState], missing: Collection[int], former: Iterable[int]) -> list[str]:
    """What the new home may lack: the rows of the `missing` voters, and the quarantines of the `former` ones."""
    found = [
        f"the quarantine of node {voter} keeps {count} of its senders' changes, which they ship to the new home again"
        for voter in sorted(former)
        if (count := sum(count for _, count, _ in states[voter].entries))
    ]
    if not missing:
        return found
    since = "since the last copy"
    if times := [one.copied_at for one in states.values() if one.copied_at]:
        since = f"after {datetime.fromtimestamp(max(times), UTC):%Y-%m-%d %H:%M:%S} UTC"
    gap = (
        f"the changes that {_nodes(missing)} committed or took from sites {since} may be missing. Sites ship those "
        "again that they have not evicted. The others arrive when that voter returns, and exdb_conflicts and "
        "exdb_quarantine then list those that clash"
    )
    return [gap, *found]
