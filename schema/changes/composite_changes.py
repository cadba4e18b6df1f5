"""Alters composite types, and keeps current the copies of a type that columns and other types hold.

The values in a column are converted by position (`converts_to`), or by name for DROP ATTRIBUTE. Any other change of
a stored type is refused.

A value is a `Record` whose `Shape` refers to its type. The codec writes that type with each value, so decoding needs no
dictionary. The domains of fields are checked by casts, and by an implicit CHECK of the table.
"""

from collections.abc import Iterator

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.bound.refs import holder_of
from exdbsql.schema.changes.moves import moved_comments
from exdbsql.schema.changes.type_rules import check_composite
from exdbsql.schema.changes.uses import described, entries_with
from exdbsql.schema.errors import Error, NotSupportedError, invalid_table
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import value_of
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.names.search_path import find_type
from exdbsql.schema.model.objects.object_errors import duplicate_column, undefined_column, wrong_kind
from exdbsql.schema.model.objects.row_types import relation_of, row_type_name
from exdbsql.schema.model.objects.table import Column, CommentKey
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import DropColumn
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.composite_types import Attribute, Composite
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.nested_types import (
    converts_to,
    is_user_defined,
    user_types,
    with_element,
    with_parts,
)
from exdbsql.schema.types.sql_types import TEXT, SqlType


def change_attributes(dictionary: Dictionary, old: SqlType, action: ddl.ChangeAttributes) -> Dictionary:
    """The dictionary after ADD, DROP, ALTER or RENAME ATTRIBUTE. `with_current_types` updates the type's users."""
    made, comments = with_attributes(old, action), dictionary.comments
    for verb, name, new, *_ in action.changes:
        key = CommentKey("COLUMN", old.name, name)
        if (verb == "alter" or (verb == "drop" and not action.only_drops)) and name in dict(old.attributes or ()):
            require_not_stored(dictionary, old.name)
        if new is None:
            comments = comments.without([key])
        elif verb == "rename":
            comments = moved_comments(dictionary, {key: replace(key, part=new.name)})
    check_composite(made, dictionary)
    if made == old and comments == dictionary.comments:
        return dictionary
    return dictionary.changed(types=dictionary.types.set(old.name, made), comments=comments)


def with_attributes(old: SqlType, action: ddl.ChangeAttributes) -> Composite:
    """The type itself after the action. Raises ProgrammingError: 42809, 42701, 42703."""
    if not isinstance(old, Composite):
        raise wrong_kind(old.name, "a composite type")
    members = list(old.members)
    for verb, name, new, if_exists, _ in sorted(action.changes, key=lambda change: change.verb != "drop"):
        names = [one.name for one in members]
        if verb != "add" and name not in names:
            if if_exists:
                continue
            raise undefined_column(name, old.name)
        if new is not None and verb != "alter" and new.name in names:
            raise duplicate_column(new.name, old.name)
        at = len(members) if verb == "add" else names.index(name)
        members[at : at + 1] = [] if new is None else [members[at]._replace(name=new.name) if verb == "rename" else new]
    return replace(old, members=tuple(members))


def require_not_stored(dictionary: Dictionary, name: str, *, nested: bool = False) -> None:
    """No column holds values of the type (0A000). With `nested`, only the fields of composite values count."""
    for table, column in _columns_with(dictionary, name):
        if not nested or (column.type.element or column.type).is_composite:
            raise _cannot_alter(dictionary, name, table, column)


def _columns_with(dictionary: Dictionary, name: str) -> Iterator[tuple[str, Column]]:
    for table in sorted(dictionary.structure.keys(("type", name), "tables")):
        for column in dictionary.tables[table].columns:
            if any(relation_of(one.name) == name for one in user_types(column.domain or column.type)):
                yield table, column


def _cannot_alter(dictionary: Dictionary, name: str, table: str, column: Column) -> NotSupportedError:
    kind, used = ("type", "it") if name in dictionary.types else ("table", "its row type")
    return NotSupportedError(f'cannot alter {kind} "{name}" because column "{table}.{column.name}" uses {used}')


def with_current_types(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`made`, in which all users of the types and row types that `statement` has changed follow that change."""
    changed = [
        name
        for part in ("types", "tables")
        for name in getattr(before, part).changed_keys(getattr(made, part))
        if name in getattr(before, part) and before.dependents(("type", name))
    ]
    if not changed:
        return made
    version, lost = made.version, list(_cascaded_fields(before, made, changed))
    # The fields of an extension's types go as by DROP ATTRIBUTE. CASCADE to any other stored field is refused.
    of_extension = made.extensions is not before.extensions and all(
        name in made.types and not is_own for name, is_own in lost
    )
    for name in sorted(changed):
        if _drops_field(before, statement, name) or (name, False) in lost:
            require_no_constructors(before, made, name)
        if isinstance(statement, ddl.AlterTable) and name == statement.name:
            _check_table_change(before, made, name)
    return replace(
        refreshed(before, made, sorted(changed), drops_attributes(statement) or of_extension), version=version
    )


def _drops_field(before: Dictionary, statement: ddl.DdlStatement, name: str) -> bool:
    match statement:
        case ddl.AlterType(action=ddl.ChangeAttributes(changes)) if statement.name == name:
            fields = dict(before.types[name].attributes or ())
            return any(change.verb == "drop" and change.name in fields for change in changes)
        case ddl.AlterTable(actions=actions) if statement.name == name:
            return any(isinstance(one, DropColumn) and before.tables[name].has_column(one.name) for one in actions)
    return False


def _cascaded_fields(before: Dictionary, made: Dictionary, names: list[str]) -> Iterator[tuple[str, bool]]:
    """For each dropped field, its type or table, and whether the field had a user-defined type."""
    for name in names:
        old, new = (find_type(one, row_type_name(name)) for one in (before, made))
        if isinstance(old, Composite) and isinstance(new, Composite) and len(new.members) < len(old.members):
            lost = (one.declared for one in old.members if one.name not in new.shape.names)
            yield from ((name, is_user_defined(one.element or one)) for one in lost)


def require_no_constructors(before: Dictionary, made: Dictionary, name: str) -> None:
    """Refuse to drop a field while a literal or a ROW lists the fields, because its values would move to others.

    Exactly these expressions fail to bind if the type has one more field.
    """
    if isinstance(old := before.types.get(name), Composite):
        wider = before.changed(types=before.types.set(name, replace(old, members=(*old.members, Attribute("", TEXT)))))
    else:
        table = before.tables[name]
        wider = before.changed(
            tables=before.tables.set(name, replace(table, columns=(*table.columns, Column("", TEXT))))
        )
    wider = refreshed(before, wider, [name], drops=True)
    for part, key, _ in entries_with(made, ("type", name)):
        value = value_of(wider, part, key)
        for text in () if value is None else texts_of(part, value):
            try:
                checked_definition(text, wider)
            except Error as error:
                if error.sqlstate in (sqlstate.INVALID_TEXT_REPRESENTATION, sqlstate.CANNOT_COERCE):
                    user = described(before, holder_of(text))
                    raise NotSupportedError(
                        f'cannot drop a field of "{name}" while {user} lists its values by position',
                        hint="Drop that definition, and create it again afterwards.",
                    ) from None


def drops_attributes(statement: ddl.DdlStatement) -> bool:
    """Whether a statement is ALTER TYPE ... DROP ATTRIBUTE, with no other kind of action."""
    action = statement.action if isinstance(statement, ddl.AlterType) else None
    return isinstance(action, ddl.ChangeAttributes) and action.only_drops


def _check_table_change(before: Dictionary, made: Dictionary, name: str) -> None:
    """As in PostgreSQL, an added column must be NULL in the stored rows of the type."""
    old, new = before.tables[name], made.tables[name]
    added = [column for column in new.columns if not old.has_column(column.name)]
    is_renamed = len(old.columns) == len(new.columns)
    if not is_renamed and (not added or any(one.default or one.generated or one.identity for one in added)):
        require_not_stored(before, name)


def refreshed(before: Dictionary, made: Dictionary, names: list[str], drops: bool = False) -> Dictionary:
    """`made`, with the copies of types in the users of `names` replaced by the current definitions."""
    known: dict[str, SqlType | None] = {}

    def current(t: SqlType) -> SqlType:
        if not is_user_defined(t):
            return t
        name = relation_of(t.name)
        if name not in known:
            known[name] = None
            known[name] = with_parts(find_type(made, row_type_name(name)) or t, current)
        if (found := known[name]) is None:
            raise invalid_table(f"composite type {bare_name(name)} cannot be made a member of itself")
        return found

    def followed(table: str, one: Column) -> Column:
        declared = one.domain or one.type
        base, domain = base_and_domain(with_element(declared, current))
        if not (drops or converts_to(one.type, base)):
            used = next(name for name in names if any(relation_of(t.name) == name for t in user_types(declared)))
            raise _cannot_alter(before, used, table, one)
        check_composite(base.element or base)
        return replace(one, type=base, domain=domain)

    terms = [("type", name) for name in names]
    types, tables = {}, {}
    for part, key in sorted({entry for term in terms for entry in made.structure.entries.get(term, ())}):
        if part == "types":
            types[key] = current(made.types[key])
            check_composite(types[key])
        elif part == "tables":
            table = made.tables[key]
            if (columns := tuple(followed(key, one) for one in table.columns)) != table.columns:
                tables[key] = replace(table, columns=columns)
    return made.changed(types=made.types.updated(types), tables=made.tables.updated(tables))
