"""Executes LOCK TABLE. It takes no snapshot, so the next statement sees what the previous holder committed."""

from exdbsql.commands.context import CommandSession
from exdbsql.commands.planning.statement_cache import DefinitionsChanged
from exdbsql.commands.syntax.control import LockTables, Modes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK, ROW_EXCLUSIVE_LOCK
from exdbsql.schema.model.partitioning.partition_tree import subtree_of


def lock_tables(session: CommandSession, statement: LockTables) -> None:
    """Lock the tables in the order given."""
    block, mode = session.block, statement.mode
    if block.autocommitting:
        raise OperationalError(
            "LOCK TABLE can only be used in transaction blocks", sqlstate=sqlstate.NO_ACTIVE_SQL_TRANSACTION
        )
    if not block.is_open:
        block.begin(Modes())
    privileges = ["SELECT"] if mode == ACCESS_SHARE_LOCK else []
    privileges += ["INSERT"] if mode <= ROW_EXCLUSIVE_LOCK else []
    privileges += ["UPDATE", "DELETE", "TRUNCATE"]
    transaction, dictionary = block.transaction, session.engine.dictionary
    for (name, text), only in zip(statement.tables, statement.only, strict=True):
        for store in _tables_of(session, name, text, privileges, only=only):
            is_shared = not store.definition.is_temporary if transaction is None else transaction.is_shared(store)
            if is_shared and not session.coordination.lock_table(transaction, store, mode, statement.waits):
                raise OperationalError(
                    f'could not obtain lock on relation "{store.name}"', sqlstate=sqlstate.LOCK_NOT_AVAILABLE
                )
            if session.engine.dictionary is not dictionary:  # the name may mean another table now
                raise DefinitionsChanged
            if (
                transaction is not None
                and store.since > transaction.snapshot
                and not (session.coordination.has_read or transaction.shares_snapshot)
            ):
                transaction.refresh()  # the old snapshot could not read the table, and has read no other


def _tables_of(
    session: CommandSession, name: str, text: str, privileges: list[str], *, only: bool
) -> list[StoredTable]:
    """A table with its partitions, or the tables of a view. The planner reports an unknown name.

    The role needs one of the privileges on the relation, and the owner of a view needs one on what the view reads.
    """
    store = session.tables.get(name)
    if store is not None:
        session.require_privilege(store.definition, *privileges)
        below = () if only else subtree_of(session.dictionary, store.definition)[1:]
        return [store, *(session.tables[one.name] for one in below)]
    planned = session.plan_query(f"SELECT 1 FROM {text}")
    access, user = planned.dictionary.access, session.settings.current_user
    if not access.is_superuser(user):
        for needed in planned.statement.requirements:
            if needed.privilege == "SELECT":
                access.require(needed.role or user, needed.key, *privileges)
    return [session.tables[table] for table in sorted(planned.tables)]
