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
"""For a field of `Table`, the value that dumps and canonical DDL omit, as a dump writes its setting."""

OMITTED_VALUES: Final = {field: literal.strip("'") for field, literal in DEFAULT_LITERALS.items()}

DEFAULT_VALUES: Final = OMITTED_VALUES | {"strict_conflicts": "on"}
"""The initial values of the settings, and the results of ALTER TABLE ... RESET."""

DEFAULT_SETTINGS: Final = {
    field: f"exdbsql.default_{'table_kind' if field == 'kind' else field}" for field in DEFAULT_LITERALS
}
"""The names of the settings. With a dot in their names, servers that lack them still accept them in a dump."""
