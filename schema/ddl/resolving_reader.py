"""`ResolvingReader`, which resolves the names in DDL with a search path and records their replacements."""

from collections.abc import Iterable, Sequence
from typing import Final

from exdbsql.schema.bound.binder import call_name
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.errors import ProgrammingError, invalid_table
from exdbsql.schema.extensions.manifests import Manifest, install_hint, listing
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import (
    PUBLIC_SCHEMA,
    SYSTEM_SCHEMAS,
    TEMPORARY_SCHEMA,
    bare_name,
    is_temporary_name,
    schema_of,
    split_name,
    stored_schema,
    temporary_name,
)
from exdbsql.schema.lexer.tokens import Token, TokenKind
from exdbsql.schema.model.names.routine_lookup import best_function, fits, matching, not_unique
from exdbsql.schema.model.names.search_path import STORED_PATH, Names, missing_schema
from exdbsql.schema.model.objects.routines import Routine, RoutineName, shown_type
from exdbsql.schema.model.text.references import Reference
from exdbsql.schema.model.text.stored_calls import Call
from exdbsql.schema.sqlstate import (
    DEPENDENT_OBJECTS_STILL_EXIST,
    DUPLICATE_DATABASE,
    UNDEFINED_FUNCTION,
    UNDEFINED_OBJECT,
    UNDEFINED_TABLE,
)
from exdbsql.schema.types.type_names import invisible_type, names_folder_type, unreserved_folder
from exdbsql.schema.types.utility_reader import UtilityReader

_CODE_KINDS: Final = ("function", "procedure", "routine", "aggregate", "operator", "trigger", "policy")
_KINDS: Final = (
    *("table", "view", "sequence", "index", "type", "domain", "schema", "database", "column", "constraint"),
    *_CODE_KINDS,
    *("extension", "collation", "statistics", "publication"),
)


class ResolvingReader(UtilityReader):
    """A reader that resolves names with a search path."""

    def __init__(self, text: str, tokens: Sequence[Token], names: Names) -> None:
        super().__init__(text, tokens, end=tokens[-1].end, types=names.types)
        self._names = names
        words = [token.value for token in tokens[:8] if token.kind is TokenKind.WORD]
        self.kind = next((word for word in words if word in _KINDS), "")
        self._names_types = self.kind in ("type", "domain") and not tokens[0].is_word("grant", "revoke")
        self._is_lenient = "exists" in words
        self._creates = tokens[0].is_word("create") and self.kind not in (
            "index",
            "constraint",
            "statistics",
            "publication",
            *_CODE_KINDS,
        )
        self._is_temporary = bool(self.kind) and not {"temp", "temporary"}.isdisjoint(words[: words.index(self.kind)])
        self._drops = tokens[0].is_word("drop")
        self._created: dict[tuple[str, ...], str] = {}
        self._subject = ""
        self.slices: set[tuple[int, int]] = set()
        """The spans of the expressions, queries and statements of a body, which the parser takes as text."""

    def slice(self, start: int, end: int) -> str:
        """The text between two offsets."""
        self.slices.add((start, end))
        return super().slice(start, end)

    def resolve_call(self, call: Call, offset: int) -> None:
        """Replace the name in a call, so that it does not depend on the search path."""
        names, span = self._names, (offset + call.start, offset + call.end)
        known = names.dictionary.routines
        if call.is_operator:  # The name is a stored one, but the role must be able to reach it.
            names.candidates((PUBLIC_SCHEMA, *call.parts))
            if not names.in_database(call.parts[0]):
                raise self.unsupported("an operator of another database")
            return
        if found := [
            one
            for one in names.routines(call.parts)
            if one.takes(call.arguments) and not self._is_hidden(one, call.parts)
        ]:
            if found[0].name != call.parts[-1] or len(call.parts) > 2:
                name = found[0].name
                self.replacements[span] = call_name(name, names.dictionary) if len(call.parts) > 1 else quote_name(name)
        elif installed := [one for one in listing("functions", call.parts[-1]) if one.name in names.extensions]:
            *_, schema, name = None, *call.parts
            if schema is None and name in installed[0].overloaded:
                return
            if not any(names.reaches(one, schema) for one in installed):
                message, hint = f"function {'.'.join(call.parts)} does not exist", install_hint(installed[0])
                raise ProgrammingError(
                    message, sqlstate=UNDEFINED_FUNCTION, hint=hint, position=span[0], statement=self.text
                )
            self.replacements[span] = f"pg_catalog.{quote_name(name)}"
        elif (
            len(call.parts) == 1
            and not names.routines(call.parts)
            and (call.parts[0] in known or call.stored(names.path.database) in known)
        ):
            self.replacements[span] = f"pg_catalog.{quote_name(call.parts[0])}"

    def _is_hidden(self, routine: Routine, parts: Sequence[str]) -> bool:
        """Whether the path first reaches an extension's function with the signature of a routine."""
        names, name, types = self._names, parts[-1], [one.type for one in routine.inputs]
        folders = (one for one in listing("functions", name) if one.version and names.reaches(one, None))
        schemas = (names.extensions[one.name] for one in folders if names.dictionary.binder.is_member(one, name, types))
        return len(parts) == 1 and any(names.yields(routine.name, schema) for schema in schemas)

    def object_name(self, parts: tuple[str, ...], start: int, end: int) -> str:
        """The stored name of a relation or type."""
        with self.locating(start):
            if self._creates and not self._created:
                self._created[parts] = self._new(parts)
            self._require_schema(parts)
            resolve = self._names.type if self._names_types else self._names.relation
            is_source = self.tokens[self.at - 2 * len(parts)].is_word("like")
            stored = resolve(parts) if is_source or parts not in self._created else self._created[parts]
            self._subject = self._subject or stored
            if self._drops and self._names_types and stored not in self._names.dictionary.types:
                self._refuse_member("type", parts, listing("types", parts[-1]))
        self.note_name(stored, parts, start, end)
        return stored

    def identity_sequence_name(self) -> str:
        """Consume the name after SEQUENCE NAME. PostgreSQL looks for the table in the schema of that name."""
        start, parts = self.start, self.dotted_name()
        stored = self.object_name(parts, start, self.end)
        has_table = self._creates or self._names.is_relation(self._subject)
        if has_table and len(parts) > 1 and parts[-2] != split_name(self._subject)[1]:
            with self.locating(start):
                message = "the sequence of an identity column must be in the schema of its table"
                raise ProgrammingError(message, sqlstate=UNDEFINED_TABLE)
        return stored

    def _refuse_member(self, kind: str, parts: tuple[str, ...], folders: Iterable[Manifest]) -> None:
        """Raise 2BP01 if the name in a DROP means a member of one of these extensions."""
        *_, schema, name = None, *parts
        for one in folders:
            if one.version and self._names.reaches(one, schema):
                raise ProgrammingError(
                    f"cannot drop {kind} {name} because extension {one.name} requires it",
                    sqlstate=DEPENDENT_OBJECTS_STILL_EXIST,
                    hint=f"You can drop extension {one.name} instead.",
                )

    def _require_schema(self, parts: tuple[str, ...]) -> None:
        is_known = len(parts) != 2 or parts[0] == TEMPORARY_SCHEMA or self._names.has_schema(parts[0])
        if not (is_known or self._is_lenient):
            raise missing_schema(parts[0])

    def entry_name(self, part: str, *, new: bool = False) -> str:
        start = self.start
        return self.resolve_entry(part, self.dotted_name("a name"), start, self.end, new=new)

    def resolve_entry(self, part: str, parts: tuple[str, ...], start: int, end: int, *, new: bool = False) -> str:
        """Like `entry_name`, for a name between two offsets."""
        with self.locating(start):
            self._require_schema(parts)
            stored = self._names.new(parts) if new else self._names.entry(part, parts)
        if (stored,) != parts:
            self.replacements[start, end] = f" {quote_name(stored)} "
        return stored

    def type_name(self, parts: tuple[str, ...], start: int, end: int) -> str:
        """The stored name of a type, or of a relation that stands for its row type."""
        with self.locating(start):
            self._require_schema(parts)
            stored = self._names.type_or_relation(parts)
        self.note_name(stored, parts, start, end)
        return stored

    def routine_name(self, parts: tuple[str, ...], start: int, end: int, wanted: RoutineName | None) -> str:
        """The stored name of the first routine in the path that is `wanted`, or else of a new routine."""
        names = self._names
        with self.locating(start):
            self._require_schema(parts)
            candidates = [names.new(parts)] if wanted is None else names.candidates(parts)
        stored = candidates[0]
        if wanted is not None:
            found = [one for name in candidates for one in matching(names.dictionary, wanted._replace(name=name))]
            if wanted.arguments is None and wanted.kind != "support" and len({one.signature for one in found}) > 1:
                raise not_unique(wanted._replace(name=parts[-1]))
            if self._drops and not found and wanted.kind != "procedure":
                types = None if wanted.arguments is None else [a.type for a in wanted.arguments if a.mode != "out"]
                folders = (
                    one
                    for one in listing("functions", parts[-1])
                    if names.dictionary.binder.is_member(one, parts[-1], types)
                )
                self._refuse_member("function", parts, folders)
            stored = (
                found[0].name
                if found
                else parts[-1]
                if wanted.kind == "support"
                and (wanted.arguments is None or len(parts) == 1 or listing("functions", parts[-1]))
                else stored
            )
            if not found and stored == parts[-1] and listing("functions", stored):
                self.replacements[start, end] = f" {quote_name(stored)} "
        self.note_name(stored, parts, start, end)
        return stored

    def support_choice(
        self, parts: tuple[str, ...], types: tuple[str, ...], *, is_operator: bool
    ) -> tuple[str | None, Routine | None]:
        """The entry of `Routine.qualifiers` for the function of an aggregate or an operator, and its routine if known."""
        names, name, binder = self._names, parts[-1], self._names.dictionary.binder
        visible = [one for one in names.routines(parts) if one.takes(len(types)) and not self._is_hidden(one, parts)]
        built_in, wanted = binder.built_in_inputs(name), ", ".join(types)
        built_in = [tuple(f"pg_catalog.{t}" if f"pg_catalog.{t}" in types else t for t in one) for one in built_in]
        is_elsewhere = len(parts) == 2 and parts[0] != PUBLIC_SCHEMA and not listing("functions", name)
        if is_elsewhere and not (is_operator or names.routines(parts)):
            message = f"function {'.'.join(parts)}({', '.join(map(shown_type, types))}) does not exist"
            raise ProgrammingError(message, sqlstate=UNDEFINED_FUNCTION)
        if not visible:
            is_known = built_in or binder.is_built_in_function(name) or listing("functions", name)
            return "pg_catalog" if is_known else None, None
        rivals = [", ".join(one) for one in built_in if len(parts) == 1 and fits(one, types)]
        function = best_function((one for one in visible if one.signature == wanted or not is_operator), types)
        if function is None:  # The binder may still find one, by converting an argument.
            return "pg_catalog" if rivals else None, None
        before_catalog = names.searched[: names.searched.index("pg_catalog")] if "pg_catalog" in names.searched else ()
        is_hidden = function.signature in rivals and split_name(function.name)[1] not in before_catalog
        is_worse = function.signature != wanted and wanted in rivals
        return ("pg_catalog", None) if is_hidden or is_worse else (PUBLIC_SCHEMA, function)

    def _new(self, parts: tuple[str, ...]) -> str:
        if not self._is_temporary:
            return self._names.new(parts)
        if parts[:-1] not in ((), (TEMPORARY_SCHEMA,), ("public",)) or bare_name(parts[-1]) != parts[-1]:
            raise invalid_table("cannot create temporary relation in non-temporary schema")
        return temporary_name(parts[-1])

    def current_schema(self) -> str:
        token, stored = self.take(), schema_of(self._names.new(("-",)))
        self.replacements[token.start, token.end] = f" {quote_name(stored)} "
        return stored

    def schema_name(self, what: str = "a schema name") -> str:
        """Consume the name of a schema of the session's database."""
        start, name = self.start, super().schema_name(what)
        stored = stored_schema(self._names.path.database, bare_name(name))
        self.note_name(stored, (name,), start, self.end)
        return stored

    def add_schema_clause(self, extension: str) -> None:
        """Name the schema of a new extension at the end of the statement, unless it is public."""
        names, end = self._names, self.end
        if extension not in names.dictionary.extensions and (schema := schema_of(names.new(("-",)))) != PUBLIC_SCHEMA:
            self.replacements[end, end] = f" SCHEMA {quote_name(schema)}"

    def database_name(self, *, new: bool = False) -> str:
        """Consume the name of a database. The logged text calls the default database DEFAULT."""
        start, name = self.start, self.name("a database name")
        if name != self._names.path.default_database:
            return name
        if new:
            raise ProgrammingError(f'database "{name}" already exists', sqlstate=DUPLICATE_DATABASE)
        self.replacements[start, self.end] = " DEFAULT "
        return ""

    def resolve(self, reference: Reference) -> None:
        """Replace a name in an expression or a query."""
        names, parts = self._names, reference.parts
        if len(parts) > 1 and parts[-2] in SYSTEM_SCHEMAS:
            return
        if reference.kind == "string" and names.is_relation(names.relation((".".join(parts),))):
            parts = (".".join(parts),)  # sequence functions also find a name with dots that lacks its quotes
            reference = reference._replace(parts=parts)
        with self.locating(reference.start):
            if reference.kind == "routine":
                for routine in names.routines(parts)[:1]:
                    self.replacements[reference.start, reference.end] = reference.spelled(
                        names.shown_routine(routine.name, qualified=True)
                    )
                return
            if reference.kind == "relation" and parts == (self.recursive_name,):
                return
            if reference.kind == "type" and (names_folder_type(parts, self.types) or names.hides_type(parts)):
                if reference.suffix is not None:
                    return
                self.replacements[reference.start, reference.end] = f"pg_catalog.{quote_name(parts[-1])}"
                return
            stored = names.referenced(reference)
            if reference.kind == "string" and not names.is_relation(stored):
                created = self._created.get(parts, "")  # A temporary table may name itself.
                stored = created if is_temporary_name(created) else stored
            system = stored_system_relation(stored)
            is_catalog = reference.kind != "type" and len(parts) == 1 and (system or parts[0].startswith("pg_"))
            if is_catalog and not names.is_relation(stored):
                if reference.kind == "relation":
                    schema = system.schema if system else "pg_catalog"
                    self.replacements[reference.start, reference.end] = f"{schema}.{quote_name(parts[0])}"
                return
            if reference.kind == "type" and stored not in names.dictionary.all_types:
                if (folder := unreserved_folder(parts[-1])) is not None:
                    raise invisible_type(parts, folder)
                if Names(names.dictionary, STORED_PATH).referenced(reference) in names.dictionary.types:
                    raise ProgrammingError(f'type "{parts[-1]}" does not exist', sqlstate=UNDEFINED_OBJECT)
                return
        if stored != parts[-1] or len(parts) > 2 or reference.suffix is not None:
            self.replacements[reference.start, reference.end] = reference.pointing_at(stored)
