"""The types bit and bit varying (PostgreSQL's manual, sections 8.10 and 9.6)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "bit_strings",
    None,
    "bit strings",
    types=("bit", "bit varying", "varbit"),
    functions=(
        *("bit_and", "bit_count", "bit_length", "bit_or", "bit_xor", "get_bit", "length", "octet_length"),
        *("overlay", "set_bit", "strpos", "substring"),
    ),
    operators=("||", "&", "|", "#", "~", "<<", ">>"),
)
