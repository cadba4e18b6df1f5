"""Generates columnar scans, such as ``for price, grp in zip(prices, grps)``.

The column lists are cached until the table changes (:mod:`.mvcc.memory.scan_cache`). A columnar scan suits
aggregates, DISTINCT and projections that read few columns of many rows. It cannot supply whole rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.tables.shortcuts import FilteredColumns
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.harmless import PLAIN
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.ir.expressions import Column
from exdbsql.engine.query.ir.plan import Plan, Scan, used_rels, walk
from exdbsql.engine.query.rules.access.nearest import threshold_of
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

MOST_COLUMNS: Final = 4
"""With more columns a loop over the rows is as good."""


@lazy_dataclass(frozen=True)
class ColumnScan:
    """A scan by columns.

    Attributes:
        scan: the scan, without an access path.
        positions: of the columns that are read, ascending.
    """

    scan: Scan
    positions: tuple[int, ...]


def column_scan(module: Module, plan: Plan, wanted: Sequence[Any], most: int = MOST_COLUMNS) -> ColumnScan | None:
    """The scan by columns for a stream of which `wanted` (expressions, or what holds them) is asked; None where it does not pay.

    That is, with more than `most` columns.
    """
    if module.reads_disk or not isinstance(plan, Scan) or plan.access is not None or plan.keyed or threshold_of(plan):
        return None
    parts = [*walk(plan.filters), *walk(tuple(wanted))]
    if any(isinstance(part, Plan) and plan.rel in used_rels(part) for part in parts):
        return None
    positions = sorted({p.index for p in parts if isinstance(p, Column) and p.rel == plan.rel})
    return ColumnScan(plan, tuple(positions)) if 0 < len(positions) <= most else None


def column_lists(found: ColumnScan, frame: Frame, source: str = "") -> list[str]:
    """The variables of the lists, made before the loops. `source` has the lists if the caller has read them."""
    module = frame.module
    store = module.store(found.scan.table)
    key = ("columns", found.scan.table, found.positions)
    names = module.hoisted.get(key)
    if names is None:
        definition = module.database.table(found.scan.table).definition
        made = [module.name(f"all_{definition.columns[i].name}") for i in found.positions]
        source = source or f"{module.reader}.columns({store}, {', '.join(map(str, found.positions))})"
        module.root.add(f"{', '.join(made)}, = {source}")
        names = module.hoisted[key] = " ".join(made)
    return names.split()


def enter(found: ColumnScan, frame: Frame) -> tuple[list[str], list[str]]:
    """The clauses of the loop (not yet the filters) and the variables of the columns, which `frame` knows from now on."""
    module = frame.module
    lists = column_lists(found, frame)
    definition = module.database.table(found.scan.table).definition
    variables = [module.name(definition.columns[i].name) for i in found.positions]
    frame.columns.update({(found.scan.rel, i): v for i, v in zip(found.positions, variables, strict=True)})
    frame.env[found.scan.rel] = ", ".join(variables)
    source = lists[0] if len(lists) == 1 else f"zip({', '.join(lists)})"
    return [f"for {', '.join(variables)} in {source}"], variables


def scanned_columns(scan: Scan, compiler: ExpressionCompiler) -> str:
    """Source of the columns that a full scan decodes on disk. It tests simple filters before it decodes the others."""
    module = compiler.module
    every = frozenset(range(len(module.database.table(scan.table).definition.columns)))
    columns = module.used_columns.get(scan.rel, every)
    simple = [
        one for one in scan.filters if used_rels(one) == {scan.rel} and all(isinstance(p, PLAIN) for p in walk(one))
    ]
    tested = frozenset(part.index for part in walk(tuple(simple)) if isinstance(part, Column))
    if not (module.reads_disk and simple and tested < columns):
        return module.constant(columns)
    row = module.name("row")
    inner = compiler.within(Frame(module, module.root.lines, {scan.rel: row}))
    select = f"lambda rows: [{row} for {row} in rows if {' if '.join(map(inner.true, simple))}]"
    where = module.bind("filtered_columns", FilteredColumns(columns).where)
    return module.root.assign("columns", f"{where}({module.constant(tested)}, {select})")
