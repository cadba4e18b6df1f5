"""Generates the reads of a short change besides that of its own key: subqueries, and sources of a few rows."""

from typing import Any, Final

from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.scans import ScanCompiler
from exdbsql.engine.query.codegen.short_scans import NotShort, ShortScanCompiler
from exdbsql.engine.query.ir.expressions import InList
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    AggregateCall,
    Cut,
    Derived,
    Distinct,
    Filter,
    Join,
    Limit,
    ListAccess,
    OneRow,
    Plan,
    PointAccess,
    Project,
    RangeAccess,
    Scan,
    SearchAccess,
    SeekAccess,
    Sort,
    used_rels,
    walk,
)
from exdbsql.engine.query.runtime.scans import seek_each_short
from exdbsql.engine.txn.reads import Reads
from exdbsql.schema.errors import DataError, ProgrammingError

_NEWEST: Final = Reads()
_NEWEST.by_table, _NEWEST.snapshot = {}, 2**62


class BriefScanCompiler(ShortScanCompiler):
    """Reads rows by key through ``txn``, so that they need no validation afterwards."""

    def clauses(self, plan: Scan, frame: Frame) -> list[str]:
        """The clauses of a scan."""
        if isinstance(plan.access, SearchAccess):
            raise NotShort
        if isinstance(plan.access, PointAccess) or (isinstance(plan.access, ListAccess) and plan.access.index is None):
            return ScanCompiler.clauses(self, plan, frame)
        return super().clauses(plan, frame)

    def _read(self, plan: Scan, frame: Frame) -> str:
        access = plan.access
        if not isinstance(access, ListAccess):
            return super()._read(plan, frame)
        (listed,) = access.key
        if not isinstance(listed, InList) or used_rels(listed.items) or frame.lines is not self.module.root.lines:
            raise NotShort
        self._take_demand(plan)
        read, index = self.module.bind("seek_each_short", seek_each_short), self.module.index(plan.table, access.index)
        values = self.streams.expressions(frame).listed(listed)
        rows = frame.assign("rows", f"{read}({index}, {values}, snapshot, own)")
        self._give_up_if([f"{rows} is None"], frame)
        return rows

    def count(self, plan: Plan, frame: Frame) -> str | None:
        """Decline to count through an index, which has no limit on the number of rows."""
        return None


def reads_few_rows(parts: Any) -> bool:
    """Whether all plans in `parts` read by key or through index ranges, whose length the generated code limits."""
    return all(map(_is_bounded, walk(parts)))


def _is_bounded(part: Any) -> bool:
    match part:
        case Scan(access=ListAccess(index=None, key=(_,))):
            return True
        case Scan(access=ListAccess(key=(_,))):
            return not part.keyed
        case Scan():
            return isinstance(part.access, (PointAccess, SeekAccess, RangeAccess, SearchAccess)) and not part.keyed
        case Join():
            return part.kind != "full" and isinstance(part.right, Scan) and isinstance(part.right.access, PointAccess)
        case Limit():
            return not part.locks
        case Aggregate():
            return not part.keys
        case AggregateCall():
            return part.name in ("count", "sum", "min", "max") and not part.template
    return isinstance(part, (Project, Sort, Distinct, Cut, Filter, Derived, OneRow)) or not isinstance(part, Plan)


def with_reads(lines: list[str], module: Module, give_up: str, *, in_transaction: bool) -> list[str]:
    """Add the variables that the scans in `lines` use.

    An error selects the general form, which may not evaluate the row that caused it.
    """
    if in_transaction:
        head = ["snapshot = txn.snapshot", "if snapshot < txn._database.rebuilt_at:", "    return None"]
    else:
        head = [f"txn, snapshot, own = {module.bind('newest', _NEWEST)}, {_NEWEST.snapshot}, ()"]
    errors = module.bind("errors", (NotShort, DataError, ProgrammingError))
    return [*head, "try:", *indented(lines), f"except {errors}:", f"    {give_up}"]
