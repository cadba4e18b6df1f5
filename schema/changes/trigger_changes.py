"""Applies the statements on triggers, with PostgreSQL's rules. Each function checks its own privileges."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.entries import with_entry, with_triggers
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.routine_lookup import find_routine, written_name
from exdbsql.schema.model.objects.access import SYSTEM_COLUMNS, ObjectKey, denied, schema_key
from exdbsql.schema.model.objects.event_triggers import EventTrigger
from exdbsql.schema.model.objects.object_errors import required_by, undefined_column
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.triggers import BUILT_IN_TRIGGER_FUNCTIONS, Trigger
from exdbsql.schema.model.partitioning.partition_tree import keys_from_rows, keys_to_rows
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import SetFiring
from exdbsql.schema.model.text.expressions import row_references
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.versioning.overrides import has_current_rules


def _relation_key(dictionary: Dictionary, name: str, role: str) -> ObjectKey:
    if name not in dictionary.relation_names():
        dictionary.table(name)
    if name not in dictionary.views and (name not in dictionary.tables or dictionary.tables[name].query is not None):
        raise ProgrammingError(f'relation "{name}" cannot have triggers', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    dictionary.access.require(role, schema_key(name), "USAGE")
    return ObjectKey("view" if name in dictionary.views else "table", name)


def _split(dictionary: Dictionary, relation: str, name: str) -> tuple[Trigger | None, list[Trigger]]:
    """The trigger of this name, and the others of its relation."""
    triggers = dictionary.triggers.get(relation, ())
    return next((one for one in triggers if one.name == name), None), [one for one in triggers if one.name != name]


def _existing(dictionary: Dictionary, relation: str, name: str, role: str) -> tuple[Trigger, list[Trigger]]:
    key = _relation_key(dictionary, relation, role)
    found, others = _split(dictionary, relation, name)
    if found is None:
        message = f'trigger "{name}" for table "{relation}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    dictionary.access.require_owner(role, key)
    return found, others


def _duplicate(trigger: Trigger, what: str = "already exists") -> ProgrammingError:
    message = f'trigger "{trigger.name}" for relation "{trigger.relation}" {what}'
    return ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)


def create_trigger(dictionary: Dictionary, statement: ddl.CreateTrigger) -> Dictionary:
    """The dictionary with the trigger. The query layer checks the types in its condition."""
    trigger, role = statement.trigger, statement.role
    key = _relation_key(dictionary, trigger.relation, role)
    table = dictionary.tables.get(trigger.relation)
    _check_kind(trigger, is_view=table is None)
    dictionary.access.require(role, key, "TRIGGER")
    _check_clauses(trigger)
    _check_transition_tables(trigger, is_view=table is None)
    _check_condition(trigger, table)
    if trigger.function not in BUILT_IN_TRIGGER_FUNCTIONS:
        _check_function(dictionary, trigger.function, role)
    old, others = _split(dictionary, trigger.relation, trigger.name)
    if old is not None and (not statement.or_replace or old.is_constraint):
        raise _duplicate(old, "is a constraint trigger" if statement.or_replace else "already exists")
    _check_columns(trigger, table)
    return with_triggers(
        dictionary, trigger.relation, [*others, replace(trigger, comment=old.comment if old else None)]
    )


def _check_function(dictionary: Dictionary, name: str, role: str) -> None:
    function = find_routine(dictionary, RoutineName("routine", name, ()))
    dictionary.access.require_use(role, function.key, "EXECUTE")
    if function.result != "trigger":
        raise invalid_object(f"function {written_name(name)} must return type trigger")


def check_event_trigger(dictionary: Dictionary, trigger: EventTrigger, role: str) -> None:
    """Raise an error unless a role can create an event trigger. Its function will run with the rights of others."""
    if not dictionary.access.is_superuser(role):
        raise denied(f'must be superuser to create event trigger "{bare_name(trigger.name)}"')
    function = find_routine(dictionary, RoutineName("routine", trigger.function, ()))
    if function.result != "event_trigger":
        raise invalid_object(f"function {written_name(function.name)} must return type event_trigger")
    if function.is_temporary:
        raise NotSupportedError("a temporary function in an event trigger is not supported")


def _check_kind(trigger: Trigger, *, is_view: bool) -> None:
    if not is_view:
        detail = "Tables cannot have INSTEAD OF triggers." * (trigger.timing == "INSTEAD OF")
    elif trigger.timing != "INSTEAD OF" and trigger.for_each_row:
        detail = "Views cannot have row-level BEFORE or AFTER triggers."
    else:
        detail = "Views cannot have TRUNCATE triggers." * ("TRUNCATE" in trigger.events)
    if detail:
        raise _wrong_kind(trigger, "view" if is_view else "table", detail)


def _wrong_kind(trigger: Trigger, kind: str, detail: str) -> ProgrammingError:
    return ProgrammingError(f'"{trigger.relation}" is a {kind}', sqlstate=sqlstate.WRONG_OBJECT_TYPE, detail=detail)


def _check_clauses(trigger: Trigger) -> None:
    if trigger.for_each_row and "TRUNCATE" in trigger.events:
        raise NotSupportedError("TRUNCATE FOR EACH ROW triggers are not supported")
    if trigger.timing == "INSTEAD OF":
        if not trigger.for_each_row:
            raise NotSupportedError("INSTEAD OF triggers must be FOR EACH ROW")
        if trigger.condition is not None or trigger.columns:
            what = "WHEN conditions" if trigger.condition else "column lists"
            raise NotSupportedError(f"INSTEAD OF triggers cannot have {what}")


def _check_transition_tables(trigger: Trigger, *, is_view: bool) -> None:
    if trigger.old_table is None and trigger.new_table is None:
        return
    if is_view:
        raise _wrong_kind(trigger, "view", "Triggers on views cannot have transition tables.")
    if trigger.timing != "AFTER":
        raise invalid_object("transition table name can only be specified for an AFTER trigger")
    if "TRUNCATE" in trigger.events:
        raise NotSupportedError("TRUNCATE triggers with transition tables are not supported")
    if len(trigger.events) > 1 or trigger.columns:
        what = "more than one event" if len(trigger.events) > 1 else "column lists"
        raise NotSupportedError(f"transition tables cannot be specified for triggers with {what}")
    if trigger.new_table is not None and trigger.events == ("DELETE",):
        raise invalid_object("NEW TABLE can only be specified for an INSERT or UPDATE trigger")
    if trigger.old_table is not None and trigger.events == ("INSERT",):
        raise invalid_object("OLD TABLE can only be specified for a DELETE or UPDATE trigger")
    if trigger.old_table == trigger.new_table:
        raise invalid_object("OLD TABLE name and NEW TABLE name cannot be the same")


def _check_condition(trigger: Trigger, table: Table | None) -> None:
    generated = [column.name for column in (table.columns if table else ()) if column.generated is not None]
    for side, column, _ in row_references(trigger.condition) if trigger.condition else ():
        if side not in ("old", "new"):
            continue
        if not trigger.for_each_row:
            raise invalid_object("statement trigger's WHEN condition cannot reference column values")
        if (event := "INSERT" if side == "old" else "DELETE") in trigger.events:
            raise invalid_object(f"{event} trigger's WHEN condition cannot reference {side.upper()} values")
        if side == "new" and trigger.timing == "BEFORE" and column in SYSTEM_COLUMNS:
            raise NotSupportedError("BEFORE trigger's WHEN condition cannot reference NEW system columns")
        if side == "new" and trigger.timing == "BEFORE" and generated and column in (None, *generated):
            detail = "A whole-row reference is used and the table contains generated columns."
            detail = detail if column is None else f'Column "{column}" is a generated column.'
            raise invalid_object(
                "BEFORE trigger's WHEN condition cannot reference NEW generated columns", detail=detail
            )


def _check_columns(trigger: Trigger, table: Table | None) -> None:
    for name in trigger.columns:
        if table is not None and not table.has_column(name):
            raise undefined_column(name, table.name)
        if trigger.columns.count(name) > 1:
            raise ProgrammingError(f'column "{name}" specified more than once', sqlstate=sqlstate.DUPLICATE_COLUMN)


def drop_trigger(dictionary: Dictionary, statement: ddl.DropTrigger) -> Dictionary:
    """The dictionary without the trigger."""
    if statement.if_exists and _split(dictionary, statement.relation, statement.name)[0] is None:
        return dictionary
    _, others = _existing(dictionary, statement.relation, statement.name, statement.role)
    return with_triggers(dictionary, statement.relation, others)


def require_no_constraint_trigger(dictionary: Dictionary, table: Table, name: str) -> None:
    """Raise 2BP01 for DROP CONSTRAINT of a constraint trigger, as PostgreSQL does."""
    found, _ = _split(dictionary, table.name, name)
    if found is not None and found.is_constraint:
        what = f"{name} on table {bare_name(table.name)}"
        raise required_by(f"constraint {what}", f"trigger {what}", f"You can drop trigger {what} instead.")


def rename_trigger(dictionary: Dictionary, statement: ddl.AlterTrigger) -> Dictionary:
    """The dictionary with another name of a trigger."""
    old, others = _existing(dictionary, statement.relation, statement.name, statement.role)
    for other in others:
        if other.name == statement.new_name:
            raise _duplicate(other)
    return with_triggers(dictionary, old.relation, [*others, replace(old, name=statement.new_name)])


def comment_on_trigger(dictionary: Dictionary, statement: ddl.CommentOnTrigger) -> Dictionary:
    """The dictionary with the comment set or removed."""
    old, others = _existing(dictionary, statement.relation, statement.name, statement.role)
    return with_triggers(dictionary, old.relation, [*others, replace(old, comment=statement.text)])


def set_firing(dictionary: Dictionary, table: Table, action: SetFiring) -> Dictionary:
    """The dictionary after ENABLE TRIGGER or DISABLE TRIGGER."""
    if action.name is not None and _split(dictionary, table.name, action.name)[0] is None:
        message = f'trigger "{action.name}" for table "{bare_name(table.name)}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    triggers = dictionary.triggers.get(table.name, ())
    made = [replace(one, firing=action.firing) if action.name in (None, one.name) else one for one in triggers]
    dictionary = with_triggers(dictionary, table.name, made)
    enforces = action.firing != "disabled" if action.includes_keys else table.enforces_references
    if has_current_rules() and not (keys_from_rows(dictionary, table) or keys_to_rows(dictionary, table.name)):
        enforces = True  # There is no key to disable, and a later one is enforced.
    return with_entry(dictionary, "tables", table.name, replace(table, enforces_references=enforces))
