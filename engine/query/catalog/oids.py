"""Assigns the object identifiers (OIDs) of ``pg_catalog``.

Built-in types have PostgreSQL's OIDs. Any other OID is derived from the object's kind and name. It is the same on all
nodes and in all sessions until the object is renamed.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.row_types import relation_of
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.registry import TYPES, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.interval_fields import FIELDS

FIRST_USER_OID: Final = 16384
NAMESPACES: Final = {"pg_catalog": 11, "public": 2200, "information_schema": 13000, "pg_temp": 13001}
CATALOGS: Final = {
    "pg_aggregate": 2600, "pg_am": 2601, "pg_amop": 2602, "pg_amproc": 2603, "pg_attrdef": 2604, "pg_attribute": 1249,
    "pg_auth_members": 1261, "pg_available_extensions": 12081, "pg_cast": 2605, "pg_class": 1259, "pg_collation": 3456,
    "pg_constraint": 2606, "pg_conversion": 2607, "pg_database": 1262, "pg_db_role_setting": 2964,
    "pg_default_acl": 826, "pg_depend": 2608, "pg_description": 2609, "pg_enum": 3501, "pg_event_trigger": 3466,
    "pg_extension": 3079, "pg_foreign_data_wrapper": 2328, "pg_foreign_server": 1417, "pg_foreign_table": 3118,
    "pg_index": 2610, "pg_indexes": 12043, "pg_inherits": 2611, "pg_init_privs": 3394, "pg_language": 2612,
    "pg_largeobject_metadata": 2995, "pg_matviews": 12038, "pg_namespace": 2615, "pg_opclass": 2616,
    "pg_operator": 2617, "pg_opfamily": 2753, "pg_parameter_acl": 6243, "pg_partitioned_table": 3350,
    "pg_policies": 12018, "pg_policy": 3256, "pg_prepared_xacts": 12090, "pg_proc": 1255, "pg_publication": 6104,
    "pg_publication_namespace": 6237, "pg_publication_rel": 6106, "pg_range": 3541, "pg_rewrite": 2618,
    "pg_roles": 12000, "pg_rules": 12023, "pg_seclabel": 3596, "pg_seclabels": 12099, "pg_sequence": 2224,
    "pg_sequences": 12048, "pg_settings": 12104, "pg_shdescription": 2396, "pg_shseclabel": 3592,
    "pg_statistic_ext": 3381, "pg_subscription": 6100, "pg_tables": 12033, "pg_tablespace": 1213, "pg_transform": 3576,
    "pg_trigger": 2620, "pg_ts_config": 3602, "pg_ts_dict": 3600, "pg_ts_parser": 3601, "pg_ts_template": 3764,
    "pg_ts_config_map": 3603,
    "pg_type": 1247, "pg_user": 12014, "pg_user_mappings": 12327, "pg_views": 12028,
    "pg_authid": 1260, "pg_shadow": 12005, "pg_group": 12010, "pg_available_extension_versions": 12085,
    "pg_stat_all_tables": 12142, "pg_stat_sys_tables": 12152, "pg_stat_user_tables": 12161,
    "pg_statio_all_tables": 12170, "pg_statio_sys_tables": 12175, "pg_statio_user_tables": 12179,
    "pg_stat_all_indexes": 12183, "pg_stat_sys_indexes": 12188, "pg_stat_user_indexes": 12192,
    "pg_statio_all_indexes": 12196, "pg_statio_sys_indexes": 12201, "pg_statio_user_indexes": 12205,
    "pg_statio_all_sequences": 12209, "pg_statio_sys_sequences": 12214, "pg_statio_user_sequences": 12218,
    "pg_stat_xact_all_tables": 12147, "pg_stat_xact_sys_tables": 12157, "pg_stat_xact_user_tables": 12166,
    "pg_stat_user_functions": 12275, "pg_stats": 12053, "pg_user_mapping": 1418, "pg_largeobject": 2613,
    "pg_publication_tables": 12068, "pg_subscription_rel": 6102,
    "pg_locks": 12073, "pg_stat_activity": 12222,
    "pg_stat_database": 12266, "pg_timezone_names": 12126,
}  # fmt: skip
OWNER: Final = 10
LANGUAGES: Final = {
    "internal": (12, "built-in functions"),
    "c": (13, "dynamically-loaded C functions"),
    "sql": (14, "SQL-language functions"),
    "plpgsql": (13563, "PL/pgSQL procedural language"),
}
"""The OID and the comment of each language."""
PLPGSQL_EXTENSION: Final = 13559
_BITS: Final = {"year": 2, "month": 1, "day": 3, "hour": 10, "minute": 11, "second": 12}
_ALL_FIELDS: Final = 0x7FFF
_FULL_PRECISION: Final = 0xFFFF
BTREE: Final = 403
METHODS: Final = {"btree": BTREE, "hash": 405, "gist": 783, "gin": 2742, "spgist": 4000, "brin": 3580}
DATABASE: Final = 5
TABLESPACE: Final = 1663


def oid_of(kind: str, name: str) -> int:
    """The number of an object: ``class`` for relations (indexes too), ``constraint`` (table.name), ``type`` for enum types."""
    return FIRST_USER_OID + crc32(f"{kind}.{name}".encode()) % 2**30


def class_oid(name: str) -> int:
    """The OID of a relation, given its stored name."""
    return oid_of("class", name)


def constraint_oid(owner: str, name: str) -> int:
    """The OID of a constraint of a table or domain."""
    return oid_of("constraint", f"{owner}.{bare_name(name)}")


def routine_oid(routine: Routine) -> int:
    """The OID of a user-defined routine."""
    return oid_of("routine", routine.key.name)


def trigger_oid(relation: str, name: str) -> int:
    """The OID of a trigger."""
    return oid_of("trigger", f"{relation}\0{name}")


def extension_oid(name: str) -> int:
    """The OID of an extension, given its own name."""
    return oid_of("extension", name)


def namespace_oid(name: str) -> int:
    """The OID of a schema, given its own name."""
    return NAMESPACES.get(name) or oid_of("namespace", name)


def method_oid(name: str) -> int:
    """The OID of an index method."""
    return METHODS.get(name) or oid_of("method", name)


def collation_oid(name: str) -> int:
    """The OID of a collation."""
    return {"default": 100, "C": 950, "POSIX": 951}.get(name) or oid_of("collation", name)


def database_oid(name: str) -> int:
    """The OID of a database. The default database has the empty name."""
    return oid_of("database", name) if name else DATABASE


def user_type_oids(name: str) -> tuple[int, int]:
    """The OIDs of a user-defined type and of its array type."""
    return oid_of("type", name), oid_of("type", f"_{name}")


def type_oid(t: SqlType) -> int:
    """The number of a type."""
    element = t.element or t
    if isinstance(element, Composite) and element.source != "type":
        return row_type_oids(relation_of(element.name))[t.is_array]
    if element.definition is None:
        return user_type_oids(element.name)[t.is_array]
    return built_in_type_oid(t.name)


def built_in_type_oid(name: str) -> int:
    """The OID of a registered type or of its array type, given the canonical name."""
    definition = TYPES.by_name[name.removesuffix("[]")]
    return definition.array_oid if name.endswith("[]") else definition.oid


def operator_class_oid(t: TypeDefinition) -> int:
    """The OID of a type's default B-tree operator class, and of its family."""
    return 10000 + t.oid


def row_type_oids(relation: str) -> tuple[int, int]:
    """The OIDs of the row type of a table or view, and of its array type."""
    return oid_of("row type", relation), oid_of("row array type", relation)


def type_modifier(t: SqlType) -> int:
    """The modifier (typmod) that stands for length, or precision and scale; -1 for none."""
    t = t.element or t
    if t.length is not None:
        return t.length + 4 if t.is_text else t.length
    if t.name == "numeric" and t.precision is not None:
        return (t.precision << 16 | (t.scale or 0) & 0x7FF) + 4
    if t.name == "interval" and (t.fields is not None or t.precision is not None):
        bits = _ALL_FIELDS if t.fields is None else _bits(t.fields)
        return bits << 16 | (_FULL_PRECISION if t.precision is None else t.precision)
    return -1 if t.precision is None else t.precision


def interval_type(modifier: int) -> str:
    """The name of the interval type that a modifier stands for."""
    precision = modifier & _FULL_PRECISION
    fields = next((f for f in FIELDS if _bits(f) == modifier >> 16), None)
    return str(SqlType("interval", precision=None if precision == _FULL_PRECISION else precision, fields=fields))


def _bits(fields: str) -> int:
    """The bits of an interval's fields in a modifier (PostgreSQL's datetime.h)."""
    units = list(_BITS)
    first, _, last = fields.partition(" to ")
    return sum(1 << _BITS[unit] for unit in units[units.index(first) : units.index(last or first) + 1])
