"""Finds the DISTRIBUTED rows and values that a schema change removes, so that the node can save the unshipped ones."""

from collections.abc import Iterator

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table


def dropped_rows(
    store: StoredTable, before: Dictionary, table: Table | None, made: Dictionary
) -> Iterator[DoubtfulRows]:
    """Yield what `store` and its pending commits lose by becoming `table` of `made`, which is None if it is dropped."""
    if store.distributed is None:
        return
    columns: tuple[int, ...] = ()
    earlier = before.layouts.of(store.definition)
    if table is not None:
        layout = made.layouts.of(table)
        kept = {column.id for column in layout.columns}
        columns = tuple(at for at, column in enumerate(earlier.columns) if column.id not in kept)
        if not (columns and layout.descends_from(earlier)):
            return
    if store.count():
        is_listed = made.layouts.since is None or earlier.revisions[0] in made.layouts.dropped
        yield DoubtfulRows(store, "dropped", None, columns, is_unexpected=table is None and not is_listed)
    for holder in store.reserved.key_holders():
        for written, writes in holder.local_changes if isinstance(holder, PreparedCommit) else ():
            if written is store:
                yield DoubtfulRows(store, "dropped", writes, columns)
