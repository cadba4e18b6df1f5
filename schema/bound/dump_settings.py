"""The settings of a SQL dump. The shell needs them without the code that prints a dump."""

from typing import Final

from exdbsql.schema.model.objects.table_settings import DEFAULT_LITERALS, DEFAULT_SETTINGS

DUMP_HEADER: Final = ("SET client_encoding = 'UTF8';", "SET search_path = public;", "SET TIME ZONE 'UTC';")
"""The dumps of all releases begin with these statements. Their first transaction creates all tables."""

TABLE_SETTINGS: Final = tuple(f"SET LOCAL {DEFAULT_SETTINGS[one]} = {sql};" for one, sql in DEFAULT_LITERALS.items())
"""The kind and the parameters that a printed table omits."""
