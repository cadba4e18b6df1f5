"""The settings of a SQL dump. The shell needs them without the code that prints a dump."""

from typing import Final

DUMP_HEADER: Final = ("SET client_encoding = 'UTF8';", "SET search_path = public;", "SET TIME ZONE 'UTC';")
"""The dumps of all releases begin with these statements. Their first transaction creates all tables."""

TABLE_SETTINGS: Final = (
    "SET LOCAL exdbsql.default_table_kind = replicated;",
    "SET LOCAL exdbsql.default_on_conflict = 'error';",
    "SET LOCAL exdbsql.default_on_error = 'abort';",
    "SET LOCAL exdbsql.default_strict_conflicts = off;",
)
"""The kind and the parameters that a printed table omits."""
