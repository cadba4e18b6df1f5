"""VACUUM and ANALYZE wait for the locks on the tables that they name, and leave their time in the statistics.

They have no work to do, so each lock is released when it is granted. No mode delays readers or writers.
"""

from collections.abc import Iterator

from exdbsql.commands.context import CommandSession
from exdbsql.commands.no_effect import NoEffect
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK, SHARE_UPDATE_EXCLUSIVE_LOCK
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import subtree_of


def maintain_tables(session: CommandSession, statement: NoEffect) -> None:
    """Record the statement for each table that it does not skip."""
    for table in _reached(session, statement):
        store = session.engine.tables.get(table.name)
        if store is None or store.definition.id != table.id:  # Only the session has this table.
            store = session.tables.get(table.name)
        if store is not None:
            if statement.tag == "VACUUM" and table.partition_key is None:
                store.counts.note_vacuum()
            if statement.analyzes:
                store.counts.note_analyze()


def _reached(session: CommandSession, statement: NoEffect) -> Iterator[Table]:
    """Wait for each table and its partitions. A named table that is skipped causes a warning."""
    dictionary, coordination, waits = session.dictionary, session.coordination, not statement.skips_locked
    committed = session.engine.dictionary.tables
    for table in filter(None, map(dictionary.tables.get, statement.owned_tables(session.names))):
        is_committed = table.name in committed and committed[table.name].id == table.id
        if not (statement.relations and coordination.waits and is_committed):
            yield from subtree_of(dictionary, table) if statement.relations else (table,)
            continue
        if not coordination.await_table(table.id, SHARE_UPDATE_EXCLUSIVE_LOCK, waits):
            reason = "lock not available" if table.id in session.engine.tables_by_id else "relation no longer exists"
            session.notice(f'WARNING: skipping {statement.tag.lower()} of "{bare_name(table.name)}" --- {reason}')
            continue
        yield table
        for partition in subtree_of(dictionary, table)[1:]:
            if statement.analyzes:  # SKIP_LOCKED does not apply to the sample of a partitioned table.
                coordination.await_table(partition.id, ACCESS_SHARE_LOCK, True)
            if coordination.await_table(partition.id, SHARE_UPDATE_EXCLUSIVE_LOCK, waits):
                yield partition
