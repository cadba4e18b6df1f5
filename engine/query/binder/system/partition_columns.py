"""Binds the scan of a partitioned table, and the system columns that depend on the leaf of a row."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from exdbsql.engine.partitions.bounds import leaf_names
from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr
from exdbsql.engine.query.ir.plan import Scan
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Source, SystemColumns
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, INTEGER, OID

_NEED_LEAVES: Final = re.compile("ctid|xmin|tableoid", re.IGNORECASE)


def needs_leaves(context: StatementContext) -> bool:
    """Whether a statement may name a system column that needs a keyed scan."""
    return _NEED_LEAVES.search(context.text) is not None


def partitioned_scan(source: Source, *, keyed: bool, only: bool) -> Scan:
    """Like `scan_of`. The table itself has no rows, so ONLY finds none."""
    assert source.table is not None
    rel, width = source.rel, len(source.names)
    leaf, key = Column(INTEGER, False, rel, width, "leaf"), Column(BIGINT, False, rel, width + 1, "key")
    source.system = SystemColumns(key, leaf=leaf) if keyed else SystemColumns()
    filters = (Const(BOOLEAN, False, False),) * only
    return Scan(rel, source.table.name, source.alias, width + 2 * keyed, filters, keyed=keyed)


def leaf_oid(context: StatementContext, source: Source, node: syntax.ColumnRef) -> Expr:
    """``tableoid`` of a partitioned table."""
    assert source.table is not None and source.system is not None
    if source.system.leaf is None:
        raise context.unsupported(node, "tableoid of a partitioned table in this clause")
    oids = tuple(map(context.dictionary.oid_of.relation, leaf_names(context.dictionary, source.table.name)))
    leaf = replace(source.system.leaf, nullable=source.optional)
    return Call(OID, source.optional, "tableoid", "leaf_oids[{0}]", (leaf,), names=(("leaf_oids", oids),))
