"""Implements ``pg_describe_object`` for the kinds of objects that an extension has."""

from collections.abc import Callable, Mapping

from exdbsql.engine.query.catalog import index_methods, oids
from exdbsql.engine.query.catalog.extensions import search_dictionaries
from exdbsql.engine.query.catalog.policies import policies_in
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.registry import RoutineKind
from exdbsql.schema.base.identifiers import quote_name
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.type_names import parse_type


def descriptions_in(source: CatalogSource, catalog: str, type_name: Callable[[int], str]) -> Mapping[int, str]:
    """The description of each object of a catalog other than pg_type and pg_proc. Raises NotSupportedError."""

    def shown(name: str) -> str:
        return type_name(TYPES.by_name[name].oid if name in TYPES.by_name else source.oid_of.type(parse_type(name)))

    def qualified(schema: str, name: str) -> str:
        return name if schema == "pg_catalog" or schema in source.names.searched else f"{quote_name(schema)}.{name}"

    match catalog:
        case "pg_operator":
            return {
                oid: f"operator {qualified(schema, one.name)}({','.join(['NONE', *map(shown, one.args)][-2:])})"
                for schema, entries in source.entries
                for oid, one in entries.signatures.items()
                if one.kind is RoutineKind.OPERATOR
            } | {source.oid_of.routine(one): one.description for one in source.operators}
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
        case "pg_am":
            methods = {*oids.METHODS, *(one.method for one in index_methods.listed_classes(source))}
            return {oids.method_oid(name): f"access method {name}" for name in methods}
        case "pg_ts_dict" | "pg_ts_template":
            kind = "dictionary" if catalog == "pg_ts_dict" else "template"
            found = search_dictionaries(source)
            return {oid: f"text search {kind} {qualified(source.folders[of], name)}" for oid, name, of in found}
    raise NotSupportedError(f"pg_describe_object is not supported for the objects of {catalog}")
