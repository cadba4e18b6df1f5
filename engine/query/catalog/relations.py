"""Builds the tables of ``pg_catalog`` that describe relations, columns, indexes and constraints."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.catalog import oids, partitions, roles, sizes
from exdbsql.engine.query.catalog.definitions import (
    called_name,
    column_expression,
    constraints,
    domain_constraints,
    exclusions,
    operator_oids,
)
from exdbsql.engine.query.catalog.dependencies import Address, address_of
from exdbsql.engine.query.catalog.index_methods import class_of_part
from exdbsql.engine.query.catalog.policies import policies_in
from exdbsql.engine.query.catalog.schema_objects import collation_oid, listed_objects
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array, row
from exdbsql.engine.query.catalog.types import type_row
from exdbsql.engine.query.functions.coordination_functions import frozen_id
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.changes.entries import security_of
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name
from exdbsql.schema.model.entries.oids import NAMESPACES
from exdbsql.schema.model.entries.refs import Ref, routine_ref
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.publications import DEFAULT_IDENTITY
from exdbsql.schema.model.objects.table import (
    Check,
    Column,
    CommentKey,
    Identity,
    IndexColumn,
    IndexDef,
    Table,
    UniqueKey,
)
from exdbsql.schema.model.partitioning.partition_tree import default_partition, is_valid_index, key_as_index
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN
from exdbsql.schema.values.array import Array

SEQUENCE_COLUMNS: Final = (
    Column("last_value", BIGINT, True),
    Column("log_cnt", BIGINT, True),
    Column("is_called", BOOLEAN, True),
)
_IDENTITIES: Final = {Identity.ALWAYS: "a", Identity.BY_DEFAULT: "d", None: ""}
_ACTIONS: Final = {"NO ACTION": "a", "RESTRICT": "r", "CASCADE": "c", "SET NULL": "n", "SET DEFAULT": "d"}


def _class_row(source: CatalogSource, key: ObjectKey, name: str, kind: str, columns: int) -> dict[str, Any]:
    oid, schema = source.oid_of.relation(name), source.schema(name)
    is_temporary = schema == TEMPORARY_SCHEMA
    security = security_of(source.dictionary, name)
    return row(
        oid=oid, relname=bare_name(name), relnamespace=source.namespace_oid(schema),
        reltype=source.oid_of.row_types(name)[0] if kind in "rmv" else 0,
        relowner=roles.owner_id(source.access, key), relam=2 if kind in "rm" else 0,
        relfilenode=oid, reltuples=-1.0, relpersistence="t" if is_temporary else "p", relkind=kind,
        relnatts=columns, relhasrules=kind in "vm", relispopulated=True, relhastriggers=name in source.triggered_relations,
        relrowsecurity=security.is_enabled, relforcerowsecurity=security.is_forced,
        relreplident=source.dictionary.replica_identities.get(name, DEFAULT_IDENTITY).kind if kind in "rm" else "n",
        relacl=None if kind == "i" else roles.acl_items(source.access, key),
    )  # fmt: skip


def _storage(table: str) -> dict[str, Any]:
    """The columns that describe stored rows. A catalog has none."""
    if (system := stored_system_relation(table)) is not None:
        return row(relisshared=system.is_shared, relfilenode=0, relreplident="n", reltuples=0.0)
    return row(reltuples=partial(sizes.row_count, table, None), relpages=partial(sizes.page_count, table, None))


def pg_class(source: CatalogSource) -> Rows:
    """A table has no ``reloptions``, because pg_dump would write parameters that PostgreSQL refuses."""
    for name, table in source.tables.items():
        key, indexes = ObjectKey("table", name), source.table_indexes[name]
        yield _class_row(source, key, name, "r" if table.query is None else "m", len(table.columns)) | row(
            relhasindex=bool(indexes), relchecks=len(table.checks), relispopulated=table.is_populated,
            relfrozenxid=frozen_id, relminmxid=1, **_storage(name),
        ) | partitions.table_columns(source, table)  # fmt: skip
        for index in indexes:
            yield _class_row(source, key, index.name, "i", len(index.columns) + len(index.include)) | row(
                relam=oids.method_oid(index.method),
                reloptions=array(map("=".join, index.options)) or None,
                reltuples=partial(sizes.row_count, name, index),
                relpages=partial(sizes.page_count, name, index),
                **partitions.index_columns(source, table, index.name),
            )
    for name in source.views:
        security = [f"{option}=true" for view, option in sorted(source.access.view_options) if view == name]
        options = array(security + [f"check_option={one}" for one in [source.views[name].check_option] if one])
        yield _class_row(source, ObjectKey("view", name), name, "v", len(source.columns(name))) | row(
            reloptions=options or None
        )
    for name in source.sequences:
        yield _class_row(source, ObjectKey("sequence", name), name, "S", len(SEQUENCE_COLUMNS)) | row(
            reltuples=1.0, relpages=1
        )
    for name, made in source.composites.items():
        own = row(reltype=source.oid_of.type(made), relfilenode=0, relacl=None)
        yield _class_row(source, ObjectKey("type", name), name, "c", len(made.members)) | own


def is_required(table: Table | None, column: Column) -> bool:
    """Whether a column holds no NULL."""
    key = None if table is None else table.declared_primary_key
    return column.not_null or column.identity is not None or (key is not None and column.name in key.columns)


def _index_columns(source: CatalogSource, index: IndexDef) -> list[Column]:
    table = source.dictionary.tables[index.table]
    found = []
    for part in (*index.columns, *map(IndexColumn, index.include)):
        collation = part.collation or part.inert_collation
        if part.expression is None:
            own = table.column(part.name)
            found.append(Column(own.name, own.type, domain=own.domain, collation=collation or own.collation))
        else:
            kind = source.expression_type(part.expression, table)
            found.append(Column(called_name(part.expression) or "expr", kind, collation=collation))
    return found


def relation_columns(source: CatalogSource, name: str) -> Iterable[Column]:
    """The columns of a relation of any kind."""
    if name in source.indexes:
        return _index_columns(source, source.indexes[name])
    return SEQUENCE_COLUMNS if name in source.sequences else source.columns(name)


def pg_attribute(source: CatalogSource) -> Rows:
    """The rows of ``pg_attribute``."""
    for oid, name in source.relations.items():
        is_partition = name in source.tables and source.tables[name].partition_of is not None
        lists = roles.column_acl_items(source.access, ObjectKey("view" if name in source.views else "table", name))
        for number, column in enumerate(relation_columns(source, name), 1):
            t = type_row(source, source.oid_of.type(column.domain or column.type))
            yield row(
                attrelid=oid, attname=column.name, atttypid=t["oid"], attstattarget=-1, attlen=t["typlen"],
                attnum=number, attndims=int(column.type.is_array), attcacheoff=-1,
                atttypmod=-1 if t["typtype"] == "d" else oids.type_modifier(column.type), attbyval=t["typbyval"],
                attalign=t["typalign"], attstorage=t["typstorage"], attcompression="", attacl=lists.get(column.name),
                attnotnull=is_required(source.tables.get(name), column),
                atthasdef=bool(column.default or column.generated), attidentity=_IDENTITIES[column.identity],
                attgenerated="s" if column.generated else "", attislocal=not is_partition, attinhcount=int(is_partition),
                attcollation=collation_oid(source, column.collation) if column.collation else t["typcollation"],
            )  # fmt: skip


def defaults(source: CatalogSource) -> Iterator[tuple[int, int, int, str]]:
    """The rows of pg_attrdef."""
    for name in (*source.tables, *(view.name for view in source.views.values() if view.defaults)):
        for number, column in enumerate(source.columns(name), 1):
            if (text := column_expression(column)) is not None:
                yield source.oid_of.member("default", name, column.name), source.oid_of.relation(name), number, text


def pg_index(source: CatalogSource) -> Rows:
    """The rows of ``pg_index``."""
    for name, index in source.indexes.items():
        table = source.dictionary.tables[index.table]
        key = next((key for key in table.unique_keys if key.name == name), None)
        types = [column.type for column in _index_columns(source, index)[: len(index.columns)]]
        yield row(
            indexrelid=source.oid_of.relation(name), indrelid=source.oid_of.relation(table.name), indnatts=len(types) + len(index.include),
            indnkeyatts=len(types), indisunique=index.unique, indnullsnotdistinct=index.nulls_not_distinct,
            indisprimary=key is not None and key == table.declared_primary_key,
            indisexclusion=index.exclusion is not None, indimmediate=not (key or index.as_key()).deferrable,
            indisvalid=is_valid_index(source.dictionary, table, name), indisready=True, indislive=True,
            indisreplident=source.dictionary.replica_identities.get(table.name) == ("i", name),
            indkey=_numbers(table, index.column_names + index.include),
            indcollation=array(_collation(source, one) for one in _index_columns(source, index)[: len(types)]),
            indclass=array(map(partial(class_of_part, index), index.columns, types)),
            indoption=array(part.descending + 2 * (part.descending != part.nulls_swapped) for part in index.columns),
            indexprs=", ".join(part.expression for part in index.columns if part.expression) or None,
            indpred=index.where,
        )  # fmt: skip


def pg_partitioned_table(source: CatalogSource) -> Rows:
    """The rows of ``pg_partitioned_table``."""
    for name, table in source.tables.items():
        if (key := table.partition_key) is None:
            continue
        index, default = key_as_index(table), default_partition(source.dictionary, table)
        index = replace(index, method="hash" if key.strategy == "hash" else "btree")
        parts = list(zip(key.parts, index.columns, _index_columns(source, index), strict=True))
        yield row(
            partrelid=source.oid_of.relation(name), partstrat=key.strategy[0], partnatts=len(parts),
            partdefid=source.oid_of.relation(default.name) if default else 0, partattrs=_numbers(table, index.column_names),
            partclass=array(class_of_part(index, replace(i, operator_class=p.operator_class), c.type) for p, i, c in parts),
            partcollation=array(_collation(source, replace(c, collation=p.collation or c.collation)) for p, _, c in parts),
            partexprs=", ".join(part.expression for part in key.parts if part.expression) or None,
        )  # fmt: skip


def _collation(source: CatalogSource, column: Column) -> int:
    t = column.type.element or column.type
    default = t.definition.collation_oid if t.definition else 0
    return collation_oid(source, column.collation) if column.collation else default


def _numbers(table: Table, names: Iterable[str]) -> Array | None:
    return array(table.column_index(name) + 1 if table.has_column(name) else 0 for name in names) or None


def _constraint_row(source: CatalogSource, oid: int, owner: str, name: str) -> dict[str, Any]:
    return row(
        oid=oid, conname=bare_name(name), connamespace=source.namespace(owner), contype="c", convalidated=True,
        confupdtype=" ", confdeltype=" ", confmatchtype=" ", conislocal=True,
    )  # fmt: skip


def pg_constraint(source: CatalogSource) -> Rows:
    """The rows of ``pg_constraint``."""
    for oid, domain, check in domain_constraints(source):
        own = row(
            contypid=source.oid_of.user_types(domain.name)[0], convalidated=check.is_valid, conbin=check.expression
        )
        yield _constraint_row(source, oid, domain.name, check.name) | own
    for trigger in source.triggers:
        if trigger.is_constraint:
            oid = source.oid_of.constraint(trigger.relation, trigger.name)
            yield _constraint_row(source, oid, trigger.relation, trigger.name) | row(
                contype="t", conrelid=source.oid_of.relation(trigger.relation), condeferrable=trigger.is_deferrable,
                condeferred=trigger.is_initially_deferred, connoinherit=True,
            )  # fmt: skip
    for oid, excluding, exclusion in exclusions(source):
        yield _constraint_row(source, oid, excluding.table, excluding.name) | row(
            contype="x", conrelid=source.oid_of.relation(excluding.table), conindid=source.oid_of.relation(excluding.name), connoinherit=True,
            condeferrable=exclusion.deferrable, condeferred=exclusion.initially_deferred,
            conkey=_numbers(source.dictionary.tables[excluding.table], excluding.column_names),
            conexclop=array(operator_oids(source, excluding, exclusion)),
        )  # fmt: skip
    for oid, table, one in constraints(source):
        common = _constraint_row(source, oid, table.name, one.name) | row(conrelid=source.oid_of.relation(table.name))
        common |= partitions.constraint_columns(source, table, one)
        if isinstance(one, Check):
            columns = _numbers(table, referenced_columns(one.expression))
            yield common | row(convalidated=one.is_valid, conkey=columns, conbin=one.expression)
            continue
        common |= row(condeferrable=one.deferrable, condeferred=one.initially_deferred, connoinherit=True)
        common |= row(conkey=_numbers(table, one.columns))
        if isinstance(one, UniqueKey):
            yield common | row(
                contype="p" if one == table.declared_primary_key else "u", conindid=source.oid_of.relation(one.name)
            )
            continue
        index = source.referenced_index(table.name, one)
        yield common | row(
            contype="f", convalidated=one.is_valid, conindid=0 if index is None else source.oid_of.relation(index.name),
            confrelid=source.oid_of.relation(one.parent), confupdtype=_ACTIONS[one.on_update.value],
            confdeltype=_ACTIONS[one.on_delete.value], confmatchtype="f" if one.match_full else "s",
            confkey=_numbers(source.dictionary.tables[one.parent], one.parent_columns),
            confdelsetcols=_numbers(table, one.on_delete_columns),
        )  # fmt: skip


def _comments(source: CatalogSource) -> Mapping[CommentKey, str]:
    known = source.dictionary
    if source.scope is None:
        return known.comments
    terms = [
        (word, name) for name in (*sorted(source.scope), *source.indexes) for word in ("name", "schema", "database")
    ]
    return {key: known.comments[key] for term in terms for key in known.structure.keys(term, "comments")}


def _commented(source: CatalogSource) -> Iterator[tuple[Ref, str | None]]:
    yield from ((Ref("language", name), text) for name, (_, text) in oids.LANGUAGES.items())
    yield from ((Ref("extension", one.name), one.comment) for one in source.extensions)
    yield from ((routine_ref(one), one.comment) for one in (*source.routines, *source.operators))
    yield from ((Ref(kind, one.name), one.comment) for kind, _, one in listed_objects(source))
    yield from ((Ref("trigger", one.relation, one.name), one.comment) for one in source.triggers)
    yield from ((Ref("policy", one.relation, one.name), one.comment) for one in policies_in(source).values())
    for key, text in _comments(source).items():
        if key.kind == "DATABASE" or source.names.in_database(key.name):
            kind = "relation" if key.kind in ("TABLE", "VIEW", "SEQUENCE", "INDEX") else key.kind.lower()
            yield Ref(kind, key.name, key.part), text


def descriptions(source: CatalogSource) -> dict[Address, str]:
    """All comments."""
    found: dict[Address, str] = {}
    if "public" in source.names.schemas and (public := source.namespace_oid("public")) == NAMESPACES["public"]:
        found[oids.CATALOGS["pg_namespace"], public, 0] = "standard public schema"
    found[oids.CATALOGS["pg_extension"], oids.PLPGSQL_EXTENSION, 0] = oids.LANGUAGES["plpgsql"][1]
    found |= {at: text for ref, text in _commented(source) if text is not None and (at := address_of(source, ref))}
    return {at: text for at, text in found.items() if text}


def pg_description(source: CatalogSource) -> Rows:
    """The rows of ``pg_description``."""
    found = descriptions(source).items()
    return [(oid, of, number, text) for (of, oid, number), text in found if of != oids.CATALOGS["pg_database"]]


def pg_shdescription(source: CatalogSource) -> Rows:
    """The rows of ``pg_shdescription``."""
    return [
        (oid, of, text) for (of, oid, _), text in descriptions(source).items() if of == oids.CATALOGS["pg_database"]
    ]


def pg_sequence(source: CatalogSource) -> Rows:
    """The rows of ``pg_sequence``."""
    for name, s in source.sequences.items():
        yield (
            source.oid_of.relation(name),
            source.oid_of.type(s.type),
            s.start,
            s.increment,
            s.maximum,
            s.minimum,
            s.cache,
            s.cycle,
        )


def pg_namespace(source: CatalogSource) -> Rows:
    """The rows of ``pg_namespace``."""
    for name, oid in source.namespaces.items():
        key = ObjectKey("schema", source.names.schemas.get(name, name))
        yield (
            oid,
            name,
            roles.owner_id(source.access, key),
            roles.acl_items(source.access, key) if name in source.names.schemas else None,
        )


def pg_tablespace(source: CatalogSource) -> Rows:
    """The rows of ``pg_tablespace``."""
    return [(oids.TABLESPACE, "pg_default", oids.OWNER, None, None)]
