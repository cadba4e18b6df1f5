"""Results built by the shell. They have the shape of database results and use the same renderer."""

from exdbsql.common.result import ColumnInfo


def columns(*pairs: tuple[str, str]) -> tuple[ColumnInfo, ...]:
    """Columns from pairs of name and type."""
    return tuple(ColumnInfo(name, type_name) for name, type_name in pairs)
