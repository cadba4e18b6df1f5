"""Resolves the names that a session writes to stored names (:mod:`exdbsql.schema.lexer.stored_names`), and back."""

import re
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextvars import ContextVar
from functools import cached_property
from typing import Final, Literal, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import (
    SystemRelation,
    find_system_relation,
)
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import (
    OVERLOAD_ID,
    PUBLIC_SCHEMA,
    SEPARATOR,
    SYSTEM_SCHEMAS,
    TEMPORARY_SCHEMA,
    bare_name,
    is_temporary_name,
    split_name,
    stored_name,
    stored_schema,
    temporary_name,
)
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import SUPERUSER, ObjectKey, schema_key
from exdbsql.schema.model.objects.extensions import providers
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import relation_of, row_type, row_type_name, system_table
from exdbsql.schema.model.text.references import Reference, replaced
from exdbsql.schema.types.composite_types import composite_type
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import standard_domain
from exdbsql.schema.types.type_names import (
    SHARED_TYPE_NAMES,
    TypeScope,
    is_built_in,
    names_folder_type,
    unreserved_folder,
)
from exdbsql.schema.versioning.overrides import has_current_rules

_QUOTED_STORED: Final = re.compile("""'"(\x01(?:[^"]|"")*)"'|(?:public\\.)?"(\x01(?:[^"]|"")*)\"""")
"""A stored name inside a string, as nextval takes it, or as an identifier."""
_STORED_OPERATOR: Final = re.compile(r'\b(OPERATOR |operator\()(?:public\.)?"((?:[^"]|"")*[-+*/<>=~!@#%^&|`?])"')


class SearchPath(NamedTuple):
    """Everything in a session that decides what a name means.

    Attributes:
        database: "" for the default database.
        schemas: the entries of the setting.
        user: the current role.
        default_database: the name by which clients know the default database.
        is_stored: whether the text is a stored definition, which may belong to any database.
        finds_operators: whether a symbol may mean a user-defined operator. Stored text uses their stored names.
        row_security: the setting. Without it, a statement fails if policies apply.
        checks_implied_operators: the setting. Without it, syntax such as NULLIF ignores user-defined operators.
        kind_marks: the tables that have :mod:`~exdbsql.schema.model.kind_marks` in the catalogs.
    """

    database: str = ""
    schemas: tuple[str, ...] = ("$user", PUBLIC_SCHEMA)
    user: str = SUPERUSER
    default_database: str = ""
    is_stored: bool = False
    finds_operators: bool = True
    row_security: bool = True
    checks_implied_operators: bool = True
    kind_marks: Literal["none", "some", "all"] = "none"


DEFAULT_PATH: Final = SearchPath()
STORED_PATH: Final = SearchPath(schemas=(PUBLIC_SCHEMA,), is_stored=True, finds_operators=False)

looked_up: Final[ContextVar[set[str] | None]] = ContextVar("looked_up", default=None)
"""While a statement is planned, collects the stored names on which its meaning depends."""
ALL_NAMES: Final = ""
"""Among these, stands for the whole dictionary. No object has an empty name."""


def note_names(*stored: str) -> None:
    """Record that the statement being planned depends on what these names mean."""
    if (found := looked_up.get()) is not None:
        found.update(stored)


def shown_operator(stored: str) -> str:
    """``schema.symbol``. Without its schema, an operator would have another precedence."""
    _, schema, symbol = split_name(stored)
    return f"{quote_name(schema)}.{symbol}"


def missing_schema(name: str) -> ProgrammingError:
    """The error 3F000."""
    return ProgrammingError(f'schema "{name}" does not exist', sqlstate=sqlstate.INVALID_SCHEMA_NAME)


class Names:
    """The names of one dictionary under one search path."""

    def __init__(self, dictionary: Dictionary, path: SearchPath = DEFAULT_PATH) -> None:
        self.dictionary = dictionary
        self.path = path

    @cached_property
    def schemas(self) -> dict[str, str]:
        """The stored names of the database's schemas, by their own names. System schemas are omitted."""
        found = sorted(self.dictionary.schemas)
        return {bare_name(one): one for one in found if split_name(one)[0] == self.path.database}

    def has_schema(self, name: str) -> bool:
        """Whether the database has a schema of this name. System schemas count."""
        return name in SYSTEM_SCHEMAS or stored_schema(self.path.database, name) in self.dictionary.schemas

    @cached_property
    def searched(self) -> tuple[str, ...]:
        """The schemas of the path that exist and that the role may use, without pg_temp."""
        return tuple(name for name in self._listed if name != TEMPORARY_SCHEMA)

    @cached_property
    def _listed(self) -> tuple[str, ...]:
        path = self.path
        names = dict.fromkeys(path.user if name == "$user" else name for name in path.schemas)
        return tuple(name for name in names if name in (*SYSTEM_SCHEMAS, TEMPORARY_SCHEMA) or self.is_usable(name))

    def is_usable(self, schema: str) -> bool:
        """Whether a schema exists and the role has USAGE on it."""
        key = ObjectKey("schema", stored_schema(self.path.database, schema))
        return key.name in self.dictionary.schemas and self.dictionary.access.allows(self.path.user, key, "USAGE")

    @cached_property
    def extensions(self) -> dict[str, str]:
        """The schema of each extension of the database, by their own names. A stored text sees those of all databases."""
        path, installed = self.path, self.dictionary.extensions.values()
        own = (one for one in installed if path.is_stored or split_name(one.name)[0] == path.database)
        return {bare_name(one.name): bare_name(one.schema) for one in own}

    def reaches(self, folder: Manifest, schema: str | None) -> bool:
        """Whether a name with this qualifier can mean a member of a folder."""
        if folder.version is None:
            return schema in (None, "pg_catalog")
        note_names(folder.name)
        if (own := self.extensions.get(folder.name)) is None:
            return False
        if self.path.is_stored or "pg_catalog" in (schema, schema or own):
            return True
        return own in self.searched if schema is None else schema == own and self.is_usable(own)

    def qualifier(self, folder: Manifest, name: str) -> str:
        """The schema and the dot that a member of a folder needs under this path, if any."""
        known, schema = self.dictionary, self.extensions.get(folder.name, "pg_catalog")
        holders: list[Container[str]] = [known.types, known.routines, known.tables] if folder.version else [known.types]
        holders += (known.tables, known.views) if name in SHARED_TYPE_NAMES else ()
        is_hidden = any(one in holder for one in self.candidates((name,)) for holder in holders)
        return "" if self.reaches(folder, None) and not is_hidden else f"{quote_name(schema)}."

    def in_database(self, stored: str) -> bool:
        """Whether an object is temporary or belongs to the session's database."""
        return split_name(stored)[0] == self.path.database or is_temporary_name(stored)

    def is_relation(self, stored: str) -> bool:
        """Whether a relation has this stored name."""
        return stored in self.dictionary.relation_names()

    def relation(self, parts: Sequence[str]) -> str:
        """The stored name for ``[[database.]schema.]name``. The relation need not exist."""
        return self._or_system(parts, self._resolve(parts, self.is_relation), self.is_relation)

    def _or_system(self, parts: Sequence[str], stored: str, exists: Callable[[str], bool]) -> str:
        """The system relation that an unqualified name means in place of `stored`, or else `stored`."""
        if len(parts) > 1:
            return stored
        system = find_system_relation("pg_catalog", parts[0])
        if system is None and "information_schema" in self.path.schemas:
            system = find_system_relation("information_schema", parts[0])
        if system is None or (exists(stored) and not self.yields(stored, system.schema)):
            return stored
        return self.stored(system)

    def stored(self, relation: SystemRelation) -> str:
        """The stored name of a system relation in this database."""
        return stored_name(self.path.database, relation.schema, relation.name)

    def yields(self, stored: str, schema: str) -> bool:
        """Whether a built-in object or an extension's member in `schema` hides the user's object of its name.

        Programs have objects whose names later releases added to pg_catalog. Unless the path lists that schema, a
        permanent object of the current role or of a superuser therefore stays visible.
        """
        own, listed, known = split_name(stored)[1], self._listed, self.dictionary
        if self.path.is_stored or own not in listed:
            return False
        if schema in listed:
            return listed.index(schema) < listed.index(own)
        note_names(ALL_NAMES)
        kind = "type" if stored in known.types else known.kind_of_relation(stored).lower()
        owner = known.access.acl(ObjectKey(kind, stored)).owner if kind not in ("index", "constraint") else ""
        return own == TEMPORARY_SCHEMA or not (owner == self.path.user or known.access.is_superuser(owner))

    def hides_type(self, parts: Sequence[str]) -> bool:
        """See `TypeScope.hides`."""
        if len(parts) > 1 or not (parts[0] in OID_ALIASES or parts[0] == "refcursor") or not has_current_rules():
            return False
        stored = self.type_or_relation(parts)
        return find_type(self.dictionary, stored) is not None and self.yields(stored, "pg_catalog")

    def type(self, parts: Sequence[str]) -> str:
        """Like `relation`, for a user-defined type."""
        return self._resolve(parts, self.dictionary.types.__contains__)

    def entry(self, part: str, parts: Sequence[str]) -> str:
        """Like `relation`, for an entry of another part of the dictionary, such as a collation."""
        return self._resolve(parts, getattr(self.dictionary, part).__contains__)

    def shown_collation(self, stored: str) -> str:
        """Like `shown`, for a built-in or user-defined collation."""
        is_hidden = stored in self.dictionary.collations and self.entry("collations", (bare_name(stored),)) != stored
        return self.qualified(stored) if is_hidden else quote_name(bare_name(stored))

    def loosely(self, name: str, parts: Sequence[str]) -> str:
        """The relation whose own name is `name`, which may contain dots, or else the one that `parts` name."""
        whole = self.relation((name,))
        return whole if self.is_relation(whole) else self.relation(parts)

    def constraint(self, parts: Sequence[str]) -> str:
        """Like `relation`, for a constraint."""
        tables_with = self.dictionary.tables_with_constraint
        triggers = {one.constraint_name for listed in self.dictionary.triggers.values() for one in listed}
        return self._resolve(parts, lambda name: name in triggers or bool(tables_with(name)))

    def new(self, parts: Sequence[str]) -> str:
        """The stored name for an object that is being created."""
        if len(parts) == 1 and self._listed[:1] == (TEMPORARY_SCHEMA,):
            return temporary_name(parts[0])
        if len(parts) == 1 and not self.searched:
            raise ProgrammingError("no schema has been selected to create in", sqlstate=sqlstate.INVALID_SCHEMA_NAME)
        return self.candidates(parts)[0]

    def type_or_relation(self, parts: Sequence[str]) -> str:
        """Like `type`, but a table or view stands for its row type."""
        known = self.dictionary

        def exists(name: str) -> bool:
            return name in known.types or name in known.tables or name in known.views

        return self._or_system(parts, self._resolve(parts, exists), exists)

    def referenced(self, reference: Reference) -> str:
        """The stored name of the relation or type that a text names."""
        return (self.type_or_relation if reference.kind == "type" else self.relation)(reference.parts)

    def routines(self, parts: Sequence[str]) -> list[Routine]:
        """The routines that ``[[database.]schema.]name`` may mean, in the order of the path.

        A routine hides those with the same input types in later schemas.
        """
        found: dict[str, Routine] = {}
        for name in self.candidates(parts):
            for routine in self.dictionary.routines.get(name, ()):
                if routine.operation is None:
                    found.setdefault(routine.signature, routine)
        return list(found.values())

    @cached_property
    def has_operators(self) -> bool:
        """Whether any database has a user-defined operator."""
        return bool(self.dictionary.routines and self.dictionary.structure.entries.get(("operator",)))

    def operators(self, parts: Sequence[str]) -> list[tuple[int, Routine]]:
        """The operators that ``[schema.]symbol`` may mean, each with the position of its schema in the path."""
        known, stored = self.dictionary.routines, self.candidates(parts) if self.has_operators else ()
        return [(rank, one) for rank, name in enumerate(stored) for one in known.get(name, ()) if one.operation]

    def shown_routine(self, stored: str, *, qualified: bool = False) -> str:
        """A routine's name as SQL text, qualified unless the path finds that name first in its schema."""
        _, schema, name = split_name(stored)
        first = next(filter(self.dictionary.routines.__contains__, self.candidates((name,))), None)
        return quote_name(name) if first == stored and not qualified else f"{quote_name(schema)}.{quote_name(name)}"

    def _resolve(self, parts: Sequence[str], exists: Callable[[str], bool]) -> str:
        """The first candidate that exists. A session searches pg_temp first, unless its path gives it a position."""
        candidates = self.candidates(parts)
        first = candidates[0]
        if len(parts) == 1 and not self.path.is_stored and parts[0] == bare_name(parts[0]):
            note_names(temporary := temporary_name(parts[0]))
            candidates.insert(
                self._listed.index(TEMPORARY_SCHEMA) if TEMPORARY_SCHEMA in self._listed else 0, temporary
            )
        return next(filter(exists, candidates), first) if len(candidates) > 1 else first

    def candidates(self, parts: Sequence[str]) -> list[str]:
        """The stored names that a name may mean, in the order of the path. The plan being made depends on them."""
        database, name = self.path.database, parts[-1]
        if len(parts) > 3 or (len(parts) == 3 and not self._is_own_database(parts[0])):
            raise NotSupportedError(f'cross-database references are not implemented: "{".".join(parts)}"')
        if name.startswith(SEPARATOR) and name != bare_name(name):
            if not (self.path.is_stored or self.in_database(name)):
                raise NotSupportedError(f'cross-database references are not implemented: "{name}"')
            candidates = [name]
        elif tuple(parts[-2:-1]) == (TEMPORARY_SCHEMA,):
            candidates = [temporary_name(name)]
        else:
            schemas = parts[-2:-1] or self.searched or ("",)
            candidates = [stored_name(database, schema, name) for schema in schemas]
        if len(parts) > 1 or name.startswith(SEPARATOR):
            self._require_usage(candidates[0])
        note_names(*candidates)
        return candidates

    def _require_usage(self, stored: str) -> None:
        """Raise 42501 unless the role may look up names in an object's schema. A stored text has passed this check."""
        if (
            self.path.user != SUPERUSER
            and not self.path.is_stored
            and (key := schema_key(stored)).name in self.dictionary.schemas
        ):
            self.dictionary.access.require(self.path.user, key, "USAGE")

    def require_database(self, name: str | None) -> None:
        """Raise 0A000 if a qualified name has another database than the session's."""
        if name is not None and not self._is_own_database(name):
            raise NotSupportedError(f'cross-database references are not implemented: "{name}"')

    def _is_own_database(self, name: str) -> bool:
        return name == (self.path.database or self.path.default_database)

    @property
    def types(self) -> Mapping[str, SqlType]:
        """The database's types for the parsers: by stored name, by schema and name, and by name if visible.

        Row types can be looked up, but are not listed.
        """
        return _VisibleTypes(self)

    def is_visible(self, stored: str) -> bool:
        """Whether the unqualified name of a relation or type means that object."""
        if stored in self.dictionary.types:
            return self.is_visible_type(stored)
        return self.relation((bare_name(stored),)) == stored

    def is_visible_type(self, stored: str) -> bool:
        """Like `is_visible`, for a type or a row type, which a built-in type can hide."""
        parts = (bare_name(stored),)
        is_hidden = is_built_in(*parts) or names_folder_type(parts, self.types) or self.hides_type(parts)
        return not is_hidden and self.type_or_relation(parts) == stored

    def qualified(self, stored: str) -> str:
        """``schema.name`` as SQL text."""
        _, schema, name = split_name(stored)
        return f"{quote_name(schema)}.{quote_name(name)}"

    def shown(self, stored: str) -> str:
        """An object's name as SQL text, qualified unless it is visible."""
        return quote_name(bare_name(stored)) if self.is_visible(stored) else self.qualified(stored)

    def shown_type(self, stored: str) -> str:
        """Like `shown`, for a type or a row type."""
        return quote_name(bare_name(stored)) if self.is_visible_type(stored) else self.qualified(stored)

    def shown_sql(self, text: str) -> str:
        """Printed DDL without prefixes. Indexes and constraints are never qualified there."""
        known = self.dictionary

        def show(found: re.Match[str]) -> str:
            stored = (found[2] or found[1].replace("''", "'")).replace('""', '"')
            is_searching = stored in known.search_configurations or stored in known.search_dictionaries
            if found[1] is not None:
                return quote_text(self.qualified(stored) if is_searching else self.shown(stored))
            if is_searching or text.endswith(("COLLATE ", "COLLATION ", "STATISTICS "), 0, found.start()):
                return self.qualified(stored)
            is_routine = text.startswith("(", found.end()) and not self.is_relation(stored)
            if stored in known.routines and (
                is_routine or text.endswith(("FUNC = ", "FUNCTION = ", "subtype_diff = "), 0, found.start())
            ):
                return self.shown_routine(stored, qualified=True)
            if find_type(known, relation_of(stored)) is not None:
                return self.shown_type(stored) if self.is_visible(stored) else self.qualified(stored)
            is_member = known.kind_of_relation(stored) in ("INDEX", "CONSTRAINT")
            return quote_name(bare_name(stored)) if is_member else self.shown(stored)

        def show_operator(found: re.Match[str]) -> str:
            stored = found[2].replace('""', '"')
            return found[1].upper() + shown_operator(stored) if stored in known.routines else found[0]

        tokens = tokenize(text) if OVERLOAD_ID.search(text) else ()
        ids = (one for one in tokens if one.kind is TokenKind.WORD and OVERLOAD_ID.fullmatch(one.value))
        text = replaced(text, {(one.start, one.end): PUBLIC_SCHEMA for one in ids if text.startswith(".", one.end)})
        text = _STORED_OPERATOR.sub(show_operator, text) if self.has_operators else text
        return with_shown_members(_QUOTED_STORED.sub(show, text), self)


class _VisibleTypes(TypeScope):
    """The value of `Names.types`. It resolves a name when it is looked up."""

    def __init__(self, names: Names) -> None:
        self._names = names

    def reaches(self, folder: Manifest, schema: str | None) -> bool:
        return self._names.reaches(folder, schema)

    def hides(self, parts: Sequence[str]) -> bool:
        return self._names.hides_type(parts)

    def require_database(self, name: str) -> None:
        self._names.require_database(name)

    def __getitem__(self, spelling: str) -> SqlType:
        names = self._names
        schema, is_qualified, name = spelling.partition(SEPARATOR)
        if not is_qualified:
            stored, folder = names.type_or_relation((spelling,)), unreserved_folder(spelling)
            is_contested = folder and names.reaches(folder, None) and find_type(names.dictionary, stored)
            if folder and is_contested and names.yields(stored, names.extensions.get(folder.name, "pg_catalog")):
                raise KeyError(spelling)
            if names.hides_type((spelling,)):
                raise KeyError(spelling)
        elif schema == TEMPORARY_SCHEMA:
            stored = temporary_name(name)
        else:
            stored = names.candidates((schema, name))[0] if schema else spelling
        note_names(relation_of(stored))
        found = find_type(names.dictionary, stored) if names.path.is_stored or names.in_database(stored) else None
        if found is None:
            raise KeyError(spelling)
        return found

    def __iter__(self) -> Iterator[str]:
        for stored in self._names.dictionary.types:
            database, schema, name = split_name(stored)
            if database == self._names.path.database and self._names.is_usable(schema):
                yield f"{schema}{SEPARATOR}{name}"
                if stored != name:
                    yield stored
                if self._names.type((name,)) == stored and name in self:
                    yield name

    def __len__(self) -> int:
        return sum(1 for _ in self)


def with_shown_members(text: str, names: Names) -> str:
    """Stored text in which the types and functions of folders are named as the session would name them."""
    tokens = tokenize(text) if "pg_catalog." in text else []
    for at in reversed(range(len(tokens) - 2)):
        schema, dot, name = tokens[at : at + 3]
        if schema.is_word("pg_catalog") and dot.is_symbol(".") and name.kind is not TokenKind.STRING:
            installed = (one for one in providers(name.value) if one.name in names.extensions)
            folder = unreserved_folder(name.value) or next(installed, None)
            if folder and (folder.version or not (text.startswith("(", name.end) and names.routines((name.value,)))):
                text = text[: schema.start] + names.qualifier(folder, name.value) + text[name.start :]
    return text


def find_type(dictionary: Dictionary, name: str) -> SqlType | None:
    """The user-defined type or row type with a stored name.

    The row type of a view has no fields here, because only the binder knows them.
    """
    if (made := dictionary.types.get(name) or standard_domain((name,))) is not None:
        return made
    relation = relation_of(name)
    if (table := dictionary.tables.get(relation) or system_table(relation)) is not None:
        return row_type(table)
    return composite_type(row_type_name(relation), (), "view") if relation in dictionary.views else None
