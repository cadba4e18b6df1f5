"""Warns of rows that are lost or replaced after an eviction.

The author of a change may have evicted it although the receiver of its shipment lacks it.
That happens if the receiver has lost rows after confirming them, as in a restore, or if only other nodes confirmed them.
The commit of the shipment leaves them as gaps in the receiver's knowledge, so each of them is reported once.
"""

import logging

from exdbsql.engine.mvcc.dots.conflict_log import MAX_ENTRIES
from exdbsql.engine.mvcc.dots.version_vectors import node_of
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.lexer.stored_names import without_prefixes

log = logging.getLogger("exdbsql.cluster")


def evicted_unheard(source: int, theirs: Knowledge, ours: Knowledge) -> DotSet:
    """Return the source's own dots that it may have evicted, and that the receiver has not heard of."""
    unheard = {
        origin: (heard, counter)
        for origin, counter in theirs.evicted.items()
        if node_of(origin) == source and counter > (heard := ours.bound.get(origin, 0))
    }
    return DotSet(unheard)


def replaced_warning(table: str, node: int, count: int) -> str:
    """Return the warning that writes after an eviction have replaced rows on a node."""
    return (
        f"writes to evicted keys have replaced {count} {'row' if count == 1 else 'rows'} of table "
        f"{without_prefixes(table)} on node {node}; exdb_conflicts there keeps at most {MAX_ENTRIES}; "
        "set strict_conflicts to prevent this"
    )


def report_replaced(table: str, node: int, count: int) -> None:
    """Log `replaced_warning`."""
    log.warning("%s", replaced_warning(table, node, count))


def report_missed(table: str, missed: DotSet) -> None:
    """Log a warning for each author of these dots."""
    for node in sorted(set(map(node_of, missed.edges))):
        log.warning(
            "table %s lacks changes that node %d has already evicted; unless another node or a backup has these rows, "
            "they are lost",
            without_prefixes(table),
            node,
        )
