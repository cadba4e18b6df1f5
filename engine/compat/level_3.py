"""Finds the definitions that a node of level 3 cannot read or applies differently. DDL that makes one needs level 4."""

from collections.abc import Callable
from typing import Final

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table

_TABLE_FORMS: Final[dict[str, Callable[[Table], bool]]] = {
    "the strict_conflicts parameter of a table": lambda table: table.strict_conflicts,
}
"""The test for each newer form of a table, by its name in messages."""


def level_4_forms(dictionary: Dictionary) -> list[str]:
    """Describe each form in a dictionary that needs level 4."""
    return [form for form, is_in in _TABLE_FORMS.items() if any(map(is_in, dictionary.tables.values()))]
