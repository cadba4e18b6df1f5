"""Binds the system columns ``tableoid``, ``ctid``, ``xmin`` and ``xmax``, and for catalogs ``cmin`` and ``cmax``.

Rows have no pages and store no transaction IDs. ``ctid`` identifies a row, it and ``xmin`` change with an update, and
``xmax`` tells an inserted row from an updated one in RETURNING. A use that needs more than that is rejected, here or in
:mod:`exdbsql.engine.query.binder.versions.version_flow`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Any, Final

from exdbsql.engine.partitions.bounds import leaf_names
from exdbsql.engine.query.catalog.readers import MEASURED
from exdbsql.engine.query.catalog.relations import is_required
from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, python_call, slots
from exdbsql.engine.query.ir.plan import Scan
from exdbsql.engine.query.library.row_versions import (
    first_place,
    hashed_place,
    hashed_version,
    in_leaf,
    row_place,
    row_version,
    versioned_place,
)
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, Source, SystemColumns
from exdbsql.schema import sqlstate
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax import tree
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, INTEGER, OID, TID, XID

_OF_TABLES: Final = ("ctid", "xmin", "xmax")
NAMES: Final = (*_OF_TABLES, "cmin", "cmax")
CURSOR_KEY: Final = "cursor key"
"""The label of the columns that a cursor adds to its query."""
_NEED_LEAVES: Final = re.compile("ctid|xmin|tableoid", re.IGNORECASE)
_NEED_KEYS: Final = re.compile("ctid|xmin", re.IGNORECASE)


def needs_row_ids(context: StatementContext, table: Table) -> bool:
    """Whether the scans of a table must return its hidden keys."""
    if table.partition_key is not None:
        return _NEED_LEAVES.search(context.text) is not None
    if table.primary_key is not None:
        return False
    if "row ids" not in context.made:
        columns = (
            tree.find_all(context.tree, syntax.ColumnRef) if context.tree and _NEED_KEYS.search(context.text) else ()
        )
        context.made["row ids"] = any(_NEED_KEYS.fullmatch(column.parts[-1]) for column in columns)
    return bool(context.made["row ids"])


def scan_of(source: Source, *, keyed: bool, only: bool = False) -> Scan:
    """The scan of a table, whose `source` gets the system columns. `keyed` appends the hidden key to each row."""
    assert source.table is not None
    rel, width = source.rel, len(source.names)
    if source.table.partition_key is not None:
        leaf, key = Column(INTEGER, False, rel, width, "leaf"), Column(BIGINT, False, rel, width + 1, "key")
        source.system = SystemColumns(key, leaf=leaf) if keyed else SystemColumns()
        filters = (Const(BOOLEAN, False, False),) * only  # The table itself has no rows, so ONLY finds none.
        return Scan(rel, source.table.name, source.alias, width + 2 * keyed, filters, keyed=keyed)
    source.system = SystemColumns(Column(BIGINT, False, source.rel, width, "key") if keyed else None)
    return Scan(source.rel, source.table.name, source.alias, width + keyed, keyed=keyed)


def key_of(source: Source) -> tuple[Expr, ...]:
    """The key of a table's row. It is empty if the table has a hidden key that the clause cannot read."""
    assert source.table is not None and source.system is not None
    if source.system.row_id is not None:
        return (replace(source.system.row_id, nullable=source.optional),)
    return tuple(source.implicit_column(i) for i in source.table.key_positions)


def resolve(scope: Scope, node: syntax.ColumnRef) -> Expr:
    """Resolve a reference to one of `NAMES`. An ordinary column of that name takes precedence."""
    context, name = scope.context, node.parts[-1]
    source = _owner(scope, node)
    if source is not None and source.is_catalog:
        return _of_catalog(context, source, node)
    if source is None or source.system is None:
        return scope.resolve(node)
    source.note_reference()
    if name == "xmax":
        if source.system.xmax is None:
            raise context.unsupported(node, "xmax outside the RETURNING clause of INSERT or UPDATE")
        return source.system.xmax
    if name == "xmin":
        context.reads_xmin = True
        return _version(context, source, source.system)
    _check_identifier_use(context, node)
    key = key_of(source)
    if not key:
        raise context.unsupported(node, "ctid in an INSERT into a table without a primary key")
    args, names = _version_arguments(context, source, source.system, versioned_place)
    key_slots = "".join(f"{{{len(args) + at}}}, " for at in range(len(key)))
    begins = _is_handed_out(context, node)
    template = f"row_place(({key_slots}), versioned_place, txn, table, {slots(len(args))}, begins_counts={begins})"
    names += (("row_place", row_place),)
    return Call(TID, source.optional, name, template, (*args, *key), False, names=names, volatility="stable")


def place_of_key(source: Source) -> Expr:
    """The ``ctid`` without its version, by which a cursor follows its row through updates."""
    return python_call(first_place, TID, False, "ctid", *key_of(source))


def _is_handed_out(context: StatementContext, node: syntax.ColumnRef) -> bool:
    """Whether a later statement may get this ``ctid``. Only then is it worth counting the updates."""
    for inner, outer in pairwise((node, *_enclosing(context, node))):
        if isinstance(outer, syntax.Target) and outer.label == CURSOR_KEY:
            return False
        if isinstance(outer, syntax.Update | syntax.Delete | syntax.Merge):
            return inner in outer.returning
    return True


def _of_catalog(context: StatementContext, source: Source, node: syntax.ColumnRef) -> Expr:
    """A computed row has only its values. Its ``tableoid`` is NULL where an outer join has found no row."""
    name, marker = node.parts[-1], context.made[f"tableoid {source.rel}"]
    if name not in ("ctid", "xmin"):
        return Call(XID, True, name, "({0} and 0)", (marker,))
    if name == "ctid":
        _check_identifier_use(context, node)
    context.reads_xmin |= name == "xmin"
    values = [source.implicit_column(at) for at, column in enumerate(source.names) if column not in MEASURED]
    template = f"({{{len(values)}}} and of_values(({''.join(f'{{{i}}}, ' for i in range(len(values)))})))"
    kind, function = (XID, hashed_version) if name == "xmin" else (TID, hashed_place)
    return Call(kind, True, name, template, (*values, marker), False, names=(("of_values", function),))


def _version(context: StatementContext, source: Source, system: SystemColumns) -> Expr:
    args, names = _version_arguments(context, source, system, row_version)
    template = f"row_version(txn, table, {slots(len(args))})"
    if source.optional:
        template, args = f"(None if {{{len(args)}}} is None else {template})", (*args, key_of(source)[0])
    return Call(XID, source.optional, "xmin", template, args, False, names=names, volatility="stable")


def _version_arguments(
    context: StatementContext, source: Source, system: SystemColumns, function: Callable[..., int]
) -> tuple[tuple[Expr, ...], tuple[tuple[str, Any], ...]]:
    """The arguments of `function` after the table, and the names of the function and the table."""
    assert source.table is not None
    values = map(source.implicit_column, range(len(source.names)))
    row_id = Const(BIGINT, True, None) if system.row_id is None else key_of(source)[0]
    name = function.__name__
    routed = context.made.setdefault(f"{name} in leaf", partial(in_leaf, function, context.dictionary))
    names = (name, routed if source.table.partition_key else function), ("table", source.table.name)
    return (system.is_written or Const(BOOLEAN, False, False), row_id, *values), names


def _owner(scope: Scope, node: syntax.ColumnRef) -> Source | None:
    """The table whose system column a reference names, if it does."""
    *qualifier, name = node.parts
    if qualifier:
        source = scope.qualifier(qualifier, node)
        return source if _having([source], name) and name not in source.names else None
    for level in scope.outwards():
        if level.has_column(name):
            break
        found = _having(level.sources, name)
        if found and found[0].is_catalog and _is_declared(level, name):
            continue
        if len(found) > 1:
            raise scope.context.error(node, f'column reference "{name}" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
        if found:
            return found[0]
    return None


def _is_declared(scope: Scope, name: str) -> bool:
    """Whether an outer column or a variable has the name. It hides a catalog's column, which release 0.3.0 lacks."""
    variables = scope.context.variables
    return any(level.has_column(name) for level in scope.outwards()) or bool(variables and variables.named((name,)))


def _having(sources: list[Source], name: str) -> list[Source]:
    """The sources with a system column. A table takes precedence over a catalog."""
    tables = [one for one in sources if one.system is not None and name in _OF_TABLES]
    return tables or [one for one in sources if one.is_catalog]


def _enclosing(context: StatementContext, node: syntax.Node) -> Iterator[syntax.Node]:
    """The nodes around a node, from the inside out."""
    if "parents" not in context.made:
        nodes = tree.walk(context.tree) if context.tree else ()
        context.made["parents"] = {child: parent for parent in nodes for child in tree.children(parent)}
    while (parent := context.made["parents"].get(node)) is not None:
        yield parent
        node = parent


def _check_identifier_use(context: StatementContext, node: syntax.ColumnRef) -> None:
    """Reject a range of given positions, with which programs divide a table by its pages."""
    for parent in _enclosing(context, node):
        orders = isinstance(parent, syntax.Operator) and parent.op in ("<", "<=", ">", ">=")
        parts = tree.walk(parent, _is_no_query) if orders or isinstance(parent, syntax.Between) else ()
        if any(isinstance(part, (syntax.String, syntax.Parameter)) for part in parts):
            raise context.unsupported(node, "a range of ctid values")
        if not isinstance(parent, syntax.Cast):
            return


def leaf_oid(context: StatementContext, source: Source, node: syntax.ColumnRef) -> Expr:
    """``tableoid`` of a partitioned table."""
    assert source.table is not None and source.system is not None
    if source.system.leaf is None:
        raise context.unsupported(node, "tableoid of a partitioned table in this clause")
    oids = tuple(map(context.dictionary.oid_of.relation, leaf_names(context.dictionary, source.table.name)))
    leaf = replace(source.system.leaf, nullable=source.optional)
    return Call(OID, source.optional, "tableoid", "leaf_oids[{0}]", (leaf,), names=(("leaf_oids", oids),))


def table_oid(scope: Scope, node: syntax.ColumnRef) -> Expr:
    """Resolve a reference to ``tableoid``. An ordinary column of that name takes precedence."""
    context, qualifier = scope.context, node.parts[:-1]
    levels = [[scope.qualifier(qualifier, node)]] if qualifier else [level.sources for level in scope.outwards()]
    is_ordinary = "tableoid" in levels[0][0].names if qualifier else scope.sees("tableoid")
    for sources in () if is_ordinary else levels:
        found = [oid for one in sources if (oid := _table_oid(context, one, node)) is not None]
        if len(found) > 1:
            raise context.error(node, 'column reference "tableoid" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
        if found:
            return found[0]
    return scope.resolve(node)


def _table_oid(context: StatementContext, source: Source, node: syntax.ColumnRef) -> Expr | None:
    table = source.table
    if table is None:
        return context.made.get(f"tableoid {source.rel}")
    source.note_reference()
    if table.partition_key is not None and source.system is not None:
        return leaf_oid(context, source, node)
    oid = Const(OID, False, context.dictionary.oid_of.relation(table.name))
    # The value depends on a column, so that it is NULL where an outer join found no row.
    required = [i for i, column in enumerate(table.columns) if is_required(table, column)]
    if required:
        return Call(OID, source.optional, "tableoid", "({0}, {1})[0]", (oid, source.implicit_column(required[0])))
    if source.optional:
        raise context.unsupported(node, "tableoid of an outer-joined table without a NOT NULL column")
    return oid


def _is_no_query(node: syntax.Node) -> bool:
    return not isinstance(node, syntax.Query)
