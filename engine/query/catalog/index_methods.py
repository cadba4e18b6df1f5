"""Builds the catalogs of index methods and operator classes."""

from collections.abc import Iterator
from typing import NamedTuple

from exdbsql.engine.mvcc.indexing.built_in_classes import CLASSES
from exdbsql.engine.mvcc.indexing.index_methods import classes_of, find_class
from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.directory import Trait
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.schema.extensions.manifests import Manifest, manifests
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.model.objects.table import PATTERN_CLASSES, IndexColumn, IndexDef
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.registry import TYPES, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType


class ListedClass(NamedTuple):
    """A row of ``pg_opclass``. Most classes are alone in their family."""

    oid: int
    method: str
    name: str
    family: int
    type_oid: int
    is_default: bool
    folder: Manifest | None = None


def _is_ordered(t: TypeDefinition) -> bool:
    has_own = t.conversions is not None and t.short_name != "varchar" and not SqlType(t.name).is_oid_alias
    return t.name in ("anyarray", "anyenum") or (has_own and SqlType(t.name).has_order)


def ordered_types(source: CatalogSource) -> list[TypeDefinition]:
    """The types that have a B-tree operator class."""
    return list(filter(_is_ordered, source.registered_types))


def _class_oid(one: OperatorClass) -> int:
    """The OID of a class. pg_dump ignores those of pg_catalog and of extensions, whatever their OIDs."""
    if one.method == "btree" and one.is_default:
        return oids.operator_class_oid(TYPES.by_name[one.type])
    return derived_oid("opclass", f"{one.method}.{one.name}")


def class_of_part(index: IndexDef, part: IndexColumn, t: SqlType) -> int:
    """The OID of the operator class of a key part. Without a class for the method, it is the type's B-tree class."""
    if index.method != "btree" and (found := find_class(index.method, part.operator_class, t)) is not None:
        return _class_oid(found)
    if part.operator_class in PATTERN_CLASSES and t.is_text:
        return derived_oid("opclass", part.operator_class)
    if isinstance(t, RangeType):
        t = SqlType("nummultirange" if t.is_multirange else "numrange")
    own = TYPES.by_name["anyarray" if t.is_array else "anyenum" if t.is_enum else "record" if t.is_record else t.name]
    return oids.operator_class_oid(own if _is_ordered(own) else TYPES.by_name["text"])


def _classes(source: CatalogSource) -> Iterator[ListedClass]:
    for t in ordered_types(source):
        oid, name = oids.operator_class_oid(t), f"{t.short_name.removeprefix('any')}_ops"
        yield ListedClass(oid, "btree", name, oid, t.oid, True, source.registered_types[t])
    for name in PATTERN_CLASSES:
        t = TYPES.by_short_name["bpchar" if name.startswith("bpchar") else "text"]
        yield ListedClass(derived_oid("opclass", name), "btree", name, oids.operator_class_oid(t), t.oid, False)
    for folder in _folders_with_classes(source):
        for one in CLASSES if folder is None else classes_of(folder):
            oid, accepted = _class_oid(one), TYPES.by_name.get(one.type)
            owner = folder if folder in source.folders else None
            yield ListedClass(oid, one.method, one.name, oid, accepted.oid if accepted else 0, one.is_default, owner)


def _folders_with_classes(source: CatalogSource) -> list[Manifest | None]:
    """An index can name a class without its extension. The class then appears in pg_catalog."""
    indexes = source.about(Trait.CLASSED).indexes
    named = {part.operator_class for index in indexes.values() for part in index.columns}
    return [None, *(one for one in manifests() if one in source.folders or not named.isdisjoint(one.operator_classes))]


def listed_classes(source: CatalogSource) -> list[ListedClass]:
    """The operator classes of a database."""
    return list({one.oid: one for one in _classes(source)}.values())


def pg_opclass(source: CatalogSource) -> list[tuple[object, ...]]:
    """The rows of ``pg_opclass``."""
    return [
        (
            *(one.oid, oids.method_oid(one.method), one.name, source.namespace_oid(source.folders[one.folder])),
            *(oids.OWNER, one.family, one.type_oid, one.is_default, 0),
        )
        for one in listed_classes(source)
    ]


def pg_opfamily(source: CatalogSource) -> Rows:
    """The rows of ``pg_opfamily``."""
    return [one[:5] for one in pg_opclass(source) if one[0] == one[5]]


def pg_am(source: CatalogSource) -> Rows:
    """The rows of ``pg_am``."""
    yield 2, "heap", "-", "t"
    supplied = (one.method for extension in source.extensions for one in classes_of(extension.manifest))
    yield from ((oids.method_oid(name), name, "-", "i") for name in dict.fromkeys((*oids.METHODS, *supplied)))
