"""Converts between the address of an object, which ``pg_depend`` uses, and its kind and names."""

from typing import Any, Final, NamedTuple

from exdbsql.extensions.system_functions.queries import Rows, query_rows, query_value
from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import CATALOGS
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.types.sql_types import INTEGER, OID, TEXT
from exdbsql.schema.values.array import Array


class _Kind(NamedTuple):
    """How a catalog lists one kind of object. `name`, `schema` and `owner` are expressions over its columns.

    Attributes:
        owner: the table or domain within which the name is unique.
        details: the further values that identify an object.
    """

    catalog: str
    name: str
    schema: str = "0"
    condition: str = "true"
    owner: str = "0"
    details: str = "NULL"


class _Object(NamedTuple):
    """`name` is None unless the name alone identifies the object within its schema."""

    kind: str
    schema: str | None
    name: str | None
    identity: str
    names: tuple[str, ...]
    args: tuple[str, ...] = ()


_RELATIONS: Final = {
    "table": "rp", "index": "iI", "sequence": "S", "view": "v", "materialized view": "m", "composite type": "c",
}  # fmt: skip
_ROUTINES: Final = {"function": "fw", "procedure": "p", "aggregate": "a"}
_METHOD: Final = "(SELECT amname FROM pg_catalog.pg_am a WHERE a.oid = {})"
_GRANTED_ON: Final = {"r": "tables", "S": "sequences", "f": "functions", "T": "types", "n": "schemas"}
_LISTED_IN: Final = {"pg_authid": "pg_roles", "pg_largeobject": "pg_largeobject_metadata"}
_KINDS: Final = {
    **{k: _Kind("pg_class", "relname", "relnamespace", f"relkind::text ~ '[{v}]'") for k, v in _RELATIONS.items()},
    **{k: _Kind("pg_proc", "proname", "pronamespace", f"prokind::text ~ '[{v}]'") for k, v in _ROUTINES.items()},
    "type": _Kind("pg_type", "typname", "typnamespace"),
    "collation": _Kind("pg_collation", "collname", "collnamespace"),
    "text search configuration": _Kind("pg_ts_config", "cfgname", "cfgnamespace"),
    "text search dictionary": _Kind("pg_ts_dict", "dictname", "dictnamespace"),
    "text search parser": _Kind("pg_ts_parser", "prsname", "prsnamespace"),
    "text search template": _Kind("pg_ts_template", "tmplname", "tmplnamespace"),
    "statistics object": _Kind("pg_statistic_ext", "stxname", "stxnamespace"),
    "operator": _Kind("pg_operator", "oprname", "oprnamespace", details="oprleft, oprright"),
    "operator class": _Kind("pg_opclass", "opcname", "opcnamespace", details=_METHOD.format("opcmethod")),
    "operator family": _Kind("pg_opfamily", "opfname", "opfnamespace", details=_METHOD.format("opfmethod")),
    "cast": _Kind("pg_cast", "''", details="castsource, casttarget"),
    "default acl": _Kind(
        "pg_default_acl", "pg_catalog.pg_get_userbyid(defaclrole)", "defaclnamespace", details="defaclobjtype::text"
    ),
    "large object": _Kind("pg_largeobject", "oid::text"),
    "table constraint": _Kind("pg_constraint", "conname", "connamespace", "conrelid <> 0", "conrelid"),
    "domain constraint": _Kind("pg_constraint", "conname", "connamespace", "contypid <> 0", "contypid"),
    "default value": _Kind("pg_attrdef", "adnum", owner="adrelid"),
    "trigger": _Kind("pg_trigger", "tgname", owner="tgrelid"),
    "policy": _Kind("pg_policy", "polname", owner="polrelid"),
    "rule": _Kind("pg_rewrite", "rulename", owner="ev_class"),
    "access method": _Kind("pg_am", "amname"),
    "database": _Kind("pg_database", "datname"),
    "event trigger": _Kind("pg_event_trigger", "evtname"),
    "extension": _Kind("pg_extension", "extname"),
    "language": _Kind("pg_language", "lanname"),
    "publication": _Kind("pg_publication", "pubname"),
    "role": _Kind("pg_authid", "rolname"),
    "schema": _Kind("pg_namespace", "nspname"),
    "tablespace": _Kind("pg_tablespace", "spcname"),
}


def _from(how: _Kind) -> str:
    return f"FROM pg_catalog.{_LISTED_IN.get(how.catalog, how.catalog)} WHERE {how.condition}"


def _dotted(names: tuple[str, ...]) -> str:
    return ".".join(map(quote_name, names))


def _find(transaction: Any, catalog: int, oid: int, column: int = 0) -> _Object | None:
    kinds = {kind: how for kind, how in _KINDS.items() if CATALOGS[how.catalog] == catalog}
    if not kinds:
        name = next((name for name, own in CATALOGS.items() if own == catalog), catalog)
        raise NotSupportedError(f"identifying the objects of {name} is not supported")
    for kind, how in kinds.items():
        schema = f"(SELECT nspname FROM pg_catalog.pg_namespace n WHERE n.oid = {how.schema})"
        sql = f"SELECT {schema}, {how.name}, {how.owner}, {how.details} {_from(how)} AND oid = $1"
        for row in query_rows(sql, [OID], transaction, oid):
            if row[3] is not None:
                return _detailed(transaction, kind, row[0], row[1], row[3:])
            found = _owned(transaction, kind, *row[:3]) if row[2] else _named(transaction, kind, oid, *row[:2])
            return _column(transaction, found, oid, column) if found and column else found
    return None


def _named(transaction: Any, kind: str, oid: int, schema: str | None, name: str) -> _Object:
    names = (schema, name) if schema else (name,)
    if kind == "large object":
        return _Object(kind, None, None, name, names)
    if kind == "type":
        return _Object(kind, schema, name, text := _type_identity(transaction, oid), (text,))
    if kind in _ROUTINES:
        types = query_rows("SELECT unnest(proargtypes) FROM pg_catalog.pg_proc WHERE oid = $1", [OID], transaction, oid)
        args = tuple(_type_identity(transaction, one) for (one,) in types)
        return _Object(kind, schema, None, f"{_dotted(names)}({','.join(args)})", names, args)
    return _Object(kind, schema, name, _dotted(names), names)


def _detailed(transaction: Any, kind: str, schema: Any, name: str, details: tuple[Any, ...]) -> _Object:
    if kind == "default acl":
        place = f" in schema {quote_name(schema)}" if schema else ""
        identity = f"for role {quote_name(name)}{place} on {_GRANTED_ON[details[0]]}"
        return _Object(kind, None, None, identity, (name, schema) if schema else (name,), details)
    if kind not in ("cast", "operator"):
        return _Object(kind, schema, name, f"{_dotted((schema, name))} USING {details[0]}", (*details, schema, name))
    types = tuple(_type_identity(transaction, one) for one in details if one)
    if kind == "cast":
        return _Object(kind, None, None, f"({' AS '.join(types)})", types[:1], types[1:])
    identity = f"{quote_name(schema)}.{name}({','.join(('NONE', *types)[-2:])})"
    return _Object(kind, schema, None, identity, (schema, name), types)


def _type_identity(transaction: Any, oid: int) -> str:
    """A type has its schema, unless the SQL standard names it."""
    sql = """
        SELECT nspname, typname, pg_catalog.format_type(t.oid, NULL), typelem
        FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = typnamespace WHERE t.oid = $1"""
    ((schema, name, shown, element),) = query_rows(sql, [OID], transaction, oid)
    if shown.endswith("[]"):
        return _type_identity(transaction, element) + "[]"
    is_standard = schema == "pg_catalog" and (shown.strip('"') != name or name in ("bit", "interval", "numeric"))
    return str(shown) if is_standard else _dotted((schema, name))


def _owned(transaction: Any, kind: str, schema: str | None, name: Any, owner: int) -> _Object | None:
    is_default, of_domain = kind == "default value", kind == "domain constraint"
    of = _find(transaction, CATALOGS["pg_type" if of_domain else "pg_class"], owner, name if is_default else 0)
    if of is None or is_default:
        return of and _Object(kind, None, None, f"for {of.identity}", of.names)
    names, args = (of.names, (name,)) if of_domain else ((*of.names, name), ())
    return _Object(kind, schema, None, f"{quote_name(name)} on {of.identity}", names, args)


def _column(transaction: Any, of: _Object, oid: int, number: int) -> _Object | None:
    sql = "SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attnum = $2"
    names = (*of.names, query_value(sql, [OID, INTEGER], transaction, oid, number))
    return _Object(f"{of.kind} column", of.schema, of.name, _dotted(names), names) if names[-1] else None


def pg_identify_object(transaction: Any, *address: int) -> Rows:
    """The kind, schema, name and qualified name of an object."""
    if (one := _find(transaction, *address)) is None:
        return [(None,) * 4]
    return [(one.kind, one.schema and quote_name(one.schema), one.name and quote_name(one.name), one.identity)]


def pg_identify_object_as_address(transaction: Any, *address: int) -> Rows:
    """The arguments with which `pg_get_object_address` finds an object."""
    one = _find(transaction, *address)
    return [(one.kind, Array.of_elements(one.names), Array.of_elements(one.args)) if one else (None,) * 3]


def pg_get_object_address(transaction: Any, kind: str, object_names: Array, object_args: Array) -> Rows:
    """The catalog, OID and column number of an object."""
    names, args = tuple(object_names.flat()), tuple(object_args.flat())
    if not names or None in names + args:
        raise invalid_option("names must not be empty or null")
    if (how := _KINDS.get("table" if kind == "table column" else kind)) is None:
        raise NotSupportedError(f'the object type "{kind}" is not supported')
    sql, *values = _search(kind, how, names, args)
    for found in query_rows(sql, [TEXT] * len(values), transaction, *values):
        return [(CATALOGS[how.catalog], *found)]
    raise ProgrammingError(f'{kind} "{".".join(names)}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)


def _search(kind: str, how: _Kind, names: tuple[str, ...], args: tuple[str, ...]) -> tuple[str, ...]:
    """A query for the OID and column number, followed by its parameters."""
    select, last = f"SELECT oid, 0 {_from(how)} AND", (_dotted(names[:-1]), names[-1])
    column = "SELECT attrelid, attnum FROM pg_catalog.pg_attribute WHERE attrelid = $1::regclass AND attname = $2"
    if kind in ("table column", "default value"):
        return column if kind == "table column" else f"{select} (adrelid, adnum) IN ({column})", *last
    if kind in _RELATIONS:
        return f"{select} oid = $1::regclass", _dotted(names)
    if kind in _ROUTINES:
        return f"{select} oid = $1::regprocedure", f"{_dotted(names)}({','.join(args)})"
    if kind == "type":
        return f"{select} oid = $1::regtype", ".".join(names)
    if kind == "schema":
        return f"{select} oid = $1::regnamespace", _dotted(names)
    if kind == "domain constraint":
        return f"{select} contypid = $1::regtype AND conname = $2", ".".join(names), ".".join(args)
    if kind == "operator":
        return f"{select} oid = $1::regoperator", f"{'.'.join(filter(None, last))}({','.join(args)})"
    if kind == "cast":
        return f"{select} castsource = $1::regtype AND casttarget = $2::regtype", ".".join(names), ".".join(args)
    if kind == "default acl":
        sql = f"{select} {how.name} = $1 AND {how.schema} = $2::regnamespace AND {how.details} = $3"
        return sql, names[0], _dotted(names[1:]) or "-", "".join(args)
    if kind in ("operator class", "operator family"):  # The first name is that of the access method.
        sql, *values = _search("", how, names[1:] or ("",), ())
        return f"{sql} AND {how.details} = ${len(values) + 1}", *values, names[0]
    if how.owner != "0":
        return f"{select} {how.owner} = $1::regclass AND {how.name} = $2", *last
    if len(names) > 1:
        return f"{select} {how.schema} = $1::regnamespace AND {how.name} = $2", *last
    visible = "SELECT n.oid FROM pg_catalog.pg_namespace n WHERE n.nspname = ANY (pg_catalog.current_schemas(true))"
    return f"{select} {how.name} = $1 AND ({how.schema} = 0 OR {how.schema} IN ({visible}))", names[0]
