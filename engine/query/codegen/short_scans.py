"""Generates the scans of :mod:`.read_fast_path`, which read at most a few rows and use no transaction."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from exdbsql.engine.mvcc.tables.shortcuts import SHORT_RANGE
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.codegen.index_ranges import index_range
from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.module import Frame
from exdbsql.engine.query.codegen.partition_scans import getter
from exdbsql.engine.query.codegen.scans import ScanCompiler
from exdbsql.engine.query.ir.plan import Plan, PointAccess, RangeAccess, Scan, SearchAccess, SeekAccess, used_rels
from exdbsql.engine.query.runtime.scans import row_getter
from exdbsql.engine.query.runtime.searches import Searcher


class NotShort(Exception):
    """A plan, or one execution of it, needs the general path."""


class _Unread:
    """Follows the first rows of a longer range."""

    def __iter__(self) -> Iterator[Any]:
        raise NotShort


class _NewestReads(NamedTuple):
    """Reads by key from stores that are not known in advance."""

    snapshot: int
    own: Any

    def get(self, store: StoredTable, key: Any) -> Any:
        row = row_getter(store, self.own)(key)
        if store.changed_at > self.snapshot:
            raise NotShort
        return row


class ShortScanCompiler(ScanCompiler):
    """Reads each index range before the loops. The generated lines return None to select the general path."""

    def clauses(self, plan: Scan, frame: Frame) -> list[str]:
        """The clauses of a scan. The caller must validate the tables that are read by key."""
        if isinstance(plan.access, PointAccess):
            get = self.module.root.assign("get", self._getter(plan))
            key = self.streams.iterable(key_of(plan.access.key, self.streams.expressions(frame)), plan.access, frame)
            row = self.streams.variable(plan.rel, plan.alias, frame)
            loop = [f"for {row} in ({get}({key}),)", f"if {row} is not None"]
        elif isinstance(plan.access, SearchAccess):
            return self._searched(plan, plan.access, self._search(plan, plan.access, frame), frame)
        else:
            rows = self._read(plan, frame)
            loop = [f"for {self.streams.variable(plan.rel, plan.alias, frame)} in {rows}"]
        return loop + self.streams.conditions(plan.filters, frame)

    def _getter(self, plan: Scan) -> str:
        module = self.module
        if not module.is_partitioned(plan.table):
            return f"{module.bind('row_getter', row_getter)}({module.store(plan.table)}, own)"
        reader = f"{module.bind('NewestReads', _NewestReads)}(snapshot, own)"
        return f"{module.bind('partial', partial)}({getter(module, plan)}, {reader})"

    def checked_count(self, value: str, clause: str) -> str:
        """Like `ScanCompiler.checked_count`, without a call for usual values."""
        call = super().checked_count(value, clause)
        return (
            f"({value} if type({value}) is int and 0 <= {value} <= {SHORT_RANGE} else {call})"
            if value.isalnum()
            else call
        )

    def _search(self, plan: Scan, access: SearchAccess, frame: Frame) -> str:
        if used_rels(access) or frame.lines is not self.module.root.lines:
            raise NotShort
        search = Searcher(self.module.database.table(plan.table), access.branches, False, False).few_rows
        operands = ", ".join(map(self.streams.expressions(frame).value, access.operands))
        rows = frame.assign("rows", f"{self.module.bind('search', search)}(snapshot, own, {operands})")
        self._give_up_if([f"{rows} is None"], frame)
        return rows

    def _read(self, plan: Scan, frame: Frame) -> str:
        demand, access, bind = self._take_demand(plan), plan.access, self.module.bind
        compiler = self.streams.expressions(frame)
        found = index_range(plan, self.module, compiler.value, "own")
        if found is None or used_rels(access) or frame.lines is not self.module.root.lines:
            raise NotShort
        count = demand.count or str(SHORT_RANGE)
        if demand.count and not count.isdigit():
            count = count if count.isidentifier() else frame.assign("count", count)
            found.unusual.append(f"not {count} or {count} > {SHORT_RANGE}")
        self._give_up_if(found.unusual, frame)
        if demand.count and not demand.is_exact:
            count = frame.assign("count", f"2 * {count} + 4" if plan.filters else f"{count} + 3")
        if isinstance(access, RangeAccess):
            if len(access.prefix) < found.index.order.uniform_from:
                raise NotShort
            reverse = access.reverse is not found.index.order.flipped
            bounds = f"{found.stop}, {found.start}" if reverse else f"{found.start}, {found.stop}"
            read, where = f"{self.module.store(plan.table)}.storage.read_short", f"{found.prefix}, {bounds}, {reverse}"
        else:
            assert isinstance(access, SeekAccess)
            read, where = f"{self.module.store(plan.table)}.storage.seek_short", key_of(access.key, compiler)
        rows = frame.assign("rows", f"{read}({bind('index', found.index)}, {where}, {count}, snapshot, own)")
        self._give_up_if([f"{rows} is None", *([] if demand.count else [f"len({rows}) == {count}"])], frame)
        if demand.count and not demand.is_exact:
            return f"({rows} if len({rows}) < {count} else {bind('chain', chain)}({rows}, {bind('unread', _Unread())}))"
        return rows

    def count(self, plan: Plan, frame: Frame) -> str | None:
        """Like `ScanCompiler.count`."""
        if not isinstance(plan, Scan) or plan.filters or frame.lines is not self.module.root.lines:
            return None
        found = index_range(plan, self.module, self.streams.expressions(frame).value, "own")
        if found is None:
            return None
        self._give_up_if(found.unusual, frame)
        where = f"{self.module.bind('index', found.index)}, {found.prefix}, {found.start}, {found.stop}"
        read = f"{self.module.store(plan.table)}.storage.count_short"
        count = frame.assign("count", f"{read}({where}, snapshot, own)")
        self._give_up_if([f"{count} is None"], frame)
        return count

    @staticmethod
    def _give_up_if(tests: list[str], frame: Frame) -> None:
        if tests:
            frame.lines += [f"if {' or '.join(tests)}:", "    return None"]
