"""Builds the catalogs of extensions, and lists their members."""

from collections.abc import Iterator

from exdbsql.engine.query.catalog import index_methods, oids, roles
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.query.functions.catalog_functions import EXTENSIONS
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind
from exdbsql.schema.extensions.manifests import Manifest, extensions
from exdbsql.schema.model.entries.oids import NAMESPACES
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import NAME, array_of


def members(source: CatalogSource, folder: Manifest) -> Iterator[tuple[str, int]]:
    """The catalog and the OID of each object of an extension. pg_dump leaves them to CREATE EXTENSION."""
    entries = REGISTRY.of(folder)
    yield from (("pg_type", oid) for t in TYPES.of(folder) for oid in (t.oid, t.array_oid) if oid)
    for oid, one in entries.signatures.items():
        yield "pg_operator" if one.kind is RoutineKind.OPERATOR else "pg_proc", oid
    yield from (("pg_cast", oid) for oid, _ in entries.numbered_casts)
    for oid, _, owner in search_dictionaries(source):
        yield from [("pg_ts_dict", oid), ("pg_ts_template", oid)] * (owner is folder)
    for listed in index_methods.listed_classes(source):
        if listed.folder is folder:
            yield from ((catalog, listed.oid) for catalog in ("pg_opclass", "pg_opfamily"))
            yield from [("pg_am", oids.method_oid(listed.method))] * (listed.method not in oids.METHODS)


def search_dictionaries(source: CatalogSource) -> Iterator[tuple[int, str, Manifest]]:
    """The OID, name and extension of each text search dictionary of an extension. Its template has the same ones."""
    for extension in source.extensions:
        if (one := extension.manifest.load("dictionary", "DICTIONARY")) is not None:
            yield one.oid, one.name, extension.manifest


def pg_extension(source: CatalogSource) -> Rows:
    """The rows of ``pg_extension``."""
    yield oids.PLPGSQL_EXTENSION, "plpgsql", oids.OWNER, NAMESPACES["pg_catalog"], False, "1.0", None, None
    for one in source.extensions:
        name, namespace = one.manifest.name, source.namespace_oid(source.folders[one.manifest])
        owner = roles.owner_id(source.access, ObjectKey("extension", one.name))
        yield oids.extension_oid(name), name, owner, namespace, True, one.version, None, None


def pg_available_extensions(source: CatalogSource) -> list[tuple[str, str | None, str | None, str]]:
    """The rows of ``pg_available_extensions``."""
    installed = {"plpgsql": "1.0"} | {one.manifest.name: one.version for one in source.extensions}
    return [(name, version, installed.get(name), comment) for name, version, comment in EXTENSIONS]


def pg_available_extension_versions(source: CatalogSource) -> Rows:
    """The rows of ``pg_available_extension_versions``."""
    for name, version, installed, comment in pg_available_extensions(source):
        schema = "pg_catalog" if name == "plpgsql" else None
        names = extensions()[name].requires if name in extensions() else ()
        requires = array_of(NAME).coerce(list(names)) if names else None
        yield name, version, installed == version, True, True, schema is None, schema, requires, comment
