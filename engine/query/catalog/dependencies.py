"""Builds ``pg_depend``, from which pg_dump derives the order of a dump."""

from collections.abc import Iterable, Iterator

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.definitions import constraints, domain_constraints
from exdbsql.engine.query.catalog.extensions import members
from exdbsql.engine.query.catalog.partitions import partition_dependencies
from exdbsql.engine.query.catalog.policies import policies_in
from exdbsql.engine.query.catalog.procedures import Procedures
from exdbsql.engine.query.catalog.publications import member_oids, members_in
from exdbsql.engine.query.catalog.relations import defaults
from exdbsql.engine.query.catalog.schema_objects import listed_objects
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.query.catalog.triggers import all_triggers, column_numbers
from exdbsql.engine.query.catalog.user_operators import function_of, operand_oids
from exdbsql.schema.changes.collation_changes import collation_uses
from exdbsql.schema.changes.extension_uses import dependents
from exdbsql.schema.changes.uses import Use
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.oids import FIRST_USER_OID
from exdbsql.schema.model.routine_lookup import difference_function
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.schema_objects import ExtendedStatistics
from exdbsql.schema.model.stored_texts import TEXT_PARTS, StoredText, texts_of
from exdbsql.schema.model.table import Check, ForeignKey, UniqueKey
from exdbsql.schema.types.range_types import RangeType

_Address = tuple[int, int, int]
_Edges = Iterator[tuple[_Address, _Address, str]]
"""The dependent object, the referenced object, and the ``deptype`` (PostgreSQL's manual, section 53.18)."""


def _address(catalog: str, oid: int, column: int = 0) -> _Address:
    return oids.CATALOGS[catalog], oid, column


def _relation(source: CatalogSource, name: str, column: int = 0) -> _Address:
    return _address("pg_class", source.oid_of.relation(name), column)


def _columns(source: CatalogSource, relation: str, names: Iterable[str]) -> list[_Address]:
    wanted = set(names)
    numbered = enumerate(source.columns(relation), 1) if wanted else ()
    return [_relation(source, relation, number) for number, column in numbered if column.name in wanted]


def _columns_in(source: CatalogSource, relation: str, *expressions: str | None) -> list[_Address]:
    return _columns(source, relation, (name for text in expressions if text for name in referenced_columns(text)))


def _belongs_to(source: CatalogSource, dependent: _Address, table: str, columns: Iterable[str]) -> _Edges:
    """An object is dropped with any of its columns. It depends on the whole table only if it has none."""
    return ((dependent, one, "a") for one in _columns(source, table, columns) or [_relation(source, table)])


def _types(dependent: _Address, *used: int) -> _Edges:
    return ((dependent, _address("pg_type", oid), "n") for oid in dict.fromkeys(used) if oid >= FIRST_USER_OID)


def _calls(source: CatalogSource, dependent: _Address, routines: Iterable[Routine]) -> _Edges:
    used = {_address("pg_operator" if one.operation else "pg_proc", source.oid_of.routine(one)) for one in routines}
    return ((dependent, one, "n") for one in sorted(used))


def _of_relations(source: CatalogSource) -> _Edges:
    for name in (*source.tables, *source.views, *source.sequences):
        yield _relation(source, name), _address("pg_namespace", source.namespace(name)), "n"
    for name in (*source.tables, *source.views, *source.composites):
        for number, column in enumerate(source.columns(name), 1):
            yield from _types(_relation(source, name, number), source.oid_of.type(column.domain or column.type))
    for name, sequence in source.sequences.items():
        if sequence.owned_by is not None and (table := source.dictionary.tables[sequence.owned_by[0]]).has_column(
            sequence.owned_by[1]
        ):
            at = table.column_index(sequence.owned_by[1])
            yield (
                _relation(source, name),
                _relation(source, table.name, at + 1),
                "i" if table.columns[at].identity else "a",
            )


def _of_indexes(source: CatalogSource) -> _Edges:
    """The indexes other than those of keys, and the EXCLUDE constraints."""
    for name, index in source.indexes.items():
        if name not in source.dictionary.indexes:
            continue
        own = holder = _relation(source, name)
        if index.exclusion is not None:
            holder = _address("pg_constraint", source.oid_of.constraint(index.table, name))
            yield own, holder, "i"
        yield from _belongs_to(source, holder, index.table, index.column_names + index.include)
        for column in _columns_in(source, index.table, index.where, *(one.expression for one in index.columns)):
            yield own, column, "a"


def _of_partitions(source: CatalogSource) -> _Edges:
    for catalog, oid, parent, partition in partition_dependencies(source):
        own = _address(catalog, oid)
        if own == _relation(source, partition):
            yield own, _address(catalog, parent), "a"
        else:
            yield own, _address(catalog, parent), "P"
            yield own, _relation(source, partition), "S"
    for name, table in source.tables.items():
        for part in table.partition_key.parts if table.partition_key else ():
            used = referenced_columns(part.expression) if part.expression else [part.name]
            yield from ((column, _relation(source, name), "i") for column in _columns(source, name, used))


def _of_types(source: CatalogSource) -> _Edges:
    for name in source.types:
        own, array = (_address("pg_type", oid) for oid in source.oid_of.user_types(name))
        yield own, _address("pg_namespace", source.namespace(name)), "n"
        yield array, own, "i"
        if name in source.composites:
            yield _relation(source, name), own, "i"
        if isinstance(made := source.types[name], RangeType) and made.is_multirange:
            yield own, _address("pg_type", source.oid_of.type(made.range)), "i"
        elif (function := difference_function(source.dictionary, made)) is not None:
            yield from _calls(source, own, [function])
        if (domain := source.domains.get(name)) is not None:
            yield from _types(own, source.oid_of.type(domain.declared_base))
    for name in (*source.tables, *source.views):
        own, array = (_address("pg_type", oid) for oid in source.oid_of.row_types(name))
        yield own, _relation(source, name), "i"
        yield array, own, "i"


def _of_defaults(source: CatalogSource) -> _Edges:
    for oid, table, column, _ in defaults(source):
        own, name = _address("pg_attrdef", oid), source.relations[table]
        is_generated = source.columns(name)[column - 1].generated is not None
        yield own, _relation(source, name, column), "i" if is_generated else "a"


def _of_constraints(source: CatalogSource) -> _Edges:
    for oid, domain, _ in domain_constraints(source):
        yield _address("pg_constraint", oid), _address("pg_type", source.oid_of.user_types(domain.name)[0]), "a"
    for oid, table, constraint in constraints(source):
        own = _address("pg_constraint", oid)
        columns = referenced_columns(constraint.expression) if isinstance(constraint, Check) else constraint.columns
        yield from _belongs_to(source, own, table.name, columns)
        if isinstance(constraint, UniqueKey):
            yield _relation(source, constraint.name), own, "i"
        elif isinstance(constraint, ForeignKey) and (index := source.referenced_index(constraint)) is not None:
            yield from ((own, one, "n") for one in _columns(source, constraint.parent, constraint.parent_columns))
            yield own, _relation(source, index.name), "n"


def _of_queries(source: CatalogSource) -> _Edges:
    for name in source.queries:
        rule = _address("pg_rewrite", source.oid_of.rule(name))
        yield rule, _relation(source, name), "i"
        yield rule, _relation(source, name), "n"


def _of_policies(source: CatalogSource) -> _Edges:
    for oid, policy in policies_in(source).items():
        yield _address("pg_policy", oid), _relation(source, policy.relation), "a"


def _of_publications(source: CatalogSource) -> _Edges:
    for catalog, of in (("pg_publication_rel", "pg_class"), ("pg_publication_namespace", "pg_namespace")):
        for (oid, publication, target), one in source.whole.once(members_in, catalog).items():
            own = _address(catalog, oid)
            yield from ((own, _address("pg_publication", publication), "a"), (own, _address(of, target), "a"))
            yield from ((own, column, "n") for column in _columns(source, one.name, one.columns))


def _of_routines(source: CatalogSource) -> _Edges:
    procedures = Procedures(source)
    for one in procedures.own:
        own, routine = _address("pg_proc", one.oid), one.routine
        yield own, _address("pg_namespace", source.namespace(routine.name)), "n"
        if routine.is_constructor:
            yield own, _address("pg_type", procedures.type_oid(one, routine.result)), "i"
        if one.language == "plpgsql":
            yield own, _address("pg_language", oids.LANGUAGES[one.language][0]), "n"
        types = [routine.result, *(argument.type for argument in routine.arguments)]
        if routine.aggregation is not None:
            types.append(routine.aggregation.state_type)
            yield from _calls(source, own, (f.routine for f in procedures.support_functions(one) if f and f.key))
        yield from _types(own, *(procedures.type_oid(one, text) for text in types))


def _of_operators(source: CatalogSource) -> _Edges:
    for one in source.operators:
        own, function = _address("pg_operator", source.oid_of.routine(one)), function_of(source, one)
        yield own, _address("pg_namespace", source.namespace(one.name)), "n"
        yield from _calls(source, own, [function.routine] if function and function.key else [])
        yield from _types(own, *operand_oids(source, one))


def _of_objects(source: CatalogSource) -> _Edges:
    for catalog, oid, one in (one for one in listed_objects(source) if one[0] != "pg_publication"):
        own = _address(catalog, oid)
        yield own, _address("pg_namespace", source.namespace(one.name)), "n"
        if isinstance(one, ExtendedStatistics):
            plain = (column.name for column in source.columns(one.table) if quote_name(column.name) in one.keys)
            yield from _belongs_to(source, own, one.table, plain)
            yield from ((own, column, "a") for column in _columns_in(source, one.table, *one.keys))
        else:
            for use in collation_uses(source.dictionary, one.name):
                yield _user(source, use._replace(place="column") if use.place == "generated" else use), own, "n"


def _of_triggers(source: CatalogSource) -> _Edges:
    for oid, trigger, function, constraint, key, _ in all_triggers(source, Procedures(source)):
        own = _address("pg_trigger", oid)
        if key is not None:
            yield own, _address("pg_constraint", constraint), "i"
            continue
        yield own, _relation(source, trigger.relation), "a"
        yield from (
            (own, _relation(source, trigger.relation, number), "n") for number in column_numbers(source, trigger)
        )
        yield from _calls(source, own, [function.routine] if function.key else [])
        if constraint:
            yield _address("pg_constraint", constraint), own, "i"
            yield _address("pg_constraint", constraint), _relation(source, trigger.relation), "a"


def _of_texts(source: CatalogSource) -> _Edges:
    """The objects that stored texts use. A relation is listed only if none of its columns is."""
    known = source.dictionary
    created = {name: index for name, index in sorted(source.indexes.items()) if name in known.indexes}
    for part in TEXT_PARTS:
        values = (created if part == "indexes" else source.listed(getattr(known, part))).values()
        for text in (text for value in values for text in texts_of(part, value)):
            own, used = _holder(source, text), known.binder.bind(text, known).references
            with_columns = {one.name for one in used if one.kind == "column"}
            for kind, name, member in sorted(used):
                if kind == "routine":
                    yield from _calls(source, own, (one for one in known.routines[name] if one.signature == member))
                elif kind == "type":
                    yield from _types(own, source.oid_of.type(known.types[name]))
                elif kind == "collation" or name not in known.relation_names() or text.place in ("index", "key"):
                    continue
                elif kind == "column":
                    yield from ((own, one, "n") for one in _columns(source, name, [member]))
                elif (table := known.table_of_key(name)) is not None:
                    yield own, _address("pg_constraint", source.oid_of.constraint(table.name, name)), "n"
                elif name not in with_columns:
                    yield own, _relation(source, name), "n"


def _holder(source: CatalogSource, text: StoredText) -> _Address:
    """The catalog row that holds a text."""
    _, place, owner, member = text
    match place:
        case "default" | "generated":
            return _address("pg_attrdef", source.oid_of.member("default", owner.name, member))
        case "check" | "domain check":
            return _address("pg_constraint", source.oid_of.constraint(owner.name, member))
        case "query":
            return _address("pg_rewrite", source.oid_of.rule(owner.name))
        case "index" | "key":
            return _relation(source, owner.name)
        case "domain default":
            return _address("pg_type", source.oid_of.type(owner))
        case "policy":
            return _address("pg_policy", source.oid_of.member("policy", owner.relation, owner.name))
        case "filter":
            return _address("pg_publication_rel", member_oids(source, owner)[0])
        case "condition":
            return _address("pg_trigger", source.oid_of.trigger(owner.relation, owner.name))
    return _address("pg_proc", source.oid_of.routine(owner))


def _of_extensions(source: CatalogSource) -> _Edges:
    """The members of each extension, and the objects that use it."""
    for extension in source.extensions:
        own = _address("pg_extension", oids.extension_oid(extension.manifest.name))
        yield own, _address("pg_namespace", source.namespace_oid(source.folders[extension.manifest])), "n"
        yield from ((_address(*member), own, "e") for member in members(source, extension.manifest))
        for use in dependents(source.dictionary, extension.name):
            yield _user(source, use), own, "n"


def _user(source: CatalogSource, use: Use) -> _Address:
    owner, place, member = use
    if place in ("column", "field"):
        return _relation(source, owner.name, 1 + [one.name for one in source.columns(owner.name)].index(member))
    like = {"domain": "domain default", "": "body" if isinstance(owner, Routine) else "condition"}
    return _holder(source, StoredText("", like.get(place, place), owner, member))


def pg_depend(source: CatalogSource) -> Rows:
    """The rows of ``pg_depend``."""
    for edges in (
        _of_relations,
        _of_indexes,
        _of_partitions,
        _of_types,
        _of_defaults,
        _of_constraints,
        _of_queries,
        _of_routines,
        _of_operators,
        _of_objects,
        _of_triggers,
        _of_policies,
        _of_publications,
        _of_texts,
    ):
        for dependent, referenced, kind in dict.fromkeys(edges(source)):
            yield *dependent, *referenced, kind
    yield from source.whole.once(_extension_rows)


def _extension_rows(source: CatalogSource) -> Rows:
    return [(*dependent, *referenced, kind) for dependent, referenced, kind in dict.fromkeys(_of_extensions(source))]
