"""Applies ALTER TYPE and ALTER DOMAIN to a dictionary."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.composite_changes import change_attributes, require_not_stored, with_attributes
from exdbsql.schema.changes.moves import with_new_names
from exdbsql.schema.changes.type_rules import enum_of, require_domain, require_new_type, tables_with_type, type_names
from exdbsql.schema.errors import ConflictError, ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean, quote_text
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.object_errors import undefined_type, wrong_kind
from exdbsql.schema.model.search_path import find_type
from exdbsql.schema.model.table import Column
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.enum_types import check_labels
from exdbsql.schema.types.sql_types import SqlType, array_of, enum_type


def alter_type(dictionary: Dictionary, stmt: ddl.AlterType) -> Dictionary:
    """The dictionary with the type changed, in the tables that use it too.

    Raises ProgrammingError: 42704, 42710, 22023, 42602.
    """
    old = dictionary.types.get(stmt.name)
    if old is None and find_type(dictionary, stmt.name) is not None:
        message = f"{stmt.name} is a table's row type"
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE, hint="Use ALTER TABLE instead.")
    if old is None:
        raise undefined_type(stmt.name, dictionary.types)
    action = stmt.action
    if isinstance(action, ddl.ChangeAttributes):
        return change_attributes(dictionary, old, action)
    made = altered_type(old, action)
    if made is old:
        return dictionary
    if isinstance(action, ddl.RenameType):
        require_new_type(action.name, type_names(dictionary))
        return with_new_names(dictionary, type={old.name: action.name})
    if not isinstance(action, ddl.RenameLabel):
        return _with_type(dictionary, old, made, None)
    require_not_stored(dictionary, old.name, nested=True)
    return _with_type(dictionary, old, made, action)


def alter_domain(dictionary: Dictionary, stmt: ddl.AlterDomain) -> Dictionary:
    """The dictionary with the domain changed, in the tables that use it too."""
    if require_domain(stmt.old.name, dictionary.types) != stmt.old:
        raise ConflictError(f"another transaction changed domain {stmt.old}", hint="Run the transaction again.")
    return dictionary if stmt.new == stmt.old else _with_type(dictionary, stmt.old, stmt.new, None)


def altered_type(
    old: SqlType, action: ddl.AddLabel | ddl.RenameLabel | ddl.RenameType | ddl.ChangeAttributes
) -> SqlType:
    """The type itself after ALTER TYPE. Raises ProgrammingError: 42710, 22023, 42602."""
    labels = list(old.labels or ())
    if isinstance(action, ddl.RenameType):
        return replace(old, name=action.name)
    if isinstance(action, ddl.ChangeAttributes):
        return with_attributes(old, action)
    if not old.is_enum:
        raise wrong_kind(old.name, "an enum")
    if isinstance(action, ddl.RenameLabel):
        return enum_type(old.name, _with_renamed(labels, action))
    if action.label in labels and action.if_not_exists:
        return old
    return enum_type(old.name, _with_label(labels, action))


def _with_label(labels: list[str], action: ddl.AddLabel) -> list[str]:
    if action.label in labels:
        message = f'enum label "{action.label}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    place = len(labels)
    if action.neighbour is not None:
        place = _place(labels, action.neighbour) + (not action.before)
    made = [*labels[:place], action.label, *labels[place:]]
    check_labels(made)
    return made


def _with_renamed(labels: list[str], action: ddl.RenameLabel) -> list[str]:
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


def _with_type(dictionary: Dictionary, old: SqlType, made: SqlType, renamed: ddl.RenameLabel | None) -> Dictionary:
    """The dictionary with the type replaced, also in its columns. A default that is a renamed label follows."""

    def column(one: Column) -> Column:
        if isinstance(made, Domain) and one.domain == old:
            one = replace(one, domain=made)
        if enum_of(one.type) != old:
            return one
        default = one.default
        if renamed is not None and default == quote_text(renamed.label):
            default = quote_text(renamed.new_label)
        return replace(one, type=made if one.type.element is None else array_of(made), default=default)

    tables = [dictionary.tables[name] for name in tables_with_type(dictionary, old.name)]
    changed = [replace(one, columns=tuple(map(column, one.columns))) for one in tables]
    return dictionary.changed(
        types=dictionary.types.set(made.name, made),
        tables=dictionary.tables.updated((new.name, new) for new in changed if new != dictionary.tables[new.name]),
    )
