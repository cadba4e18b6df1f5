"""Fires the event triggers of a DDL command.

They run in the command's session and transaction. The log has only the resulting rows and definitions, so other nodes
and recovery fire nothing. After a conflict, an autocommit command is rolled back with its triggers and runs again.
"""

from collections.abc import Callable
from functools import partial
from typing import cast

from exdbsql.commands.context import CommandSession
from exdbsql.commands.planning.statement_cache import DefinitionsChanged
from exdbsql.engine.query.binder.catalog_source import BoundSource
from exdbsql.engine.query.catalog.ddl_events import DdlCommand
from exdbsql.engine.txn.routine_host import DdlEvent, RoutineCall, RoutineHost
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.ddl.event_triggers import FIRING_TAGS
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.routine_lookup import find_routine
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.event_triggers import EVENTS, EventTrigger
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import GrantPrivileges
from exdbsql.schema.types.pseudo_types import EVENT_TRIGGER


def with_event_triggers[T](session: CommandSession, tag: str, statement: ddl.DdlStatement, work: Callable[[], T]) -> T:
    """Run `work`, which executes a command. Its triggers take the objects that it names from `statement`."""
    if not (session.dictionary.event_triggers and _fires(tag, statement) and _selected(session, tag, *EVENTS)):
        return work()
    session.block.check_writable(tag)
    attempt = partial(_attempt, session, tag, statement, work)
    return session.run_as_transaction(attempt) if session.block.autocommitting else attempt()


def _fires(tag: str, statement: ddl.DdlStatement) -> bool:
    """Commands on databases, roles and event triggers fire nothing."""
    match statement:
        case ddl.AlterObject("event trigger") | ddl.AccessChange(_, GrantPrivileges("database")):
            return False
        case ddl.CommentOn(key):
            return key.kind != "DATABASE"
    return tag in FIRING_TAGS


def _selected(session: CommandSession, tag: str, *events: str) -> list[EventTrigger]:
    known, states = session.dictionary, ("always", "replica" if session.block.given_values.is_replica else "origin")
    names = sorted(known.structure.keys(("database", session.names.path.database), "event_triggers"))
    found = map(known.event_triggers.__getitem__, names)
    return [one for one in found if one.event in events and one.firing in states and (not one.tags or tag in one.tags)]


def _attempt[T](session: CommandSession, tag: str, statement: ddl.DdlStatement, work: Callable[[], T]) -> T:
    block, given = session.block, session.block.given_values
    mark, outer, path = None, given.ddl_results, session.names.path
    if _selected(session, tag, "ddl_command_start"):
        mark = block.savepoint(session.enter_statement(replicated=True))
        _fire(session, tag, "ddl_command_start", None)
    try:
        given.ddl_results = results = list[Dictionary]()
        answer = work()
    except DefinitionsChanged:  # The command starts over, and so do its triggers.
        if mark is not None:
            block.go_back(block.transaction, mark)
        raise
    finally:
        given.ddl_results = outer
    before, after = (BoundSource(Names((results or [session.dictionary])[at], path)) for at in (0, -1))
    command = DdlCommand(tag, statement, before, after)
    if _selected(session, tag, "sql_drop") and command.dropped_objects:
        _fire(session, tag, "sql_drop", command)
    _fire(session, tag, "ddl_command_end", command)
    return answer


def _fire(session: CommandSession, tag: str, event: str, command: DdlCommand | None) -> None:
    known, host = session.dictionary, cast(RoutineHost, session.block.given_values.host)
    routines = [find_routine(known, RoutineName("routine", one.function, ())) for one in _selected(session, tag, event)]

    def fire(transaction: Transaction) -> None:
        outer, host.ddl_event = host.ddl_event, DdlEvent(event, command)
        transaction.has_fired_event_triggers = True
        try:
            for one in routines:
                call = RoutineCall(one, (), EVENT_TRIGGER, owner=known.access.acl(one.key).owner)
                host.function(call)(transaction, event, tag)
        finally:
            host.ddl_event = outer

    if routines:
        session.perform(lambda transaction: session.run_cancellable(host.in_series, transaction, fire))
