"""DDL and ON COMMIT actions for temporary tables.

A session's temporary objects form a :class:`~exdbsql.engine.txn.catalogs.PrivateCatalog` that outlives transactions. A
rollback restores an earlier catalog, and a commit passes the new one to the session. The tables are ordinary LOCAL
tables that the database does not list. They need no log or quorum, and appear in no shared dictionary or replication
snapshot.

A temporary table hides a permanent one of the same name (:class:`~exdbsql.engine.txn.catalogs.SessionCatalog`).
Temporary ids are negative, so they cannot collide with permanent ones.
"""

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from exdbsql.engine.ddl.private_catalog import execute_privately
from exdbsql.engine.mvcc.definition_compiler import compiler
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.catalogs import (
    NO_DEFINITIONS,
    PrivateCatalog,
    Step,
    no_temporary_tables,
)
from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.changes.object_changes import create_view
from exdbsql.schema.changes.temporary_objects import merged_dictionary, with_borrowed, without_borrowed
from exdbsql.schema.changes.type_rules import dependents_of
from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.ddl.names import TEMPORARY_SCHEMA
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.access import SUPERUSER
from exdbsql.schema.model.ddl_statements import (
    AlterDomain,
    AlterIndex,
    AlterRoutine,
    AlterSequence,
    AlterTable,
    AlterTrigger,
    AlterType,
    AlterView,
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
    DropExtension,
    DropIndex,
    DropRoutine,
    DropSequence,
    DropTable,
    DropTrigger,
    DropType,
    DropView,
    NoEffect,
    TriggerStatement,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import changed_entries, parts_of, with_entries
from exdbsql.schema.model.queries import read_relations
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.stored_calls import calls_in
from exdbsql.schema.model.table import OnCommit
from exdbsql.schema.sqlstate import DUPLICATE_TABLE, INVALID_TABLE_DEFINITION, UNDEFINED_TABLE

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

_PREFIX: Final = f"{TEMPORARY_SCHEMA}."


# --- definitions -------------------------------------------------------------------------------------------------------


def for_temporary(statement: DdlStatement, temporary: PrivateCatalog | None, below: Dictionary) -> DdlStatement | None:
    """The statement, without ``pg_temp.``, where it is about temporary tables; None if it is about permanent ones.

    Raises:
        ProgrammingError: 42P01, there is no such temporary table; 42P16, a foreign key between the two sorts.
    """
    known = NO_DEFINITIONS if temporary is None else temporary.dictionary
    match statement:
        case CreateTable():
            return _created(statement, known, below)
        case DropTable() | DropIndex() | DropSequence() | DropView():
            return _dropped(statement, known.relation_names())
        case CreateSequence(name):
            is_ours = statement.is_temporary or name.startswith(_PREFIX)
            return replace(statement, name=_plain(name), is_temporary=True) if is_ours else None
        case AlterView(name):
            return replace(statement, name=_plain(name)) if _is_known(name, known.views) else None
        case AlterTable(name) | AlterIndex(name):
            return replace(statement, name=_plain(name)) if _is_known(name, known.relation_names()) else None
        case AlterSequence(name):
            return replace(statement, name=_plain(name)) if _is_known(name, known.sequences) else None
        case NoEffect(relation=str(name)):
            return replace(statement, relation=_plain(name)) if _is_known(name, known.relation_names()) else None
        case CreateIndex(index):
            if not _is_known(index.table, known.tables):
                return None
            return replace(statement, index=replace(index, name=_plain(index.name), table=_plain(index.table)))
        case CommentOn(key):
            if key.kind in ("TYPE", "SCHEMA", "DATABASE") or not _is_known(key.name, known.relation_names()):
                return None
            return replace(statement, key=replace(key, name=_plain(key.name)))
        case CreateRoutine(routine):
            return statement if routine.is_temporary else None
        case AlterRoutine(target) | CommentOnRoutine(target):
            return statement if Routine(target.name).is_temporary else None
        case DropRoutine(names):
            sorts = {Routine(one.name).is_temporary for one in names}
            if len(sorts) > 1:
                raise NotSupportedError("dropping temporary and permanent routines in one statement is not supported")
            return statement if sorts == {True} else None
        case CreateTrigger(trigger):
            is_ours = _is_known(trigger.relation, known.relation_names())
            return replace(statement, trigger=replace(trigger, relation=_plain(trigger.relation))) if is_ours else None
        case AlterTrigger(_, name) | DropTrigger(_, name) | CommentOnTrigger(_, name):
            return replace(statement, relation=_plain(name)) if _is_known(name, known.relation_names()) else None
        case CreateView(view):
            reads_ours = not read_relations(view.query).isdisjoint({*known.tables, *known.views})
            reads_ours |= bool(known.routines) and any(
                call.stored("") in known.routines for call in calls_in(view.query)
            )
            if not (view.is_temporary or reads_ours or view.name.startswith(_PREFIX)):
                return None
            return replace(statement, view=replace(view, name=_plain(view.name), is_temporary=True))
    return None


def split_drop(statement: DdlStatement, temporary: PrivateCatalog | None) -> list[Drop]:
    """A DROP of temporary and of other relations as two statements, temporary ones first. Empty for other DDL."""
    if temporary is None or not isinstance(statement, Drop):
        return []
    known = temporary.dictionary.relation_names()
    own = tuple(name for name in statement.names if _plain(name) in known)
    others = tuple(name for name in statement.names if name not in own)
    return [replace(statement, names=own), replace(statement, names=others)] if own and others else []


def changes_used_type(statement: DdlStatement, temporary: PrivateCatalog | None) -> bool:
    """Whether a statement drops or alters a type, routine or extension that a temporary object uses. It applies to both then."""
    names: tuple[str, ...]
    match statement:
        case DropType():
            names = statement.names
        case AlterType():
            names = (statement.name,)
        case AlterDomain():
            names = (statement.old.name,)
        case DropRoutine() | AlterRoutine() if temporary is not None:
            targets = statement.names if isinstance(statement, DropRoutine) else (statement.target,)
            return bool(temporary.dictionary.dependents(*(("routine", one.name) for one in targets)))
        case DropExtension() if temporary is not None:
            return bool(temporary.dictionary.dependents(*(("extension", bare_name(one)) for one in statement.names)))
        case _:
            return False
    return temporary is not None and any(dependents_of(name, temporary.dictionary) for name in names)


def _plain(name: str) -> str:
    return name.removeprefix(_PREFIX)


def _is_known(name: str, known: Iterable[str]) -> bool:
    if _plain(name) in known:
        return True
    if name.startswith(_PREFIX):
        raise ProgrammingError(f'relation "{name}" does not exist', sqlstate=UNDEFINED_TABLE)
    return False


def _dropped(statement: Drop, known: AbstractSet[str]) -> DdlStatement | None:
    names = statement.names
    found = [name for name in names if (_plain(name) in known if statement.if_exists else _is_known(name, known))]
    if not found:
        return None
    assert len(found) == len(names), "`split_drop` separates the two sorts"
    return replace(statement, names=tuple(map(_plain, names)))


def _created(statement: CreateTable, known: Dictionary, below: Dictionary) -> DdlStatement | None:
    table = statement.table
    parents = {key.parent for key in table.foreign_keys} - {table.name}
    sort, wrong = (
        ("temporary", {name for name in parents if name in below.tables and name not in known.tables})
        if table.is_temporary
        else (
            "permanent",
            known.tables.keys(),
        )
    )
    if parents & wrong:
        raise ProgrammingError(
            f"constraints on {sort} tables may reference only {sort} tables", sqlstate=INVALID_TABLE_DEFINITION
        )
    return statement if table.is_temporary else None


def execute_temporary(
    transaction: "Transaction", temporary: PrivateCatalog | None, statement: DdlStatement, below: Dictionary
) -> PrivateCatalog:
    """The temporary tables after a statement that is about them.

    Raises:
        ProgrammingError: it does not fit them.
        IntegrityError: rows do not fit.
    """
    before = temporary or no_temporary_tables()
    if isinstance(statement, CreateView):
        return _with_view(before, statement, below)
    if isinstance(statement, CreateRoutine | CommentOnRoutine | TriggerStatement):
        return _with_code(before, statement, below)
    if isinstance(statement, DropRoutine | AlterRoutine):  # The roles are not in this dictionary.
        merged_dictionary(below, before.dictionary).with_ddl(statement)
        statement = replace(statement, role=SUPERUSER)
    if isinstance(statement, DropExtension):  # A view binds only beside the permanent relations that it reads.
        kept, own = merged_dictionary(below, before.dictionary).with_ddl(statement), before.dictionary
        own = own.changed(views=own.views.without(name for name in own.views if name not in kept.views))
        before = replace(before, base=own, dictionary=own)
    dictionary = with_borrowed(before.dictionary, below, statement)
    after = execute_privately(transaction, replace(before, dictionary=dictionary), Step(statement, ""))
    own = without_borrowed(after.dictionary)
    return replace(after, base=own, dictionary=own, steps=())


def _with_code(
    before: PrivateCatalog, statement: CreateRoutine | CommentOnRoutine | TriggerStatement, below: Dictionary
) -> PrivateCatalog:
    """The temporary objects with a changed routine or trigger, which may use any object that the session sees."""
    seen = merged_dictionary(below, before.dictionary)
    made = seen.with_ddl(statement)
    changes = changed_entries(parts_of(seen), parts_of(made))
    values = {(part, key): new for part, key, _, new in changes if part in ("routines", "triggers", "objects")}
    own = before.dictionary.changed(**with_entries(before.dictionary, values))
    return replace(before, base=own, dictionary=own)


def _with_view(before: PrivateCatalog, statement: CreateView, below: Dictionary) -> PrivateCatalog:
    """The temporary relations with one more view, which may read any relation that the session sees."""
    known, name = before.dictionary, statement.view.name
    seen = merged_dictionary(below, known)
    if name in seen.views and name not in known.views:
        raise ProgrammingError(
            f'relation "{name}" already exists',
            sqlstate=DUPLICATE_TABLE,
            hint="a temporary view needs a name that no permanent relation has",
        )
    made = create_view(seen, statement)
    compiler().check_view(statement.view, made)
    view = replace(statement.view, query=resolver().resolved_query(statement.view.query, made))
    own = known.changed(views={**known.views, name: view})
    return replace(before, base=own, dictionary=own)


def rows_to_forget(temporary: PrivateCatalog) -> list[TableStore]:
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
    own = temporary.dictionary.changed(views={}, sequences={}, routines={}, triggers={}, access=NO_DEFINITIONS.access)
    return replace(temporary, base=own, dictionary=own)


def is_empty(temporary: PrivateCatalog) -> bool:
    """Whether there is nothing temporary."""
    own = temporary.dictionary
    return not (temporary.tables or own.views or own.sequences or own.routines)


def names_to_drop(temporary: PrivateCatalog) -> tuple[str, ...]:
    """The tables that a commit drops."""
    return tuple(name for name, s in temporary.tables.items() if s.definition.on_commit is OnCommit.DROP)
