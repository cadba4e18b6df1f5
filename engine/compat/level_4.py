"""Finds the definitions that a node of level 4 cannot read or applies differently. DDL that makes one needs level 5."""

from collections.abc import Iterator

from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.schema.model.changed_objects import changed_tables


def level_5_forms(catalog: PrivateCatalog) -> Iterator[str]:
    """Describe each form that needs level 5 in the objects that DDL has created or changed."""
    from exdbsql.engine.compat.inventories.gate import newer_forms  # Only a cluster in an upgrade needs these.
    from exdbsql.engine.compat.inventories.inventory import OF_LEVEL_4

    if any(new and new.merges_columns for _, new in changed_tables(catalog.base, catalog.dictionary)):
        yield "the conflict policy newest_column"
    yield from newer_forms(catalog.base, catalog.dictionary, OF_LEVEL_4)
