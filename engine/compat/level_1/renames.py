"""The names that a rename changed in stored text at level 1, which found them by the neighbouring tokens."""

from collections.abc import Iterator, Sequence
from typing import Final

from exdbsql.engine.compat.level import LEVEL_1, AnyFunction
from exdbsql.schema.changes import view_dependencies
from exdbsql.schema.lexer.identifiers import quote_name, quote_text, split_identifiers
from exdbsql.schema.lexer.tokens import Token, TokenKind, tokenize
from exdbsql.schema.model.canonical import KEYWORDS, canonical_tokens
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.stored_texts import StoredText

_TYPES_BEFORE_STRINGS: Final = frozenset(["date", "time", "timestamp", "interval", "timestamptz"])


@LEVEL_1.replaces(view_dependencies.with_renamed_constants)
def _with_renamed_constants(
    _: AnyFunction, dictionary: Dictionary, name: str, new_name: str, *, is_type: bool = False
) -> Dictionary:
    """Of the relations, only a sequence is followed, and only in defaults."""

    def rewrite(stored: StoredText) -> str:
        text, new = stored.text, quote_name(new_name)
        if is_type:
            return replaced(text, {(token.start, token.end): new for token, _ in type_references(text, name)})
        found = _sequence_references(text, name) if stored.place == "default" else ()
        return replaced(text, {(token.start, token.end): quote_text(new) for token in found})

    is_followed = is_type or new_name in dictionary.sequences
    return view_dependencies.with_rewritten_users(dictionary, name, rewrite) if is_followed else dictionary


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
