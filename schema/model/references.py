"""Finds and replaces the names of relations and types in the text of a query or an expression."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from exdbsql.schema.base.caches import text_cache
from exdbsql.schema.base.identifiers import RESERVED_WORDS, quote_name, quote_text
from exdbsql.schema.base.stored_names import SYSTEM_SCHEMAS, split_name
from exdbsql.schema.base.tokens import Token, TokenKind, tokenize
from exdbsql.schema.model.extensions import providers, with_shown_members
from exdbsql.schema.model.queries import table_nodes
from exdbsql.schema.model.search_path import STORED_PATH, Names, split_identifiers
from exdbsql.schema.model.stored_calls import Call, calls_in, trees
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.type_names import is_built_in, names_folder_type

_IDENTIFIERS: Final = (TokenKind.WORD, TokenKind.QUOTED_NAME)
_BEFORE_STRINGS: Final = RESERVED_WORDS | {"zone", "escape", "uescape", "value", "before", "after", "by"}


class Reference(NamedTuple):
    """A name in a text.

    Attributes:
        kind: "relation", "type", "string" for a relation in a string constant, or "qualifier" for the schema and table
            before a column.
    """

    kind: str
    parts: tuple[str, ...]
    start: int
    end: int

    def stored(self, names: Names) -> str:
        """The stored name of the object."""
        return names.type_or_relation(self.parts) if self.kind == "type" else names.relation(self.parts)

    def spelled(self, name: str) -> str:
        """The text that replaces this reference with `name`, which is SQL text."""
        return quote_text(name) if self.kind == "string" else name


def replaced(text: str, replacements: Mapping[tuple[int, int], str]) -> str:
    """The text with the spans replaced."""
    for (start, end), new in sorted(replacements.items(), reverse=True):
        text = text[:start] + new + text[end:]
    return text


def dotted_name(tokens: Sequence[Token], at: int) -> list[Token]:
    """The identifiers of the possibly qualified name that begins at an index."""
    found: list[Token] = []
    while at < len(tokens) and tokens[at].kind in _IDENTIFIERS and (not found or tokens[at - 1].is_symbol(".")):
        found.append(tokens[at])
        at += 2
    return found


def expression_references(tokens: Sequence[Token]) -> Iterator[Reference]:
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


def query_references(text: str, offset: int = 0) -> Iterator[Reference]:
    """The relations and qualifiers of the query that begins at `offset`."""
    for start, root in trees(text[offset:]):
        yield from _tree_references(text, root, offset + start)


def _tree_references(text: str, root: nodes.Node, offset: int) -> Iterator[Reference]:
    for table in table_nodes(root):
        yield Reference("relation", table.parts, offset + table.start, offset + table.end)
    for node in walk(root):
        if isinstance(node, (nodes.ColumnRef, nodes.Star)) and len(node.parts) > 1 + isinstance(node, nodes.ColumnRef):
            start = offset + node.start
            *_, last, _, _ = tokenize(text[start : offset + node.end])
            parts = node.parts if isinstance(node, nodes.Star) else node.parts[:-1]
            yield Reference("qualifier", parts, start, start + last.end)


@text_cache(1024)
def code_references(text: str) -> tuple[Reference, ...]:
    """The relations and types that a body, a condition or the default of an argument names."""
    relations = (
        Reference("relation", table.parts, offset + table.start, offset + table.end)
        for offset, tree in trees(text)
        for table in table_nodes(tree)
    )
    found = (*expression_references(tokenize(text)), *relations)
    return tuple(one for one in found if len(one.parts) < 2 or one.parts[-2] not in SYSTEM_SCHEMAS)


def _rewritten(text: str, new_name: Callable[[Reference], str | None], *, query: bool) -> str:
    found = [*expression_references(tokenize(text)), *(query_references(text) if query else ())]
    return replaced(text, {(one.start, one.end): one.spelled(new) for one in found if (new := new_name(one))})


def shown_text(text: str, names: Names, *, query: bool = False) -> str:
    """A stored expression or query as the session would write it."""
    known = names.dictionary
    stored_names = Names(known, STORED_PATH)

    def shown(reference: Reference) -> str | None:
        if reference.kind == "qualifier" or (reference.kind == "type" and reference.parts[:-1] == ("pg_catalog",)):
            return None
        stored = reference.stored(stored_names)
        exists = (reference.kind == "type" and stored in known.types) or names.is_relation(stored)
        return names.shown(stored) if exists else None

    text = _rewritten(_with_qualified_members(text, stored_names, names.path.database), shown, query=query)
    calls = ((call, call.stored(names.path.database)) for call in (calls_in(text) if known.routines else ()))
    routines = {
        (call.start, call.end): names.shown_routine(stored, qualified=len(call.parts) > 1)
        for call, stored in calls
        if stored in known.routines
    }
    return with_shown_members(replaced(text, routines), names)


def _with_qualified_members(text: str, names: Names, database: str) -> str:
    """A schema file names the members of folders as its author wrote them. This gives them their stored spelling."""
    types = (one for one in expression_references(tokenize(text)) if one.kind == "type")
    found: list[Reference | Call] = [one for one in types if names_folder_type(one.parts, names.types)]
    for call in calls_in(text) if names.extensions else ():
        if providers(call.parts[-1]) and call.stored(database) not in names.dictionary.routines:
            found.append(call)
    return replaced(text, {(one.start, one.end): f"pg_catalog.{quote_name(one.parts[-1])}" for one in found})


def names_in_string(text: str, name: str) -> list[Reference]:
    """The string constants of a stored text that name a relation."""
    found = expression_references(tokenize(text)) if "'" in text or "$" in text else ()
    return [one for one in found if one.kind == "string" and one.parts[-1:] == (name,)]


def with_renamed_string(text: str, name: str, new_name: str) -> str:
    """A stored text in which the string constants that name a relation follow its new stored name."""
    found = names_in_string(text, name)
    return replaced(text, {(one.start, one.end): one.spelled(quote_name(new_name)) for one in found})


def with_moved_names(
    text: str, names: Names, relations: Mapping[str, str], types: Mapping[str, str], *, query: bool = False
) -> str:
    """A stored expression or query after objects have got other stored names. `names` are those of its database."""

    def moved(reference: Reference) -> str | None:
        stored = reference.stored(names)
        new = (types if reference.kind == "type" and stored in names.dictionary.types else relations).get(stored)
        if new is None:
            return None
        return ".".join(map(quote_name, split_name(new)[1:] if reference.kind == "qualifier" else (new,)))

    return _rewritten(text, moved, query=query)
