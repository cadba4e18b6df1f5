"""DDL and ON COMMIT actions for temporary tables.

A session's temporary objects form a :class:`~exdbsql.engine.txn.altering.catalogs.PrivateCatalog` that outlives
transactions. A rollback restores an earlier catalog, and a commit passes the new one to the session. The tables are
ordinary LOCAL tables that the database does not list. They need no log or quorum, and appear in no shared dictionary or
replication snapshot.

Temporary objects have stored names in the schema pg_temp, and owners and privileges like permanent ones.
Temporary ids are negative, so they cannot collide with permanent ones.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING, Any

from exdbsql.engine.ddl.private_catalog import execute_privately, with_tables
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.catalogs import (
    PrivateCatalog,
    no_temporary_tables,
)
from exdbsql.schema.bound.binder import explicit_query
from exdbsql.schema.changes.temporary_dependents import (
    PermanentDefinitions,
    affected_entries,
    with_own_ddl,
    without_views,
)
from exdbsql.schema.changes.temporary_objects import (
    merged_dictionary,
    with_borrowed,
    with_current_roles,
    with_defaults_of,
    without_borrowed,
)
from exdbsql.schema.errors import NotSupportedError, invalid_table
from exdbsql.schema.lexer.stored_names import is_temporary_name, temporary_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.optional_parts import SESSION_PARTS
from exdbsql.schema.model.entries.parts import Entry, changed_entries, parts_of, value_of, with_entries
from exdbsql.schema.model.entries.stored_texts import CODE_PARTS
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import INITIAL_ACCESS
from exdbsql.schema.model.objects.table import ForeignKey, OnCommit
from exdbsql.schema.model.statements.access_actions import GrantPrivileges, SetOwner
from exdbsql.schema.model.statements.ddl_statements import (
    AccessChange,
    AlterIndex,
    AlterRoutine,
    AlterSequence,
    AlterTable,
    AlterTrigger,
    AlterView,
    AttachIndex,
    CommentOn,
    CommentOnRoutine,
    CommentOnTrigger,
    CreateIndex,
    CreateRoutine,
    CreateSequence,
    CreateTable,
    CreateTrigger,
    CreateView,
    DdlStatement,
    Drop,
    DropIndex,
    DropRoutine,
    DropSequence,
    DropTable,
    DropTrigger,
    DropView,
    NoEffect,
    PolicyStatement,
    SetViewOptions,
    TriggerStatement,
    added_foreign_keys,
)
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.values.object_names import ResolverSource, with_names

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def for_temporary(statement: DdlStatement, below: Dictionary) -> DdlStatement | None:
    """The statement for `execute_temporary`, or None if it is about permanent objects.

    Raises:
        ProgrammingError: 42P16, a foreign key between a temporary and a permanent table.
        NotSupportedError: the statement names objects of both sorts.
    """
    match statement:
        case CreateTable(table):
            _check_parents(table.foreign_keys, below, is_temporary=table.is_temporary)
        case AlterTable():
            _check_parents(added_foreign_keys(statement), below, is_temporary=is_temporary_name(statement.name))
        case CreateSequence(name) if statement.is_temporary or is_temporary_name(name):
            return replace(statement, name=temporary_name(name), is_temporary=True)
        case CreateView(view):
            used = (view.name, *read_relations(view.query), *(call.stored("") for call in calls_in(view.query)))
            if view.is_temporary or any(map(is_temporary_name, used)):
                return replace(statement, view=replace(view, name=temporary_name(view.name), is_temporary=True))
    sorts = set(map(is_temporary_name, _targets(statement)))
    if len(sorts) > 1:
        raise NotSupportedError("naming temporary and permanent objects in this statement is not supported")
    return statement if True in sorts else None


def _targets(statement: DdlStatement) -> Iterable[str]:
    """The stored names of the relations or routines that a statement changes."""
    match statement:
        case DropTable() | DropIndex() | DropSequence() | DropView():
            return statement.names
        case AlterView() | AlterTable() | AlterIndex() | AttachIndex() | AlterSequence() | SetViewOptions():
            return [statement.name]
        case CreateTable(one) | CommentOn(one) | CreateRoutine(one) | AlterRoutine(one) | CommentOnRoutine(one):
            return [one.name]
        case CreateTrigger() | AlterTrigger() | DropTrigger() | CommentOnTrigger() | NoEffect():
            return [statement.relation or ""]
        case _ if isinstance(statement, PolicyStatement):
            return [statement.relation]
        case CreateIndex(index):
            return [index.table]
        case DropRoutine(names):
            return [one.name for one in names]
        case AccessChange(action=GrantPrivileges() as grant):
            return [*(grant.names or ()), *(one.name for one in grant.routines)]
        case AccessChange(action=SetOwner() as change):
            return [change.routine.name if change.routine else change.name]
    return ()


def split_by_sort(statement: DdlStatement) -> list[DdlStatement]:
    """A DROP, GRANT or REVOKE on temporary and on other relations as two statements, in that order. Otherwise empty."""
    named = statement.action if isinstance(statement, AccessChange) else statement
    if not isinstance(named, Drop | GrantPrivileges):
        return []
    own = tuple(filter(is_temporary_name, named.names or ()))
    others = tuple(name for name in named.names or () if name not in own)
    parts: list[Any] = [replace(named, names=own), replace(named, names=others)] if own and others else []
    return [replace(statement, action=one) for one in parts] if isinstance(statement, AccessChange) else parts


def _check_parents(keys: Iterable[ForeignKey], below: Dictionary, *, is_temporary: bool) -> None:
    if any(key.parent in below.tables if is_temporary else is_temporary_name(key.parent) for key in keys):
        sort = "temporary" if is_temporary else "permanent"
        raise invalid_table(f"constraints on {sort} tables may reference only {sort} tables")


def after_permanent_ddl(
    transaction: Transaction,
    temporary: PrivateCatalog,
    statement: DdlStatement,
    before: PrivateCatalog,
    after: PrivateCatalog,
) -> PrivateCatalog:
    """The temporary objects after their session's statement about permanent ones. It fails if they prevent it."""
    current = temporary.over(before)
    if not affected_entries(current.dictionary, before.dictionary, after.dictionary):
        return temporary
    own = with_own_ddl(current.dictionary, before.dictionary, statement)
    current = replace(current, dictionary=with_borrowed(current.dictionary, before.dictionary))
    names, made = _object_names(transaction, after.dictionary, own), with_borrowed(own, after.dictionary)
    current = with_names(names, with_tables, transaction, current, statement, made, False)
    return replace(current, base=own, dictionary=own, permanent=PermanentDefinitions(after.dictionary, after.base))


def execute_temporary(
    transaction: Transaction, temporary: PrivateCatalog | None, statement: DdlStatement
) -> PrivateCatalog:
    """The temporary tables after a statement that is about them.

    Raises:
        ProgrammingError: it does not fit them.
        IntegrityError: rows do not fit.
    """
    before = (temporary or no_temporary_tables(transaction._database.dictionary)).over(
        transaction.catalog or transaction._database
    )
    assert before.permanent is not None
    names = _object_names(transaction, before.permanent.seen, before.dictionary)
    return with_names(names, _executed, transaction, before, statement, before.permanent.seen)


def _object_names(transaction: Transaction, below: Dictionary, own: Dictionary) -> ResolverSource:
    """The session's names for values such as a ``regclass``. The dictionary of the DDL lacks most permanent objects."""
    path = transaction.given_values.path
    return cache(lambda: below.binder.object_names(Names(merged_dictionary(below, own), path)))


def _executed(
    transaction: Transaction, before: PrivateCatalog, statement: DdlStatement, below: Dictionary
) -> PrivateCatalog:
    own = replace(before.dictionary, access=with_current_roles(before.dictionary.access, below.access))
    before, below = replace(before, dictionary=own), with_defaults_of(below, transaction.given_values.path.database)
    if isinstance(
        statement, CreateView | CreateRoutine | CommentOnRoutine | TriggerStatement | PolicyStatement | AccessChange
    ):
        return _beside_permanent(before, statement, below)
    if isinstance(statement, AlterView | AlterTable | SetViewOptions) and statement.name in own.views:
        return _beside_permanent(before, statement, below)
    merged, has_texts = None, own.views or own.routines or own.triggers or own.policies
    if isinstance(statement, DropRoutine | AlterRoutine) or (has_texts and isinstance(statement, AlterTable)):
        # A text binds only beside the permanent relations that it reads.
        merged = merged_dictionary(below, own).with_ddl(statement)
    after = execute_privately(transaction, replace(before, dictionary=with_borrowed(own, below, statement)), statement)
    own = without_borrowed(after.dictionary)
    own = own if merged is None else _with_texts_of(own, merged)
    return replace(after, base=own, dictionary=own, steps=())


def _with_texts_of(own: Dictionary, merged: Dictionary) -> Dictionary:
    """The temporary objects with the views and the code that they have after DDL on all that the session sees."""
    own = without_views(own, (name for name in own.views if name not in merged.views))
    entries: list[Entry] = [(part, key) for part in ("views", *CODE_PARTS) for key in getattr(own, part)]
    entries += [
        ("objects", one.key) for name in own.routines for side in (own, merged) for one in side.routines.get(name, ())
    ]
    return own.changed(**with_entries(own, {one: value_of(merged, *one) for one in entries}))


def _beside_permanent(before: PrivateCatalog, statement: DdlStatement, below: Dictionary) -> PrivateCatalog:
    """The temporary objects after a statement that changes no table, and may use any object that the session sees."""
    seen = merged_dictionary(below, before.dictionary)
    made = seen.with_ddl(statement)
    if isinstance(statement, CreateView):
        compiler().check_view(view := made.views[statement.view.name], made)
        view = replace(view, query=explicit_query(view, made))
        made = replace(made, views=made.views.set(view.name, view))
    elif isinstance(statement, AlterTable | SetViewOptions) and statement.name in made.views:
        compiler().check_view(made.views[statement.name], made)
    parts = ("routines", "triggers", "views", "objects", "view_options", "comments", *SESSION_PARTS)
    values = {
        (part, key): new for part, key, _, new in changed_entries(parts_of(seen), parts_of(made)) if part in parts
    }
    own = before.dictionary.changed(**with_entries(before.dictionary, values))
    return replace(before, base=own, dictionary=own)


def rows_to_forget(temporary: PrivateCatalog) -> list[StoredTable]:
    """The tables that a commit empties.

    Raises:
        NotSupportedError: a table that keeps its rows refers to one of them, as PostgreSQL has it.
    """
    found = [s for s in temporary.tables.values() if s.definition.on_commit is OnCommit.DELETE_ROWS]
    for store in found:
        for reference in temporary.links.incoming.get(store, ()):
            if reference.child not in found:
                raise NotSupportedError(
                    "unsupported ON COMMIT and foreign key combination",
                    detail=f'Table "{reference.child.name}" references "{store.name}", but they do not have the same ON COMMIT setting.',
                )
    return found


def without_objects(temporary: PrivateCatalog) -> PrivateCatalog:
    """The temporary tables, without views, sequences and routines."""
    own = temporary.dictionary.changed(views={}, sequences={}, routines={}, triggers={}, access=INITIAL_ACCESS)
    return replace(temporary, base=own, dictionary=own)


def is_empty(temporary: PrivateCatalog) -> bool:
    """Whether there is nothing temporary."""
    own = temporary.dictionary
    return not (temporary.tables or own.views or own.sequences or own.routines)


def names_to_drop(temporary: PrivateCatalog) -> tuple[str, ...]:
    """The tables that a commit drops."""
    return tuple(name for name, s in temporary.tables.items() if s.definition.on_commit is OnCommit.DROP)
