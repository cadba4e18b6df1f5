"""Finds the constants in a text that name user-defined text search configurations and dictionaries."""

from collections.abc import Iterator

from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.objects.text_search import SEARCH_TYPES, from_folder
from exdbsql.schema.model.text.references import Reference
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all


def search_constants(text: str) -> Iterator[Reference]:
    """The strings that are cast to regconfig or regdictionary. Their kind is that of the object."""
    for offset, tree in trees(text) if any(name in text.lower() for name in SEARCH_TYPES) else ():
        for cast in find_all(tree, nodes.Cast):
            kind, value = SEARCH_TYPES.get(cast.type.parts[-1]), cast.operand
            if not kind or cast.type.is_array or not isinstance(value, nodes.String):
                continue
            if parts := from_folder("user_name")(kind, value.value):
                token = next(scan(text, offset + value.start))
                yield Reference(kind, parts, token.start, token.end, "")
