"""Lets constants such as ``'app'::regnamespace`` in stored definitions follow the new name of their schema."""

from collections.abc import Iterator

from exdbsql.schema.lexer.identifiers import quote_name, quote_text, split_identifiers
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.dependencies import SCHEMA_CONSTANTS
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import value_of, with_entries
from exdbsql.schema.model.references import replaced, string_elements
from exdbsql.schema.model.stored_calls import trees
from exdbsql.schema.model.stored_texts import CODE_PARTS, StoredText, texts_of, with_texts
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all


def with_renamed_constants(dictionary: Dictionary, schema: str, new_name: str) -> Dictionary:
    """Both names are stored names. As in PostgreSQL, a constant holds the schema itself and not its name."""

    def renamed(stored: StoredText) -> str:
        spans = _constants(stored.text, bare_name(schema))
        return replaced(stored.text, dict.fromkeys(spans, quote_text(quote_name(bare_name(new_name)))))

    entries = {
        (part, name): with_texts(part, value, renamed)
        for part, name in sorted(dictionary.dependents(SCHEMA_CONSTANTS))
        if part in ("tables", "views", *CODE_PARTS)
        and (value := value_of(dictionary, part, name))
        and split_name(name)[0] == split_name(schema)[0]
        and any(renamed(one) != one.text for one in texts_of(part, value))
    }
    return dictionary.changed(**with_entries(dictionary, entries)) if entries else dictionary


def _constants(text: str, name: str) -> Iterator[tuple[int, int]]:
    for offset, tree in trees(text) if "regnamespace" in text.lower() else ():
        for cast in find_all(tree, nodes.Cast):
            for constant in string_elements(cast.operand) if cast.type.parts[-1] == "regnamespace" else ():
                if split_identifiers(constant.value) == (name,):
                    token = next(scan(text, offset + constant.start))
                    yield token.start, token.end
