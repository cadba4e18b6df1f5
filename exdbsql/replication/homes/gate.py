"""Decides which logins, commits and exchanges of a database this node may serve. Any thread may call."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from exdbsql.cluster.information import CONNECTED, ExchangeNodes
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.objects.homes import Home
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import DropOwned

_ADMINISTRATION: Final = (ddl.AccessChange, ddl.CreateDatabase, ddl.AlterDatabase, ddl.DropDatabase, ddl.Respell)
"""The DDL that a superuser may run in a database whose home is another voter."""


class HomeGate:
    """The gate of one node. Databases have their stored names.

    Args:
        node: returns the cluster node, or None before there is one.
        prepared: the commits that wait for their entries in the log.
        has_synchronised: whether the node has caught up with its cluster. Before, it may have missed a forced move.

    Attributes:
        is_detached: the node is outside its cluster, and serves every database.
        committing: the transactions between `check_commit` and the end of their commit.
    """

    def __init__(
        self,
        engine: Engine,
        node_id: int,
        node: Callable[[], Any],
        prepared: Mapping[bytes, PreparedCommit],
        has_synchronised: Callable[[], bool],
    ) -> None:
        self.node_id, self.is_detached, self._has_synchronised = node_id, False, has_synchronised
        self.committing: set[Transaction] = set()
        self._engine, self._node, self._prepared = engine, node, prepared
        self._before_join: Mapping[str, Home] = {}

    def home_of(self, database: str) -> Home | None:
        """The entry that this node has applied."""
        return self._engine.dictionary.database_homes.get(database)

    def voters(self) -> set[int]:
        """The members with a rank. A node that has not joined knows those of its configuration."""
        if (node := self._node()) is None:
            return set()
        return set(node.exchange.voters() or (one.node_id for one in node.quorum_report().members if one.qrank))

    def shown(self, database: str) -> str:
        """The name by which clients know a database."""
        return database or self._engine.name

    def note_join(self) -> None:
        """Note that the node has just received its cluster's state. It may lack the rows of the homes that it has."""
        self._before_join = self._engine.dictionary.database_homes

    def may_lack_rows(self, database: str, home: Home) -> bool:
        """Whether this entry precedes `note_join`."""
        return self._before_join.get(database) == home

    def is_closed(self, database: str) -> bool:
        """Whether this node is a voter that must not serve a database now."""
        if (home := self.home_of(database)) is None or self.is_detached:
            return False
        if home.node == self.node_id and not (home.awaited or self.may_lack_rows(database, home)):
            return not self._has_synchronised() and len(self.voters()) > 1
        return self.node_id in self.voters()

    def refusal(self, database: str, what: str, sqlstate: str) -> OperationalError | None:
        """The error if the database `is_closed`. `what` completes "node 1 cannot"."""
        if (home := self.home_of(database)) is None or not self.is_closed(database):
            return None
        name = self.shown(database)
        move = f"ALTER CLUSTER MOVE HOME OF {quote_name(name)} TO NODE {self.node_id} FORCE"
        if home.node not in self.voters():
            reason, hint = f"its home, node {home.node}, is no voter any more", f"A superuser can run {move}."
        elif not self._has_synchronised():
            reason, hint = "it has not caught up with its cluster", "List all voters in the URL, or start them."
        elif all(one.node_id != home.node for one in self._node().active_nodes()):
            reason = f"its home is node {home.node}, to which this node has no connection"
            hint = f"Use that node, or start it. If it is lost, a superuser can run {move}."
        elif home.awaited or home.node == self.node_id:
            reason, hint = f"its home is moving to node {home.node}", "Try again, and list all voters in the URL."
        else:
            reason, hint = f"its home is node {home.node}", "Use that node, or list all voters in the URL."
        message = f'node {self.node_id} cannot {what} database "{name}", because {reason}'
        return OperationalError(
            message, sqlstate=sqlstate, hint=hint, retryable=sqlstate != states.READ_ONLY_SQL_TRANSACTION
        )

    # Commits

    def check_commit(self, transaction: Transaction) -> None:
        """Raise 25006 and roll back if a transaction changes a closed database. It must be among `committing`."""
        changed = _written_databases(transaction)
        if transaction.catalog and not all(map(_is_administration, transaction.catalog.steps)):
            changed.add(transaction.given_values.path.database)
        for database in changed:
            if error := self.refusal(database, "change", states.READ_ONLY_SQL_TRANSACTION):
                transaction.rollback()
                raise error

    def is_quiet(self, database: str) -> bool:
        """Whether no commit or exchange is about to change a database. If it was closed before, that stays true."""
        if any(database in _written_databases(one) for one in self.committing.copy()):
            return False
        with self._engine.commit_lock:
            stores = [store for one in list(self._prepared.values()) for store, _ in one.kept_changes]
            stores += filter(self._engine.exchange.incoming_to, self._engine.tables.values())
        return all(split_name(store.name)[0] != database for store in stores)

    # Exchanges

    def check_peer(self, table: str, peer: int | None) -> None:
        """Raise 55000 unless this node may exchange a table with a peer. None stands for its own quarantine."""
        if self._engine.dictionary.database_homes and (peer is None or peer not in self.voters()):
            what = "resolve the quarantine of" if peer is None else f"exchange with site {peer} in"
            if error := self.refusal(split_name(table)[0], what, states.OBJECT_NOT_IN_PREREQUISITE_STATE):
                raise error

    def has_other_judges(self, table: str) -> bool:
        """Whether several voters accept the sites' changes of a table."""
        return self.home_of(split_name(table)[0]) is None and not self.is_detached and len(self.voters()) > 1

    def check_eviction(self, database: str) -> None:
        """Raise 0A000 on one of several voters. An eviction is not copied, so a move would hide rows or bring them back."""
        if self.home_of(database) is not None and self.node_id in (voters := self.voters()) and len(voters) > 1:
            raise NotSupportedError(
                f'a voter cannot evict rows of database "{self.shown(database)}", because the voters must have equal copies',
                hint="Use DELETE. Sites can still evict their rows.",
            )

    def route(self, database: str, nodes: ExchangeNodes) -> ExchangeNodes:
        """The nodes of a SCATTER or GATHER. On a site, each voter stands for the home.

        Raises:
            OperationalError: 55000, they include a site, and this voter is not the home.
        """
        if (home := self.home_of(database)) is None or self.is_detached:
            return nodes
        members, voters = self._node().members(), self.voters()
        named = nodes
        if named is None or isinstance(named, str):
            wanted = ("active",) if nodes == CONNECTED else ("active", "offline", "unknown")
            named = [one.node_id for one in members if one.state in wanted]
        if self.node_id in voters or not members:
            what, state = "exchange with sites in", states.OBJECT_NOT_IN_PREREQUISITE_STATE
            if not voters.issuperset(named) and (error := self.refusal(database, what, state)):
                raise error
            return nodes
        routed = _through(home, voters, named)
        return [one for one in routed if one in named] if nodes == CONNECTED else routed

    def scheduled_peers(self, database: str, listed: Sequence[int]) -> Sequence[int]:
        """The nodes with which a schedule exchanges a database. The voters copy one with a home without a schedule."""
        if (home := self.home_of(database)) is None:
            return listed
        if self.node_id not in (voters := self.voters()):
            return _through(home, voters, listed)
        return [] if self.is_closed(database) else [one for one in listed if one not in voters]


def _is_administration(step: object) -> bool:
    drops_tables = isinstance(step, ddl.AccessChange) and isinstance(step.action, DropOwned)
    return isinstance(step, _ADMINISTRATION) and not drops_tables


def _through(home: Home, voters: set[int], nodes: Sequence[int]) -> list[int]:
    return list(dict.fromkeys(home.node if one in voters else one for one in nodes))


def _written_databases(transaction: Transaction) -> set[str]:
    """System tables have negative IDs, and belong to no database."""
    tables = (one.store.definition for one in list(transaction.by_table.values()) if one.writes)
    return {split_name(one.name)[0] for one in tables if one.id >= 0 and not one.is_temporary}
