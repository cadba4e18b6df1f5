"""The definitions of the types for truth values, numbers, strings, dates and documents, and of the pseudo-types."""

from datetime import date, datetime, time
from typing import Final
from uuid import UUID

from exdbsql.schema.types import datetime_types, interval_types, json_types, number_types, text_types
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.types.value_size import FIXED_BYTES, INTEGER_BYTES, document_size, memory_size, text_size
from exdbsql.schema.values.conversion import Conversions
from exdbsql.schema.values.interval import Interval


def _integer(t: Modifiers) -> Conversions:
    return number_types.integer_conversions(t.name)


def _float(t: Modifiers) -> Conversions:
    return number_types.float_conversions(t.name)


def _varchar(t: Modifiers) -> Conversions:
    return text_types.text_conversions() if t.length is None else text_types.varchar_conversions(t.length)


def _char(t: Modifiers) -> Conversions:
    if t.trimmed:
        return text_types.trimmed_conversions()
    return text_types.text_conversions() if t.length is None else text_types.char_conversions(t.length)


def _timestamp(t: Modifiers) -> Conversions:
    return datetime_types.timestamp_conversions(t.name, t.precision, zoned=t.name == "timestamp with time zone")


_T: Final = TypeDefinition
TYPES: Final = (
    _T("boolean", "bool", 16, 1000, 1, "Bcp", 0, lambda _: text_types.boolean_conversions(), ("bool", "boolean"),
       is_preferred=True),
    _T("smallint", "int2", 21, 1005, 2, "Nsp", INTEGER_BYTES, _integer, ("int2", "smallint")),
    _T("integer", "int4", 23, 1007, 4, "Nip", INTEGER_BYTES, _integer, ("int", "int4", "integer")),
    _T("bigint", "int8", 20, 1016, 8, "Ndp", INTEGER_BYTES, _integer, ("int8", "bigint")),
    _T("numeric", "numeric", 1700, 1231, -1, "Nim", memory_size,
       lambda t: number_types.numeric_conversions(t.precision, t.scale), io_prefix="numeric_"),
    _T("real", "float4", 700, 1021, 4, "Nip", FIXED_BYTES[float], _float, ("float4", "real")),
    _T("double precision", "float8", 701, 1022, 8, "Ndp", FIXED_BYTES[float], _float, ("float8",), is_preferred=True),
    _T("text", "text", 25, 1009, -1, "Six", text_size, lambda _: text_types.text_conversions(), ("text",),
       is_preferred=True, collation_oid=100),
    _T("character varying", "varchar", 1043, 1015, -1, "Six", text_size, _varchar, collation_oid=100),
    _T("character", "bpchar", 1042, 1014, -1, "Six", text_size, _char, collation_oid=100),
    _T("bytea", "bytea", 17, 1001, -1, "Uix", text_size, lambda _: text_types.bytea_conversions(), ("bytea",)),
    _T("uuid", "uuid", 2950, 2951, 16, "Ucp", FIXED_BYTES[UUID], lambda _: text_types.uuid_conversions(), ("uuid",),
       io_prefix="uuid_"),
    _T("date", "date", 1082, 1182, 4, "Dip", FIXED_BYTES[date], lambda _: datetime_types.date_conversions(), ("date",),
       io_prefix="date_"),
    _T("time without time zone", "time", 1083, 1183, 8, "Ddp", FIXED_BYTES[time],
       lambda t: datetime_types.time_conversions(t.name, t.precision), io_prefix="time_"),
    _T("timestamp without time zone", "timestamp", 1114, 1115, 8, "Ddp", FIXED_BYTES[datetime], _timestamp,
       io_prefix="timestamp_"),
    _T("timestamp with time zone", "timestamptz", 1184, 1185, 8, "Ddp", FIXED_BYTES[datetime], _timestamp,
       io_prefix="timestamptz_", is_preferred=True),
    _T("interval", "interval", 1186, 1187, 16, "Tdp", FIXED_BYTES[Interval],
       lambda t: interval_types.interval_conversions(t.precision, t.fields), io_prefix="interval_", is_preferred=True),
    _T("json", "json", 114, 199, -1, "Uix", text_size, lambda _: json_types.json_conversions(), ("json",),
       io_prefix="json_", has_order=False),
    _T("jsonb", "jsonb", 3802, 3807, -1, "Uix", document_size, lambda _: json_types.jsonb_conversions(), ("jsonb",),
       io_prefix="jsonb_"),
    _T("unknown", "unknown", 705, 0, -2, "Xcp", memory_size),
    _T("cstring", "cstring", 2275, 1263, -2, "Pcp", memory_size, io_prefix="cstring_"),
    _T('"any"', "any", 2276, 0, 4, "Pip", memory_size, io_prefix="any_"),
    _T("anyarray", "anyarray", 2277, 0, -1, "Pdx", memory_size, io_prefix="anyarray_"),
    _T("void", "void", 2278, 0, 4, "Pip", memory_size, io_prefix="void_"),
    _T("internal", "internal", 2281, 0, 8, "Pdp", memory_size, io_prefix="internal_"),
    _T("anyelement", "anyelement", 2283, 0, 4, "Pip", memory_size, io_prefix="anyelement_"),
    _T("anyenum", "anyenum", 3500, 0, 4, "Pip", memory_size, io_prefix="anyenum_"),
    _T("anynonarray", "anynonarray", 2776, 0, 4, "Pip", memory_size, io_prefix="anynonarray_"),
    _T("anycompatible", "anycompatible", 5077, 0, 4, "Pip", memory_size, io_prefix="anycompatible_"),
    _T("anycompatiblearray", "anycompatiblearray", 5078, 0, -1, "Pdx", memory_size, io_prefix="anycompatiblearray_"),
    _T("anycompatiblenonarray", "anycompatiblenonarray", 5079, 0, 4, "Pip", memory_size,
       io_prefix="anycompatiblenonarray_"),
    *(_T(name, name, oid, 0, -1, "Pdx", memory_size, io_prefix=f"{name}_") for name, oid in (
        ("anyrange", 3831), ("anymultirange", 4537), ("anycompatiblerange", 5080), ("anycompatiblemultirange", 4538))),
    _T("trigger", "trigger", 2279, 0, 4, "Pip", memory_size, io_prefix="trigger_"),
    _T("event_trigger", "event_trigger", 3838, 0, 4, "Pip", memory_size, io_prefix="event_trigger_"),
    *(_T(name, name, oid, 0, -1, "Zix", memory_size, io_prefix=f"{name}_", collation_oid=100) for name, oid in (
        ("pg_node_tree", 194), ("pg_ndistinct", 3361), ("pg_dependencies", 3402), ("pg_mcv_list", 5017))),
    _T("refcursor", "refcursor", 1790, 2201, -1, "Uix", text_size, base="text", io_prefix="text",
       binary=BinaryForm(str.encode, bytes.decode)),
)  # fmt: skip
