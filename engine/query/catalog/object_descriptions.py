"""Implements ``pg_describe_object`` for the objects other than types and routines."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.catalog import index_methods, oids
from exdbsql.engine.query.catalog.policies import policies_in
from exdbsql.engine.query.catalog.publications import members_in
from exdbsql.engine.query.catalog.row_functions import named_rows
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.registry import RoutineKind
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name, split_identifiers
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.type_names import parse_type

_DEFAULT_ACL_OBJECTS: Final = {"r": "relations", "S": "sequences", "f": "functions", "T": "types", "n": "schemas"}
_RELATION_KINDS: Final = {
    "r": "table", "p": "table", "i": "index", "I": "index", "S": "sequence", "v": "view", "m": "materialized view",
    "c": "composite type",
}  # fmt: skip
_NAMED: Final = {
    "pg_authid": ("role", "rol"),
    "pg_collation": ("collation", "coll"),
    "pg_database": ("database", "dat"),
    "pg_event_trigger": ("event trigger", "evt"),
    "pg_extension": ("extension", "ext"),
    "pg_language": ("language", "lan"),
    "pg_namespace": ("schema", "nsp"),
    "pg_publication": ("publication", "pub"),
    "pg_statistic_ext": ("statistics object", "stx"),
    "pg_tablespace": ("tablespace", "spc"),
    "pg_ts_config": ("text search configuration", "cfg"),
    "pg_ts_dict": ("text search dictionary", "dict"),
    "pg_ts_template": ("text search template", "tmpl"),
    "pg_ts_parser": ("text search parser", "prs"),
}
"""The kind of a catalog's objects, and the prefix of its columns."""
_MEMBERS: Final = {
    "pg_constraint": ("constraint", "conname", "conrelid"),
    "pg_rewrite": ("rule", "rulename", "ev_class"),
    "pg_trigger": ("trigger", "tgname", "tgrelid"),
}
"""The kind of a catalog's objects, and the columns with their name and their relation."""
NameOf = Callable[[str, int], str]
"""Takes a type such as regclass, and an OID."""


def described_relation(source: CatalogSource, name_of: NameOf, oid: int, column: int = 0) -> str | None:
    """The description of a relation or of one of its columns."""
    own = source.about(oid)
    kind = next((one["relkind"] for one in named_rows("pg_class", own) if one["oid"] == oid), None)
    whole = f"{_RELATION_KINDS[kind]} {name_of('regclass', oid)}" if kind else None
    if not column:
        return whole
    columns = (one for one in named_rows("pg_attribute", own) if (one["attrelid"], one["attnum"]) == (oid, column))
    return next((f"column {one['attname']} of {whole}" for one in columns), None)


def _described_row(source: CatalogSource, name_of: NameOf, catalog: str, row: Mapping[str, Any]) -> str:
    if catalog == "pg_attrdef":
        return f"default value for {described_relation(source, name_of, row['adrelid'], row['adnum'])}"
    if catalog == "pg_default_acl":
        objects, schema = _DEFAULT_ACL_OBJECTS[row["defaclobjtype"]], row["defaclnamespace"]
        (role,) = split_identifiers(name_of("regrole", row["defaclrole"]))
        place = f" in schema {split_identifiers(name_of('regnamespace', schema))[0]}" if schema else ""
        return f"default privileges on new {objects} belonging to role {role}{place}"
    if catalog in _MEMBERS:
        kind, name, owner = _MEMBERS[catalog]
        return f"{kind} {row[name]}" + (f" on {described_relation(source, name_of, row[owner])}" if row[owner] else "")
    kind, prefix = _NAMED[catalog]
    name, schema = row[f"{prefix}name"], row.get(f"{prefix}namespace")
    if schema is None or catalog == "pg_extension":
        return f"{kind} {name}"
    return f"{kind} {_qualified(source, split_identifiers(name_of('regnamespace', schema))[0], quote_name(name))}"


def _qualified(source: CatalogSource, schema: str, name: str) -> str:
    return name if schema == "pg_catalog" or schema in source.names.searched else f"{quote_name(schema)}.{name}"


def descriptions_in(source: CatalogSource, catalog: str, name_of: NameOf) -> Mapping[int, str]:
    """The description of each object of a catalog other than pg_class, pg_type and pg_proc."""

    def shown(name: str) -> str:
        return name_of(
            "regtype", TYPES.by_name[name].oid if name in TYPES.by_name else source.oid_of.type(parse_type(name))
        )

    if catalog in (*_NAMED, *_MEMBERS, "pg_attrdef", "pg_default_acl"):
        rows = named_rows(catalog.replace("pg_authid", "pg_roles"), source)
        return {row["oid"]: _described_row(source, name_of, catalog, row) for row in rows}
    qualified = partial(_qualified, source)
    match catalog:
        case "pg_operator":
            return {
                oid: f"operator {qualified(schema, one.name)}({','.join(['NONE', *map(shown, one.args)][-2:])})"
                for schema, entries in source.entries
                for oid, one in entries.signatures.items()
                if one.kind is RoutineKind.OPERATOR
            } | {oid: f"operator {name_of('regoperator', oid)}" for oid in map(source.oid_of.routine, source.operators)}
        case "pg_cast":
            casts = (pair for _, entries in source.entries for pair in entries.numbered_casts)
            return {oid: f"cast from {shown(one.source.name)} to {shown(one.target.name)}" for oid, one in casts}
        case "pg_opclass" | "pg_opfamily":
            kind, classes = "class" if catalog == "pg_opclass" else "family", index_methods.listed_classes(source)
            named = ((one, qualified(source.folders[one.folder], one.name)) for one in classes)
            return {one.oid: f"operator {kind} {name} for access method {one.method}" for one, name in named}
        case "pg_policy":
            policies = policies_in(source).items()
            return {oid: f"policy {one.name} on table {source.names.shown(one.relation)}" for oid, one in policies}
        case "pg_publication_rel" | "pg_publication_namespace":
            kind, alias = ("table", "regclass") if catalog == "pg_publication_rel" else ("schema", "regnamespace")
            return {
                oid: f"publication of {kind} {name_of(alias, target)} in publication {one.publication}"
                for (oid, _, target), one in members_in(source, catalog).items()
            }
        case "pg_am":
            methods = {*oids.METHODS, *(one.method for one in index_methods.listed_classes(source))}
            return {oids.method_oid(name): f"access method {name}" for name in methods}
    raise NotSupportedError(f"pg_describe_object is not supported for the objects of {catalog}")
