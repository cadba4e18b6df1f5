"""Renames relations, columns and constraints. :mod:`.dependents` then updates the definitions that use them."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.alter_rules import column_of, require_missing_column
from exdbsql.schema.changes.moves import moved_comments, with_new_names
from exdbsql.schema.changes.relation_changes import has_relation
from exdbsql.schema.changes.type_rules import require_no_such_type
from exdbsql.schema.changes.uses import entries_with
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import check_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import Entry, with_entries
from exdbsql.schema.model.entries.stored_texts import StoredText, with_texts
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.object_errors import duplicate_column
from exdbsql.schema.model.objects.table import Check, CommentKey, ForeignKey, Table, UniqueKey
from exdbsql.schema.model.partitioning.partition_members import table_of_index
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import RenameColumn, RenameConstraint
from exdbsql.schema.model.table_rules import require_new_constraint, require_new_relation, with_constraints
from exdbsql.schema.model.text.expressions import with_renamed_column
from exdbsql.schema.structures.copies import replace


def rename_relation(dictionary: Dictionary, old: str, new: str) -> Dictionary:
    """The dictionary with another name of a table, view, sequence or index. Its ID and its constraints' names stay."""
    check_name(new)
    require_new_relation(new, dictionary.relation_names())
    if old not in dictionary.indexes:  # An index has no row type.
        require_no_such_type(new, dictionary.types)
    return with_new_names(dictionary, relation={old: new})


def rename_index(dictionary: Dictionary, stmt: ddl.AlterIndex) -> Dictionary:
    """The dictionary with another name of an index, and of the constraint that it implements."""
    table, index = table_of_index(dictionary, stmt.name), dictionary.indexes.get(stmt.name)
    if table is not None and (index is None or index.exclusion is not None):
        return rename_constraint(dictionary, table, RenameConstraint(stmt.name, stmt.new_name))
    if not has_relation(dictionary, stmt.name, "index", if_exists=stmt.if_exists):
        return dictionary
    return rename_relation(dictionary, stmt.name, stmt.new_name)


def rename_constraint(dictionary: Dictionary, table: Table, action: RenameConstraint) -> Dictionary:
    """The dictionary with another name of a constraint, and of its index."""
    old, new = action.name, action.new_name
    if old not in dictionary.constraint_names(table):
        message = f'constraint "{old}" for table "{table.name}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    entries: dict[Entry, Any]
    if index := dictionary.exclusions_of(table.name).get(old):
        check_name(new)
        require_new_relation(new, dictionary.relation_names())
        entries = {("indexes", old): None, ("indexes", new): replace(index, name=new)}
    else:
        made = with_constraints(table, lambda one: replace(one, name=new) if one.name == old else one)
        entries = {("tables", table.name): made}
    require_new_constraint(table.name, new, dictionary.constraint_names(table))
    keys = {CommentKey("CONSTRAINT", table.name, old): CommentKey("CONSTRAINT", table.name, new)}
    if index or any(key.name == old for key in table.unique_keys):
        require_new_relation(new, dictionary.relation_names())
        keys[CommentKey("INDEX", old)] = CommentKey("INDEX", new)
    return dictionary.changed(**with_entries(dictionary, entries), comments=moved_comments(dictionary, keys))


def rename_view(dictionary: Dictionary, stmt: ddl.AlterView) -> Dictionary:
    """The dictionary with the view or its column renamed."""
    if not has_relation(dictionary, stmt.name, "view", if_exists=stmt.if_exists):
        return dictionary
    if stmt.column is None:
        return rename_relation(dictionary, stmt.name, stmt.new_name)
    view, (old, new) = dictionary.views[stmt.name], stmt.column
    names = dictionary.binder.column_names(view.name, dictionary)
    if old not in names:
        raise ProgrammingError(f'column "{old}" does not exist', sqlstate=sqlstate.UNDEFINED_COLUMN)
    if new in names:
        raise duplicate_column(new, view.name)
    rename = _ColumnRename(view.name, old, new)
    defaults = tuple(sorted((rename.name(name), text) for name, text in view.defaults))
    made = replace(view, columns=rename.names(names), defaults=defaults)
    return rename.applied(dictionary, "view", {("views", view.name): made})


def rename_column(dictionary: Dictionary, table: Table, action: RenameColumn) -> Dictionary:
    """The dictionary with another name of a column, also in the expressions over the table's own row."""
    column_of(table, action.name)
    check_name(action.new_name)
    require_missing_column(table, action.new_name)
    rename = _ColumnRename(table.name, action.name, action.new_name)
    entries: dict[Entry, Any] = {}
    for one in (table, *(child for child, _ in dictionary.referencing(table.name))):
        entries["tables", one.name] = replace(one, foreign_keys=tuple(map(rename.in_reference, one.foreign_keys)))
    entries["tables", table.name] = rename.in_table(entries["tables", table.name])
    for part, key, value in entries_with(dictionary, ("columns", table.name)):
        if part == "indexes":
            columns = tuple(replace(one, name=rename.name(one.name)) for one in value.columns)
            index = replace(value, columns=columns, include=rename.names(value.include))
            entries[part, key] = with_texts(part, index, rename.in_text)
        elif part == "sequences" and value.owned_by == (table.name, rename.old):
            entries[part, key] = replace(value, owned_by=(table.name, rename.new))
        elif part == "statistics":
            keys = tuple(with_renamed_column(text, rename.old, rename.new) for text in value.keys)
            entries[part, key] = value if keys == value.keys else value._replace(keys=keys)
    return rename.applied(dictionary, "table", entries)


class _ColumnRename(NamedTuple):
    relation: str
    old: str
    new: str

    def name(self, name: str) -> str:
        return self.new if name == self.old else name

    def names(self, names: Iterable[str]) -> tuple[str, ...]:
        return tuple(map(self.name, names))

    def in_text(self, one: StoredText) -> str:
        return one.text if one.place in ("default", "query") else with_renamed_column(one.text, self.old, self.new)

    def in_reference(self, key: ForeignKey) -> ForeignKey:
        return replace(key, parent_columns=self.names(key.parent_columns)) if key.parent == self.relation else key

    def in_constraint(self, one: UniqueKey | Check | ForeignKey) -> UniqueKey | Check | ForeignKey:
        if isinstance(one, ForeignKey):
            one = replace(one, on_delete_columns=self.names(one.on_delete_columns))
        elif isinstance(one, UniqueKey):
            one = replace(one, include=self.names(one.include))
        return one if isinstance(one, Check) else replace(one, columns=self.names(one.columns))

    def in_table(self, table: Table) -> Table:
        table, policy = with_texts("tables", table, self.in_text), table.on_conflict
        return replace(
            with_constraints(table, self.in_constraint),
            columns=tuple(replace(one, name=self.name(one.name)) for one in table.columns),
            partition_key=table.partition_key and table.partition_key.rewritten(str, self.name),
            counters=self.names(table.counters),
            on_conflict=replace(policy, column=self.new) if policy.column == self.old else policy,
        )

    def applied(self, dictionary: Dictionary, kind: str, entries: Mapping[Entry, Any]) -> Dictionary:
        """The dictionary with new entries, in which the comment and the privileges of the column have followed it."""
        relation, old, new = self
        comments = moved_comments(
            dictionary, {CommentKey("COLUMN", relation, old): CommentKey("COLUMN", relation, new)}
        )
        access = dictionary.access.with_column_moved(ObjectKey(kind, relation), old, new)
        return dictionary.changed(**with_entries(dictionary, entries) | {"access": access, "comments": comments})
