"""Applies ALTER TYPE and ALTER DOMAIN to a dictionary."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from exdbsql.schema import sqlstate
from exdbsql.schema.base.copies import replace
from exdbsql.schema.base.identifiers import did_you_mean, quote_text
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.changes.comment_moves import renamed_comments
from exdbsql.schema.changes.label_literals import LabelLiterals
from exdbsql.schema.changes.type_rules import enum_of, require_domain, require_new_type, type_missing, type_names
from exdbsql.schema.errors import ConflictError, ProgrammingError
from exdbsql.schema.model.canonical import with_renamed_type
from exdbsql.schema.model.ddl_statements import (
    AddLabel,
    AlterDomain,
    AlterType,
    RenameLabel,
    RenameType,
)
from exdbsql.schema.model.table import Column, IndexDef, Table, View
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.enum_types import check_labels
from exdbsql.schema.types.sql_types import SqlType, array_of, enum_type

if TYPE_CHECKING:
    from exdbsql.schema.model.dictionary import Dictionary


def alter_type(dictionary: "Dictionary", stmt: AlterType) -> "Dictionary":
    """The dictionary with the type changed, in the tables that use it too.

    Raises ProgrammingError: 42704, 42710, 22023, 42602.
    """
    old = dictionary.types.get(stmt.name)
    if old is None:
        raise type_missing(stmt.name, dictionary.types)
    action = stmt.action
    made = altered_type(old, action)
    if made is old:
        return dictionary
    if isinstance(action, RenameType):
        require_new_type(action.name, type_names(dictionary))
    if not isinstance(action, RenameLabel):
        return _with_type(dictionary, old, made, None)
    after = _with_type(with_renamed_literals(dictionary, old, action), old, made, action)
    return replace(after, version=dictionary.version + 1)


@overridable
def with_renamed_literals(dictionary: "Dictionary", enum: SqlType, action: RenameLabel) -> "Dictionary":
    """The dictionary whose expressions and queries name the new label. The type does not have it yet."""
    with_both = _with_type(dictionary, enum, altered_type(enum, AddLabel(action.new_label)), None)
    return LabelLiterals(dictionary, with_both, enum.name, action).rewritten()


def alter_domain(dictionary: "Dictionary", stmt: AlterDomain) -> "Dictionary":
    """The dictionary with the domain changed, in the tables that use it too."""
    if require_domain(stmt.old.name, dictionary.types) != stmt.old:
        raise ConflictError(f"another transaction changed domain {stmt.old}", hint="Run the transaction again.")
    return dictionary if stmt.new == stmt.old else _with_type(dictionary, stmt.old, stmt.new, None)


def altered_type(old: SqlType, action: AddLabel | RenameLabel | RenameType) -> SqlType:
    """The type itself after ALTER TYPE. Raises ProgrammingError: 42710, 22023, 42602."""
    labels = list(old.labels or ())
    if isinstance(action, RenameType):
        return replace(old, name=action.name)
    if not old.is_enum:
        raise ProgrammingError(f'"{old.name}" is not an enum', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    if isinstance(action, RenameLabel):
        return enum_type(old.name, _with_renamed(labels, action))
    if action.label in labels and action.if_not_exists:
        return old
    return enum_type(old.name, _with_label(labels, action))


def _with_label(labels: list[str], action: AddLabel) -> list[str]:
    if action.label in labels:
        message = f'enum label "{action.label}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    place = len(labels)
    if action.neighbour is not None:
        place = _place(labels, action.neighbour) + (not action.before)
    made = [*labels[:place], action.label, *labels[place:]]
    check_labels(made)
    return made


def _with_renamed(labels: list[str], action: RenameLabel) -> list[str]:
    place = _place(labels, action.label)
    if action.new_label in labels:
        message = f'enum label "{action.new_label}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    made = [*labels[:place], action.new_label, *labels[place + 1 :]]
    check_labels(made)
    return made


def _place(labels: list[str], label: str) -> int:
    if label not in labels:
        message = f'"{label}" is not an existing enum label'
        raise ProgrammingError(message, sqlstate=sqlstate.INVALID_PARAMETER_VALUE, hint=did_you_mean(label, labels))
    return labels.index(label)


def _with_type(dictionary: "Dictionary", old: SqlType, made: SqlType, renamed: RenameLabel | None) -> "Dictionary":
    """The dictionary with the type replaced wherever it is used. Literals of a label that is renamed follow where they are a column's default."""

    def text(expression: str) -> str:
        return expression if old.name == made.name else with_renamed_type(expression, old.name, made.name)

    def column(one: Column) -> Column:
        if isinstance(made, Domain) and one.domain == old:
            one = replace(one, domain=made)
        enum = enum_of(one.type)
        if enum is not None and enum == old:
            default = one.default
            if renamed is not None and default == quote_text(renamed.label):
                default = quote_text(renamed.new_label)
            one = replace(one, type=made if one.type.element is None else array_of(made), default=default)
        if one.default is not None:
            one = replace(one, default=text(one.default))
        return one if one.generated is None else replace(one, generated=text(one.generated))

    def table(one: Table) -> Table:
        checks = tuple(replace(check, expression=text(check.expression)) for check in one.checks)
        changed = replace(one, columns=tuple(map(column, one.columns)), checks=checks)
        return one if changed == one else changed

    def index(one: IndexDef) -> IndexDef:
        parts = tuple(p if p.expression is None else replace(p, expression=text(p.expression)) for p in one.columns)
        changed = replace(one, columns=parts, where=None if one.where is None else text(one.where))
        return one if changed == one else changed

    def view(one: View) -> View:
        return replace(one, query=text(one.query))

    dependents = dictionary.dependents(("type", old.name))

    def users(part: str, change: Callable[[Any], Any]) -> Any:
        entries = getattr(dictionary, part)
        return entries.updated((key, change(entries[key])) for key in sorted(k for of, k in dependents if of == part))

    return dictionary.changed(
        types=dictionary.types.edited([(made.name, made)], {old.name} - {made.name}),
        tables=users("tables", table),
        indexes=users("indexes", index),
        views=users("views", view),
        comments=renamed_comments(dictionary, old.name, made.name, "TYPE"),
    )
