"""Binds system relations and sequences in FROM, and the system column ``tableoid``."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.readers import CatalogReader
from exdbsql.engine.query.catalog.relations import SEQUENCE_COLUMNS, is_required
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.catalog.system_views import find_system_view
from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr
from exdbsql.engine.query.ir.plan import FunctionScan, OutputColumn, Plan
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, Source
from exdbsql.schema import sqlstate
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.access import ObjectKey, Requirement
from exdbsql.schema.model.search_path import ALL_NAMES, note_names
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT, OID, SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.queries.from_clause import FromBinder

_Reader = Callable[[Any], list[tuple[Any, ...]]]


def catalog_source(context: StatementContext) -> CatalogSource:
    """The source that all parts of a statement share."""
    from exdbsql.engine.query.binder.system.catalog_source import BoundSource  # It imports the whole binder.

    note_names(ALL_NAMES)
    source: CatalogSource = context.made.get("catalog") or BoundSource(context.catalog_names)
    context.made["catalog"] = source
    return source


@overridable
def system_relation(binder: "FromBinder", node: syntax.TableRef, alias: str, rel: int) -> Plan | None:
    """Add a system relation, sequence or unpopulated materialized view to the scope. Return None for other names."""
    context, dictionary = binder.context, binder.context.dictionary
    parts = node.parts
    stored = context.relation_name(node)
    schema = parts[-2] if len(parts) > 1 else None
    table = dictionary.tables.get(stored)
    if (table is not None and table.is_populated) or stored in dictionary.views:
        return None
    columns: Sequence[tuple[str, SqlType]]
    if table is not None:
        oid, read = context.dictionary.oid_of.relation(stored), _unpopulated_reader(context.table(node).name)
        columns = [(column.name, column.type) for column in table.columns]
    elif stored in dictionary.sequences:
        oid, read = context.dictionary.oid_of.relation(stored), _sequence_reader(context, stored)
        columns = [(column.name, column.type) for column in SEQUENCE_COLUMNS]
    elif (view := find_system_view(schema, parts[-1])) is not None:
        oid = oids.CATALOGS.get(parts[-1], 0)
        read = CatalogReader(catalog_source(context), parts[-1], view, oid)
        columns = view.columns
    else:
        return None
    outputs = tuple(
        OutputColumn(name, t, True, (oid, number) if oid else None)
        for number, (name, t) in enumerate((*columns, ("tableoid", OID)), 1)
    )
    source = binder.add(node, alias, rel, outputs[:-1])
    source.schemas, source.used = (schema or "pg_catalog",), read.used if isinstance(read, CatalogReader) else set()
    context.made[f"tableoid {rel}"] = Column(OID, True, rel, len(columns), "tableoid")
    call = Call(
        BIGINT, False, "system_rows", "system_rows(txn)", (), names=(("system_rows", read),), volatility="stable"
    )
    return FunctionScan(rel, (call,), (len(outputs),), parts[-1], False)


def _unpopulated_reader(name: str) -> _Reader:
    def read(transaction: Any) -> list[tuple[Any, ...]]:
        raise OperationalError(
            f'materialized view "{name}" has not been populated',
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Use the REFRESH MATERIALIZED VIEW command.",
        )

    return read


def _sequence_reader(context: StatementContext, name: str) -> _Reader:
    sequence, oid = context.dictionary.sequences[name], context.dictionary.oid_of.relation(name)
    context.requirements.append(Requirement(ObjectKey("sequence", name), "SELECT"))

    def read(transaction: Any) -> list[tuple[Any, ...]]:
        value, is_called = transaction.sequences.position(sequence)
        return [(value, 0, is_called, oid)]

    return read


def table_oid(scope: Scope, node: syntax.ColumnRef) -> Expr:
    """Resolve a reference to ``tableoid``. An ordinary column of that name takes precedence."""
    context, qualifier = scope.context, node.parts[:-1]
    sources = [scope.qualifier(qualifier, node)] if qualifier else scope.sources
    is_ordinary = "tableoid" in sources[0].names if qualifier else scope.sees("tableoid")
    found = [] if is_ordinary else [oid for one in sources if (oid := _table_oid(context, one, node)) is not None]
    if len(found) > 1:
        raise context.error(node, 'column reference "tableoid" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
    return found[0] if found else scope.resolve(node)


def _table_oid(context: StatementContext, source: Source, node: syntax.ColumnRef) -> Expr | None:
    table = source.table
    if table is None:
        return context.made.get(f"tableoid {source.rel}")
    # The value depends on a column, so that it is NULL where an outer join found no row.
    required = [i for i, column in enumerate(table.columns) if is_required(table, column)]
    if required:
        arguments = (
            Const(OID, False, context.dictionary.oid_of.relation(table.name)),
            source.implicit_column(required[0]),
        )
        return Call(OID, source.optional, "tableoid", "({0}, {1})[0]", arguments)
    if source.optional:
        raise context.unsupported(node, "tableoid of an outer-joined table without a NOT NULL column")
    return Const(OID, False, context.dictionary.oid_of.relation(table.name))
