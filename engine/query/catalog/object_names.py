"""Translates between the names and the OIDs of objects, for ``regclass`` and the other OID alias types."""

import re
from collections.abc import Mapping
from functools import cached_property
from operator import itemgetter
from typing import Final, NamedTuple

from exdbsql.engine.query.catalog import (
    types,
)
from exdbsql.engine.query.catalog.procedures import Procedures
from exdbsql.engine.query.catalog.row_functions import named_rows
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import system_relations
from exdbsql.schema.errors import DatabaseError, DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import array_type_name, quote_name, split_identifiers
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.model.entries.oids import FIRST_USER_OID
from exdbsql.schema.model.names.search_path import missing_schema
from exdbsql.schema.model.objects.object_errors import undefined_relation
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import names_folder_type, parse_declared_type, unreserved_folder
from exdbsql.schema.values.object_names import is_oid_text, read_number

_INVALID_NAME: Final = "42602"
_AMBIGUOUS_FUNCTION: Final = "42725"
_CACHED_NAMES: Final = 256
_CACHED_LENGTH: Final = 200
_MEMBER_COLUMNS: Final = {
    "pg_operator": ("oid", "oprname", "oprnamespace", "oprleft", "oprright"),
    "pg_collation": ("oid", "collname", "collnamespace"),
}


class _Member(NamedTuple):
    """An operator or a collation."""

    oid: int
    name: str
    namespace: int
    operands: tuple[int, ...]


class ObjectNames:
    """The names of one dictionary under one search path. A `kind` is the name of an alias type."""

    def __init__(self, source: CatalogSource) -> None:
        self._source = source
        self.names = source.names
        self._oids: dict[tuple[str, str], int] = {}
        self._texts: dict[tuple[str, int], str] = {}

    def oid(self, kind: str, text: str) -> int:
        """Read a value. A number need not be the OID of an object."""
        if (found := self._oids.get((kind, text))) is None:
            check_parsing(text)
            is_number = is_oid_text(text) and not (text == "-" and kind.startswith("regoper"))
            found = read_number(text) if is_number else self._find(kind, text)
            if len(self._oids) >= _CACHED_NAMES:
                self._oids.clear()
            if len(text) < _CACHED_LENGTH:
                self._oids[kind, text] = found
        return found

    def optional_oid(self, kind: str, text: str) -> int | None:
        """Like `oid`, but None for an unknown name."""
        try:
            return self.oid(kind, text)
        except DatabaseError as error:
            if error.sqlstate == _INVALID_NAME or (kind == "regclass" and isinstance(error, NotSupportedError)):
                raise
            return None

    def name(self, kind: str, oid: int) -> str:
        """Print a value. An unknown OID prints as its number."""
        if (found := self._texts.get((kind, oid))) is None:
            if len(self._texts) >= _CACHED_NAMES:
                self._texts.clear()
            found = (self._name(kind, oid) or str(oid)) if oid else "0" if kind.startswith("regoper") else "-"
            self._texts[kind, oid] = found
        return found

    def type_oid(self, t: SqlType) -> int:
        """The OID of a type."""
        return self._source.oid_of.type(t)

    def relation(self, relation: int | str) -> str:
        """The stored name of the relation with an OID or a name. It is empty for an unknown OID."""
        oid = self.oid("regclass", relation) if isinstance(relation, str) else relation
        if oid < FIRST_USER_OID and (system := system_relations().get(oid)) is not None:
            return self.names.stored(system)
        return self._source.about(oid).relations.get(oid, "")

    @cached_property
    def _procedures(self) -> Procedures:
        return Procedures(self._source)

    def _find(self, kind: str, text: str) -> int:
        match kind:
            case "regclass":
                return self._relation_oid(split_identifiers(text))
            case "regtype":
                return self._type_oid(text)
            case "regrole":
                return self._source.access.role(_unqualified(text)).id
            case "regnamespace":
                if (name := _unqualified(text)) not in self._source.namespaces:
                    raise missing_schema(name)
                return self._source.namespaces[name]
            case "regcollation":
                for collation in self._visible("pg_collation", split_identifiers(text)):
                    return collation.oid
                message = f'collation "{text}" for encoding "UTF8" does not exist'
                raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
        return self._overload_oid(kind, text)

    def _relation_oid(self, parts: tuple[str, ...]) -> int:
        if not self.relation(oid := self._source.oid_of.relation(self.names.relation(parts))):
            raise undefined_relation(".".join(parts))
        return oid

    def _type_oid(self, text: str) -> int:
        element = re.sub(r"(\s*\[\d*\])+\s*$", "", text)
        found = self._named_type(element)
        if found is not None and found[element != text]:
            return found[element != text]
        return self._source.oid_of.type(parse_declared_type(text, self.names.types))

    def _named_type(self, text: str) -> tuple[int, int] | None:
        """The OIDs of the type with a ``pg_type.typname``, and of its array type."""
        *schema, name = split_identifiers(text)
        if text.strip().lower() == "char":  # Without quotes, this keyword means character(1).
            return None
        known = self._source.dictionary
        elements = (name[1:], *map(bare_name, self._source.owners(name))) if name.startswith("_") else ()
        for own, is_array in ((name, False), *((one, True) for one in elements if array_type_name(one) == name)):
            pair = None
            is_registered = schema in ([], ["pg_catalog"])
            if unreserved_folder(own):
                is_registered = names_folder_type((*schema, own), self.names.types)
            if is_registered and (built_in := TYPES.by_short_name.get(own)) is not None:
                pair = built_in.oid, built_in.array_oid
            elif schema != ["pg_catalog"] and "(" not in text.rpartition('"')[2]:
                if (stored := self.names.type((*schema, own))) in known.types:
                    pair = self._source.oid_of.user_types(stored)
                elif (stored := self.names.relation((*schema, own))) in known.tables or stored in known.views:
                    pair = self._source.oid_of.row_types(stored)
            if pair is not None:
                return (pair[1], 0) if is_array else pair
        return None

    def _overload_oid(self, kind: str, text: str) -> int:
        """The OID of a routine or an operator."""
        name, arguments = _split_signature(text) if kind in ("regprocedure", "regoperator") else (text, None)
        parts, noun = split_identifiers(name), "operator" if kind.startswith("regoper") else "function"
        if len(parts) > 1 and not self.names.has_schema(parts[-2]):
            raise missing_schema(parts[-2])
        wanted = [0 if noun == "operator" and one.lower() == "none" else self._type_oid(one) for one in arguments or ()]
        if noun == "function":
            overloads = {one.oid: self._procedures.input_oids(one) for one in self._procedures.named(parts)}
        else:
            overloads = {one.oid: list(one.operands) for one in self._visible("pg_operator", parts)}
        found = [oid for oid, inputs in overloads.items() if arguments is None or inputs == wanted]
        if not found:
            raise ProgrammingError(f'{noun} "{text}" does not exist', sqlstate=sqlstate.UNDEFINED_FUNCTION)
        if len(found) > 1:
            raise ProgrammingError(f'more than one {noun} named "{text}"', sqlstate=_AMBIGUOUS_FUNCTION)
        return found[0]

    def _name(self, kind: str, oid: int) -> str | None:
        match kind:
            case "regclass":
                stored = self.relation(oid)
                return self.names.shown(stored) if stored else None
            case "regtype":
                return types.type_name(self._source, oid)
            case "regrole":
                return _key_of({name: role.id for name, role in self._source.access.roles.items()}, oid)
            case "regnamespace":
                return _key_of(self._source.namespaces, oid)
            case "regproc" | "regprocedure":
                show = self._procedures.short_name if kind == "regproc" else self._procedures.signature
                return None if (routine := self._procedures.find(oid)) is None else show(routine)
        return self._member_name(kind, oid)

    def _member_name(self, kind: str, oid: int) -> str | None:
        catalog = "pg_collation" if kind == "regcollation" else "pg_operator"
        found = next((one for one in self._source.once(_members, catalog) if one.oid == oid), None)
        if found is None:
            return None
        visible = self._visible(catalog, (found.name,))
        name = quote_name(found.name) if kind == "regcollation" else found.name
        if found not in visible or (kind == "regoper" and len(visible) > 1):
            name = f"{self.name('regnamespace', found.namespace)}.{name}"
        operands = (self.name("regtype", one) if one else "NONE" for one in found.operands)
        return f"{name}({','.join(operands)})" if kind == "regoperator" else name

    def _visible(self, catalog: str, parts: tuple[str, ...]) -> list[_Member]:
        """What ``[schema.]name`` can mean. Of two members with equal operands, the path hides the later."""
        if len(parts) > 1 and not self.names.has_schema(parts[-2]):
            raise missing_schema(parts[-2])
        path, named = (
            self.names.searched,
            [one for one in self._source.once(_members, catalog) if one.name == parts[-1]],
        )
        found: dict[tuple[int, ...], _Member] = {}
        for schema in parts[-2:-1] or (path if "pg_catalog" in path else ("pg_catalog", *path)):
            found = {one.operands: one for one in named if one.namespace == self._source.namespace_oid(schema)} | found
        return list(found.values())


def _members(source: CatalogSource, catalog: str) -> list[_Member]:
    rows = map(itemgetter(*_MEMBER_COLUMNS[catalog]), named_rows(catalog, source))
    return [_Member(oid, name, schema, tuple(rest)) for oid, name, schema, *rest in rows]


def _key_of(oid_by_name: Mapping[str, int], oid: int) -> str | None:
    return next((quote_name(name) for name, own in oid_by_name.items() if own == oid), None)


def _unqualified(text: str) -> str:
    name, *rest = split_identifiers(text)
    if rest:
        raise ProgrammingError("invalid name syntax", sqlstate=_INVALID_NAME)
    return name


def _split_signature(text: str) -> tuple[str, list[str]]:
    """The name and the types in ``name(type, ...)``."""
    name = re.split(r'\((?=(?:[^"]*"[^"]*")*[^"]*$)', text, maxsplit=1)[0]  # A quoted name may contain "(".
    arguments = text[len(name) + 1 :].strip()
    if not arguments.endswith(")"):
        raise DataError(f'expected an argument list in "{text}"', sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION)
    return name, [one.strip() for one in re.findall(r'(?:"[^"]*"|\([^)]*\)|[^,(])+', arguments[:-1].strip())]
