"""Applies ADD CONSTRAINT ... USING INDEX and ALTER CONSTRAINT to a table."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.foreign_key_rules import complete_foreign_keys
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.objects.table import CommentKey, IndexDef, Table, UniqueKey
from exdbsql.schema.model.statements.ddl_actions import AddConstraint, AlterConstraint, UseIndex
from exdbsql.schema.model.table_rules import with_constraints
from exdbsql.schema.structures.copies import replace


def key_of_index(dictionary: Dictionary, table: Table, action: UseIndex) -> AddConstraint:
    """The constraint that replaces the index. Raises ProgrammingError 42704, 55000 or 42809."""
    index = _usable_index(dictionary, table, action.index)
    key = UniqueKey(
        action.name or index.name,
        index.column_names,
        action.deferrable,
        action.initially_deferred,
        nulls_not_distinct=index.nulls_not_distinct and not action.primary,
        is_primary=action.primary and action.deferrable,
        include=index.include if action.keeps_include else (),
    )
    return AddConstraint(key, action.primary)


def _usable_index(dictionary: Dictionary, table: Table, name: str) -> IndexDef:
    index, wrong_state = dictionary.indexes.get(name), sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE
    if name not in dictionary.relation_names():
        message, hint = f'index "{name}" does not exist', did_you_mean(name, dictionary.indexes)
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)
    if dictionary.kind_of_relation(name) == "CONSTRAINT" or (index is not None and index.exclusion is not None):
        raise ProgrammingError(f'index "{name}" is already associated with a constraint', sqlstate=wrong_state)
    if index is None:
        raise wrong_kind(name, "an index")
    if index.table != table.name:
        raise ProgrammingError(f'index "{name}" does not belong to table "{table.name}"', sqlstate=wrong_state)
    for is_unfit, problem in (
        (not index.unique, "is not a unique index"),
        (not index.is_plain, "is a partial index or contains expressions"),
        (
            any(c.descending or c.nulls_swapped or c.operator_class for c in index.columns),
            "has a sort order of its own",
        ),
    ):
        if is_unfit:
            detail = "Cannot create a primary key or unique constraint using such an index."
            raise ProgrammingError(f'"{name}" {problem}', sqlstate=sqlstate.WRONG_OBJECT_TYPE, detail=detail)
    return index


def after_replacing(before: Dictionary, made: Dictionary, index: IndexDef, name: str) -> Dictionary:
    """`made`, in which the key `name` has replaced an index, with that index's comment. References must still fit."""
    for child, _ in made.referencing(index.table):
        complete_foreign_keys(child, made)
    comment = before.comments.get(CommentKey("INDEX", index.name))
    return made if comment is None else made.changed(comments=made.comments.set(CommentKey("INDEX", name), comment))


def with_timing(table: Table, action: AlterConstraint) -> Table:
    """The table with another timing for a foreign key. Raises ProgrammingError 42809 for other constraints."""
    if all(key.name != action.name for key in table.foreign_keys):
        message = f'constraint "{action.name}" of relation "{table.name}" is not a foreign key constraint'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    timing = {"deferrable": action.deferrable, "initially_deferred": action.initially_deferred}
    return with_constraints(table, lambda one: replace(one, **timing) if one.name == action.name else one)
