"""Generates the fast path for small reads: one row by key, one index value or a short index range.

Parameter binding and transaction setup dominate the cost of such a query. The fast path replaces them with one
function. None selects the general path, which also reports all errors.

    read(literals, parameters, snapshot, own) -> rows or None

The function follows the protocol of :mod:`exdbsql.engine.mvcc.table`: it reads the newest rows with atomic calls and
checks `changed_at` *afterwards*. It returns the rows visible to `snapshot`. The snapshot need not be registered,
because older versions are never read. `own` has the caller's write buffers by table. The caller must not track reads.

Only columns, parameters, comparisons and logical operators are accepted, because they cannot fail.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.keys import TOP
from exdbsql.engine.query.codegen.fast_path_eligibility import HARMLESS
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.expressions import Call, Column, Expr
from exdbsql.engine.query.ir.plan import Limit, Plan, PointAccess, Project, RangeAccess, Scan, SeekAccess, walk
from exdbsql.engine.query.parser.parse import Placeholders
from exdbsql.engine.query.semantics.context import COMPARE, Slot
from exdbsql.engine.txn.short_scan import SHORT_RANGE, read_short

ReadFastPath = Callable[[tuple[Any, ...], Any, int, Any], list[tuple[Any, ...]] | None]


def compile_read(
    plan: Plan | None, placeholders: Placeholders, slots: Sequence[Slot], literals: int, database: Catalog
) -> ReadFastPath | None:
    """The fast path of a query; None where it has none.

    Args:
        plan: the optimised query.
        placeholders: the user's parameters.
        slots: types of the literals, and behind them of the parameters.
        literals: how many of the slots are literals.
        database: the one that it reads.
    """
    limit = None
    if isinstance(plan, Limit) and plan.offset is None and not plan.locks:
        limit, plan = plan.limit, plan.child
        if isinstance(limit, Call) and limit.template == "{0}":  # the conversion to bigint
            limit = limit.args[0]
    if not isinstance(plan, Project) or plan.visible != len(plan.exprs) or placeholders.style == "named":
        return None
    scan = plan.child
    if not isinstance(scan, Scan) or scan.keyed or scan.access is None:
        return None
    parts: list[Any] = [*walk(plan.exprs), *walk(scan.filters), *walk(scan.access), *walk(limit)]
    if not all(isinstance(part, HARMLESS) for part in parts if isinstance(part, Expr)):
        return None
    tests = [guard_of(slot, f"p{literals + i}") for i, slot in enumerate(slots[literals:])]
    if None in tests:
        return None
    writer = _FastPathWriter(plan, scan, database)
    body = writer.body(limit)
    if body is None or writer.module.numeric or writer.module.root.lines:
        return None
    lines = parameter_lines("read", "snapshot, own", placeholders.count, literals)
    if any(tests):
        lines += [f"    if not ({' and '.join(t for t in tests if t)}):", "        return None"]
    return writer.module.function("read", [*lines, *indented(body)])


def guard_of(slot: Slot, variable: str) -> str | None:
    """Source of a test that holds only for values that the slot's converter leaves as they are; "" for every value."""
    t = slot.type
    if t is None:
        return ""
    if slot.mode == COMPARE and t.is_numeric:
        if t.is_integer:
            return f"type({variable}) is int"
        return f"type({variable}) is {'float' if t.is_float else 'Decimal'} and {variable} == {variable}"
    return t.guard(variable)


def parameter_lines(name: str, last: str, count: int, literals: int) -> list[str]:
    """The head of a fast path, with parameters and literals in their variables; None where their number is wrong."""
    lines = [f"def {name}(literals, parameters, {last}):"]
    if count:
        lines.append(f"    if type(parameters) is not tuple or len(parameters) != {count}:")
        lines.append(f"        if type(parameters) is not list or len(parameters) != {count}:")
        lines.append("            return None")
        lines.append(f"    {', '.join(f'p{literals + i}' for i in range(count))}, = parameters")
    else:
        lines += ["    if parameters:", "        return None"]
    if literals:
        lines.append(f"    {', '.join(f'p{i}' for i in range(literals))}, = literals")
    return lines


class _FastPathWriter:
    def __init__(self, plan: Project, scan: Scan, database: Catalog) -> None:
        self.module = Module(database)
        self.rows = RowsCompiler(self.module)
        self.plan = plan
        self.scan = scan
        self.table = self.module.store(scan.table)
        self.frame = Frame(self.module, [], {scan.rel: self.module.name("row")})
        self.compiler = self.rows.streams.expressions(self.frame)
        self.row = self.frame.env[scan.rel]

    def body(self, limit: Expr | None) -> list[str] | None:
        """Lines after the parameters are there; None where the access path has no short way."""
        access = self.scan.access
        if isinstance(access, RangeAccess):
            return self._range(access, limit)
        if limit is not None:
            return None
        if isinstance(access, PointAccess):
            key = self._key(access.key)
            return [
                f"{self.row} = {self.table}.rows.get({key})",
                *self._changed(),
                f"if {self.table} in own:",
                f"    {self.row} = own[{self.table}].writes.get({key}, {self.row})",
                *self._one_row(),
            ]
        if isinstance(access, SeekAccess) and len(access.key) == 1:
            return [f"if {self.table} in own:", "    return None", *self._seek(access)]
        return None

    def _range(self, access: RangeAccess, limit: Expr | None) -> list[str] | None:
        """Lines for the first rows of an index range."""
        store = self.module.database.table(self.scan.table)
        index = store.primary if access.index is None else store.indexes[access.index]
        assert index is not None
        order, value, bind = index.order, self.compiler.value, self.module.bind
        if access.lists or access.pattern or not order.uniform_from <= len(access.prefix) < order.width:
            return None
        parts = [value(part) for part in (*access.prefix, access.low, access.high) if part is not None]
        unusual = [f"{part} is None" for part in parts]
        if order.may_be_nan:
            unusual += [f"{part} != {part}" for part in parts]
        name = bind("index", index)
        if not parts and order.width == 1 and access.nulls and order.may_be_null[0]:
            unusual.append(f"None in {name}.buckets or {self.table} in own")
        prefix, near, far = self._bounds(index, access)
        backwards = access.reverse is not order.flipped
        if backwards:
            near, far = far, near
        count = str(SHORT_RANGE)
        result = [f"return None if rows is None or len(rows) == {count} else {self._many_rows()}"]
        if limit is not None:
            count = value(limit)
            unusual.append(f"type({count}) is not int or not 0 < {count} <= {SHORT_RANGE}")
            result = [f"return rows and {self._many_rows()}"]
            if self.scan.filters:
                wanted, count = count, f"2 * {count} + 8"
                result = [
                    f"found = rows and {self._many_rows()}",
                    f"return found[:{wanted}] if rows is not None and (len(found) >= {wanted} or len(rows) < {count}) else None",
                ]
        return [
            f"if {' or '.join(unusual) or False}:",
            "    return None",
            f"rows = {bind('read_short', read_short)}({name}, {prefix}, {near}, {far}, {backwards}, {count}, snapshot, own)",
            *result,
        ]

    def _bounds(self, index: Index, access: RangeAccess) -> tuple[str, str, str]:
        """Source of the prefix, the start and the stop for `read_short`."""
        order, value, bind = index.order, self.compiler.value, self.module.bind
        at = len(access.prefix)
        grouped = index.split if at >= index.split else 0
        start = None if access.low is None else (value(access.low), not access.low_inclusive)
        stop = None if access.high is None else (value(access.high), access.high_inclusive)
        if order.width > 1 and order.may_be_null[at] and (start or stop or not access.nulls):
            null = order.nulls[at]
            if null.is_low:
                start = start or (bind("null", null), True)
            else:
                stop = stop or (bind("null", null), False)

        def source(bound: tuple[str, bool] | None, is_stop: bool) -> str:
            if at == index.split == order.width - 1:
                return f"({bound[0]}, {bound[1]})" if bound else "None"
            probe = [*map(value, access.prefix[grouped:]), *(bound[:1] if bound else ())]
            after = bind("TOP", TOP) if (bound[1] if bound else is_stop) else ""
            return f"(({', '.join(probe)}, {after}), False)" if probe else "None"

        prefix = self._key(access.prefix[:grouped]) if grouped else bind("ALL_GROUPS", ALL_GROUPS)
        return prefix, source(start, False), source(stop, True)

    def _key(self, key: Sequence[Expr]) -> str:
        codes = [self.compiler.value(k) for k in key]
        return codes[0] if len(codes) == 1 else f"({', '.join(codes)})"

    def _changed(self) -> list[str]:
        return [f"if {self.table}.changed_at > snapshot:", "    return None"]

    def _element(self) -> str:
        return self.rows._element(self.plan, self.frame)

    def _one_row(self) -> list[str]:
        tests = [f"{self.row} is not None", *[self.compiler.true(f) for f in self.scan.filters]]
        return [f"return [{self._element()}] if {' and '.join(tests)} else []"]

    def _many_rows(self) -> str:
        element = self._element()
        filters = [f" if {self.compiler.true(f)}" for f in self.scan.filters]
        return (
            "rows" if element == self.row and not filters else f"[{element} for {self.row} in rows{''.join(filters)}]"
        )

    def _seek(self, access: SeekAccess) -> list[str]:
        index = self.module.index(self.scan.table, access.index)
        if self._gives_key_alone():
            return [
                f"keys = {index}.buckets.get({self._key(access.key)})",
                "if type(keys) is dict:",
                f"    found = [({'key, ' * len(self.plan.exprs)}) for key in list(keys)]",
                *indented(self._changed()),
                "    return found",
                *self._changed(),
                f"return [] if keys is None else [({'keys, ' * len(self.plan.exprs)})]",
            ]
        return [
            f"keys = {index}.buckets.get({self._key(access.key)})",
            "if type(keys) is dict:",
            f"    rows = list(map({self.table}.rows.get, list(keys)))",
            *indented(self._changed()),
            f"    return {self._many_rows()}",
            f"{self.row} = None if keys is None else {self.table}.rows.get(keys)",
            *self._changed(),
            *self._one_row(),
        ]

    def _gives_key_alone(self) -> bool:
        """Whether the key of a row is all that is wanted: the index knows it, and need not ask the table, which would wait for memory.

        Only for types of which equal values are the same: a numeric key may be 1.0 in the row and 1.00 in the index.
        """
        definition = self.module.database.table(self.scan.table).definition
        if self.scan.filters or len(definition.key_positions) != 1 or not self.plan.exprs:
            return False
        (position,) = definition.key_positions
        kind = definition.columns[position].type
        return (kind.is_integer or kind.is_text) and all(
            isinstance(e, Column) and e.rel == self.scan.rel and e.index == position for e in self.plan.exprs
        )
