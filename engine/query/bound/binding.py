"""Runs the binder over a stored text of any kind, in the scope of its place."""

from functools import partial
from typing import Final

from exdbsql.engine.query.bind_statement import bound_parts
from exdbsql.engine.query.binder.changes.triggers import view_as_table
from exdbsql.engine.query.binder.definitions import ROW_REL, new_expression, selected
from exdbsql.engine.query.binder.printing.shown_names import has_rivals, with_shown_calls, with_shown_objects
from exdbsql.engine.query.binder.queries.policies import policy_condition, policy_row
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.binder.queries.view_rules import checked_plan, view_row_type
from exdbsql.engine.query.binder.routines.routine_calls import typed_call
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.binder.scalars.records import value_for
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.name_log import NameLog
from exdbsql.engine.query.semantics.operators import assigned
from exdbsql.engine.query.semantics.polymorphism import polymorphism
from exdbsql.engine.query.semantics.routine_bodies import SqlArguments
from exdbsql.engine.query.semantics.scope import Scope, table_source
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.named_routines import own_path
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.access import BUILT_IN
from exdbsql.schema.model.objects.domains import VALUE, as_table
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import row_type
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.model.text.references import replaced
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import ParsedStatement, parse_statement
from exdbsql.schema.syntax.stored_forms import as_new
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import POLYMORPHIC
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored

SELECT: Final = "SELECT "


def prefix_of(stored: StoredText) -> str:
    """What makes a text a statement. All offsets count from its start."""
    is_statement = stored.place == "query" or (stored.place == "body" and stored.owner.body_form != "return")
    return "" if is_statement else SELECT


def parsed_statements(stored: StoredText) -> list[ParsedStatement]:
    """The statements of a text. Blanks replace those before each, so that an offset identifies a node in all."""
    pieces = split_statements(prefix_of(stored) + stored.text)
    return [parse_statement(" " * offset + sql, in_routine=stored.place == "body") for sql, offset in pieces]


def bind_text(stored: StoredText, dictionary: Dictionary, log: NameLog) -> list[ParsedStatement]:
    """The statements of a text. `log` receives what their names mean. Raises the errors of binding."""
    statements = parsed_statements(stored)
    for parsed in statements:
        context = _context(parsed, dictionary, stored.owner if stored.place == "body" else None)
        context.name_log = log
        if log.author and (registered := log.author.functions):
            context.functions, context.aggregates = registered.functions, registered.aggregates
        _bind_statement(stored, parsed, context)
        log.built_ins.update(one.key for one in context.requirements if one.key.kind == BUILT_IN)
    return statements


def bound_form(stored: StoredText, dictionary: Dictionary) -> object:
    """Bind a text under the active rules. Return a query's plan, the expression of a table or domain, or else None."""
    if stored.place == "query":
        return in_utc(checked_plan, dictionary, View(stored.owner.name, stored.text))
    if stored.place in ("check", "domain check", "generated", "index", "default", "domain default"):
        place = "DEFAULT" if stored.place.endswith("default") else "CHECK"
        return new_expression(stored.text, dictionary, row_of(stored, dictionary), ROW_REL, place)[2]
    in_utc(bind_text, stored, dictionary, NameLog())
    return None


def _bind_statement(stored: StoredText, parsed: ParsedStatement, context: StatementContext) -> None:
    if stored.place in ("query", "body"):
        bound_parts(parsed.tree, context)
    else:
        _bind_expression(stored, selected(parsed), context)


def _context(parsed: ParsedStatement, dictionary: Dictionary, routine: Routine | None) -> StatementContext:
    if routine is None:
        context = StatementContext.of(parsed, dictionary, ())
    else:
        types = polymorphism([], [])
        assert types is not None
        variables = VariableUses(SqlArguments(typed_call(dictionary, routine, types)))
        path = own_path(routine) if routine.body_form == "string" else STORED_PATH
        context = StatementContext.in_routine(parsed, Names(dictionary, path), variables)
    context.only_checks = True
    return context


def _bind_expression(stored: StoredText, node: syntax.Expression, context: StatementContext) -> None:
    (_, place, owner, member), scope, target = stored, Scope(context), None
    if place != "argument":
        table = row_of(stored, context.dictionary)
        if place == "policy":
            policy_condition(QueryBinder(context), node, policy_row(table, context.new_rel()))
            return
        context.owner = table.name
        for alias in ("old", "new") if place == "condition" else (bare_name(table.name),):
            scope.add(table_source(table, alias, context.new_rel()))
        if place in ("default", "generated", "domain default"):
            # For ALTER COLUMN ... USING, the owner has the new types and the dictionary the old ones.
            columns = (owner if isinstance(owner, Table) else table).columns
            target = next((one.type for one in columns if one.name == (member or VALUE)), None)
    elif (declared := owner.arguments[int(member)].type) not in POLYMORPHIC:
        target = base_and_domain(routine_type(context.dictionary, declared))[0]
    value = value_for(QueryBinder(context).expressions(scope, "a definition"), node, target)
    if target is not None:
        assigned(context, node, value, target, member)


def row_of(stored: StoredText, dictionary: Dictionary) -> Table:
    """The table whose columns an expression can name."""
    _, place, owner, _ = stored
    if place.startswith("domain"):
        return as_table(owner)
    name = owner.relation if place in ("condition", "policy") else owner.table if place == "index" else owner.name
    return view_as_table(dictionary, dictionary.views[name]) if name in dictionary.views else dictionary.table(name)


def row_type_of(name: str, dictionary: Dictionary) -> SqlType:
    """The composite type of this name, or the row type of a relation."""
    if name in dictionary.views:
        return in_utc(lambda: bind_stored(view_row_type, dictionary, dictionary.views[name]))
    return dictionary.types.get(name) or row_type(dictionary.table(name))


def column_names(name: str, dictionary: Dictionary) -> list[str]:
    """The columns of a relation or a composite type."""
    return [column for column, _ in row_type_of(name, dictionary).attributes or ()]


def shown_text(stored: StoredText, names: Names, is_ddl: bool) -> str:
    """A text with the names that its objects have for a session. With `is_ddl`, `Names.shown_sql` completes it."""
    stored = stored._replace(text=as_new(stored.text))
    prefix, edits = prefix_of(stored), {}
    for sql, offset in split_statements(prefix + stored.text) if has_rivals(stored.text, names) else ():
        parsed = bind_stored(parse_statement, sql, in_routine=stored.place == "body")
        context = _context(parsed, names.dictionary, stored.owner if stored.place == "body" else None)
        context.name_log, context.node_types = NameLog(), {}
        bind = partial(bind_stored, _bind_statement, stored, parsed, context)
        edits[offset, offset + len(sql)] = with_shown_calls(parsed.tree, context, bind, names, is_ddl=is_ddl)
    return with_shown_objects(replaced(prefix + stored.text, edits)[len(prefix) :], names, is_ddl=is_ddl)
