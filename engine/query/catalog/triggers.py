"""Builds ``pg_trigger``, and prints triggers as ``pg_get_triggerdef`` does.

As in PostgreSQL, a foreign key appears as four internal triggers. Its enforcement does not use them.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.partitions import parent_trigger
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array, row
from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_text
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.names.routine_lookup import find_routine
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.objects.table import ForeignKey, ReferentialAction, Table
from exdbsql.schema.model.objects.triggers import Event, Trigger

_EVENT_BITS: Final = {"INSERT": 4, "DELETE": 8, "UPDATE": 16, "TRUNCATE": 32}
_TIMING_BITS: Final = {"BEFORE": 2, "AFTER": 0, "INSTEAD OF": 64}


class ListedTrigger(NamedTuple):
    """A row of ``pg_trigger``.

    Attributes:
        constraint: the OID of its constraint, or 0.
        key, other: for an internal trigger, its foreign key and the table at the key's other end.
    """

    oid: int
    trigger: Trigger
    function: Procedure
    constraint: int = 0
    key: ForeignKey | None = None
    other: str = ""


def user_triggers(source: CatalogSource, procedures: Procedures) -> Iterator[ListedTrigger]:
    """The triggers that CREATE TRIGGER made."""
    for one in source.triggers:
        (function,) = (p for p in procedures.named(_function_name(source, one)) if not p.routine.inputs)
        constraint = source.oid_of.constraint(one.relation, one.name) if one.is_constraint else 0
        yield ListedTrigger(source.oid_of.trigger(one.relation, one.name), one, function, constraint)


def _function_name(source: CatalogSource, trigger: Trigger) -> tuple[str, str]:
    is_own = any(not one.inputs for one in source.dictionary.routines.get(trigger.function, ()))
    return source.full_name(trigger.function)[1:] if is_own else ("pg_catalog", trigger.function)


def all_triggers(source: CatalogSource, procedures: Procedures) -> Iterator[ListedTrigger]:
    """Like `user_triggers`, with the internal triggers."""
    yield from user_triggers(source, procedures)
    for table in source.tables.values():
        for key in table.foreign_keys:
            yield from _internal_triggers(source, procedures, table, key)


def _internal_triggers(
    source: CatalogSource, procedures: Procedures, table: Table, key: ForeignKey
) -> Iterator[ListedTrigger]:
    constraint = source.oid_of.constraint(table.name, key.name)
    parts: tuple[tuple[Event, ReferentialAction | None], ...] = (
        ("DELETE", key.on_delete), ("UPDATE", key.on_update), ("INSERT", None), ("UPDATE", None),
    )  # fmt: skip
    for oid, (event, action) in zip(oids.key_trigger_oids(constraint), parts, strict=True):
        side, relation, other = ("c", table.name, key.parent) if action is None else ("a", key.parent, table.name)
        verb = "check" if action is None else action.value.replace(" ", "").lower()
        (function,) = procedures.named(("pg_catalog", f"RI_FKey_{verb}_{event[:3].lower()}"))
        can_wait = verb in ("check", "noaction")
        trigger = Trigger(
            f"RI_ConstraintTrigger_{side}_{oid}", relation, "AFTER", (event,), function.name, for_each_row=True,
            is_constraint=True, is_deferrable=can_wait and key.deferrable,
            is_initially_deferred=can_wait and key.initially_deferred,
            firing="origin" if source.dictionary.tables[relation].enforces_references else "disabled",
        )  # fmt: skip
        yield ListedTrigger(oid, trigger, function, constraint, key, other)


def action_sql(procedures: Procedures, listed: ListedTrigger) -> str:
    """The EXECUTE FUNCTION clause."""
    return (
        f"EXECUTE FUNCTION {procedures.name(listed.function)}({', '.join(map(quote_text, listed.trigger.arguments))})"
    )


def trigger_sql(source: CatalogSource, procedures: Procedures, listed: ListedTrigger, pretty: bool) -> str:
    """The CREATE TRIGGER statement."""
    one, names = listed.trigger, source.names
    columns = f" OF {quote_names(one.columns)}" if one.columns else ""
    events = " OR ".join(event + columns * (event == "UPDATE") for event in one.events)
    parts = [f"CREATE {'CONSTRAINT ' * one.is_constraint}TRIGGER {quote_name(one.name)} {one.timing} {events} ON"]
    parts.append(names.shown(one.relation) if pretty else names.qualified(one.relation))
    if listed.other:
        parts.append(f"FROM {names.shown(listed.other)}")
    if one.is_constraint:
        initially = "DEFERRED" if one.is_initially_deferred else "IMMEDIATE"
        parts.append(f"{'NOT ' * (not one.is_deferrable)}DEFERRABLE INITIALLY {initially}")
    if one.old_table or one.new_table:
        tables = ("OLD", one.old_table), ("NEW", one.new_table)
        parts += ["REFERENCING", *(f"{age} TABLE AS {quote_name(name)}" for age, name in tables if name)]
    parts.append(f"FOR EACH {'ROW' if one.for_each_row else 'STATEMENT'}")
    if one.condition:
        parts.append(f"WHEN ({source.condition_sql(one.condition, one.relation, pretty)})")
    return " ".join((*parts, action_sql(procedures, listed)))


def pg_trigger(source: CatalogSource) -> Rows:
    """The rows of ``pg_trigger``."""
    for oid, one, function, constraint, key, other in all_triggers(source, Procedures(source)):
        numbers = [source.dictionary.tables[one.relation].column_index(name) + 1 for name in one.columns]
        index = key and source.referenced_index(other if one.relation == key.parent else one.relation, key)
        yield row(
            oid=oid, tgrelid=source.oid_of.relation(one.relation), tgname=one.name, tgfoid=function.oid,
            tgtype=one.for_each_row + _TIMING_BITS[one.timing] + sum(_EVENT_BITS[event] for event in one.events),
            tgenabled=one.firing[0].upper(), tgisinternal=key is not None, tgconstrrelid=source.oid_of.relation(other) if key else 0,
            tgconstrindid=source.oid_of.relation(index.name) if index else 0, tgconstraint=constraint,
            tgdeferrable=one.is_deferrable, tginitdeferred=one.is_initially_deferred, tgnargs=len(one.arguments),
            tgattr=array(numbers), tgargs="".join(f"{text}\0" for text in one.arguments).encode(),
            tgqual=one.condition, tgoldtable=one.old_table, tgnewtable=one.new_table, tgparentid=parent_trigger(source, one),
        )  # fmt: skip


def pg_event_trigger(source: CatalogSource) -> Rows:
    """The rows of ``pg_event_trigger``."""
    for name, one in source.whole.listed(source.dictionary.event_triggers).items():
        owner = roles.owner_id(source.access, ObjectKey("event trigger", name))
        function = source.oid_of.routine(find_routine(source.dictionary, RoutineName("routine", one.function, ())))
        oid, firing = source.oid_of.named("event trigger", name), one.firing[0].upper()
        yield oid, bare_name(name), one.event, owner, function, firing, array(one.tags) or None
