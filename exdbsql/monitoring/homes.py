"""The homes of the databases as one node sees them, and the warnings about them."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from exdbsql.monitoring.status_types import HomeStatus
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.homes import needing_homes

if TYPE_CHECKING:
    from exdbsql.replication.replicator import Replication


def home_statuses(dictionary: Dictionary, replication: Replication) -> Iterator[HomeStatus]:
    """One for each database that needs a home."""
    gate, voters = replication.homes, replication.homes.voters()
    active = {one.node_id for one in replication.node.members() if one.state == "active"}
    for database in needing_homes(dictionary):
        if (home := dictionary.database_homes.get(database)) is None:
            state = "pending"
        elif home.node not in voters:
            state = "lost"
        elif home.node not in active:
            state = "offline"
        else:
            state = "moving" if home.awaited or (home.node == gate.node_id and gate.is_closed(database)) else "open"
        yield HomeStatus(gate.shown(database), home and home.node, state)


def home_warnings(homes: tuple[HomeStatus, ...], problems: Mapping[str, str | None], has_quorum: bool) -> Iterator[str]:
    """`problems` has the errors of the keeper by shown name, or None for a role that may not read them.

    A node without a quorum cannot tell whether a home is offline.
    """
    for one in homes:
        name, move = f'database "{one.database}"', f"ALTER CLUSTER MOVE HOME OF {quote_name(one.database)} TO NODE id"
        if one.state == "pending":
            yield (
                f"The {name} has no home yet, so each voter serves its own rows. It gets one once the cluster is "
                f"upgraded and all voters have exchanged their rows and quarantines, or from {move}."
            )
        elif one.state == "lost" or (one.state == "offline" and has_quorum):
            state = "is offline" if one.state == "offline" else "is no voter any more"
            yield (
                f"The home of {name}, node {one.node_id}, {state}. If it will not return, run {move} FORCE, which goes "
                "on without its latest rows."
            )
        if one.database in problems:
            yield f"This voter cannot exchange {name} with the others: {problems[one.database] or 'see its log'}."
