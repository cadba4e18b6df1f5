"""Renames an index, a sequence or a view, and updates the references to it."""

from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.alter_renames import rename_constraint
from exdbsql.schema.changes.exclusion_changes import rename_exclusion
from exdbsql.schema.changes.moves import moved_comments, with_new_names
from exdbsql.schema.changes.type_rules import require_no_such_type
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import check_name
from exdbsql.schema.model.access import ObjectKey
from exdbsql.schema.model.ddl_actions import RenameConstraint
from exdbsql.schema.model.ddl_statements import AlterIndex, AlterView
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.object_errors import duplicate_column, undefined_relation, wrong_kind
from exdbsql.schema.model.table import CommentKey, View
from exdbsql.schema.model.table_rules import require_new_relation
from exdbsql.schema.structures.copies import replace


def rename_index(dictionary: Dictionary, stmt: AlterIndex) -> Dictionary:
    """The dictionary with the index, or the constraint that it is of, called otherwise."""
    if (table := dictionary.table_of_key(stmt.name)) is not None:
        return rename_constraint(dictionary, table, RenameConstraint(stmt.name, stmt.new_name))
    if (index := dictionary.indexes.get(stmt.name)) is not None and index.exclusion is not None:
        return rename_exclusion(dictionary, index, stmt.new_name)
    return rename_relation(dictionary, stmt, "INDEX")


def rename_view(dictionary: Dictionary, stmt: AlterView) -> Dictionary:
    """The dictionary with the view or its column renamed."""
    if stmt.column is not None and stmt.name in dictionary.views:
        return _rename_view_column(dictionary, dictionary.views[stmt.name], *stmt.column)
    return rename_relation(dictionary, stmt, "VIEW")


def _rename_view_column(dictionary: Dictionary, view: View, old: str, new: str) -> Dictionary:
    names = dictionary.binder.column_names(view.name, dictionary)
    if old not in names:
        raise ProgrammingError(f'column "{old}" does not exist', sqlstate=sqlstate.UNDEFINED_COLUMN)
    if new in names:
        raise duplicate_column(new, view.name)
    defaults = tuple(sorted((new if name == old else name, text) for name, text in view.defaults))
    renamed = replace(view, columns=tuple(new if name == old else name for name in names), defaults=defaults)
    comments = moved_comments(dictionary, {CommentKey("COLUMN", view.name, old): CommentKey("COLUMN", view.name, new)})
    access = dictionary.access.with_column_moved(ObjectKey("view", view.name), old, new)
    return dictionary.changed(views=dictionary.views.set(view.name, renamed), access=access, comments=comments)


def rename_relation(dictionary: Dictionary, stmt: Any, kind: str) -> Dictionary:
    """The dictionary with an INDEX, a VIEW or a SEQUENCE under another name."""
    holders = getattr(dictionary, {"INDEX": "indexes", "VIEW": "views", "SEQUENCE": "sequences"}[kind])
    if stmt.name not in holders:
        if stmt.name in dictionary.relation_names():
            raise wrong_kind(stmt.name, "an index" if kind == "INDEX" else f"a {kind.lower()}")
        if stmt.if_exists:
            return dictionary
        raise undefined_relation(stmt.name, holders)
    check_name(stmt.new_name)
    require_new_relation(stmt.new_name, dictionary.relation_names())
    if kind != "INDEX":  # which is of no type
        require_no_such_type(stmt.new_name, dictionary.types)
    return with_new_names(dictionary, relation={stmt.name: stmt.new_name})
