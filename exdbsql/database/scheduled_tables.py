"""Chooses the tables of a scheduled SCATTER or GATHER that lists none."""

from collections.abc import Iterable

from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.row_security import has_row_privilege, updatable_columns


def distributed_tables(dictionary: Dictionary) -> dict[str, list[Table]]:
    """The DISTRIBUTED tables that store rows, by database and in the order of their creation."""
    found: dict[str, list[Table]] = {}
    for table in sorted(dictionary.tables.values(), key=lambda one: one.id):
        if table.kind is TableKind.DISTRIBUTED and not table.partition_key:
            found.setdefault(split_name(table.name)[0], []).append(table)
    return found


def permitted(dictionary: Dictionary, table: Table, writers: Iterable[str], readers: Iterable[str]) -> bool:
    """Whether each of the `writers` may send some change of a table, and each of the `readers` may fetch it."""
    return all(_may_send(dictionary, table, role) for role in writers) and all(
        has_row_privilege(dictionary, table, role, "SELECT") for role in readers
    )


def _may_send(dictionary: Dictionary, table: Table, role: str) -> bool:
    is_granted = any(has_row_privilege(dictionary, table, role, one) for one in ("INSERT", "DELETE"))
    return is_granted or bool(updatable_columns(dictionary, table, role))
