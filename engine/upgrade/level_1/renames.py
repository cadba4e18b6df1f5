"""How stored text followed DDL at level 1, which found names by their neighbouring tokens."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.printer import printed_text
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.bound.changes import changes_of
from exdbsql.schema.changes.dependents import (
    candidates,
    kept_texts,
    place_of,
    with_changes_followed,
    with_dependents,
    with_new_texts,
)
from exdbsql.schema.changes.uses import entries_with
from exdbsql.schema.lexer.identifiers import quote_name, quote_text, split_identifiers
from exdbsql.schema.lexer.tokens import Token, TokenKind, tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.model.text.canonical import KEYWORDS, canonical_tokens
from exdbsql.schema.model.text.queries import mentioned_names, parse_stored_query, read_relations
from exdbsql.schema.model.text.references import replaced

_TYPES_BEFORE_STRINGS: Final = frozenset(["date", "time", "timestamp", "interval", "timestamptz"])


@LEVEL_1.replaces(with_dependents)
def _with_dependents(_: AnyFunction, before: Dictionary, made: Dictionary, statement: DdlStatement) -> Dictionary:
    changes, version = changes_of(before, made, statement), made.version
    for ref in (*changes.renamed, *changes.retyped, *changes.dropped):
        for part, _key, reader in entries_with(made, ("columns", ref.name)):
            if part in ("tables", "views") and reader.query and ref.name in read_relations(reader.query):
                names = mentioned_names(parse_stored_query(reader.query))
                if ref.kind == "relation" or ref.member in names or "*" in reader.query:
                    LEVEL_1.refuse("changing a relation or a column under a view")
    for ref, new_name in changes.renamed.items():
        if ref.kind == "type" or (ref.kind == "relation" and new_name in made.sequences):
            made = _with_renamed_constants(made, ref.name, new_name, is_type=ref.kind == "type")
    return replace(made, version=version)


@LEVEL_1.replaces(with_changes_followed)
def _with_moved_names(_: AnyFunction, before: Dictionary, made: Dictionary, changes: Changes) -> Dictionary:
    """A move to another schema never failed because of a text, and changed no regnamespace."""
    changes = Changes({ref: name for ref, name in changes.renamed.items() if ref.kind != "schema"})
    texts = kept_texts(before, made, changes, candidates(before, changes))
    bound = {place: BoundDefinition(found[0], before) for place, found in texts.items()}
    return with_new_texts(made, {place: printed_text(one, changes, made, False) for place, one in bound.items()})


def _with_renamed_constants(dictionary: Dictionary, name: str, new_name: str, *, is_type: bool) -> Dictionary:
    """Of the relations, only a sequence is followed, and only in defaults."""

    def rewrite(stored: StoredText) -> str:
        text, new = stored.text, quote_name(new_name)
        if is_type:
            return replaced(text, {(token.start, token.end): new for token, _ in type_references(text, name)})
        found = _sequence_references(text, name) if stored.place == "default" else ()
        return replaced(text, {(token.start, token.end): quote_text(new) for token in found})

    entries = entries_with(dictionary, ("name", name), ("type", name))
    texts = {
        place_of(part, key, one, Changes()): rewrite(one)
        for part, key, value in entries
        for one in texts_of(part, value)
    }
    return with_new_texts(dictionary, texts)


def _sequence_references(text: str, name: str) -> Iterator[Token]:
    tokens = tokenize(text)
    for function, opening, token in zip(tokens, tokens[1:], tokens[2:], strict=False):
        is_argument = function.is_word("nextval", "currval", "setval") and opening.is_symbol("(")
        if (
            is_argument
            and token.kind is TokenKind.STRING
            and ".".join(split_identifiers(token.value)).removeprefix("public.") == name
        ):
            yield token


def _is_type_before_string(tokens: Sequence[Token], i: int) -> bool:
    token = tokens[i]
    following = tokens[i + 1] if i + 1 < len(tokens) else None
    if following is None or following.kind is not TokenKind.STRING:
        return False
    if token.kind is TokenKind.QUOTED_NAME:
        return True
    return token.kind is TokenKind.WORD and token.value not in KEYWORDS and token.value not in _TYPES_BEFORE_STRINGS


def type_references(text: str, name: str) -> list[tuple[Token, bool]]:
    """The tokens that name a type, each with whether it is the schema-qualified target of a cast."""
    tokens = canonical_tokens(text)
    places = []
    casts: list[bool] = []
    for i, token in enumerate(tokens):
        before = tokens[i - 1] if i else None
        if token.is_symbol("("):
            casts.append(before is not None and before.is_word("cast"))
        elif token.is_symbol(")") and casts:
            casts.pop()
        is_name = token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME) and token.value == name
        qualified = i > 2 and tokens[i - 1].is_symbol(".") and tokens[i - 2].value == "public"
        if qualified:
            before = tokens[i - 3]
        in_cast = before is not None and before.is_word("as") and bool(casts) and casts[-1]
        after_colons = before is not None and before.is_symbol("::")
        if is_name and (after_colons or in_cast or _is_type_before_string(tokens, i)):
            places.append((token, qualified and (after_colons or in_cast)))
    return places
