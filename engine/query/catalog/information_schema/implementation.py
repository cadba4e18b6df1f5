"""The relations that describe the server. Their numbers and names are those of the SQL standard."""

from typing import Final

from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.query.functions.preset_settings import SETTINGS
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES
from exdbsql.schema.model.table_rules import MAX_COLUMNS

_NAME_LENGTHS: Final = {
    30: "COLUMN NAME", 31: "CURSOR NAME", 32: "SCHEMA NAME", 34: "CATALOG NAME", 35: "TABLE NAME", 107: "USER NAME",
    10005: "IDENTIFIER", 25004: "SESSION USER", 25005: "SYSTEM USER",
}  # fmt: skip


def information_schema_catalog_name(source: CatalogSource) -> Rows:
    """The current database."""
    return [(source.database,)]


def sql_implementation_info(source: CatalogSource) -> Rows:
    """The properties that are the same in all sessions."""
    return [
        ("17", "DBMS NAME", None, "PostgreSQL", "the dialect of exdbsql"),
        ("18", "DBMS VERSION", None, SETTINGS["server_version"], None),
        ("23", "CURSOR COMMIT BEHAVIOR", 1, None, "COMMIT closes cursors and keeps prepared statements"),
        ("28", "IDENTIFIER CASE", 3, None, "stored names are case-sensitive"),
        ("46", "TRANSACTION CAPABLE", 2, None, "a transaction can contain DDL"),
        ("85", "NULL COLLATION", 0, None, "NULL sorts last"),
        ("10003", "CATALOG NAME", None, "Y", None),
    ]


def sql_sizing(source: CatalogSource) -> Rows:
    """The fixed limits."""
    yield 101, "MAXIMUM COLUMNS IN TABLE", MAX_COLUMNS, None
    for number, subject in _NAME_LENGTHS.items():
        yield number, f"MAXIMUM {subject} LENGTH", MAX_NAME_BYTES, "in bytes"
