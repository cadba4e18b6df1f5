"""Brings routines, triggers and policies up to date after a statement has dropped or renamed relations, types or columns."""

from collections.abc import Iterator
from functools import partial
from typing import Any

from exdbsql.schema.changes.column_mentions import Mention, mentions
from exdbsql.schema.changes.policy_followers import with_adapted_policies
from exdbsql.schema.changes.routine_drops import require_unused, without_uses
from exdbsql.schema.changes.routine_renames import with_followed_names, with_values
from exdbsql.schema.changes.routine_uses import Use, database_of, described, entries_with
from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.model import ddl_actions as actions
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.changed_objects import changed_sequences, changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import value_of
from exdbsql.schema.model.references import code_references, replaced
from exdbsql.schema.model.routine_types import user_type_name
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import STORED_PATH, Names
from exdbsql.schema.model.stored_texts import CODE_PARTS, StoredText, texts_of, with_texts
from exdbsql.schema.model.table import Table
from exdbsql.schema.structures.copies import replace


def with_followers(before: Dictionary, after: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`after`, in which routines and triggers have followed the statement. Raises 2BP01 if they prevent it."""
    if not (after.routines or after.triggers or after.policies):
        return after
    steps = statement.actions if isinstance(statement, ddl.AlterTable) else ()
    cascade = any(getattr(one, "cascade", False) for one in (statement, *steps))
    tables = [(old, new) for old, new in changed_tables(before, after) if old is not None]
    pairs: list[tuple[Any, Any]] = [*tables, *changed_sequences(before, after)]
    relations = {old.name: new.name for old, new in pairs if old and new and old.name != new.name}
    types = {}
    match statement:
        case ddl.AlterView(name, new_name) if name != new_name:
            relations[name] = new_name
        case ddl.AlterView(name, column=(str(old_name), str(new_name))):
            after = _with_renamed_column(before, after, name, old_name, new_name)
        case ddl.AlterType(name, ddl.RenameType(new_name)):
            types[name] = new_name
    made = with_adapted_policies(before, after, statement, cascade=cascade) if after.policies else after
    made = with_followed_names(before, made, relations, types)
    for old, new in tables:
        if new is not None and old.name == new.name:
            made = _after_column_changes(before, made, old, new, statement, cascade=cascade)
    for part in ("tables", "views", "sequences", "types"):
        former, kept = getattr(before, part), getattr(after, part)
        for name in sorted(former.changed_keys(kept)):
            if name not in kept and name not in relations and name not in types:
                made = _after_drop(before, made, part[:-1], name, cascade=cascade)
    if not cascade:
        _require_valid_texts(before, made)
    return replace(made, version=after.version)


def _require_valid_texts(before: Dictionary, made: Dictionary) -> None:
    """Raise 0A000 if a changed relation or type breaks a body or a condition in a way that no rewriting has mended."""
    parts = [(getattr(before, part), getattr(made, part)) for part in ("tables", "views", "types")]
    changed = [name for old, new in parts for name in old.changed_keys(new) if name in old and name in new]
    for part, key, value in entries_with(made, *((word, name) for name in changed for word in ("columns", "type"))):
        for text in texts_of(part, value) if part in CODE_PARTS else ():
            error = _binding_error(made, text)
            if error and not any(
                _binding_error(before, one) for one in texts_of(part, value_of(before, part, key) or ())
            ):
                message = f"cannot make this change while {described(before, Use(text.owner))} depends on the object"
                raise NotSupportedError(message, detail=error.message, hint="Drop the dependent object first.")


def _binding_error(dictionary: Dictionary, text: StoredText) -> Error | None:
    try:
        resolver().called_routines(text, dictionary)
    except Error as error:
        return error
    return None


def _applies(before: Dictionary, name: str, owner: Any) -> bool:
    """A permanent routine never means a temporary relation, even if it has the same name."""
    return not isinstance(owner, Routine) or owner.is_temporary or not is_temporary_name(name)


def _names(before: Dictionary, text: StoredText) -> Names:
    return Names(before, STORED_PATH._replace(database=database_of(text)))


def _after_drop(before: Dictionary, made: Dictionary, kind: str, name: str, *, cascade: bool) -> Dictionary:
    if name in made.triggers:
        made = made.changed(triggers=made.triggers.without((name,)))
    by_type, by_text = [], []
    for part, _, value in entries_with(made, ("name", name), ("type", name), ("columns", name)):
        if part == "routines":
            by_type += [Use(one) for one in value if name in map(user_type_name, one.types)]
        for text in texts_of(part, value) if part in CODE_PARTS else ():
            if any(_names(before, text).referenced(one) == name for one in code_references(text.text)):
                by_text.append(Use(text.owner))
    uses = [use for use in (*by_type, *by_text) if _applies(before, name, use.owner)]
    if not cascade:
        require_unused(before, {f"{kind} {name}": uses})
    return without_uses(made, uses)


def _after_column_changes(
    before: Dictionary, made: Dictionary, old: Table, new: Table, statement: ddl.DdlStatement, *, cascade: bool
) -> Dictionary:
    steps = statement.actions if isinstance(statement, ddl.AlterTable) and statement.name == old.name else ()
    for step in steps:
        if isinstance(step, actions.RenameColumn):
            return _with_renamed_column(before, made, old.name, step.name, step.new_name)
        if not isinstance(step, actions.SetType) or step.only_trims:
            continue
        for use in _column_uses(before, made, old.name, step.name):
            place = "by a function or procedure" if isinstance(use.owner, Routine) else "in a trigger definition"
            detail = f'{described(before, use)} depends on column "{step.name}"'
            raise NotSupportedError(f"cannot alter type of a column used {place}", detail=detail)
    dropped = {step.name for step in steps if isinstance(step, actions.DropColumn)}
    for column in old.column_names:
        if column in dropped or not new.has_column(column):
            uses = list(_column_uses(before, made, old.name, column))
            if not cascade:
                require_unused(before, {f"column {column} of table {old.name}": uses})
            made = without_uses(made, uses)
    return made


def _column_uses(before: Dictionary, made: Dictionary, relation: str, column: str) -> Iterator[Use]:
    yield from (Use(one) for one in made.triggers.get(relation, ()) if column in one.columns)
    for part, _, value in entries_with(made, ("columns", relation), ("type", relation)):
        for text in texts_of(part, value) if part in ("routines", "triggers") else ():
            if any(not one.is_label for one in _mentions(before, text, relation, column)):
                yield Use(text.owner)


def _mentions(before: Dictionary, text: StoredText, relation: str, column: str) -> list[Mention]:
    return (
        list(mentions(_names(before, text), text, relation, column)) if _applies(before, relation, text.owner) else []
    )


def _with_renamed_column(before: Dictionary, made: Dictionary, relation: str, old: str, new: str) -> Dictionary:
    for part, key, value in entries_with(made, ("columns", relation), ("type", relation)):
        if part == "triggers":
            value = tuple(replace(one, columns=tuple(new if c == old else c for c in one.columns)) for one in value)
        if part in ("routines", "triggers"):
            made = with_values(made, part, key, with_texts(part, value, partial(_renamed, before, relation, old, new)))
    return made


def _renamed(before: Dictionary, relation: str, old: str, new: str, text: StoredText) -> str:
    found = _mentions(before, text, relation, old)
    is_captured = text.place == "body" and any(not one.is_label for one in _mentions(before, text, relation, new))
    if is_captured or not all(one.is_certain for one in found):
        message = f'cannot rename column "{old}" while {described(before, Use(text.owner))} uses an ambiguous name'
        raise NotSupportedError(message, hint="Qualify the columns in its body.")
    return replaced(text.text, {(one.token.start, one.token.end): quote_name(new) for one in found})
