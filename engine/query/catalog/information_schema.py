"""Builds the views of ``information_schema``."""

from typing import Any, Final

from exdbsql.engine.query.catalog import standard_routines
from exdbsql.engine.query.catalog.definitions import column_expression, constraints
from exdbsql.engine.query.catalog.relations import is_required
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView
from exdbsql.engine.query.catalog.standard_routines import yes
from exdbsql.engine.query.functions.registry import folder_of
from exdbsql.schema.base.identifiers import array_type_name
from exdbsql.schema.base.stored_names import is_temporary_name
from exdbsql.schema.model.access import PUBLIC, ObjectKey
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.table import Check, ForeignKey, UniqueKey
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import NAME, OID, SqlType

_BITS: Final = {"smallint": 16, "integer": 32, "bigint": 64, "real": 24, "double precision": 53}


def _relations(source: CatalogSource) -> list[str]:
    """Tables and views. The SQL standard has no materialized views."""
    return [*(name for name, table in source.tables.items() if table.query is None), *source.views]


def _tables(source: CatalogSource) -> Rows:
    for name in _relations(source):
        kind = "VIEW" if name in source.views else "LOCAL TEMPORARY" if is_temporary_name(name) else "BASE TABLE"
        yield *source.full_name(name), kind, yes(kind != "VIEW"), "NO", *[None] * 6


def _data_type(t: SqlType) -> tuple[Any, ...]:
    folder = folder_of(t)
    name = "ARRAY" if t.is_array else "USER-DEFINED" if is_user_defined(t) or (folder and folder.version) else t.name
    return (
        name,
        None if folder and folder.version else t.length,
        t.precision if name == "numeric" else _BITS.get(name),
        0 if t.is_integer and t != OID else t.scale,
    )


def _type_details(source: CatalogSource, t: SqlType, collation: str | None) -> tuple[Any, ...]:
    base = t.element or t
    database, schema, name = source.full_name(base.name)
    if not is_user_defined(base):
        schema, name = source.type_schema(base), TYPES.by_name[base.name].short_name
    octets = (4 * t.length if t.length else 2**30) if t.is_text and t != NAME else None
    radix = 10 if t.name == "numeric" else 2 if t.name in _BITS else None
    digits = None
    if t.definition is not None and t.definition.layout[0] in "DT":
        digits = 0 if t.name == "date" else 6 if t.precision is None else t.precision
    name = array_type_name(name) if t.is_array else name
    return octets, radix, digits, t.fields and t.fields.upper(), collation, database, schema, name


def _rare_details(source: CatalogSource, collation: str | None) -> tuple[Any, ...]:
    """The values of `_RARE_DETAILS`. Most describe features of the standard that PostgreSQL lacks too."""
    return collation and source.database_name(source.names.path.database), collation and "pg_catalog", *[None] * 8


def _columns(source: CatalogSource) -> Rows:
    for name in _relations(source):
        owned = {sequence.owned_by: sequence for sequence in source.dictionary.sequences_of(name)}
        table = source.tables.get(name)
        for position, column in enumerate(source.columns(name), 1):
            text = column_expression(column)
            text = text and source.expression_sql(text, table)
            s = owned.get((name, column.name)) if column.identity else None
            yield (
                *(*source.full_name(name), column.name, position, column.default and text),
                *(yes(not is_required(table, column)), *_data_type(column.type)),
                *(yes(column.identity), column.identity and column.identity.value),
                *("ALWAYS" if column.generated else "NEVER", column.generated and text),
                *_type_details(source, column.type, column.collation),
                *(source.full_name(column.domain.name) if column.domain else [None] * 3),
                *(map(str, (s.start, s.increment, s.maximum, s.minimum)) if s else [None] * 4),
                *(yes(s and s.cycle), str(position), yes(table), "NO"),
                *_rare_details(source, column.collation),
            )


def _attributes(source: CatalogSource) -> Rows:
    for name in source.composites:
        for position, column in enumerate(source.columns(name), 1):
            yield (
                *(*source.full_name(name), column.name, position, None, "YES", *_data_type(column.type)),
                *(*_type_details(source, column.type, column.collation), str(position), "NO"),
                *_rare_details(source, column.collation),
            )


def _table_constraints(source: CatalogSource) -> Rows:
    for _, table, one in constraints(source):
        names = *source.full_name(table.name, one.name), *source.full_name(table.name)
        if isinstance(one, Check):
            yield *names, "CHECK", "NO", "NO", "YES", None
        else:
            unique = "PRIMARY KEY" if one == table.declared_primary_key else "UNIQUE"
            kind = unique if isinstance(one, UniqueKey) else "FOREIGN KEY"
            distinct = yes(not one.nulls_not_distinct) if isinstance(one, UniqueKey) and kind == "UNIQUE" else None
            yield *names, kind, yes(one.deferrable), yes(one.initially_deferred), "YES", distinct


def _key_column_usage(source: CatalogSource) -> Rows:
    for _, table, key in constraints(source):
        for position, column in enumerate(() if isinstance(key, Check) else key.columns):
            within = None
            if isinstance(key, ForeignKey) and (index := source.referenced_index(key)) is not None:
                within = index.column_names.index(key.parent_columns[position]) + 1
            yield *source.full_name(table.name, key.name), *source.full_name(table.name), column, position + 1, within


def _constraint_column_usage(source: CatalogSource) -> Rows:
    for _, table, one in constraints(source):
        if isinstance(one, ForeignKey):
            used, columns = one.parent, one.parent_columns
        else:
            used, columns = table.name, referenced_columns(one.expression) if isinstance(one, Check) else one.columns
        for column in columns:
            yield *source.full_name(used), column, *source.full_name(table.name, one.name)


def _referential_constraints(source: CatalogSource) -> Rows:
    for _, table, key in constraints(source):
        if isinstance(key, ForeignKey):
            index = source.referenced_index(key)
            yield (
                *source.full_name(table.name, key.name),
                *(
                    [None] * 3
                    if index is None or index.name in source.dictionary.indexes
                    else source.full_name(index.name)
                ),
                *("FULL" if key.match_full else "NONE", key.on_update.value, key.on_delete.value),
            )


def _check_constraints(source: CatalogSource) -> Rows:
    for name, table in source.tables.items():
        for check in table.checks:
            yield *source.full_name(name, check.name), f"({source.expression_sql(check.expression, table)})"


def _views(source: CatalogSource) -> Rows:
    replaced = {(one.relation, event) for one in source.triggers if one.timing == "INSTEAD OF" for event in one.events}
    for name in source.views:
        flags = (yes((name, event) in replaced) for event in ("UPDATE", "DELETE", "INSERT"))
        yield *source.full_name(name), source.query_sql(name), "NONE", "NO", "NO", *flags


def _sequences(source: CatalogSource) -> Rows:
    for name, s in source.sequences.items():
        if s.owned_by and source.dictionary.tables[s.owned_by[0]].column(s.owned_by[1]).identity:
            continue
        yield (
            *source.full_name(name),
            *(s.type.name, _BITS[s.type.name], 2, 0),
            *map(str, (s.start, s.minimum, s.maximum, s.increment)),
            yes(s.cycle),
        )


def _domains(source: CatalogSource) -> Rows:
    for name, domain in source.domains.items():
        yield (
            *source.full_name(name),
            *_data_type(domain.base),
            domain.default and source.expression_sql(domain.default, None),
            *(*_type_details(source, domain.base, None), "1", *_rare_details(source, None)),
        )


def _schemata(source: CatalogSource) -> Rows:
    for name in sorted(source.namespaces):
        owner = source.access.acl(ObjectKey("schema", source.names.schemas.get(name, name))).owner
        yield source.database_name(source.names.path.database), name, owner, *[None] * 4


def _table_privileges(source: CatalogSource) -> Rows:
    for name in _relations(source):
        owner, grants = source.access.acl(ObjectKey("view" if name in source.views else "table", name))
        for grantee, privilege, grantor, grantable in sorted(grants):
            flags = yes(grantable or grantee == owner), yes(privilege == "SELECT")
            yield grantor, "PUBLIC" if grantee == PUBLIC else grantee, *source.full_name(name), privilege, *flags


_CONSTRAINT: Final = "constraint_catalog constraint_schema constraint_name"
_RARE_DETAILS: Final = (
    "collation_catalog collation_schema interval_precision:i character_set_catalog character_set_schema "
    "character_set_name scope_catalog scope_schema scope_name maximum_cardinality:i"
)
_TABLE: Final = "table_catalog table_schema table_name"
_PRIVILEGES: Final = SystemView(
    f"grantor grantee {_TABLE} privilege_type is_grantable with_hierarchy", _table_privileges
)
RELATIONS: Final = {
    "tables": SystemView(
        f"{_TABLE} table_type is_insertable_into is_typed commit_action self_referencing_column_name reference_generation "
        "user_defined_type_catalog user_defined_type_schema user_defined_type_name",
        _tables,
    ),
    "columns": SystemView(
        f"{_TABLE} column_name ordinal_position:i column_default is_nullable data_type character_maximum_length:i "
        "numeric_precision:i numeric_scale:i is_identity identity_generation is_generated generation_expression "
        "character_octet_length:i numeric_precision_radix:i datetime_precision:i interval_type collation_name "
        "udt_catalog udt_schema udt_name domain_catalog domain_schema domain_name identity_start identity_increment "
        "identity_maximum identity_minimum identity_cycle dtd_identifier is_updatable is_self_referencing "
        + _RARE_DETAILS,
        _columns,
    ),
    "attributes": SystemView(
        "udt_catalog udt_schema udt_name attribute_name ordinal_position:i attribute_default is_nullable data_type "
        "character_maximum_length:i numeric_precision:i numeric_scale:i character_octet_length:i "
        "numeric_precision_radix:i datetime_precision:i interval_type collation_name attribute_udt_catalog "
        f"attribute_udt_schema attribute_udt_name dtd_identifier is_derived_reference_attribute {_RARE_DETAILS}",
        _attributes,
    ),
    "table_constraints": SystemView(
        f"{_CONSTRAINT} {_TABLE} constraint_type is_deferrable initially_deferred enforced nulls_distinct",
        _table_constraints,
    ),
    "key_column_usage": SystemView(
        f"{_CONSTRAINT} {_TABLE} column_name ordinal_position:i position_in_unique_constraint:i", _key_column_usage
    ),
    "constraint_column_usage": SystemView(f"{_TABLE} column_name {_CONSTRAINT}", _constraint_column_usage),
    "referential_constraints": SystemView(
        f"{_CONSTRAINT} unique_constraint_catalog unique_constraint_schema unique_constraint_name match_option "
        "update_rule delete_rule",
        _referential_constraints,
    ),
    "check_constraints": SystemView(f"{_CONSTRAINT} check_clause", _check_constraints),
    "views": SystemView(
        f"{_TABLE} view_definition check_option is_updatable is_insertable_into is_trigger_updatable "
        "is_trigger_deletable is_trigger_insertable_into",
        _views,
    ),
    "sequences": SystemView(
        "sequence_catalog sequence_schema sequence_name data_type numeric_precision:i numeric_precision_radix:i "
        "numeric_scale:i start_value minimum_value maximum_value increment cycle_option",
        _sequences,
    ),
    "table_privileges": _PRIVILEGES,
    "role_table_grants": _PRIVILEGES,
    "schemata": SystemView(
        "catalog_name schema_name schema_owner default_character_set_catalog default_character_set_schema "
        "default_character_set_name sql_path",
        _schemata,
    ),
    "domains": SystemView(
        "domain_catalog domain_schema domain_name data_type character_maximum_length:i numeric_precision:i "
        "numeric_scale:i domain_default character_octet_length:i numeric_precision_radix:i datetime_precision:i "
        f"interval_type collation_name udt_catalog udt_schema udt_name dtd_identifier {_RARE_DETAILS}",
        _domains,
    ),
    **standard_routines.RELATIONS,
}
