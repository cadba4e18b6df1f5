"""Rewrites a session's DDL to use stored names, so that it means the same on every node and in recovery.

A statement on the schema public of the default database keeps its text.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.schema.base.identifiers import MAX_NAME_BYTES, quote_name
from exdbsql.schema.base.statements import split_tokens
from exdbsql.schema.base.stored_names import SYSTEM_SCHEMAS, TEMPORARY_SCHEMA, bare_name, stored_schema
from exdbsql.schema.base.tokens import Token, TokenKind, tokenize
from exdbsql.schema.ddl.parser import read_ddl
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.references import Reference, expression_references, query_references, replaced
from exdbsql.schema.model.search_path import STORED_PATH, Names, missing_schema
from exdbsql.schema.sqlstate import DUPLICATE_DATABASE, INVALID_TABLE_DEFINITION, UNDEFINED_OBJECT
from exdbsql.schema.types.token_reader import TokenReader

_KINDS: Final = ("table", "view", "sequence", "index", "type", "domain", "schema", "database", "column", "constraint")


class ResolvingReader(TokenReader):
    """A reader that resolves names with a search path."""

    def __init__(self, text: str, tokens: Sequence[Token], names: Names) -> None:
        super().__init__(text, tokens, end=tokens[-1].end, types=names.types)
        self._names = names
        words = [token.value for token in tokens[:8] if token.kind is TokenKind.WORD]
        self.kind = next((word for word in words if word in _KINDS), "")
        self._names_types = self.kind in ("type", "domain") and not tokens[0].is_word("grant", "revoke")
        self._is_lenient = "exists" in words
        self._creates = tokens[0].is_word("create") and self.kind != "index"
        self._is_temporary = bool(self.kind) and not {"temp", "temporary"}.isdisjoint(words[: words.index(self.kind)])
        self._created: dict[tuple[str, ...], str] = {}

    def object_name(self, parts: tuple[str, ...], start: int, end: int) -> str:
        """The stored name of a relation or type."""
        with self.at(start):
            if self._creates and not self._created:
                self._created[parts] = self._new(parts)
            if parts[:-1] == (TEMPORARY_SCHEMA,):
                return super().object_name(parts, start, end)
            if len(parts) == 2 and not self._is_lenient and not self._names.has_schema(parts[0]):
                raise missing_schema(parts[0])
            resolve = self._names.type if self._names_types else self._names.relation
            stored = self._created.get(parts) or resolve(parts)
        self.note_name(stored, parts, start, end)
        return stored

    def _new(self, parts: tuple[str, ...]) -> str:
        if not self._is_temporary:
            return self._names.new(parts)
        if parts[:-1] not in ((), (TEMPORARY_SCHEMA,), ("public",)) or bare_name(parts[-1]) != parts[-1]:
            message = "cannot create temporary relation in non-temporary schema"
            raise ProgrammingError(message, sqlstate=INVALID_TABLE_DEFINITION)
        return parts[-1]

    def schema_name(self) -> str:
        """Consume the name of a schema of the session's database."""
        start, name = self.offset, super().schema_name()
        stored = stored_schema(self._names.path.database, bare_name(name))
        self.note_name(stored, (name,), start, self.previous_end())
        return stored

    def database_name(self, *, new: bool = False) -> str:
        """Consume the name of a database. The logged text calls the default database DEFAULT."""
        start, name = self.offset, self.name("a database name")
        if name != self._names.path.default_database:
            return name
        if new:
            raise ProgrammingError(f'database "{name}" already exists', sqlstate=DUPLICATE_DATABASE)
        self.replacements[start, self.previous_end()] = " DEFAULT "
        return ""

    def resolve(self, reference: Reference) -> None:
        """Replace a name in an expression or a query."""
        names, parts = self._names, reference.parts
        if reference.kind == "qualifier" or (len(parts) > 1 and parts[-2] in (*SYSTEM_SCHEMAS, TEMPORARY_SCHEMA)):
            return
        if reference.kind == "string" and names.is_relation(names.relation((".".join(parts),))):
            parts = (".".join(parts),)  # sequence functions also find a name with dots that lacks its quotes
            reference = reference._replace(parts=parts)
        with self.at(reference.start):
            stored = reference.stored(names)
            is_catalog = reference.kind == "relation" and len(parts) == 1 and parts[0].startswith("pg_")
            if is_catalog and not names.is_relation(stored):
                self.replacements[reference.start, reference.end] = f"pg_catalog.{quote_name(parts[0])}"
                return
            if reference.kind == "type" and stored not in names.dictionary.types:
                if reference.stored(Names(names.dictionary, STORED_PATH)) in names.dictionary.types:
                    raise ProgrammingError(f'type "{parts[-1]}" does not exist', sqlstate=UNDEFINED_OBJECT)
                return
        if stored != parts[-1] or len(parts) > 2:
            self.replacements[reference.start, reference.end] = reference.spelled(quote_name(stored))


def resolved_ddl(text: str, names: Names) -> tuple[str, DdlStatement | None]:
    """The text of one DDL statement with stored names, and the statement if it need not be parsed again.

    The errors are those of the parser.
    """
    statements = list(split_tokens(tokenize(text)))
    if len(statements) != 1:
        return text, None
    (tokens,) = statements
    if (short := _with_short_names(text, tokens)) != text:
        return resolved_ddl(short, names)
    if (explicit := _with_schema_owner(text, tokens, names.path.user)) != text:
        return resolved_ddl(explicit, names)
    reader = ResolvingReader(text, tokens, names)
    statement = read_ddl(reader)
    reader.expect_end()
    references = list(expression_references(tokens)) if reader.kind != "database" else []
    if reader.kind == "view" and tokens[0].is_word("create"):
        references += query_references(text[: tokens[-1].end], next(one.end for one in tokens if one.is_word("as")))
    for reference in references:
        reader.resolve(reference)
    return replaced(text, reader.replacements), None if reader.replacements else statement


def _with_short_names(text: str, tokens: Sequence[Token]) -> str:
    """The text with its long names truncated, so that a log never depends on the truncation."""
    long = [
        token
        for token in tokens
        if token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME)
        and len(token.value.encode("utf-8", "surrogatepass")) > MAX_NAME_BYTES - 4  # a character has at most 4 bytes
        and len(text[token.start : token.end].replace('"', "")) > len(token.value)
    ]
    return replaced(text, {(token.start, token.end): f" {quote_name(token.value)} " for token in long})


def _with_schema_owner(text: str, tokens: Sequence[Token], user: str) -> str:
    """CREATE SCHEMA with an explicit name and owner in the place of those that AUTHORIZATION implies."""
    if len(tokens) < 4 or not (tokens[1].is_word("schema") and tokens[-2].is_word("authorization")):
        return text
    owner = quote_name(user) if tokens[-1].is_word("current_user", "current_role") else text[tokens[-1].start :]
    is_unnamed = len(tokens) == (7 if tokens[3].is_word("not") else 4)
    name = f"{quote_name(tokenize(owner)[0].value)} " if is_unnamed else ""
    return f"{text[: tokens[-2].start]}{name}AUTHORIZATION {owner}"
