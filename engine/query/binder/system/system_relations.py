"""Binds system relations and sequences in FROM."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from exdbsql.engine.query.catalog.readers import CatalogReader
from exdbsql.engine.query.catalog.relations import SEQUENCE_COLUMNS
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.ir.expressions import Call, Column
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.ir.plan import FunctionScan, OutputColumn, Plan, walk
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import evaluated_parts
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, Source
from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import (
    SystemRelation,
    find_system_relation,
    stored_system_relation,
)
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.kind_marks import with_kind_marks
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import ObjectKey, Requirement
from exdbsql.schema.model.objects.row_types import row_type, system_columns, system_table
from exdbsql.schema.model.objects.table import Column as TableColumn
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT, OID
from exdbsql.schema.versioning.overrides import overridable

_Reader = Callable[[Any], Iterable[tuple[Any, ...]]]
_OF_DEFINITIONS: Final = "system_rows(txn)"
READS_LARGE_OBJECTS: Final = "reads large objects"
"""A key of `StatementContext.made`. These catalogs show replicated rows."""


def reads_definitions(bound: BoundStatement) -> bool:
    """Whether a statement scans a system relation whose rows come from the definitions, and not from the session."""
    return any(type(part) is Call and part.template == _OF_DEFINITIONS for part in walk(evaluated_parts(bound)))


def new_source(names: Names) -> CatalogSource:
    """The source of the catalogs under a search path."""
    if names.path.kind_marks != "none":
        names = Names(with_kind_marks(names.dictionary, marks_all=names.path.kind_marks == "all"), names.path)
    source: CatalogSource = names.dictionary.binder.catalog_source(names)
    return source


def catalog_source(context: StatementContext) -> PerDictionary[CatalogSource]:
    """The source that all parts of a statement share."""
    path = context.catalog_names.path
    if "catalog" not in context.made:
        context.made["catalog"] = PerDictionary(lambda known: new_source(Names(known, path)), context.dictionary)
    source: PerDictionary[CatalogSource] = context.made["catalog"]
    return source


@overridable
def system_relation(scope: Scope, node: syntax.TableRef, alias: str, rel: int) -> Plan | None:
    """Add a system relation, sequence or unpopulated materialized view to the scope. Return None for other names."""
    context, dictionary = scope.context, scope.context.dictionary
    parts = node.parts
    stored = context.relation_name(node)
    schema = parts[-2] if len(parts) > 1 else None
    table = dictionary.tables.get(stored)
    if (table is not None and table.is_populated) or stored in dictionary.views:
        return None
    columns: Sequence[TableColumn]
    if table is not None:
        read, columns = _unpopulated_reader(context.table(node).name), table.columns
    elif stored in dictionary.sequences:
        read, columns = _sequence_reader(context, stored), SEQUENCE_COLUMNS
    elif (system := _declared(stored, schema, parts[-1])) is not None:
        return _catalog_scan(scope, node, alias, rel, system)
    else:
        return None
    _add(scope, node, alias, rel, dictionary.oid_of.relation(stored), columns).schemas = (schema or "pg_catalog",)
    return _scan(rel, parts[-1], len(columns), read)


def _declared(stored: str, schema: str | None, name: str) -> SystemRelation | None:
    if schema == "public" and name.startswith("pg_stat_statements"):  # PostgreSQL installs the extension there.
        return find_system_relation("pg_catalog", name)
    return stored_system_relation(stored)


def _catalog_scan(scope: Scope, node: syntax.TableRef, alias: str, rel: int, relation: SystemRelation) -> Plan:
    context = scope.context
    stored, catalog, used = context.names.stored(relation), catalog_source(context), set[int]()
    read = context.per_dictionary(f"reader {id(used)}", lambda known: CatalogReader(catalog.at(known), relation, used))
    if relation.name in ("pg_largeobject", "pg_largeobject_metadata"):
        context.made[READS_LARGE_OBJECTS] = True
    if relation.is_restricted:
        context.requirements.append(Requirement(ObjectKey(relation.kind, stored), "SELECT"))
    source = _add(scope, node, alias, rel, relation.oid, system_columns(relation))
    source.schemas, source.used = (relation.schema,), used
    source.is_catalog = (relation.schema, relation.kind) == ("pg_catalog", "table")
    source.row_type = row_type(table) if (table := system_table(stored)) else None
    if relation.session:  # The use of ``txn.`` tells the planner that the rows depend on the session's state.
        template = "system_rows(txn and txn.given_values.settings)"
        return _scan(
            rel, relation.name, len(relation.attributes), CatalogReader(catalog.at(None), relation).of_session, template
        )
    return _scan(rel, relation.name, len(relation.attributes), read)


def _add(scope: Scope, node: syntax.TableRef, alias: str, rel: int, oid: int, columns: Sequence[TableColumn]) -> Source:
    """Add the columns to the scope. A row has its ``tableoid`` after them."""
    scope.context.made[f"tableoid {rel}"] = Column(OID, True, rel, len(columns), "tableoid")
    outputs = [OutputColumn(one.name, one.type, True, (oid, at), one.domain) for at, one in enumerate(columns, 1)]
    return scope.add_item(node, alias, rel, outputs)


def _scan(rel: int, name: str, width: int, read: _Reader, template: str = _OF_DEFINITIONS) -> Plan:
    call = Call(BIGINT, False, "system_rows", template, (), names=(("system_rows", read),), volatility="stable")
    return FunctionScan(rel, (call,), (width + 1,), name, False)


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
