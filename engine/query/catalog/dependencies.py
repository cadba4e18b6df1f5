"""Builds ``pg_depend``, from which pg_dump derives the order of a dump."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.definitions import constraints
from exdbsql.engine.query.catalog.relations import defaults
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView
from exdbsql.schema.model.expressions import referenced_sequences
from exdbsql.schema.model.queries import read_relations
from exdbsql.schema.model.table import ForeignKey, UniqueKey

_Address = tuple[int, int, int]
_Edges = Iterator[tuple[_Address, _Address, str]]
"""The dependent object, the referenced object, and n (normal), a (automatic) or i (internal)."""


def _address(catalog: str, oid: int, column: int = 0) -> _Address:
    return oids.CATALOGS[catalog], oid, column


def _relation(name: str, column: int = 0) -> _Address:
    return _address("pg_class", oids.class_oid(name), column)


def _of_relations(source: CatalogSource) -> _Edges:
    for name in (*source.tables, *source.views, *source.sequences):
        yield _relation(name), _address("pg_namespace", source.namespace(name)), "n"
    for name in (*source.tables, *source.views):
        for number, column in enumerate(source.columns(name), 1):
            if (oid := oids.type_oid(column.domain or column.type)) >= oids.FIRST_USER_OID:
                yield _relation(name, number), _address("pg_type", oid), "n"
    for name, index in source.indexes.items():
        if name in source.dictionary.indexes:
            yield _relation(name), _relation(index.table), "a"
    for name, sequence in source.sequences.items():
        if sequence.owned_by is not None and (table := source.tables[sequence.owned_by[0]]).has_column(
            sequence.owned_by[1]
        ):
            at = table.column_index(sequence.owned_by[1])
            yield _relation(name), _relation(table.name, at + 1), "i" if table.columns[at].identity else "a"


def _of_types(source: CatalogSource) -> _Edges:
    for name in source.types:
        own, array = (_address("pg_type", oid) for oid in oids.user_type_oids(name))
        yield own, _address("pg_namespace", source.namespace(name)), "n"
        yield array, own, "i"
        if name in source.domains and (base := oids.type_oid(source.domains[name].base)) >= oids.FIRST_USER_OID:
            yield own, _address("pg_type", base), "n"


def _of_defaults(source: CatalogSource) -> _Edges:
    for oid, table, column, text in defaults(source):
        yield _address("pg_attrdef", oid), _address("pg_class", table, column), "a"
        for sequence in sorted(referenced_sequences(text)):
            yield _address("pg_attrdef", oid), _relation(sequence), "n"


def _of_constraints(source: CatalogSource) -> _Edges:
    for oid, table, constraint in constraints(source):
        own = _address("pg_constraint", oid)
        yield own, _relation(table.name), "a"
        if isinstance(constraint, UniqueKey):
            yield _relation(constraint.name), own, "i"
        elif isinstance(constraint, ForeignKey) and (index := source.referenced_index(constraint)) is not None:
            yield own, _relation(constraint.parent), "n"
            yield own, _relation(index.name), "n"


def _of_queries(source: CatalogSource) -> _Edges:
    for name, query in source.queries.items():
        rule = _address("pg_rewrite", oids.oid_of("rule", name))
        yield rule, _relation(name), "i"
        for read in sorted(read_relations(query)):
            used = source.used_columns(query, read)
            for column in used or [0]:
                yield rule, _relation(read, column), "n"
            table = source.tables.get(read)
            if table is not None and table.primary_key is not None and source.needs_primary_key(query, table):
                yield rule, _address("pg_constraint", oids.constraint_oid(read, table.primary_key.name)), "n"


def _dependencies(source: CatalogSource) -> Rows:
    for edges in (_of_relations, _of_types, _of_defaults, _of_constraints, _of_queries):
        for dependent, referenced, kind in edges(source):
            yield *dependent, *referenced, kind


RELATIONS: Final = {
    "pg_depend": SystemView(
        "classid:o objid:o objsubid:i refclassid:o refobjid:o refobjsubid:i deptype:c", _dependencies
    )
}
