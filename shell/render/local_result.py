"""Results built by the shell. They have the shape of database results and use the same renderer."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class LocalColumn:
    """A column by name and SQL type."""

    name: str
    type_name: str


def columns(*pairs: tuple[str, str]) -> tuple[LocalColumn, ...]:
    """Columns from pairs of name and type."""
    return tuple(LocalColumn(name, type_name) for name, type_name in pairs)
