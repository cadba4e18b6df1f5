"""The one change that the system catalogs accept: ``UPDATE pg_constraint SET convalidated = false``.

It is PostgreSQL's only way to make VALIDATE CONSTRAINT find the orphans that disabled triggers have let in. It runs as
DDL on the tables of the selected constraints.
"""

from exdbsql.commands.context import CommandSession
from exdbsql.commands.syntax.control import InvalidateConstraints
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.isolation.lock_modes import SHARE_UPDATE_EXCLUSIVE_LOCK
from exdbsql.schema.model.statements.ddl_actions import ValidateConstraint
from exdbsql.schema.model.statements.ddl_statements import AlterTable


def invalidate_constraints(session: CommandSession, statement: InvalidateConstraints) -> int:
    """Mark the selected foreign keys and checks NOT VALID, and return their number."""
    session.block.check_writable("UPDATE")
    session.require_superuser("update pg_constraint")
    selected = {oid for (oid,) in session.run(statement.query)[1] or ()}
    steps: dict[int, AlterTable] = {}
    for table in session.dictionary.tables.values():
        names = [key.name for key in table.foreign_keys] + [check.name for check in table.checks]
        if names := [name for name in names if session.dictionary.oid_of.constraint(table.name, name) in selected]:
            steps[table.id] = AlterTable(table.name, tuple(ValidateConstraint(name, is_valid=False) for name in names))
    if sum(len(step.actions) for step in steps.values()) < len(selected):
        raise NotSupportedError("only the foreign keys and checks of tables can be marked as not validated")

    def alter(transaction: Transaction) -> None:
        mark = transaction.savepoint()
        try:
            for step in steps.values():
                transaction.execute_ddl(step)
        except BaseException:
            transaction.rollback_to(mark)
            raise

    session.database.require_quorum()
    session.lock_tables({table_id: SHARE_UPDATE_EXCLUSIVE_LOCK for table_id in steps if table_id > 0})
    session.perform(alter)
    return len(selected)
