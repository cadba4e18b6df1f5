"""Decides which databases need a home voter, and lists the tables that it keeps."""

from typing import Final

from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.objects.table_settings import DEFAULT_SETTINGS

DISTRIBUTED_DATABASE: Final = {
    DEFAULT_SETTINGS["kind"]: "distributed",
    DEFAULT_SETTINGS["on_conflict"]: "newest_column",
    DEFAULT_SETTINGS["on_error"]: "quarantine",
}
"""The settings that CREATE DISTRIBUTED DATABASE stores."""


def needing_homes(dictionary: Dictionary) -> list[str]:
    """The databases whose new tables are DISTRIBUTED by default. The settings of single roles do not count."""
    setting = DEFAULT_SETTINGS["kind"]
    common = dictionary.common_settings.get(setting, "")
    return [
        name
        for name in dictionary.database_names()
        if dictionary.databases[name].get(setting, common).lower() == "distributed"
        and name not in ("template0", "template1")
    ]


def home_tables(dictionary: Dictionary, database: str) -> list[str]:
    """The DISTRIBUTED tables of a database that store rows, in the order of their creation."""
    found = sorted(
        (one.id, one.name)
        for one in dictionary.tables.values()
        if one.kind is TableKind.DISTRIBUTED and not one.partition_key and split_name(one.name)[0] == database
    )
    return [name for _, name in found]
