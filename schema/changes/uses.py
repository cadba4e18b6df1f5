"""Finds and describes the objects that depend on another."""

from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from typing import Any, Final

from exdbsql.schema.bound.edges import INTERNAL, KINDS, Edge, edges_of
from exdbsql.schema.bound.refs import whole_of
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import SCHEMA_CONSTANTS, routine_constant_term
from exdbsql.schema.model.entries.entry_wire import key_to_wire
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.entries.parts import Entry, value_of
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.entries.stored_texts import TEXT_PARTS
from exdbsql.schema.model.partitioning.partition_members import table_of_index
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.versioning.overrides import overridable

_PARTS: Final = {
    **{kind: part for part, kind in KINDS.items() if kind != "relation"},
    **{part: part for part in ("published_tables", "published_schemas")},
    "routine": "routines",
    "trigger": "triggers",
    "policy": "policies",
}
"""The part that has each kind of object, except relations and the members of relations and types."""
EDGE_PARTS: Final = tuple(sorted({*KINDS, *_PARTS.values()} - {"schemas"}))


class Uses:
    """Finds the edges to the objects of a dictionary. It reads only the entries that the terms give, and each one once.

    Attributes:
        owners: the other end of the INTERNAL edges that it has read.
    """

    def __init__(self, dictionary: Dictionary, *, binds: bool = True) -> None:
        self.dictionary, self._binds = dictionary, binds
        self.owners: dict[Ref, Ref] = {}
        self._edges: dict[tuple[Entry, bool], dict[Ref, list[Edge]]] = {}

    @overridable
    def of(self, ref: Ref, gone: Container[Ref] = ()) -> Iterator[Edge]:
        """The edges to an object, its columns and its types. They may lack those from the users of tables in `gone`."""
        known = self.dictionary
        entries, binds = self._candidates(ref, gone)
        for entry in sorted(one for one in {entry_of(known, ref), *entries} if one[0] in EDGE_PARTS):
            yield from self._read(entry, binds and self._binds).get(ref, ())
        if ref.kind == "relation" and ref.name in known.tables:  # A foreign key needs all partitions of its parent.
            for parent in ancestors_of(known, known.tables[ref.name]):
                for child, key in () if Ref("relation", parent.name) in gone else known.referencing(parent.name):
                    yield Edge(Ref("constraint", child.name, key.name), ref)

    def _candidates(self, ref: Ref, gone: Container[Ref]) -> tuple[set[Entry], bool]:
        """The entries that may use an object, and whether only the binder can tell."""
        known, (kind, name, member) = self.dictionary, ref
        terms, binds = terms_for(ref), kind in ("routine", "extension")
        if kind == "column" and whole_of(known, ref) not in gone:
            keys = known.tables[name].unique_keys if name in known.tables else ()
            terms += [("parent", name)] * any(member in key.columns for key in keys)
            return known.dependents(*terms) | readers_of(known, [name] * self._binds), True
        if kind == "relation" and (table := table_of_index(known, name)) and Ref(kind, table.name) not in gone:
            index = known.indexes.get(name)
            binds = index is None or index.exclusion is not None  # GROUP BY and ON CONFLICT can use a constraint.
            terms += [("columns", table.name)] * binds + [("parent", table.name)] * (index is None or index.unique)
        elif kind == "relation":
            terms += [("parent", name), ("partition of", name)]
        elif kind == "schema":
            terms += [("schema", name)]
        return known.dependents(*terms), binds

    def _read(self, entry: Entry, binds: bool) -> dict[Ref, list[Edge]]:
        if (entry, binds) not in self._edges:
            known, found = self.dictionary, self._edges.setdefault((entry, binds), {})
            value = value_of(known, *entry)
            for edge in () if value is None else edges_of(known, *entry, value, binds=binds):
                for used in {edge.used, whole_of(known, edge.used)}:
                    found.setdefault(used, []).append(edge)
                if edge.kind == INTERNAL:
                    self.owners[edge.user] = edge.used
        return self._edges[entry, binds]


def entry_of(dictionary: Dictionary, ref: Ref) -> Entry:
    """The entry that has an object."""
    kind, name, member = ref
    if kind in _PARTS:
        return _PARTS[kind], name
    if kind == "constraint" and member in dictionary.indexes and member in dictionary.exclusions_of(name):
        return "indexes", member
    if kind == "relation" and (table := dictionary.table_of_key(name)):
        return "tables", table.name
    parts = ("views", "indexes", "sequences") if kind == "relation" else ("views", "types")
    return next((part for part in parts if name in getattr(dictionary, part)), "tables"), name


def terms_for(ref: Ref) -> list[Term]:
    """The terms of the entries that may name an object."""
    match ref.kind:
        case "relation" | "type" | "column" | "label":
            return [(word, ref.name) for word in ("name", "columns", "type")]
        case "routine":
            return [("routine", ref.name), routine_constant_term(bare_name(ref.name))]
        case "collation" | "publication" | "text search configuration" | "text search dictionary":
            return [(_PARTS[ref.kind], ref.name)]
        case "extension":  # The term of a temporary object has no database.
            return [("extension", ref.name), ("extension", bare_name(ref.name))]
    return [SCHEMA_CONSTANTS] if ref.kind == "schema" else []


def readers_of(dictionary: Dictionary, names: Iterable[str]) -> set[Entry]:
    """The entries whose texts may use the columns or labels of some relations or types, apart from their own indexes.

    Rows and labels reach a text through any view, column, field or result that can have them.
    """
    found, own = set[Entry](), set(names)
    todo = [term for name in own for term in terms_for(Ref("relation", name))]
    seen = set(todo)
    for term in todo:
        for part, key in (one for one in dictionary.dependents(term) if one[0] in TEXT_PARTS):
            if part != "indexes" or dictionary.indexes[key].table not in own:
                found.add((part, key))
            more = set(terms_for(Ref("routine" if part == "routines" else "relation", key))) - seen
            declares = part in ("tables", "types", "routines") and term in dictionary.structure.terms[part, key]
            if more and (declares or (part == "views" and _passes_rows(dictionary, key))):
                seen |= more
                todo += more
    return found


def _passes_rows(dictionary: Dictionary, view: str) -> bool:
    """Whether other texts can get a row or a value of a user-defined type from a view."""
    if dictionary.dependents(*terms_for(Ref("relation", view))):
        with suppress(DataError, NotSupportedError, ProgrammingError):
            types = (kind.element or kind for _, kind in dictionary.binder.row_type(view, dictionary).attributes or ())
            return any(kind.is_record or is_user_defined(kind) for kind in types)
    return False


def described(dictionary: Dictionary, ref: Ref) -> str:
    """An object as PostgreSQL's messages name it."""
    kind, name, member = ref
    if kind == "routine":
        return next(one.description for one in dictionary.routines[name] if one.signature == member)
    if kind in ("column", "constraint") and name in dictionary.types:
        return f"column {member} of composite type {name}" if kind == "column" else f"constraint {member}"
    table, word = dictionary.tables.get(name), dictionary.kind_of_relation(name).lower().replace("constraint", "index")
    relation = f"{'materialized view' if table and table.query else word} {name}"
    return {
        **dict.fromkeys(("relation", "rule"), relation),
        **dict.fromkeys(("constraint", "trigger", "policy"), f"{kind} {member} on {relation}"),
        "column": f"column {member} of {relation}",
        "default": f"default value for column {member} of {relation}",
        "published_tables": f"publication of {relation} in publication {member}",
        "statistics": f"statistics object {name}",
    }.get(kind, f"{kind} {name}{member}")


def entries_with(dictionary: Dictionary, *terms: Term) -> list[tuple[str, Any, Any]]:
    """The part, key and value of the entries that have any of the terms, in an order that all nodes share."""
    found = sorted(dictionary.dependents(*terms), key=lambda entry: (entry[0], key_to_wire(*entry)))
    return [(part, key, value_of(dictionary, part, key)) for part, key in found]


def views_reading(dictionary: Dictionary, relations: Iterable[str], *, or_naming: bool = False) -> set[str]:
    """The views that read one of the relations, directly or through other views.

    With `or_naming`, a relation in a constant or as a type counts too.
    """
    found, todo = set[str](), list(relations)
    for name in todo:
        terms = terms_for(Ref("relation", name)) if or_naming else [("columns", name)]
        users = {view for term in terms for view in dictionary.references.keys(term, "views")}
        todo += users - found
        found |= users
    return found
