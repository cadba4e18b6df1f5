"""Saves the unshipped rows of a DISTRIBUTED table before DDL drops the table or one of its columns.

1. A voter saves its own changes that no other member is known to have received.
2. A node of rank 0 saves the changes that no voter has made or is known to have received. It may be their only relay.
3. The script is durable before the DDL takes effect. If it cannot be written, the node stops and keeps its rows.
4. Recovery applies the DDL again. A file lists the drops that were handled, so that a removed script stays removed.
"""

import hashlib
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from itertools import chain, groupby
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.dots.version_vectors import node_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.pieces import read_slices
from exdbsql.engine.txn.doubtful_rows import DoubtfulRows
from exdbsql.replication.discarded_rows import timestamp, write_durably
from exdbsql.replication.local_changes import LocalChange, StreamedChanges, script_of
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.lexer.stored_names import split_name, without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import IO_ERROR

log = logging.getLogger("exdbsql.cluster")

MAX_HANDLED: Final = 4096
"""How many drops are remembered. The replay of an older one saves its rows again."""


class Receivers(NamedTuple):
    """The ids of the voters, and what the other members have announced, by (table id, node id)."""

    voters: Collection[int]
    knowledge: Mapping[tuple[int, int], Mapping[int, int]]


def save_unshipped(
    folder: Path, node_id: int, peers: Receivers, definitions: Dictionary, dropped: list[DoubtfulRows]
) -> None:
    """Write one script for each database that loses unshipped rows. Raises DiskError if that fails."""
    try:
        for _, some in groupby(sorted(dropped, key=lambda one: (_database_of(one), one.store.name)), _database_of):
            tables = list(some)
            name = _name_of_drop(node_id, definitions, tables)
            changes = StreamedChanges(partial(_lost_changes, tables, node_id, peers))
            _once(folder / f"handled-drops-{node_id}", name, partial(_save, folder, name, changes, definitions, tables))
    except OSError as error:
        raise DiskError(
            f"the unshipped rows of a dropped table or column cannot be saved in {folder}: {error}",
            sqlstate=IO_ERROR,
            hint="Free disk space and restart the node.",
        ) from error


def _database_of(rows: DoubtfulRows) -> str:
    return split_name(rows.store.name)[0]


def _name_of_drop(node_id: int, definitions: Dictionary, tables: list[DoubtfulRows]) -> str:
    """A digest that is the same in a replay, and differs if the rows do."""
    facts = [
        (store.name, definitions.layouts.of(store.definition).revisions, columns, len(writes or ()), sorted(vector))
        for store, _, writes, columns in tables
        for vector in [store.distributed.vector.items() if store.distributed else ()]
    ]
    return hashlib.blake2b(repr((node_id, facts)).encode(), digest_size=8).hexdigest()


def _once(record: Path, name: str, work: Callable[[], None]) -> None:
    handled = record.read_text("ascii", "ignore").split() if record.exists() else []
    if name not in handled:
        work()
        write_durably(record, [*handled, name][-MAX_HANDLED:])


def _save(
    folder: Path, name: str, changes: StreamedChanges, definitions: Dictionary, tables: list[DoubtfulRows]
) -> None:
    if next(iter(changes), None) is None or any(folder.glob(f"discarded-rows-*-{name}.sql")):
        return
    path, database = folder / f"discarded-rows-{timestamp()}-{name}.sql", _database_of(tables[0])
    causes = list(dict.fromkeys(map(_cause, tables)))
    head = [f"-- Rows that this node may not have shipped{f', of database {database!r}' if database else ''}."]
    write_durably(path, chain(head, (f"-- Dropped: {cause}" for cause in causes), script_of(changes, definitions)))
    log.warning("DDL has dropped %s: the unshipped rows are saved in %s", "; ".join(causes), path)


def _cause(rows: DoubtfulRows) -> str:
    columns = ", ".join(f"column {rows.store.definition.columns[at].name!r}" for at in rows.columns)
    return f"{columns and columns + ' of '}table {without_prefixes(rows.store.name)!r}"


def _lost_changes(tables: list[DoubtfulRows], node_id: int, peers: Receivers) -> Iterator[LocalChange]:
    """The row of a pending commit takes the place of the committed one."""
    for store, _, writes, columns in tables:
        pending = [one.writes for one in tables if one.store is store and one.writes and writes is None]
        if writes is None:
            changes = _rows_outside(store, _shipped(store, node_id, peers))
        else:
            changes = (LocalChange(store, key, None, row) for key, row in writes.items())
        for change in changes:
            row = change.after
            is_lost = row is not None and (not columns or any(row[at] is not None for at in columns))
            if is_lost and not any(one.get(change.key) for one in pending):
                yield change


def _shipped(store: StoredTable, node_id: int, peers: Receivers) -> DotSet:
    """The dots whose rows this node need not save (rules 1 and 2)."""
    assert store.distributed is not None

    def counts(other: int) -> bool:
        return other != node_id and (node_id in peers.voters or other in peers.voters)

    found = DotSet.up_to({origin: last for origin, last in store.distributed.vector.items() if counts(node_of(origin))})
    for (table_id, other), knowledge in peers.knowledge.items():
        if table_id == store.definition.id and counts(other):
            found |= Knowledge.of(knowledge).received
    return found


def _rows_outside(store: StoredTable, shipped: DotSet) -> Iterator[LocalChange]:
    assert store.distributed is not None
    prefix = {origin: edges[1] for origin, edges in shipped.edges.items() if not edges[0]}
    for batch in store.distributed.batches_unknown_to(prefix):
        keys = [key for key, dot in batch if dot not in shipped]
        for part, rows in read_slices(store, keys, store.get_many):
            yield from (LocalChange(store, key, None, row) for key, row in zip(keys[part], rows, strict=True))
