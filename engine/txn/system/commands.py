"""The changes of system tables that belong to no transaction. In a cluster, each is a log entry.

- ``["assign", token]`` assigns the next transaction ID to the entry's node.
- ``["abort", [ID, ...]]`` aborts transaction IDs.
- ``["count", table id]`` begins the update counts of a table.
- ``["sweep", [key, ...]]`` removes stale update counts.
- ``["slot", [action, ...]]`` creates, advances, invalidates or drops a replication slot.
"""

from collections.abc import Sequence
from typing import Any, Final

from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.system.slots import changing, follow_slots
from exdbsql.engine.txn.system.transaction_ids import TransactionIds
from exdbsql.engine.txn.system.update_counts import counting, sweeping
from exdbsql.schema.errors import ProtocolError

ASSIGN: Final = "assign"
ABORT: Final = "abort"
COUNT: Final = "count"
SWEEP: Final = "sweep"
SLOT: Final = "slot"
KINDS: Final = (ASSIGN, ABORT, COUNT, SWEEP, SLOT)


def apply_command(database: EngineState, command: Sequence[Any], node: int, position: int | None = None) -> None:
    """Publish the changes of a command, under the commit lock. `position` is that of its entry, if it has one."""
    match command:
        case [str(kind), bytes(token)] if kind == ASSIGN:
            changes = TransactionIds(database).assigning(node, token)
        case [str(kind), list(ids)] if kind == ABORT:
            changes = TransactionIds(database).aborting(ids)
        case [str(kind), int(table_id)] if kind == COUNT:
            changes = counting(database, table_id)
        case [str(kind), list(keys)] if kind == SWEEP:
            changes = sweeping(database, map(tuple, keys))
        case [str(kind), list(action)] if kind == SLOT:
            changes = changing(database, action, position)
        case _:
            raise ProtocolError("malformed log entry for a system table")
    changes = [change for change in changes if change[1]]
    if position is not None and kind == ABORT:  # A commit that is on its way must lose.
        database.certification.remember(position, node, changes)
    database.publish(changes, database.head[1] if position is None else position)
    if kind == SLOT:
        follow_slots(database)
