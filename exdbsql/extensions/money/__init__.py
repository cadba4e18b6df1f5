"""The type money in the locale C (PostgreSQL's manual, section 8.2)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "money",
    None,
    "amounts of money",
    types=("money",),
    functions=("cash_words", "cashlarger", "cashsmaller", "sum"),
    operators=("+", "-", "*", "/"),
    oid_count=40,
    needs_typed_operand=True,
)
