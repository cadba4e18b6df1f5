"""Generates the arguments of the functions in :mod:`exdbsql.engine.mvcc.memory.short_scan` for an access path."""

from __future__ import annotations

from collections.abc import Callable

from exdbsql.engine.mvcc.base.keys import TOP
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, Index
from exdbsql.engine.query.codegen.harmless import is_harmless
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import RangeAccess, Scan, SeekAccess
from exdbsql.engine.query.rules.access.index_conditions import is_null_value


@immutable
class IndexRange:
    """The source of a range. It is invalid if one of the tests in `unusual` holds, such as that for a NULL bound.

    With `is_wider`, it only encloses the ranges of the access path.
    """

    index: Index
    unusual: list[str]
    prefix: str
    start: str
    stop: str
    is_wider: bool


def index_range(scan: Scan, module: Module, value: Callable[[Expr], str], by_table: str) -> IndexRange | None:
    """Describe the access path of a scan, or return None if it is not one range. `by_table` names the write buffers."""
    access = scan.access
    if isinstance(access, SeekAccess):
        access = RangeAccess(access.index, access.key[-1], access.key[-1], True, True, prefix=access.key[:-1])
    if not isinstance(access, RangeAccess) or access.lists or not is_harmless(access):
        return None
    if any(map(is_null_value, access.prefix)) or (access.alternatives and not (access.low or access.high)):
        return None
    store = module.database.table(scan.table)
    index = store.primary if access.index is None else store.indexes[access.index]
    assert index is not None
    order, at = index.order, len(access.prefix)
    if at == order.width:
        return None
    fixed = list(map(value, access.prefix))
    start = None if access.low is None else (value(access.low), not access.low_inclusive)
    stop = None if access.high is None else (value(access.high), access.high_inclusive)
    parts = dict.fromkeys([*fixed, *(bound[0] for bound in (start, stop) if bound)])
    unusual = [f"{part} is None" if part.isidentifier() else f"None in ({part},)" for part in parts]
    if order.may_be_nan:
        unusual += [f"{part} != {part}" for part in parts]
    if order.may_be_null[at]:
        has_nulls = access.nulls and not (start or stop)
        if order.width == 1 and has_nulls:
            unusual.append(f"{module.store(scan.table)}.is_on_disk")
            unusual.append(store.taken_code(module.bind("index", index), "None", "None"))
            unusual.append(f"{module.store(scan.table)} in {by_table}")
        elif order.width > 1 and not has_nulls:
            null = module.bind("null", order.nulls[at])
            start, stop = (start or (null, True), stop) if order.nulls[at].is_low else (start, stop or (null, False))
    grouped = index.split if at >= index.split else 0

    def source(bound: tuple[str, bool] | None, is_stop: bool) -> str:
        if at == index.split == order.width - 1:
            return f"({bound[0]}, {bound[1]})" if bound else "None"
        probe = [*fixed[grouped:], *(bound[:1] if bound else ())]
        after = module.bind("TOP", TOP) if (bound[1] if bound else is_stop) else ""
        return f"(({', '.join(probe)}, {after}), False)" if probe else "None"

    prefix = f"({', '.join(fixed[:grouped])})" if grouped else module.bind("ALL_GROUPS", ALL_GROUPS)
    return IndexRange(index, unusual, prefix, source(start, False), source(stop, True), bool(access.alternatives))
