"""Lets VACUUM and ANALYZE wait for the locks on the tables that they name, as in PostgreSQL.

They have no work to do, so each lock is released when it is granted. No mode delays readers or writers.
"""

from exdbsql.commands.context import CommandSession
from exdbsql.commands.no_effect import NoEffect
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK, SHARE_UPDATE_EXCLUSIVE_LOCK
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.partition_tree import subtree_of


def await_tables(session: CommandSession, statement: NoEffect) -> None:
    """Wait for each table and its partitions. A named table that is skipped causes a warning."""
    dictionary, coordination, waits = session.engine.dictionary, session.coordination, not statement.skips_locked
    for table in filter(None, map(dictionary.tables.get, statement.owned_tables(session.names))):
        if not coordination.await_table(table.id, SHARE_UPDATE_EXCLUSIVE_LOCK, waits):
            reason = "lock not available" if table.id in session.engine.tables_by_id else "relation no longer exists"
            session.notice(f'WARNING: skipping {statement.tag.lower()} of "{bare_name(table.name)}" --- {reason}')
            continue
        for partition in subtree_of(dictionary, table)[1:]:
            if statement.analyzes:  # SKIP_LOCKED does not apply to the sample of a partitioned table.
                coordination.await_table(partition.id, ACCESS_SHARE_LOCK, True)
            coordination.await_table(partition.id, SHARE_UPDATE_EXCLUSIVE_LOCK, waits)
