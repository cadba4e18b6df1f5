"""Builds the views of ``information_schema`` that describe routines and triggers."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.catalog.dependencies import used_by_routines
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView, row
from exdbsql.engine.query.catalog.triggers import action_sql, user_triggers
from exdbsql.engine.query.catalog.types import type_rows
from exdbsql.schema.base.identifiers import MAX_NAME_BYTES
from exdbsql.schema.model.access import PUBLIC, SUPERUSER, initial_acl

_MODES: Final = {"in": "IN", "variadic": "IN", "out": "OUT", "table": "OUT", "inout": "INOUT"}


def yes(value: object) -> str:
    """The standard's spelling of a truth value."""
    return "YES" if value else "NO"


def _named(prefix: str, values: Iterable[object]) -> dict[str, object]:
    return dict(zip((f"{prefix}_{part}" for part in ("catalog", "schema", "name")), values, strict=True))


def _specific(source: CatalogSource, one: Procedure) -> tuple[object, str, str]:
    suffix = f"_{one.oid}"
    name = one.name.encode()[: MAX_NAME_BYTES - len(suffix)].decode(errors="ignore")
    return source.database_name(source.names.path.database), one.schema, name + suffix


def _types(source: CatalogSource, prefix: str) -> dict[int, dict[str, object]]:
    """The columns that describe each type, by its OID."""
    schemas = {oid: name for name, oid in source.namespaces.items()}
    database, names = source.database_name(source.names.path.database), {t.oid: t.name for t in source.registered_types}
    return {
        t["oid"]: _named(prefix, (database, schemas[t["typnamespace"]], t["typname"]))
        | row(data_type="ARRAY" if t["typelem"] and t["typlen"] == -1 else names.get(t["oid"], "USER-DEFINED"))
        for t in type_rows(source)
    }


def _routines(source: CatalogSource) -> Iterator[dict[str, Any]]:
    procedures, types = Procedures(source), _types(source, "type_udt")
    for one in procedures.by_oid.values():
        routine, specific = one.routine, _specific(source, one)
        result = row(dtd_identifier="0", is_null_call=yes(routine.is_strict))
        yield row(
            **_named("specific", specific), **_named("routine", (*specific[:2], one.name)),
            **({} if one.kind == "p" else result | types[procedures.type_oid(one, routine.result)]),
            routine_type={"f": "FUNCTION", "p": "PROCEDURE"}.get(one.kind),
            routine_body="SQL" if one.language == "sql" else "EXTERNAL", routine_definition=one.source_text,
            external_language=one.language.upper(), parameter_style="GENERAL",
            is_deterministic=yes(routine.volatility == "immutable"), sql_data_access="MODIFIES",
            schema_level_routine="YES", max_dynamic_result_sets=0, as_locator="NO", is_udt_dependent="NO",
            security_type="DEFINER" if routine.is_security_definer else "INVOKER",
        )  # fmt: skip


def _parameters(source: CatalogSource) -> Iterator[dict[str, Any]]:
    procedures, types = Procedures(source), _types(source, "udt")
    for one in procedures.by_oid.values():
        for position, argument in enumerate(one.routine.arguments, 1):
            yield row(
                **_named("specific", _specific(source, one)), **types[procedures.type_oid(one, argument.type)],
                ordinal_position=position, parameter_mode=_MODES[argument.mode], is_result="NO", as_locator="NO",
                parameter_name=argument.name or None, dtd_identifier=str(position),
                parameter_default=procedures.default_sql(argument),
            )  # fmt: skip


def _privileges(source: CatalogSource) -> Rows:
    built_in = initial_acl("function", SUPERUSER)
    for one in Procedures(source).by_oid.values():
        owner, grants = built_in if one.key is None else source.access.acl(one.key)
        specific = _specific(source, one)
        for grantee, privilege, grantor, grantable in sorted(grants):
            names = *specific, *specific[:2], one.name
            yield (
                grantor,
                "PUBLIC" if grantee == PUBLIC else grantee,
                *names,
                privilege,
                yes(grantable or grantee == owner),
            )


def _routine_usage(source: CatalogSource) -> Rows:
    own = {one.oid: _specific(source, one) for one in Procedures(source).own}
    return [(*own[user], *own[used]) for user, used in used_by_routines(source) if used in own]


def _relation_usage(source: CatalogSource, *, of_sequences: bool) -> Rows:
    own = {one.oid: one for one in Procedures(source).own}
    for user, used in used_by_routines(source):
        if used in source.relations and (source.relations[used] in source.sequences) == of_sequences:
            specific = _specific(source, own[user])
            yield *specific, *specific[:2], own[user].name, *source.full_name(source.relations[used])


def _triggers(source: CatalogSource) -> Rows:
    procedures = Procedures(source)
    order: Counter[object] = Counter()
    for listed in user_triggers(source, procedures):
        one = listed.trigger
        table = source.full_name(one.relation)
        for event in one.events:
            if event != "TRUNCATE":
                order[group := (one.relation, event, one.for_each_row, one.timing)] += 1
                yield (
                    *(*table[:2], one.name, event, *table, order[group]),
                    *(one.condition and source.condition_sql(one.condition, one.relation), action_sql(procedures, listed)),
                    *("ROW" if one.for_each_row else "STATEMENT", one.timing, one.old_table, one.new_table, *[None] * 3),
                )  # fmt: skip


def _update_columns(source: CatalogSource) -> Rows:
    for one in source.triggers:
        table = source.full_name(one.relation)
        yield from ((*table[:2], one.name, *table, column) for column in one.columns)


def _sparse(layout: str, make: Callable[[CatalogSource], Iterable[dict[str, Any]]]) -> SystemView:
    """A view in which every omitted value is NULL."""
    nulls = {word.partition(":")[0]: None for word in layout.split()}
    return SystemView(layout, lambda source: (nulls | one for one in make(source)))


def _names(*prefixes: str) -> str:
    return " ".join(f"{prefix}_catalog {prefix}_schema {prefix}_name" for prefix in prefixes)


_TYPE: Final = (
    f"data_type character_maximum_length:i character_octet_length:i {_names('character_set', 'collation')} "
    "numeric_precision:i numeric_precision_radix:i numeric_scale:i datetime_precision:i interval_type "
    f"interval_precision:i {_names('type_udt', 'scope')} maximum_cardinality:i dtd_identifier"
)
_RESULT_CAST: Final = " ".join(
    f"result_cast_{word}".replace("character_maximum", "char_max").replace("character", "char")
    for word in ("from_data_type", "as_locator", *_TYPE.split()[1:])
)
_TRIGGERED: Final = "event_object_catalog event_object_schema event_object_table"
_PRIVILEGES: Final = SystemView(
    f"grantor grantee {_names('specific', 'routine')} privilege_type is_grantable", _privileges
)
RELATIONS: Final = {
    "routines": _sparse(
        f"{_names('specific', 'routine')} routine_type {_names('module', 'udt')} {_TYPE} routine_body "
        "routine_definition external_name external_language parameter_style is_deterministic sql_data_access "
        "is_null_call sql_path schema_level_routine max_dynamic_result_sets:i is_user_defined_cast "
        f"is_implicitly_invocable security_type {_names('to_sql_specific')} as_locator created:t last_altered:t "
        f"new_savepoint_level is_udt_dependent {_RESULT_CAST}",
        _routines,
    ),
    "parameters": _sparse(
        f"{_names('specific')} ordinal_position:i parameter_mode is_result as_locator parameter_name "
        f"{_TYPE.replace('type_udt', 'udt')} parameter_default",
        _parameters,
    ),
    "routine_privileges": _PRIVILEGES,
    "role_routine_grants": _PRIVILEGES,
    "routine_routine_usage": SystemView(_names("specific", "routine"), _routine_usage),
    "routine_table_usage": SystemView(
        _names("specific", "routine", "table"), partial(_relation_usage, of_sequences=False)
    ),
    "routine_sequence_usage": SystemView(
        _names("specific", "routine", "sequence"), partial(_relation_usage, of_sequences=True)
    ),
    "triggers": SystemView(
        f"{_names('trigger')} event_manipulation {_TRIGGERED} action_order:i action_condition action_statement "
        "action_orientation action_timing action_reference_old_table action_reference_new_table "
        "action_reference_old_row action_reference_new_row created:t",
        _triggers,
    ),
    "triggered_update_columns": SystemView(f"{_names('trigger')} {_TRIGGERED} event_object_column", _update_columns),
}
