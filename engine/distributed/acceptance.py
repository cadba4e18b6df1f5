"""QUARANTINE ACCEPT: the owner of a table applies entries as changes of this node.

The entries are merged like a retry with ON CONFLICT KEEP SOURCE, without the grants and policies of their sites.
Totals of counters are therefore joined, and count once. The results then get new dots, so no node judges them as the
changes of a site.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE, Incoming
from exdbsql.engine.distributed.resolution import Version
from exdbsql.engine.distributed.sites.rights import Right, SiteRights
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.threads.steps import Steps


class _AnyRow(Right):
    def __init__(self) -> None:
        self.is_granted, self.is_by_key, self.inputs = True, True, []

    def allows(self, view: Transaction, rows: Sequence[Row]) -> list[bool | None]:
        return [True] * len(rows)


_ANY_ROW: Final = _AnyRow()


class OwnerRights(SiteRights):
    """Allows every change. The hub's other tests of a site's rows remain."""

    def of(self, site: Admission, store: StoredTable, command: str, *, is_new: bool = False) -> Right:
        return _ANY_ROW

    def forbids(self, store: StoredTable, keep: str | None, version: Version, other: Version) -> bool:
        return False


def make_own(incoming: Incoming) -> Steps[None]:
    """Give new dots to the merged rows and tombstones. Each step needs the commit lock."""
    for piece in incoming.pieces():
        incoming.settled += sum(dot[:2] != SETTLED_HERE for dot in piece.dots if dot)
        incoming.add(piece._replace(dots=[dot and _pending(incoming.store.definition, dot) for dot in piece.dots]))
        yield len(piece.keys)


def _pending(table: Table, dot: Dot) -> Dot:
    """Totals and the times of columns stay. The new dot of a winner has no provenance (R10 f)."""
    if table.merges_columns and not table.counters:
        return ColumnTimes.of(dot).in_dot(SETTLED_HERE)
    return (*SETTLED_HERE[:2], dot[2]) if len(dot) == 3 and isinstance(dot[2], bytes) else SETTLED_HERE
