"""Generates the fast path for small reads: rows by key, by index value, from short index ranges or selective searches.

Parameter binding and transaction setup dominate the cost of such a query. The fast path replaces them with one
function. None selects the general path, which also reports all errors.

    read(literals, parameters, snapshot, own, session) -> rows or None

The function follows the protocol of :mod:`.mvcc.memory.rows`: it reads the newest rows with atomic calls and
checks `changed_at` *afterwards*. It returns the rows visible to `snapshot`. The snapshot need not be registered,
because older versions are never read. `own` has the caller's write buffers by table. The caller must not track reads.

The rows may be joined by key, sorted and aggregated. Expressions must have no effects and read the session only
through session constants (:mod:`exdbsql.engine.query.ir.session_constants`).

`_in_single_leaf` gives the fast path of reads to an index scan whose equalities select one leaf of a partitioned table.
The query is compiled for the first leaf. Its store and its index then become local variables, which pruning sets.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, Final

from exdbsql.engine.mvcc.base.expression_errors import ROW_ERRORS
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.partitions.tree import tree_of
from exdbsql.engine.query.codegen.harmless import HARMLESS, is_column, is_harmless
from exdbsql.engine.query.codegen.index_reads import index_of, key_of
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.operands import compile_tuple, reads_session
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.codegen.short_scans import NotShort, ShortScanCompiler
from exdbsql.engine.query.functions.signatures import is_extension_type
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Case, Coalesce, Const, Exists, Expr, Param, ScalarSubquery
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
    rewrite,
    walk,
)
from exdbsql.engine.query.ir.session_constants import is_session_constant
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.rules.access.partitions import leaf_paths
from exdbsql.engine.query.rules.common import map_plans
from exdbsql.engine.query.rules.indexes.index_searches import served_filters
from exdbsql.engine.query.runtime.partition_scans import parts_in_key
from exdbsql.engine.query.semantics.context import COMPARE, Slot
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.types.sql_types import BOOLEAN

_ACCEPTED: Final = (*HARMLESS, Case, Coalesce, Exists, ScalarSubquery)

ReadFastPath = Callable[[tuple[Any, ...], Any, int, Any, Any], list[tuple[Any, ...]] | None]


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
    tests = [guard_of(slot, f"p{literals + i}") for i, slot in enumerate(slots[literals:])]
    if plan is None or None in tests:
        return None
    module = Module(database)
    plan, constants = _with_session_constants(plan, len(slots), module)
    plan, routing = _in_single_leaf(plan, module)
    if not _reads_few_rows(plan):
        return None
    searching = [part for scan in walk(plan) if isinstance(scan, Scan) for part in walk(served_filters(scan))]
    if not all(_is_accepted(part) or (part in searching and _needs_no_context(part)) for part in walk(plan)):
        return None
    if not any(isinstance(node, Scan) for node in walk(plan)):
        return None
    try:
        body = _lookup_lines(plan, module) or _query_lines(plan, module)
    except NotShort:
        return None
    lines = _parameter_lines(placeholders, literals, tests, module)
    return module.function(
        "read",
        ["def read(literals, parameters, snapshot, own, session):", *indented(lines + constants + routing + body)],
    )


def compile_binding(
    placeholders: Placeholders, slots: Sequence[Slot], literals: int, database: Catalog
) -> Callable[[tuple[Any, ...], Any], tuple[Any, ...] | None] | None:
    """A function that makes the parameter tuple of a fast path's arguments, or returns None if they need conversion."""
    tests = [guard_of(slot, f"p{i}") for i, slot in enumerate(slots[literals:])]
    if None in tests:
        return None
    if not tests:
        return lambda literals, parameters: literals
    module = Module(database)
    lines = _parameter_lines(placeholders, 0, tests, module)
    lines.append(f"return literals + ({''.join(f'p{i}, ' for i in range(len(tests)))})")
    return module.common_function("bind", ["def bind(literals, parameters):", *indented(lines)])


def _is_accepted(part: Any) -> bool:
    if isinstance(part, Scan) and part.keyed:
        return False
    if isinstance(part, Call):
        return part.template == "{0}" or (part.known_type.is_integer and is_harmless(part))
    return isinstance(part, _ACCEPTED) or not isinstance(part, Expr)


def _needs_no_context(part: Any) -> bool:
    """Whether a call in a search uses no session, date style, decimal context or regular expression."""
    if not isinstance(part, Call) or part.volatility != "immutable" or "txn" in part.template:
        return False
    if part.name in ("~", "~*") or not gives_the_same(part):
        return False
    kinds = [kind.element or kind for kind in (part.type, *(arg.type for arg in part.args)) if kind is not None]
    is_plain = [kind.is_text or kind.is_integer or kind.is_json or kind == BOOLEAN for kind in kinds]
    if not is_plain[0] and not is_extension_type(kinds[0]):
        return False
    prints = part.name == "cast" or (is_plain[0] and kinds[0] != BOOLEAN)
    return all(plain or (not prints and is_extension_type(kind)) for plain, kind in zip(is_plain, kinds, strict=True))


def _query_lines(plan: Plan, module: Module) -> list[str]:
    """Lines for any accepted plan."""
    compiler = RowsCompiler(module)
    compiler.streams.scans = ShortScanCompiler(module, compiler.streams)
    result = compiler.rows(plan, module.root)
    by_key = [node.table for node in walk(plan) if isinstance(node, Scan) and isinstance(node.access, PointAccess)]
    if by_key:
        changed = " or ".join(f"{module.store(table)}.changed_at > snapshot" for table in by_key)
        result = f"None if {changed} else {module.root.assign('result', result)}"
    errors = module.bind("errors", (NotShort, *ROW_ERRORS))
    return ["try:", *indented([*module.root.lines, f"return {result}"]), f"except {errors}:", "    return None"]


def _lookup_lines(plan: Plan, module: Module) -> list[str] | None:
    """Lines without calls for the columns of one key or one index value. Return None for any other plan."""
    if not (isinstance(plan, Project) and isinstance(scan := plan.child, Scan)):
        return None
    if not all(isinstance(part, HARMLESS) for part in walk(plan) if isinstance(part, Expr)):
        return None
    if isinstance(scan.access, PointAccess):
        lines = _LookupWriter(plan, scan, module).by_key(scan.access)
        return [*module.root.lines, *lines]
    if isinstance(scan.access, SeekAccess) and all(isinstance(part, Param) for part in scan.access.key):
        lines = _LookupWriter(plan, scan, module).by_value(scan.access)
        lines = [*module.root.lines, *lines]
        store, is_unique = module.store(scan.table), module.database.table(scan.table).indexes[scan.access.index].unique
        test = f"{store} not in own" + f" and not {store}.is_on_disk" * (not is_unique)  # It may have many rows.
        return [f"if {test}:", *indented(lines), *_query_lines(plan, module)]
    return None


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


def _parameter_lines(placeholders: Placeholders, literals: int, tests: list[str | None], module: Module) -> list[str]:
    """Lines that put parameters and literals into their variables, or return None if they do not match."""
    count = placeholders.count
    if placeholders.style == "named":
        names = list(map(module.constant, placeholders.names))
        missing = "".join(f" or {name} not in parameters" for name in names)
        lines = [f"if type(parameters) is not dict{missing}:", "    return None"]
        lines += [f"p{literals + i} = parameters[{name}]" for i, name in enumerate(names)]
    elif count:
        lines = [
            f"if type(parameters) is not tuple or len(parameters) != {count}:",
            f"    if type(parameters) is not list or len(parameters) != {count}:",
            "        return None",
            f"{', '.join(f'p{literals + i}' for i in range(count))}, = parameters",
        ]
    else:
        lines = ["if parameters:", "    return None"]
    if literals:
        lines.append(f"{', '.join(f'p{i}' for i in range(literals))}, = literals")
    if any(tests):
        lines += [f"if not ({' and '.join(t for t in tests if t)}):", "    return None"]
    return lines


def _with_session_constants(plan: Plan, first_slot: int, module: Module) -> tuple[Plan, list[str]]:
    """The plan with new parameters in the place of session constants, and the lines that set them or return None."""
    slots: dict[Expr, int] = {}

    def parameter(expr: Expr) -> Expr | None:
        if not is_session_constant(expr):
            return None
        return Param(expr.type, expr.nullable, slots.setdefault(expr, first_slot + len(slots)))

    changed = rewrite(plan, parameter) if reads_session(plan) else plan
    if not slots:
        return plan, []
    compute = module.bind("compute", compile_tuple(tuple(slots), module.database))
    return changed, [
        f"constants = session.constants.get({compute}) or {module.bind('computed', _computed)}(session, {compute})",
        "if constants is None:",
        "    return None",
        f"{', '.join(f'p{slot}' for slot in slots.values())}, = constants",
    ]


def _computed(session: SessionValues, compute: Callable[..., tuple[Any, ...]]) -> tuple[Any, ...] | None:
    try:
        return session.keep_constants(compute, compute(SimpleNamespace(given_values=session), ()))
    except (Error, *ROW_ERRORS):  # The general path reports it, if a row needs the value.
        return None


class _LookupWriter:
    def __init__(self, plan: Project, scan: Scan, module: Module) -> None:
        self.module = module
        self.rows = RowsCompiler(self.module)
        self.plan = plan
        self.scan = scan
        self.store = module.database.table(scan.table)
        self.table = self.module.store(scan.table)
        self.frame = Frame(module, module.root.lines, {scan.rel: self.module.name("row")})
        self.compiler = self.rows.streams.expressions(self.frame)
        self.row = self.frame.env[scan.rel]

    def by_key(self, access: PointAccess) -> list[str]:
        key = key_of(access.key, self.compiler)
        routing, reordering = self._in_leaf(access) if self.module.is_partitioned(self.scan.table) else ([], [])
        return [
            *routing,
            f"{self.row} = {self.store.row_code(self.table, key)}",
            *self._changed(),
            f"if {self.table} in own:",
            f"    {self.row} = own[{self.table}].writes.get({key}, {self.row})",
            *reordering,
            *self._one_row(),
        ]

    def _in_leaf(self, access: PointAccess) -> tuple[list[str], list[str]]:
        """Make `table` the store of the key's leaf. Return the lines before and after the read."""
        tree, row, self.table = tree_of(self.module.database, self.scan.table), self.row, "store"
        values = ", ".join(self.compiler.value(access.key[at]) for at in parts_in_key(tree))
        leaf = f"{self.module.bind('leaf_of', tree.leaf_of)}({values})"
        routing = [f"leaf = {leaf}", "if leaf is None:", "    return []", "store = leaf.store"]
        reordering = [f"if {row} and leaf.to_root:", f"    {row} = leaf.to_root({row})"]
        return routing, reordering * any(one.to_root for one in tree.leaves)

    def _changed(self) -> list[str]:
        return [f"if {self.table}.changed_at > snapshot:", "    return None"]

    def _one_row(self) -> list[str]:
        tests = [f"{self.row} is not None", *[self.compiler.true(f) for f in self.scan.filters]]
        return [f"return [{self.rows.element(self.plan, self.frame)}] if {' and '.join(tests)} else []"]

    def _many_rows(self) -> str:
        element = self.rows.element(self.plan, self.frame)
        filters = [f" if {self.compiler.true(f)}" for f in self.scan.filters]
        return (
            "rows" if element == self.row and not filters else f"[{element} for {self.row} in rows{''.join(filters)}]"
        )

    def by_value(self, access: SeekAccess) -> list[str]:
        index = self.module.bind(f"index_{access.index}", self.store.indexes[access.index])
        value, changed = key_of(access.key, self.compiler), self._changed()
        if self._gives_key_alone():
            element = f"({'key, ' * len(self.plan.exprs)})"
            several = [*changed, f"return [{element} for key in keys]"]
            one = [*changed, f"return [] if key is None else [{element}]"]
        else:
            several = [f"rows = list(map({self.table}.newest, keys))", *changed, f"return {self._many_rows()}"]
            row = self.store.row_code(self.table, "key")
            one = [f"{self.row} = None if key is None else {row}", *changed, *self._one_row()]
        return self.store.lookup_code(index, value, several) + one

    def _gives_key_alone(self) -> bool:
        """Whether the key of a row is all that is wanted: the index knows it, and need not ask the table, which would wait for memory.

        Only for types of which equal values are the same: a numeric key may be 1.0 in the row and 1.00 in the index.
        """
        definition = self.store.definition
        if self.scan.filters or len(definition.key_positions) != 1 or not self.plan.exprs:
            return False
        (position,) = definition.key_positions
        kind = definition.columns[position].type
        return (kind.is_integer or kind.is_text) and all(is_column(e, self.scan.rel, position) for e in self.plan.exprs)


def _reads_few_rows(parts: Any) -> bool:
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


def _in_single_leaf(plan: p.Plan, module: Module) -> tuple[p.Plan, list[str]]:
    """The plan for the first leaf, and the lines that switch to the right one. Any other plan stays as it is."""
    scans = [node for node in p.walk(plan) if isinstance(node, p.Scan)]
    if len(scans) != 1 or not isinstance(access := scans[0].access, p.PartitionedAccess) or access.own:
        return plan, []
    tree = tree_of(module.database, scans[0].table)
    values = {
        test.part: module.slot(value.slot) if isinstance(value, Param) else module.constant(value.value)
        for test in access.pruning.tests
        if test.op == "==" and not test.cast and isinstance(value := test.value, (Param, Const))
    }
    if len(values) < len(tree.parts) or len({_shape(leaf.table) for leaf in tree.leaves}) != 1:
        return plan, []
    first, (paths,) = tree.leaves[0], leaf_paths(tree, access, module.database)
    if first.to_root or not isinstance(paths[first], (p.SeekAccess, p.RangeAccess)):
        return plan, []
    objects = {leaf: (leaf.store, index_of(leaf.store, path)) for leaf, path in paths.items()}
    scan = replace(scans[0], table=first.table.name, access=paths[first])
    return map_plans(plan, lambda node: scan if isinstance(node, p.Scan) else node), [
        f"leaf = {module.bind('leaf_of', tree.leaf_of)}({', '.join(values[part] for part in sorted(values))})",
        "if leaf is None:",
        "    return None",
        f"{module.store(scan.table)}, {module.bind('index', objects[first][1])} = {module.bind('leaves', objects)}[leaf]",
    ]


def _shape(table: Table) -> tuple[object, ...]:
    """What the generated code may assume about a leaf."""
    return table.key_positions, *((column.name, column.not_null) for column in table.columns)
