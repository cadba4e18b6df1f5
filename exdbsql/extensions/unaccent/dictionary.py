"""The text search dictionary ``unaccent``."""

from typing import Final

from exdbsql.extensions.text_search.configurations import Dictionary
from exdbsql.extensions.unaccent.mapping import replacements


def _lexize(word: str) -> str | None:
    changed = word.translate(replacements())
    return None if changed == word else changed


DICTIONARY: Final = Dictionary(15030, "unaccent", _lexize, is_filter=True)
