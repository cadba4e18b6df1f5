"""Prepares a module for tables on disk, and lets a function for tables in memory notice that they have moved."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.tree import PartitionTree, tree_of
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.codegen.spilling import may_read_many
from exdbsql.engine.query.ir.expressions import Column
from exdbsql.engine.query.ir.plan import CteScan, Derived, HashAccess, Limit, Scan, SetOperation, Values, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Insert
from exdbsql.engine.query.ir.volatility import evaluated_parts, locks_rows
from exdbsql.engine.query.parser.nesting import deeply

_MOST_NESTED: Final = 100
"""Nested iterators use the stack."""


def scanned_stores(bound: BoundStatement, catalog: Catalog) -> list[StoredTable | PartitionTree]:
    """The tables of which a statement may read many rows."""
    parts = walk(evaluated_parts(bound) if bound.changes or bound.tables else bound.query)
    names = {part.table: None for part in parts if type(part) is Scan and may_read_many(part)}
    inserts = (part for _, part in bound.tables if isinstance(part, Insert) and not part.row.is_view)
    names |= {one.row.table.name: None for one in inserts if one.returning and not isinstance(one.source, Values)}
    return [
        tree_of(catalog, one) if catalog.dictionary.tables[one].partition_key else catalog.table(one) for one in names
    ]


def expect_disk(module: Module, bound: BoundStatement) -> None:
    """Make a module that of a spilling form."""
    parts = evaluated_parts(bound)
    module.reads_disk, nodes, locks = True, list(walk(parts)), locks_rows(parts)
    module.spills = sum(isinstance(one, (Derived, CteScan, SetOperation)) for one in nodes) <= _MOST_NESTED
    module.below_locks = {id(part) for one in nodes if type(one) is Limit and one.locks for part in walk(one.child)}
    scans = [node for node in nodes if isinstance(node, Scan)]
    # A recheck and the key of a hash table read the columns of the conditions that an access path ensures.
    ensured = [
        one.ensured for one in scans if bound.changes or type(getattr(one.access, "common", one.access)) is HashAccess
    ]
    used = {(node.rel, node.index) for node in (*nodes, *walk(tuple(ensured))) if isinstance(node, Column)}
    targets = {change.target_rel for change in bound.changes if not isinstance(change, Insert)}
    for scan in scans:
        if scan.rel not in targets:
            positions = range(len(module.database.table(scan.table).definition.columns))
            module.used_columns[scan.rel] = frozenset(at for at in positions if locks or (scan.rel, at) in used)


class _SpillingForm:
    """Compiles a function on first use. Its plan may name indexes, so there is none after they have changed."""

    def __init__(self, stores: Sequence[StoredTable], compile_form: Callable[[], Any]) -> None:
        self._indexes = [(store, dict(store.indexes)) for store in stores]
        self._compile, self._function = compile_form, None

    def get(self) -> Any:
        if self._function is None:
            with suppress(KeyError):
                function = deeply(self._compile)
                if all(store.indexes == indexes for store, indexes in self._indexes):
                    self._function = function
        return self._function


def switch_lines(
    module: Module, tables: Sequence[StoredTable | PartitionTree], compile_form: Callable[[], Any], has_events: bool
) -> list[str]:
    """The first lines of a usual form, which call the spilling form if `reads_disk` holds for some stores.

    With `has_events`, the statement reads a transition table, which may spill once any write buffer has.
    """
    stores, tests, form = list[StoredTable](), ["txn.has_spilled"] * has_events, module.name("spilling")
    for table in tables:
        name = module.bind(f"table_{table.name}", table)
        if isinstance(table, PartitionTree):
            stores += [leaf.store for leaf in table.leaves]
            tests.append(f"{name}.is_on_disk or txn.has_spilled")
        else:
            stores.append(table)
            tests.append(f"{name}.is_on_disk or {name} in txn.by_table and txn.by_table[{name}].is_spilled")
    get = module.bind("spilling_form", _SpillingForm(stores, compile_form).get)
    return [f"if ({' or '.join(tests)}) and ({form} := {get}()):", f"    return {form}(txn, p)"]
