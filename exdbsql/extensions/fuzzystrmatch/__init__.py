"""Edit distances and phonetic codes."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "fuzzystrmatch",
    "1.1",
    "edit distances and phonetic codes",
    functions=(
        *("difference", "dmetaphone", "dmetaphone_alt", "levenshtein", "levenshtein_less_equal", "metaphone"),
        *("soundex", "text_soundex"),
    ),
)
