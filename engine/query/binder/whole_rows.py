"""Binds whole-row references: ``t IS NULL``, ``count(t)``, ``(t).column``, ``row_to_json(t)``, ``json_agg(t)``.

There is no row type (see `rows`). A reference is expanded into columns or converted directly to JSON. Other uses, such
as ``SELECT t FROM t``, are reported as unsupported.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from exdbsql.engine.query.catalog.catalog_types import NUMBERED_ELEMENT
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.functions.reals import for_output
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.json_values import RawJson, Record, RowJson, json_text, to_jsonb
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import INTEGER, JSON, JSONB

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.expressions import ExpressionBinder


def source_of(binder: ExpressionBinder, node: syntax.Expression) -> Source | None:
    """The relation whose whole row a node names (``t``, ``t.*``); None where it names something else."""
    if isinstance(node, syntax.Star) and node.parts:
        return binder.scope.source(node.parts[-1], *node.parts[-2:-1])
    if isinstance(node, syntax.ColumnRef) and len(node.parts) == 1 and not binder.scope.sees(node.parts[0]):
        return binder.scope.source(node.parts[0])
    return None


def field(binder: ExpressionBinder, node: syntax.Field) -> Expr:
    """``(row).name``, for a table's row or a result of ``_pg_expandarray``."""
    source = source_of(binder, node.operand)
    if source is not None and node.name is not None:
        return binder.scope.resolve(syntax.ColumnRef(node.start, (source.alias, node.name), node.start))
    if node.name in ("x", "n") and (record := binder.bind(node.operand)).type is NUMBERED_ELEMENT:
        return Call(INTEGER, True, node.name, "{0}[0]" if node.name == "x" else "{0}[1]", (record,))
    raise binder.context.unsupported(node, "a field of a row other than (table).column")


def counted(binder: ExpressionBinder, node: syntax.Expression, source: Source) -> list[Expr]:
    """The arguments of ``count(t)``: none for all rows, or a column that is NULL if an outer join found no row."""
    if not source.optional:
        return []
    table = source.table
    for i, column in enumerate(table.columns if table is not None else ()):
        in_key = table is not None and table.primary_key is not None and column.name in table.primary_key.columns
        if column.not_null or in_key:
            return [source.column(i)]
    raise binder.context.unsupported(node, "count() of a row on the nullable side of an outer join")


def document(binder: ExpressionBinder, node: syntax.Expression, name: str) -> Expr | None:
    """A whole row as an argument of the function `name` of documents; None where the node is something else."""
    if "json" not in name:
        return None
    source = source_of(binder, node)
    if source is None:
        return None
    columns = [source.column(i) for i in range(len(source.names))]
    slots = "".join(f"{{{i}}}, " for i in range(len(columns)))
    # a document made of the row at once: its type says which of the two kinds it is in
    make, result = (to_jsonb, JSONB) if name.startswith(("jsonb", "to_jsonb")) else (json_text, JSON)
    template = f"{make.__name__}(Record.of(columns, ({slots})))"
    args = [_as_json(column) if column.type == JSON else for_output(column) for column in columns]
    if result == JSON:
        template = f"RowJson({template})"
    names: tuple[tuple[str, Any], ...] = (
        ("Record", Record),
        (make.__name__, make),
        ("RowJson", RowJson),
        ("columns", source.names),
    )
    return Call(result, False, "row", template, tuple(args), strict=False, names=names)


def _as_json(expr: Expr) -> Expr:
    return Call(JSON, expr.nullable, "json", "RawJson({0})", (expr,), names=(("RawJson", RawJson),))


def to_document(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``to_json``, ``to_jsonb``, ``row_to_json``."""
    name = node.name
    if len(node.args) == 1:
        found = document(binder, node.args[0], name)
        if found is not None:
            return found
        if isinstance(node.args[0], syntax.Row):
            return _unnamed_row(binder, node.args[0], name)
    if name == "row_to_json":
        raise binder.context.error(
            node,
            "row_to_json takes a row",
            sqlstate.UNDEFINED_FUNCTION,
            "pass the name of a table in FROM, or ROW(...)",
        )
    return binder.call(node, name, [binder.bind(a) for a in node.args])


def _unnamed_row(binder: ExpressionBinder, node: syntax.Row, name: str) -> Expr:
    """``ROW(...)``, whose columns are f1, f2 and so on."""
    parts = [binder.typed(part) for part in node.fields]
    names = tuple(f"f{i + 1}" for i in range(len(parts)))
    slots = "".join(f"{{{i}}}, " for i in range(len(parts)))
    args = tuple(_as_json(p) if p.type == JSON else for_output(p) for p in parts)
    made: tuple[tuple[str, Any], ...] = (("Record", Record), ("json_text", json_text), ("columns", names))
    text = Call(JSON, False, "row", f"json_text(Record.of(columns, ({slots})))", args, strict=False, names=made)
    return convert(text, JSONB) if name == "to_jsonb" else text


def table_columns(binder: ExpressionBinder, node: syntax.Expression) -> tuple[tuple[str, ...], tuple[Any, ...]] | None:
    """Names and types of the columns of ``NULL::t``, the row type of a table; None where the node is something else."""
    if not isinstance(node, syntax.Cast) or not isinstance(node.operand, syntax.Null) or node.type.is_array:
        return None
    table = binder.context.dictionary.tables.get(binder.context.names.relation(node.type.parts))
    return None if table is None else (table.column_names, table.column_types)
