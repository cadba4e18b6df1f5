"""Lets ALTER TABLE change the types of a DISTRIBUTED table in a cluster, if no node can have rows of it.

1. No confined site has ever had the right to write the table, so the hub would have accepted no row of theirs.
2. Every other member answers that its table is empty.

The statement then runs on a replacement (:mod:`exdbsql.schema.changes.empty_tables`). Nothing stops a node from writing
after its answer, so each node saves the rows that it has when it applies the change.
"""

from collections.abc import Callable, Iterable
from typing import Final

from exdbsql.commands.context import CommandSession
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.alterations import type_changes
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.changes.empty_tables import ReplaceEmptyTables
from exdbsql.schema.errors import DdlNotSupportedError, Error
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.model.statements.ddl_statements import AlterTable, DdlStatement

HAS_ROWS: Final = "has rows"
"""The request that `has_rows` answers."""

_HINT: Final = (
    "Add a column, fill it, and drop the old one. A type can change freely only while the table is empty on all voters "
    "and trusted sites, these are connected, and no confined site has had the right to write it."
)


def has_rows(engine: Engine, table_ids: Iterable[int]) -> bool:
    """Whether this node has a committed or quarantined row in one of the tables. It does not wait."""
    stores = filter(None, map(engine.tables_by_id.get, table_ids))
    return any(
        one.count() or (one.distributed is not None and one.distributed.conflicts.quarantine.listed()) for one in stores
    )


def retyping_empty_tables(
    session: CommandSession, statement: DdlStatement, work: Callable[[Transaction], None], transaction: Transaction
) -> None:
    """Do the `work` of a statement. If a change of type is refused, repeat it on an empty replacement."""
    before = transaction.catalog
    try:
        work(transaction)
    except DdlNotSupportedError as refusal:
        if not (session.engine.in_cluster and isinstance(statement, AlterTable) and type_changes(statement)):
            raise
        table = transaction.dictionary.tables.get(statement.name)
        if table is None or table.kind is not TableKind.DISTRIBUTED:
            raise
        tree = list(subtree_of(transaction.dictionary, table))
        committed = [one for one in tree if before is None or one.id in before.shared]
        if (obstacle := _obstacle(session, transaction, committed)) is not None:
            refusal.detail, refusal.hint = obstacle, _HINT
            raise
        try:
            transaction.execute_ddl(ReplaceEmptyTables(tuple(one.id for one in committed), role=statement.role))
            work(transaction)
        except BaseException:
            transaction.catalog = before
            raise


def _obstacle(session: CommandSession, transaction: Transaction, tables: list[Table]) -> str | None:
    """Say why a node may have rows, or return None."""
    engine, replication, ids = session.engine, session.database.replication, tuple(table.id for table in tables)
    assert replication is not None
    dictionary = engine.dictionary
    confined = dictionary.access.admissions
    if confined and not dictionary.layouts.hub_tables.issuperset(ids):
        return "A confined site may have had the right to write the table."
    if has_rows(engine, ids) or any(one.writes and one.store.definition.id in ids for one in transaction.overlays):
        return "This node has rows."
    others = [one.node_id for one in replication.node.members() if not one.is_self and one.node_id not in confined]
    for node_id, answer in replication.peer_sessions.ask(others, HAS_ROWS, ids, lambda: None).items():
        if isinstance(answer, Error):
            return f"The rows of node {node_id} are unknown: {answer.message}."
        if answer:
            return f"Node {node_id} has rows."
    return None
