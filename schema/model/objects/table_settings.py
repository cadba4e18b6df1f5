"""The settings that apply if CREATE TABLE omits the kind or a parameter.

The shell needs them without the code that reads a table definition.
"""

from typing import Final

DEFAULT_LITERALS: Final = {
    "kind": "replicated",
    "on_conflict": "'error'",
    "on_error": "'abort'",
    "strict_conflicts": "off",
}
"""For a field of `Table`, the initial value of its setting as a dump writes it."""

DEFAULT_VALUES: Final = {field: literal.strip("'") for field, literal in DEFAULT_LITERALS.items()}

DEFAULT_SETTINGS: Final = {
    field: f"exdbsql.default_{'table_kind' if field == 'kind' else field}" for field in DEFAULT_LITERALS
}
"""The names of the settings. With a dot in their names, servers that lack them still accept them in a dump."""
