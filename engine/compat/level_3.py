"""Finds the definitions that a node of level 3 cannot read or applies differently. DDL that makes one needs level 4."""

from collections.abc import Callable
from typing import Final

from exdbsql.engine.txn.catalogs import PrivateCatalog
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.table import Table

_TABLE_FORMS: Final[dict[str, Callable[[Table], bool]]] = {
    "the strict_conflicts parameter of a table": lambda table: table.strict_conflicts,
    "the on_error parameter of a table": lambda table: table.on_error != "abort",
    "the counters parameter of a table": lambda table: bool(table.counters),
    "a bpchar column that keeps its padding": lambda table: any(one.keeps_padding for one in table.columns),
}
"""The test for each newer form of a table, by its name in messages."""


def level_4_forms(catalog: PrivateCatalog) -> list[str]:
    """Describe each form that needs level 4 in the tables that DDL has created or changed."""
    tables = [new for _, new in changed_tables(catalog.base, catalog.dictionary) if new is not None]
    forms = [form for form, is_in in _TABLE_FORMS.items() if any(map(is_in, tables))]
    if any(source.scale is not None for table in catalog.altered.values() for source in table.mapping.sources):
        forms.append("a change to numeric in a LOCAL or DISTRIBUTED table")
    if catalog.dictionary.access.admissions:
        forms.append("a confined site")
    return forms
