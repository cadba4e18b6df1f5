"""Applies ALTER TYPE and ALTER DOMAIN to a dictionary. `with_current_types` then updates the copies of the type."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.composite_changes import change_attributes, require_not_stored, with_attributes
from exdbsql.schema.changes.entries import with_entry
from exdbsql.schema.changes.moves import with_new_names
from exdbsql.schema.changes.type_rules import require_domain, require_new_type, type_names
from exdbsql.schema.errors import ConflictError, ProgrammingError, invalid_option
from exdbsql.schema.lexer.identifiers import did_you_mean, quote_text
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import find_type
from exdbsql.schema.model.objects.object_errors import undefined_type, wrong_kind
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.enum_types import check_labels
from exdbsql.schema.types.sql_types import SqlType, array_of, enum_type


def alter_type(dictionary: Dictionary, stmt: ddl.AlterType) -> Dictionary:
    """The dictionary with the type changed.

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
    changed = dictionary.changed(types=dictionary.types.set(made.name, made))
    if not isinstance(action, ddl.RenameLabel):
        return changed
    require_not_stored(dictionary, old.name, nested=True)
    tables = (dictionary.tables[name] for name in sorted(dictionary.structure.keys(("type", old.name), "tables")))
    relabelled = {one.name: _with_renamed_label(one, old, made, action) for one in tables}
    return replace(changed, tables=changed.tables.updated(relabelled))


def alter_domain(dictionary: Dictionary, stmt: ddl.AlterDomain) -> Dictionary:
    """The dictionary with the domain changed."""
    if require_domain(stmt.old.name, dictionary.types) != stmt.old:
        raise ConflictError(f"another transaction changed domain {stmt.old}", hint="Run the transaction again.")
    return with_entry(dictionary, "types", stmt.new.name, stmt.new)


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
        place = _place(labels, action.label)
        _require_new_label(labels, action.new_label)
        labels[place] = action.new_label
    elif action.label in labels and action.if_not_exists:
        return old
    else:
        _require_new_label(labels, action.label)
        place = len(labels) if action.neighbour is None else _place(labels, action.neighbour) + (not action.before)
        labels.insert(place, action.label)
    check_labels(labels)
    return enum_type(old.name, labels)


def _require_new_label(labels: list[str], label: str) -> None:
    if label in labels:
        raise ProgrammingError(f'enum label "{label}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)


def _place(labels: list[str], label: str) -> int:
    if label not in labels:
        raise invalid_option(f'"{label}" is not an existing enum label', hint=did_you_mean(label, labels))
    return labels.index(label)


def _with_renamed_label(table: Table, old: SqlType, made: SqlType, action: ddl.RenameLabel) -> Table:
    """`with_current_types` refuses a type that has lost a label. A default that is the label follows at every level."""

    def column(one: Column) -> Column:
        if (one.type.element or one.type) != old:
            return one
        default = quote_text(action.new_label) if one.default == quote_text(action.label) else one.default
        return replace(one, type=made if one.type.element is None else array_of(made), default=default)

    return replace(table, columns=tuple(map(column, table.columns)))
