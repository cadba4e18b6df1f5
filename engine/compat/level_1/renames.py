"""The names that a rename or a move changed in stored text at level 1, which found them by the neighbouring tokens."""

from collections.abc import Iterator, Sequence
from typing import Final

from exdbsql.engine.compat.level import LEVEL_1, AnyFunction
from exdbsql.schema.base.identifiers import RESERVED_WORDS, quote_name, quote_text
from exdbsql.schema.base.tokens import Token, TokenKind, tokenize
from exdbsql.schema.changes import view_dependencies
from exdbsql.schema.model import references
from exdbsql.schema.model.canonical import KEYWORDS, canonical_tokens
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import Reference, dotted_name, replaced
from exdbsql.schema.model.search_path import split_identifiers
from exdbsql.schema.model.stored_texts import StoredText, with_texts
from exdbsql.schema.types.type_names import is_built_in

_BEFORE_STRINGS: Final = RESERVED_WORDS | {"zone", "escape", "uescape", "value", "before", "after", "by"}
_TYPES_BEFORE_STRINGS: Final = frozenset(["date", "time", "timestamp", "interval", "timestamptz"])


@LEVEL_1.replaces(references.movable_references)
def _movable_references(current: AnyFunction, text: str) -> list[Reference]:
    return [*_scanned(tokenize(text)), *(one for one in current(text) if one.kind in ("relation", "qualifier"))]


@LEVEL_1.replaces(references.with_renamed_type)
def _with_renamed_type(_: AnyFunction, text: str, name: str, new_name: str) -> str:
    return replaced(text, {(token.start, token.end): quote_name(new_name) for token, _ in type_references(text, name)})


@LEVEL_1.replaces(view_dependencies.with_renamed_constants)
def _with_renamed_sequence(_: AnyFunction, dictionary: Dictionary, name: str, new_name: str) -> Dictionary:
    """Only defaults follow, and only a sequence."""

    def rewrite(stored: StoredText) -> str:
        tokens = tokenize(stored.text) if stored.place == "default" else []
        spans = [
            (token.start, token.end)
            for function, opening, token in zip(tokens, tokens[1:], tokens[2:], strict=False)
            if function.is_word("nextval", "currval", "setval")
            and opening.is_symbol("(")
            and token.kind is TokenKind.STRING
            and ".".join(split_identifiers(token.value)).removeprefix("public.") == name
        ]
        return replaced(stored.text, dict.fromkeys(spans, quote_text(quote_name(new_name))))

    if new_name not in dictionary.sequences:
        return dictionary
    tables, users = dictionary.tables, sorted(dictionary.references.keys(("name", name), "tables"))
    return dictionary.changed(tables=tables.updated((one, with_texts("tables", tables[one], rewrite)) for one in users))


def _scanned(tokens: Sequence[Token]) -> Iterator[Reference]:
    """The possible user-defined types of casts and typed literals, and the relations that string constants name."""
    calls = [""]
    for i, token in enumerate(tokens):
        before = tokens[max(i - 1, 0)]
        if token.is_symbol("("):
            calls.append(calls[-1] if before.is_symbol("(") else before.value)
        elif token.is_symbol(")") and len(calls) > 1:
            calls.pop()
        elif token.kind is TokenKind.STRING:
            after = [one.value for one in tokens[i + 1 : i + 3]]
            is_first = before.is_symbol("(") and calls[-1] in ("nextval", "currval", "setval")
            if (is_first and after[:1] != ["||"]) or after in (["::", "regclass"], ["as", "regclass"]):
                yield Reference("string", split_identifiers(token.value), token.start, token.end)
        elif not before.is_symbol(".") and (name := dotted_name(tokens, i)):
            following = tokens[min(i + 2 * len(name) - 1, len(tokens) - 1)]
            is_literal = following.kind is TokenKind.STRING and not token.is_word(*_BEFORE_STRINGS)
            is_cast = before.is_symbol("::") or (before.is_word("as") and calls[-1] == "cast")
            if (is_cast or is_literal) and (len(name) > 1 or not is_built_in(token.value)):
                yield Reference("type", tuple(part.value for part in name), token.start, name[-1].end)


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
