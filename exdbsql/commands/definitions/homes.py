"""Gives a database its home in the transaction that makes its new tables DISTRIBUTED, and removes it with that default."""

from collections.abc import Callable

from exdbsql.commands.context import CommandSession
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.homes import home_tables, needing_homes
from exdbsql.schema.model.objects.homes import Home, HomeChange
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase


def with_homes(session: CommandSession, work: Callable[[Transaction], None], transaction: Transaction) -> None:
    """Run DDL, and make the homes follow the settings that it has changed.

    If a database has DISTRIBUTED tables, other voters may have rows. The keeper then finds its home.
    """
    before = transaction.below
    work(transaction)
    after = transaction.below
    if after.databases is before.databases and after.common_settings is before.common_settings:
        return
    needing = needing_homes(after)
    for name, old in after.database_homes.items():
        if name not in needing:
            transaction.execute_ddl(AlterDatabase(name, home=HomeChange(old, None)))
    replication = session.database.replication
    if replication is None or replication.is_detached or not session.engine.features.has_level_6():
        return
    is_voter = replication.node_id in replication.homes.voters()
    node = replication.node_id if is_voter else replication.node.status().leader
    for name in needing:
        if node is not None and name not in after.database_homes and not home_tables(after, name):
            transaction.execute_ddl(AlterDatabase(name, home=HomeChange(None, Home(node, after.version + 1))))
