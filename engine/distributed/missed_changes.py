"""Warns of rows that are lost or replaced after an eviction.

The author of a change may have evicted it although the receiver of its shipment lacks it.
That happens if the receiver has lost rows after confirming them, as in a restore, or if only other nodes confirmed them.
The commit of the shipment leaves them as gaps in the receiver's knowledge, so each of them is reported once.
"""

import logging

from exdbsql.engine.mvcc.dots.conflict_log import MAX_ENTRIES
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import covers_all
from exdbsql.schema.distribution.dot_set import NO_DOTS, DotSet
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


def doubtful_dots(theirs: Knowledge, node_id: int, ours: Knowledge) -> DotSet:
    """Return the dots that must not count as received unless the source ships them (R10 k in docs/internals/consensus.md).

    The source also vouches for the earlier versions of rows that it no longer has. That is safe while the later version
    can still arrive. If this node wrote it and lacks it, a restore has lost it. Other changes may only be late, and
    doubting them would let old versions return in normal operation.
    """
    missing = theirs.offered - theirs.held - ours.received
    lost = {origin: last for origin, last in missing.bound.items() if node_of(origin) == node_id}
    if not lost:
        return NO_DOTS
    # A node that has heard of a change has also heard of its earlier versions.
    return DotSet.up_to(ours.bound if covers_all(ours.bound, lost) else theirs.bound) - ours.received


def replaced_warning(table: str, node: int, count: int) -> str:
    """Return the warning that blind writes (causality.py) have replaced rows on a node."""
    return (
        f"writes to evicted or hidden keys have replaced {count} {'row' if count == 1 else 'rows'} of table "
        f"{without_prefixes(table)} on node {node}; exdb_conflicts there keeps at most {MAX_ENTRIES}; "
        "set strict_conflicts to prevent this"
    )


def report_replaced(table: str, node: int, count: int) -> None:
    """Log `replaced_warning`."""
    log.warning("%s", replaced_warning(table, node, count))


def overruled_warning(table: str, node: int, count: int) -> str:
    """Return the warning that concurrent changes have lost on a node."""
    return (
        f"node {node} has overruled {count} concurrent {'change' if count == 1 else 'changes'} of table "
        f"{without_prefixes(table)}; exdb_conflicts there has the losing values"
    )


def report_overruled(table: str, node: int, count: int) -> None:
    """Log `overruled_warning`."""
    log.warning("%s", overruled_warning(table, node, count))


def report_missed(table: str, missed: DotSet) -> None:
    """Log a warning for each author of these dots."""
    for node in sorted(set(map(node_of, missed.edges))):
        log.warning(
            "table %s lacks changes that node %d has already evicted; unless another node or a backup has these rows, "
            "they are lost",
            without_prefixes(table),
            node,
        )
