"""Lists the rows that a delete has taken along, if that delete has lost a conflict (R10 q).

The deleting node no longer has these rows. They are therefore listed by each node that still has them, in the exchange
that removes them there. That node has resolved the conflict itself, or the sender tells it (:mod:`.shipment_notes`).

It does not matter whether ON DELETE or the application has removed a row. Any row counts that the exchange deletes or
detaches from the revived row, and so do the rows that lose a deleted one. A row whose delete is quarantined is listed at
once, because nothing recalls the conflict when that delete applies. All steps need the commit lock.
"""

from typing import TYPE_CHECKING, Final

from exdbsql.engine.distributed.dependents import add_quarantined_children, detached_children
from exdbsql.engine.distributed.pieces import pieces
from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.distributed.resolution import Resolver, Version
from exdbsql.engine.distributed.rows_in_use import KeyLists
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import Reference
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

CASCADE: Final = "cascade"
"""The rule of such a row in the conflict log."""


def note_overruled(database: EngineState, incoming: Incoming, key: Key, delete: Dot) -> None:
    """Note that the row of a key has won against a delete, if other rows can reference it."""
    if database.links.incoming.get(incoming.store):
        incoming.revived[key] = delete[:2]
        if delete[0] >= 0 and database.features.has_level_6():
            incoming.conflicts.deletes.overruled[key] = delete[:2]


def list_lost_children(database: EngineState, pending: PreparedExchange) -> Steps[None]:
    """Add the lost rows to the conflict logs of their tables, with the deleting node as the winner."""
    due = [
        (one.store, key, delete)
        for one in pending.live()
        for key, delete in one.revived.items()
        if one.writes.get(key, True)
    ]
    detached, listed = dict[Reference, KeyLists](), set[tuple[StoredTable, Key]]()
    for store, key, delete in due:  # It grows meanwhile.
        for one in database.links.incoming.get(store, ()):
            incoming, dots = pending.incoming.get(one.child), one.child.distributed
            if incoming is None or dots is None or (parent := store.newest(key)) is None:
                continue
            if one not in detached:
                detached[one] = yield from detached_children(pending, one)
                yield from add_quarantined_children(pending, one, detached[one])
            describe = Resolver(one.child.definition, None).describe
            for children in pieces(detached[one].keys_of(one.parent_value(parent))):
                for child in (child for child in children if (one.child, child) not in listed):
                    listed.add((one.child, child))
                    lost = Version(one.child.newest(child), dots.get(child) or (database.origin, 0))
                    winner = Version(incoming.writes.get(child, None), delete)
                    incoming.conflicts.add(describe(lost, winner, database.clock_us(), CASCADE), keeps_displaced=True)
                    due += [(one.child, child, delete)] if winner.row is None else []
                yield len(children)
        yield 1
