"""The dependencies of each entry of a dictionary. DROP, CASCADE, ``pg_depend`` and dumps all read them here.

They are those of PostgreSQL (section 53.18 of its manual), and are derived when they are needed. The terms of
:mod:`exdbsql.schema.model.entries.dependencies` are their index: they find the entries that may have an edge to an
object.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from exdbsql.schema.bound.refs import holder_of, named_schemas, spelled_objects, user_type_ref
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, schema_of, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import Member, declared_members
from exdbsql.schema.model.entries.oids import TO_PRIMARY_KEY
from exdbsql.schema.model.entries.refs import Ref, routine_ref
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.names.routine_lookup import difference_function, support_calls, support_functions
from exdbsql.schema.model.objects.extensions import mentioned_extensions, providers, required_by
from exdbsql.schema.model.objects.routines import Routine, user_type_name
from exdbsql.schema.model.objects.table import ForeignKey, IndexDef, Table
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS, search_terms
from exdbsql.schema.model.partitioning.partition_members import key_columns
from exdbsql.schema.model.partitioning.partition_tree import original_of
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType

NORMAL: Final = "n"
"""The user prevents a drop without CASCADE."""
AUTOMATIC: Final = "a"
"""The user is dropped with the object."""
INTERNAL: Final = "i"
"""The user is a part of the object. Neither is dropped without the other."""

KINDS: Final = {
    **dict.fromkeys(("tables", "views", "sequences", "indexes"), "relation"),
    **{f"{kind}s": kind for kind in ("type", "schema", "extension", "collation", "publication")},
    "statistics": "statistics",
    "event_triggers": "event trigger",
    **{part: kind for kind, part in SEARCH_PARTS.items()},
}
"""The kind of `Ref` for each part whose entries are single objects."""


class Edge(NamedTuple):
    """`user` depends on `used`.

    Attributes:
        text: the text that names `used`, unless a field does.
        substitutes: objects that serve the user as well, while one of them remains.
    """

    user: Ref
    used: Ref
    kind: str = NORMAL
    text: StoredText | None = None
    substitutes: tuple[Ref, ...] = ()


Edges = Iterator[Edge]


def edges_of(dictionary: Dictionary, part: str, key: str, value: Any, *, binds: bool = True) -> Edges:
    """The edges from the objects in an entry. Without `binds`, texts have none to columns, keys, routines and extensions."""
    yield from _declared_edges(dictionary, part, key, value)
    for one in declared_members(part, value):
        if one.name or _is_scalar(dictionary, one):
            user = Ref(KINDS[part], key) if part in KINDS else routine_ref(one.owner)
            user = Ref("column", key, one.part) if one.place in ("column", "field") else user
            yield from (Edge(user, used) for used in _extensions(dictionary, key, one.extension))
    for text in texts_of(part, value):
        yield from (Edge(holder_of(text), used, NORMAL, text) for used in sorted(_named(dictionary, key, text, binds)))


def _declared_edges(dictionary: Dictionary, part: str, key: str, value: Any) -> Edges:
    own, relation = Ref(KINDS.get(part, ""), key), Ref("relation", key)
    if part in KINDS and part not in ("indexes", "schemas"):
        yield Edge(own, Ref("schema", value.schema if part == "extensions" else schema_of(key)))
    if part in ("tables", "views") and value.query:
        yield Edge(Ref("rule", key), own, INTERNAL)
    match part:
        case "extensions":
            yield from (Edge(own, Ref("extension", name)) for name in required_by(key))
        case "tables":
            yield from _table_edges(dictionary, value)
        case "views":
            yield from (Edge(Ref("default", key, one), Ref("column", key, one), AUTOMATIC) for one, _ in value.defaults)
        case "indexes":
            yield from _index_edges(value)
        case "sequences" if value.owned_by:
            table, name = value.owned_by
            for column in (one for one in dictionary.tables[table].columns if one.name == name):
                yield Edge(own, Ref("column", table, name), INTERNAL if column.identity else AUTOMATIC)
        case "types":
            yield from _type_edges(dictionary, own, value)
        case "routines":
            yield from (edge for one in value for edge in _routine_edges(dictionary, one))
        case "triggers":
            for trigger in value:
                own = Ref("trigger", key, trigger.name)
                yield from (Edge(own, relation, AUTOMATIC), Edge(own, Ref("routine", trigger.function)))
                yield from _to_columns(own, key, trigger.columns)
        case "search_configurations" | "search_dictionaries":
            terms = ((word, name) for word, name in search_terms(key, value) if word != "schema")
            yield from (Edge(own, Ref(KINDS.get(word, word), name)) for word, name in terms)
        case "event_triggers":
            yield Edge(own, Ref("routine", value.function))
        case "policies":
            yield from (Edge(Ref("policy", key, one.name), relation, AUTOMATIC) for one in value.policies)
        case "statistics":
            used = [name for text in value.keys for name in referenced_columns(text)]
            yield from _belongs_to(own, value.table, (name for name in used if quote_name(name) in value.keys))
            yield from _to_columns(own, value.table, used, AUTOMATIC)
        case "published_tables" | "published_schemas":
            for member in value:
                own = Ref(part, key, member.publication)
                yield Edge(own, Ref("publication", member.publication_key), AUTOMATIC)
                yield Edge(own, relation if part == "published_tables" else Ref("schema", key), AUTOMATIC)
                yield from _to_columns(own, key, member.columns)


def _to_columns(user: Ref, table: str, columns: Iterable[str], kind: str = NORMAL) -> list[Edge]:
    return [Edge(user, Ref("column", table, name), kind) for name in columns]


def _belongs_to(user: Ref, table: str, columns: Iterable[str]) -> list[Edge]:
    """An object is dropped with any of its columns. It depends on the whole table only if it has none."""
    return _to_columns(user, table, filter(None, columns), AUTOMATIC) or [Edge(user, Ref("relation", table), AUTOMATIC)]


def typed_edges(user: Ref, declared: SqlType | None, collation: str | None) -> Edges:
    """The edges to a type and a collation, if they are user-defined."""
    if declared is not None and (used := user_type_ref(declared)):
        yield Edge(user, used)
    if collation and not is_collation(collation):
        yield Edge(user, Ref("collation", collation))


def _table_edges(dictionary: Dictionary, table: Table) -> Edges:
    name = table.name
    for column in table.columns:
        own, default = Ref("column", name, column.name), Ref("default", name, column.name)
        yield from typed_edges(own, column.domain or column.type, column.collation)
        if column.generated:
            yield Edge(default, own, INTERNAL)
            yield from _to_columns(default, name, referenced_columns(column.generated))
        elif column.default:
            yield Edge(default, own, AUTOMATIC)
        if column.generated or column.default:  # Its value is cast to the domain.
            yield from typed_edges(default, column.domain, None)
    for check in table.checks:
        own, columns = Ref("constraint", name, check.name), referenced_columns(check.expression)
        yield from _belongs_to(own, name, columns) + _to_columns(own, name, columns)
    for unique in table.unique_keys:
        own = Ref("constraint", name, unique.name)
        yield from _belongs_to(own, name, unique.columns + unique.include)
        yield Edge(Ref("relation", unique.name), own, INTERNAL)
    for key in table.foreign_keys:
        yield from _foreign_key_edges(dictionary, Ref("constraint", name, key.name), key)
    yield from (Edge(Ref("column", name, one), Ref("relation", name), INTERNAL) for one in key_columns(table))
    if table.partition_of is not None:
        yield Edge(Ref("relation", name), Ref("relation", table.partition_of.parent), AUTOMATIC)


def matching_keys(dictionary: Dictionary, table: Table, columns: Iterable[str]) -> list[str]:
    """The unique keys that a foreign key to some columns can use: the primary key, other constraints, then indexes."""
    wanted, keys = set(columns), {key.name: key.columns for key in table.certain_keys}
    keys |= {one.name: one.column_names for one in dictionary.indexes_of(table.name) if one.unique and one.is_plain}
    return [name for name, own in keys.items() if set(own) == wanted]


def creation_rank(dictionary: Dictionary, key: str) -> int:
    """A number that is higher for the later of two matching keys (:mod:`exdbsql.schema.changes.oid_seeds`)."""
    _, *suffixes = dictionary.oid_of.seed("class", "", key).split("\0")
    return int(suffixes[-1]) if suffixes and suffixes[-1].isdecimal() else 0


def referenced_key(dictionary: Dictionary, table: str, key: ForeignKey) -> str | None:
    """The unique key that a foreign key uses: the oldest that matches, or the primary key if it listed no columns."""
    names = matching_keys(dictionary, dictionary.tables[key.parent], key.parent_columns)
    owner, name = dictionary.tables[table], key.name
    while len(names) > 1 and owner.partition_of and (original := original_of(owner, name, "foreign key")):
        owner, name = dictionary.tables[owner.partition_of.parent], original
    if TO_PRIMARY_KEY in dictionary.oid_of.seed(*dictionary.oid_of.constraint_key(owner.name, name)):
        names = names[:1]
    return min(names, key=partial(creation_rank, dictionary), default=None)


def _foreign_key_edges(dictionary: Dictionary, own: Ref, key: ForeignKey) -> Edges:
    """If a foreign key uses an index, the first matching constraint, or else any index, can take its place."""
    yield from _belongs_to(own, own.name, key.columns) + _to_columns(own, key.parent, key.parent_columns)
    names = matching_keys(dictionary, dictionary.tables[key.parent], key.parent_columns)
    if names and names[0] not in dictionary.indexes and (used := referenced_key(dictionary, own.name, key)):
        names = [names[0], used] if used in dictionary.indexes else [used]
    serving = tuple(Ref("relation", one) for one in names)
    yield from (Edge(own, one, substitutes=serving) for one in serving)


def _index_edges(index: IndexDef) -> Edges:
    own = holder = Ref("relation", index.name)
    if index.exclusion is not None:
        holder = Ref("constraint", index.table, index.name)
        yield Edge(own, holder, INTERNAL)
    plain = (one.name for one in index.columns if one.expression is None)
    yield from _belongs_to(holder, index.table, (*plain, *index.include))
    yield from (edge for one in index.columns for edge in typed_edges(own, None, one.collation))
    for text in texts_of("indexes", index):
        yield from _to_columns(own, index.table, referenced_columns(text.text), AUTOMATIC)


def _type_edges(dictionary: Dictionary, own: Ref, made: SqlType) -> Edges:
    if isinstance(made, Domain):
        yield from typed_edges(own, made.declared_base, made.collation)
        yield from (Edge(Ref("constraint", own.name, one.name), own, AUTOMATIC) for one in made.checks)
    elif isinstance(made, Composite):
        for field in made.members:
            yield from typed_edges(Ref("column", own.name, field.name), field.declared, field.collation)
    elif isinstance(made, RangeType) and made.is_multirange:
        yield Edge(own, Ref("type", made.partner_name), INTERNAL)
    elif function := difference_function(dictionary, made):
        yield Edge(own, routine_ref(function))


def _routine_edges(dictionary: Dictionary, routine: Routine) -> Edges:
    own, functions = routine_ref(routine), support_functions(dictionary, routine)
    yield Edge(own, Ref("schema", schema_of(routine.name)))
    for text in routine.types:
        if name := user_type_name(text):
            yield Edge(own, Ref("type", name, "[]" * text.endswith("[]")))
            if routine.is_constructor and text == routine.result:
                yield Edge(own, Ref("type", name), INTERNAL)
    yield from (Edge(own, routine_ref(one)) for one in functions.values())
    for field, (name, _) in support_calls(routine).items():
        for folder in () if field in functions else providers(name):
            yield from (Edge(own, used) for used in _extensions(dictionary, routine.name, folder.name))


def _extensions(dictionary: Dictionary, user: str, name: str) -> list[Ref]:
    """The installed extension that an object means. A temporary object has no database in its name, so it may mean any."""
    installed = (one for one in dictionary.extensions if bare_name(one) == name)
    return [Ref("extension", one) for one in installed if is_temporary_name(user) or is_in_same_database(one, user)]


def is_in_same_database(name: str, other: str) -> bool:
    """Whether two stored names belong to one database."""
    return split_name(name)[0] == split_name(other)[0]


def _is_scalar(dictionary: Dictionary, member: Member) -> bool:
    """Whether the key of an index is a column whose type has no default class but that of the extension."""
    if not member.part:
        return False
    kind = dictionary.tables[member.owner.table].column(member.part).type
    return not (kind.is_array or kind.is_json or (kind.definition and listing("types", kind.name)))


def _named(dictionary: Dictionary, key: str, text: StoredText, binds: bool) -> set[Ref]:
    """The objects that a text uses. It uses an extension if it binds only with it."""
    spelled, found = spelled_objects(text, dictionary), named_schemas(text)
    for at, one in spelled.items():
        found.add(Ref("type", one.name, "[]" * text.text.startswith("[", at.end)) if at.kind == "type" else one)
    if not binds:
        return found
    bound = dictionary.binder.bind(text, dictionary)
    found |= bound.references - set(spelled.values())
    if text.place in ("generated", "check", "domain check", "index", "key"):  # `_declared_edges` covers its own row.
        table = text.owner.table if text.place == "index" else key
        found -= {Ref("column", table, name) for name in referenced_columns(text.text)}
    for name in mentioned_extensions(text.text) if dictionary.extensions and bound.error is None else ():
        others = dictionary.extensions.without(one for one in dictionary.extensions if bare_name(one) == name)
        if dictionary.binder.bind(text, replace(dictionary, extensions=others)).error:
            found.update(_extensions(dictionary, key, name))
    return found
