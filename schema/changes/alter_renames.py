"""Renames a table, a column or a constraint, and updates the references to it."""

from collections.abc import Iterable
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.alter_rules import column_of, require_missing_column
from exdbsql.schema.changes.exclusion_changes import rename_exclusion
from exdbsql.schema.changes.moves import moved_comments, with_new_names
from exdbsql.schema.changes.type_rules import require_no_such_type
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import check_name
from exdbsql.schema.model.access import ObjectKey
from exdbsql.schema.model.ddl_actions import RenameColumn, RenameConstraint, RenameTable
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import with_renamed_column
from exdbsql.schema.model.table import CommentKey, IndexDef, Table, UniqueKey
from exdbsql.schema.model.table_rules import require_new_constraint, require_new_relation, with_constraints
from exdbsql.schema.structures.copies import replace


def rename_table(dictionary: Dictionary, table: Table, action: RenameTable) -> Dictionary:
    """The dictionary with the table called otherwise; its id and its constraints' names stay."""
    old, new = table.name, action.name
    check_name(new)
    require_new_relation(new, dictionary.relation_names())
    require_no_such_type(new, dictionary.types)
    return with_new_names(dictionary, relation={old: new})


def rename_column(dictionary: Dictionary, table: Table, action: RenameColumn) -> Dictionary:
    """The dictionary with the column called otherwise, in expressions too."""
    old, new = action.name, action.new_name
    column_of(table, old)
    check_name(new)
    require_missing_column(table, new)
    tables = {child.name: _following(child, table.name, old, new) for child, _ in dictionary.referencing(table.name)}
    tables[table.name] = _renamed(tables.get(table.name, table), old, new)
    return dictionary.changed(
        access=dictionary.access.with_column_moved(ObjectKey("table", table.name), old, new),
        tables=dictionary.tables.updated(tables),
        indexes=dictionary.indexes.updated(
            (index.name, _renamed_in_index(index, old, new)) for index in dictionary.indexes_of(table.name)
        ),
        sequences=dictionary.sequences.updated(
            (s.name, replace(s, owned_by=(table.name, new)))
            for s in dictionary.sequences_of(table.name)
            if s.owned_by == (table.name, old)
        ),
        comments=moved_comments(
            dictionary, {CommentKey("COLUMN", table.name, old): CommentKey("COLUMN", table.name, new)}
        ),
    )


def _swapped(names: Iterable[str], old: str, new: str) -> tuple[str, ...]:
    return tuple(new if name == old else name for name in names)


def _text(expression: str | None, old: str, new: str) -> Any:
    return None if expression is None else with_renamed_column(expression, old, new)


def _renamed(table: Table, old: str, new: str) -> Table:
    def key(unique: UniqueKey) -> UniqueKey:
        return replace(unique, columns=_swapped(unique.columns, old, new))

    return replace(
        table,
        columns=tuple(
            replace(c, name=new if c.name == old else c.name, generated=_text(c.generated, old, new))
            for c in table.columns
        ),
        primary_key=key(table.primary_key) if table.primary_key else None,
        uniques=tuple(map(key, table.uniques)),
        partition_key=table.partition_key
        and table.partition_key.rewritten(
            lambda text: _text(text, old, new), lambda name: new if name == old else name
        ),
        counters=_swapped(table.counters, old, new),
        on_conflict=replace(table.on_conflict, column=new) if table.on_conflict.column == old else table.on_conflict,
        checks=tuple(replace(check, expression=_text(check.expression, old, new)) for check in table.checks),
        foreign_keys=tuple(
            replace(
                foreign,
                columns=_swapped(foreign.columns, old, new),
                on_delete_columns=_swapped(foreign.on_delete_columns, old, new),
            )
            for foreign in table.foreign_keys
        ),
    )


def _following(table: Table, parent: str, old: str, new: str) -> Table:
    """`table` with its references to the column of `parent` following."""
    keys = tuple(
        replace(key, parent_columns=_swapped(key.parent_columns, old, new)) if key.parent == parent else key
        for key in table.foreign_keys
    )
    return replace(table, foreign_keys=keys)


def _renamed_in_index(index: IndexDef, old: str, new: str) -> IndexDef:
    columns = tuple(
        replace(part, name=new if part.name == old else part.name, expression=_text(part.expression, old, new))
        for part in index.columns
    )
    return replace(
        index, columns=columns, where=_text(index.where, old, new), include=_swapped(index.include, old, new)
    )


def rename_constraint(dictionary: Dictionary, table: Table, action: RenameConstraint) -> Dictionary:
    """The dictionary with the constraint called otherwise."""
    old, new = action.name, action.new_name
    if old in dictionary.exclusions_of(table.name):
        return rename_exclusion(dictionary, dictionary.indexes[old], new)
    if old not in table.constraint_names:
        message = f'constraint "{old}" for table "{table.name}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    require_new_constraint(table.name, new, dictionary.constraint_names(table))
    if any(key.name == old for key in table.unique_keys):
        require_new_relation(new, dictionary.relation_names())

    made = with_constraints(table, lambda one: replace(one, name=new) if one.name == old else one)
    keys = {CommentKey("CONSTRAINT", table.name, old): CommentKey("CONSTRAINT", table.name, new)}
    if any(unique.name == old for unique in table.unique_keys):
        keys[CommentKey("INDEX", old)] = CommentKey("INDEX", new)
    return dictionary.changed(tables=dictionary.tables.set(table.name, made), comments=moved_comments(dictionary, keys))
