"""The views of routines and triggers."""

from collections import Counter
from typing import Any, Final

from exdbsql.engine.query.catalog.information_schema.descriptors import (
    NamedRows,
    named,
    type_identity,
    yes,
)
from exdbsql.engine.query.catalog.information_schema.visibility import (
    EXCEPT_SELECT,
    owns,
    sees,
)
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.engine.query.catalog.triggers import action_sql, user_triggers
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES
from exdbsql.schema.model.objects.access import ObjectKey

_MODES: Final = {"in": "IN", "variadic": "IN", "out": "OUT", "table": "OUT", "inout": "INOUT"}
_BUILT_IN: Final = ObjectKey("function", "")
"""No routine has this key, so it has the initial privileges."""


def routine_key(one: Procedure) -> ObjectKey:
    """The key of a routine's owner and privileges."""
    return one.key or _BUILT_IN


def specific_name(source: CatalogSource, one: Procedure) -> tuple[object, str, str]:
    """The qualified name that distinguishes a routine from its overloads."""
    suffix = f"_{one.oid}"
    name = one.name.encode()[: MAX_NAME_BYTES - len(suffix)].decode(errors="ignore")
    return source.database, one.schema, name + suffix


def routine_names(source: CatalogSource, one: Procedure) -> dict[str, Any]:
    """The columns of a routine's specific name and of its name."""
    return named("specific", specific_name(source, one)) | named("routine", (source.database, one.schema, one.name))


def routines(source: CatalogSource) -> NamedRows:
    """The routines. Only the owner sees a body."""
    procedures = Procedures(source)
    for one in procedures.by_oid.values():
        if not sees(source, routine_key(one)):
            continue
        routine, result = one.routine, {}
        if one.kind != "p":
            result = type_identity(source, procedures.type_oid(one, routine.result), "type_udt")
            result |= row(dtd_identifier="0", is_null_call=yes(routine.is_strict))
        yield row(
            **routine_names(source, one), **result, routine_type={"f": "FUNCTION", "p": "PROCEDURE"}.get(one.kind),
            routine_body="SQL" if one.language == "sql" else "EXTERNAL",
            routine_definition=one.source_text if owns(source, routine_key(one)) else None,
            external_language=one.language.upper(), parameter_style="GENERAL",
            is_deterministic=yes(routine.volatility == "immutable"), sql_data_access="MODIFIES",
            schema_level_routine="YES", max_dynamic_result_sets=0, as_locator="NO", is_udt_dependent="NO",
            security_type="DEFINER" if routine.is_security_definer else "INVOKER",
        )  # fmt: skip


def parameters(source: CatalogSource) -> NamedRows:
    """The arguments of routines. Only the owner sees a default."""
    procedures = Procedures(source)
    for one in procedures.by_oid.values():
        for position, argument in enumerate(one.routine.arguments if sees(source, routine_key(one)) else (), 1):
            yield row(
                **named("specific", specific_name(source, one)),
                **type_identity(source, procedures.type_oid(one, argument.type)),
                ordinal_position=position, parameter_mode=_MODES[argument.mode], is_result="NO", as_locator="NO",
                parameter_name=argument.name or None, dtd_identifier=str(position),
                parameter_default=procedures.default_sql(argument) if owns(source, routine_key(one)) else None,
            )  # fmt: skip


def triggers(source: CatalogSource) -> Rows:
    """One row for each event of a trigger. Only the owner sees a condition."""
    procedures = Procedures(source)
    order: Counter[object] = Counter()
    for listed in user_triggers(source, procedures):
        one = listed.trigger
        table, condition = source.full_name(one.relation), one.condition if owns(source, one.relation) else None
        for event in one.events if sees(source, one.relation, EXCEPT_SELECT) else ():
            if event != "TRUNCATE":
                order[group := (one.relation, event, one.for_each_row, one.timing)] += 1
                yield (
                    *(*table[:2], one.name, event, *table, order[group]),
                    *(condition and source.condition_sql(condition, one.relation), action_sql(procedures, listed)),
                    *("ROW" if one.for_each_row else "STATEMENT", one.timing, one.old_table, one.new_table, *[None] * 3),
                )  # fmt: skip


def triggered_update_columns(source: CatalogSource) -> Rows:
    """The columns of UPDATE OF."""
    for one in source.triggers:
        table = source.full_name(one.relation)
        for column in one.columns:
            if sees(source, one.relation, ("INSERT", "UPDATE", "REFERENCES"), column):
                yield *table[:2], one.name, *table, column
