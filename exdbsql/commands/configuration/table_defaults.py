"""Gives a new table the kind and the parameters that its statement leaves to the session's settings.

This happens at each execution, on the node of the session. Cached statements, the log and other nodes therefore never
depend on the settings.
"""

from dataclasses import replace

from exdbsql.commands.configuration.settings import Settings
from exdbsql.schema.ddl.storage import parse_table_parameter
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.objects.table_settings import DEFAULT_SETTINGS, OMITTED_VALUES
from exdbsql.schema.model.statements.ddl_statements import CreateTable


def with_table_defaults(statement: CreateTable, settings: Settings) -> CreateTable:
    """The statement with the values of the settings for what it omits."""
    table, omitted = statement.table, statement.omitted
    if "kind" in omitted:
        table = replace(table, kind=TableKind[settings.get(DEFAULT_SETTINGS["kind"]).upper()])
    if table.kind is TableKind.DISTRIBUTED:
        values = {one: parse_table_parameter(one, settings.get(DEFAULT_SETTINGS[one])) for one in omitted - {"kind"}}
        table = replace(table, **values)
    return replace(statement, table=table)


def changed_defaults(table: Table, settings: Settings) -> list[str]:
    """What a statement must declare to create an equal table under these settings, even if it has the usual value."""
    names = DEFAULT_SETTINGS if table.kind is TableKind.DISTRIBUTED else ("kind",)
    return [one for one in names if settings.get(DEFAULT_SETTINGS[one]) != OMITTED_VALUES[one]]
