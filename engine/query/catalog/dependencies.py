"""Builds ``pg_depend``, from which pg_dump derives the order of a dump.

Its rows are the edges of :mod:`exdbsql.schema.bound.edges`, and those of the objects that only the catalogs have.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.extensions import members
from exdbsql.engine.query.catalog.partitions import partition_dependencies
from exdbsql.engine.query.catalog.procedures import Procedures
from exdbsql.engine.query.catalog.publications import member_oids
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.query.catalog.triggers import all_triggers
from exdbsql.schema.bound.edges import Edge, edges_of, typed_edges
from exdbsql.schema.bound.refs import whole_of
from exdbsql.schema.changes.uses import EDGE_PARTS, entry_of
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name, split_name
from exdbsql.schema.model.entries.parts import value_of
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.objects.publications import PublicationMember

_NARROWED: Final = ("tables", "views", "sequences", "indexes", "types", "routines", "triggers", "policies")
_CATALOGS: Final = {
    "statistics": "pg_statistic_ext",
    "event trigger": "pg_event_trigger",
    "text search configuration": "pg_ts_config",
    "text search dictionary": "pg_ts_dict",
}
Address = tuple[int, int, int]
_Edges = Iterator[tuple[Address, Address, str]]
"""The dependent object, the referenced object, and the ``deptype`` (PostgreSQL's manual, section 53.18)."""


def _address(catalog: str, oid: int, column: int = 0) -> Address:
    return oids.CATALOGS[catalog], oid, column


def _relation(source: CatalogSource, name: str, column: int = 0) -> Address:
    return _address("pg_class", source.oid_of.relation(name), column)


def address_of(source: CatalogSource, ref: Ref) -> Address | None:
    """The catalog, OID and column number of an object in any database. None if it is built in or does not exist."""
    known, oid_of, (kind, name, member) = source.dictionary, source.oid_of, ref
    if kind == "schema":
        exists = name in known.schemas or bare_name(name) == TEMPORARY_SCHEMA
        return _address("pg_namespace", oid_of.schema(split_name(name)[0], bare_name(name))) if exists else None
    if kind == "database":
        return _address("pg_database", oid_of.database(name))
    if kind == "relation" and name in known.types:
        return _relation(source, name)
    if kind == "language":
        return _address("pg_language", oids.LANGUAGES[bare_name(name)][0])
    if (value := value_of(known, *entry_of(known, whole_of(known, ref)))) is None:
        return None
    match kind:
        case "relation":
            return _relation(source, name)
        case "column":
            numbered = enumerate(source.columns(name), 1)
            return next((_relation(source, name, number) for number, one in numbered if one.name == member), None)
        case "type":
            return _address(
                "pg_type", (oid_of.user_types if name in known.types else oid_of.row_types)(name)[bool(member)]
            )
        case "routine":
            found = (one for one in value if one.signature == member)
            return next(
                (_address("pg_operator" if one.operation else "pg_proc", oid_of.routine(one)) for one in found), None
            )
        case "default" | "policy" | "constraint":
            catalog = "pg_attrdef" if kind == "default" else f"pg_{kind}"
            return _address(catalog, oid_of.member(kind, name, bare_name(member)))
        case "rule":
            return _address("pg_rewrite", oid_of.rule(name))
        case "trigger":
            return _address("pg_trigger", oid_of.trigger(name, member))
        case "extension":
            return _address("pg_extension", oids.extension_oid(bare_name(name)))
        case "published_tables" | "published_schemas":
            is_schema = kind == "published_schemas"
            oid, _, _ = member_oids(source, PublicationMember(member, name), is_schema=is_schema)
            return _address("pg_publication_namespace" if is_schema else "pg_publication_rel", oid)
    return _address(_CATALOGS.get(kind, f"pg_{kind}"), oid_of.named(kind, name))


def _addressed(source: CatalogSource, edges: Iterable[Edge]) -> _Edges:
    """A text lists a relation only if it uses none of its columns, and a key as its constraint."""
    edges = list(edges)
    with_columns = {
        (one.user, Ref("relation", one.used.name)) for one in edges if one.text and one.used.kind == "column"
    }
    for user, used, kind, text, _ in (one for one in edges if not (one.text and one[:2] in with_columns)):
        table = source.dictionary.table_of_key(used.name) if text and used.kind == "relation" else None
        referenced = address_of(source, Ref("constraint", table.name, used.name) if table else used)
        if referenced and (dependent := address_of(source, user)):
            yield dependent, referenced, kind


def _of_entries(source: CatalogSource, parts: Iterable[str]) -> _Edges:
    known = source.dictionary
    for part in parts:
        entries = getattr(known, part)
        for key in (
            sorted(filter(entries.__contains__, source.indexes)) if part == "indexes" else source.listed(entries)
        ):
            yield from _addressed(source, edges_of(known, part, key, entries[key]))


def _of_derived_types(source: CatalogSource) -> _Edges:
    for name in source.types:
        own, array = (_address("pg_type", oid) for oid in source.oid_of.user_types(name))
        yield array, own, "i"
        if name in source.composites:
            yield _relation(source, name), own, "i"
    for name in (*source.tables, *source.views):
        own, array = (_address("pg_type", oid) for oid in source.oid_of.row_types(name))
        yield own, _relation(source, name), "i"
        yield array, own, "i"


def _of_views(source: CatalogSource) -> _Edges:
    for name in source.queries:
        yield _address("pg_rewrite", source.oid_of.rule(name)), _relation(source, name), "n"
        for one in source.columns(name):
            yield from _addressed(
                source, typed_edges(Ref("column", name, one.name), one.domain or one.type, one.collation)
            )


def _of_copies(source: CatalogSource) -> _Edges:
    for catalog, oid, parent, partition in partition_dependencies(source):
        if (own := _address(catalog, oid)) != _relation(source, partition):
            yield own, _address(catalog, parent), "P"
            yield own, _relation(source, partition), "S"


def _of_code(source: CatalogSource) -> _Edges:
    """Languages, the triggers of keys, and the constraints of triggers."""
    procedures = Procedures(source)
    for one in procedures.own:
        if one.language == "plpgsql":
            yield _address("pg_proc", one.oid), _address("pg_language", oids.LANGUAGES[one.language][0]), "n"
    for oid, trigger, _, constraint, key, _ in all_triggers(source, procedures):
        own = _address("pg_trigger", oid)
        if key is not None:
            yield own, _address("pg_constraint", constraint), "i"
        elif constraint:
            yield _address("pg_constraint", constraint), own, "i"
            yield _address("pg_constraint", constraint), _relation(source, trigger.relation), "a"


def _of_database(source: CatalogSource) -> list[tuple[Address, Address, str]]:
    """The objects that no narrower source finds, with the members of extensions."""
    found = list(_of_entries(source, (part for part in EDGE_PARTS if part not in _NARROWED)))
    for extension in source.extensions:
        own = _address("pg_extension", oids.extension_oid(extension.manifest.name))
        found += ((_address(*member), own, "e") for member in members(source, extension.manifest))
    return found


def pg_depend(source: CatalogSource) -> Rows:
    """The rows of ``pg_depend``."""
    derived = (of(source) for of in (_of_derived_types, _of_views, _of_copies, _of_code))
    for dependent, referenced, kind in dict.fromkeys(
        chain(_of_entries(source, _NARROWED), *derived, source.whole.once(_of_database))
    ):
        yield *dependent, *referenced, kind
