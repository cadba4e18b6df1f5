"""Tells the dictionary which routines its stored texts call, and checks the defaults of arguments."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from exdbsql.engine.query.binder.changes.triggers import view_as_table
from exdbsql.engine.query.binder.definitions import new_expression, stored_expression
from exdbsql.engine.query.binder.policies import policy_condition, policy_row
from exdbsql.engine.query.binder.printing.qualified_operators import with_qualified_operators
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.binder.routines.routine_aggregates import applied
from exdbsql.engine.query.binder.routines.routine_calls import typed_call
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.binder.scalars.expressions import ExpressionBinder
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.operators import assigned
from exdbsql.engine.query.semantics.polymorphism import polymorphism
from exdbsql.engine.query.semantics.routine_bodies import SqlArguments
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.ddl.routine_names import read_routine_name
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.domains import as_table
from exdbsql.schema.model.expressions import row_references
from exdbsql.schema.model.named_routines import own_path
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.routine_lookup import find_routine
from exdbsql.schema.model.routine_types import POLYMORPHIC, shown_type
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import STORED_PATH, Names
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import Placeholders, parse_expression, parse_statement
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored

_SELECT = "SELECT "

BindStatement = Callable[[syntax.Statement, StatementContext], object]


def called_routines(bind: BindStatement, stored: StoredText, dictionary: Dictionary) -> dict[int, Routine]:
    """The routine of each call in a text, by the call's offset. Raises the errors of binding."""
    return {
        offset + node.start: context.called[node]
        for offset, tree, context in in_utc(lambda: list(bound_statements(bind, stored, dictionary)))
        for node in walk(tree)
        if node in context.called
    }


def bound_statements(
    bind: BindStatement, stored: StoredText, dictionary: Dictionary
) -> Iterator[tuple[int, syntax.Node, StatementContext]]:
    """Bind each statement or the expression of a text. Yield its offset, its tree and its context."""
    text, place, owner, member = stored
    if place in ("query", "body"):
        prefix = _SELECT * (place == "body" and owner.body_form == "return")
        for sql, offset in split_statements(prefix + text):
            yield offset - len(prefix), *_bound_statement(bind, sql, dictionary, owner if place == "body" else None)
        return
    if place == "policy":
        tree = parse_expression(text)
        context = StatementContext(text, dictionary, Placeholders(), (), tree, only_checks=True)
        policy_condition(QueryBinder(context), tree, policy_row(dictionary.table(owner.relation), context.new_rel()))
        yield 0, tree, context
        return
    if place == "condition":  # Spaces take the place of NEW and OLD, so that the offsets stay.
        rows = [node.start for _, column, node in row_references(text) if column is not None]
        text = replaced(text, {(start, start + 4): " " * 4 for start in rows})
    name = owner.relation if place == "condition" else owner.table if place == "index" else owner.name
    table = as_table(owner) if place.startswith("domain") else dictionary.tables.get(name)
    context, node, value = stored_expression(text, dictionary, table, 1, "a definition")
    if place == "argument" and (kind := owner.arguments[int(member)].type) not in POLYMORPHIC:
        assigned(context, node, value, base_and_domain(routine_type(dictionary, kind))[0], "")
    if place == "domain default":
        assigned(context, node, value, owner.base, "")
    elif place == "default" and name in dictionary.views:
        assigned(context, node, value, view_as_table(dictionary, owner).column(member).type, member)
    yield -len(_SELECT), node, context


def _bound_statement(
    bind: BindStatement, sql: str, dictionary: Dictionary, routine: Routine | None, *, with_types: bool = False
) -> tuple[syntax.Node, StatementContext]:
    parsed = parse_statement(sql, in_routine=routine is not None)
    if routine is None:
        context = StatementContext.of(parsed, dictionary, ())
    else:
        types = polymorphism([], [])
        assert types is not None
        variables = VariableUses(SqlArguments(typed_call(dictionary, routine, types)))
        path = own_path(routine) if routine.body_form == "string" else STORED_PATH
        context = StatementContext.in_routine(parsed, Names(dictionary, path), variables)
    context.only_checks, context.node_types = True, {} if with_types else None
    bind(parsed.tree, context)
    return parsed.tree, context


def qualified_statement(bind: BindStatement, sql: str, routine: Routine | None, names: Names) -> str:
    """A stored query, or a statement of a routine, with the schemas that the operators of extensions need."""
    bound = partial(_bound_statement, bind, sql, names.dictionary, routine, with_types=True)
    tree, context = in_utc(bind_stored, bound)
    return with_qualified_operators(sql, tree, context, names)


def named_routine(text: str, names: Names) -> Routine:
    """The routine for a name with an optional list of argument types. Raises the errors of `find_routine`."""
    return find_routine(names.dictionary, read_routine_name(ResolvingReader(text, tokenize(text), names), "routine"))


def is_member(folder: Manifest, function: str, types: Sequence[str] | None) -> bool:
    """Whether a folder has a function for these types of a routine's arguments. None stands for any types."""
    wanted = types and tuple(text.removeprefix("pg_catalog.") for text in types)
    found = (one for owner, _, one in REGISTRY.named(function) if owner is folder)
    return any(wanted is None or one.args == tuple(wanted) for one in found)


def result_type(expression: str, dictionary: Dictionary) -> str:
    """The type of the call of an aggregate's function with constants, as a routine names it."""
    node, context = parse_expression(expression), StatementContext(expression, dictionary, Placeholders(), ())
    assert isinstance(node, syntax.Call)
    binder = ExpressionBinder(context, Scope(context), QueryBinder(context), "an aggregate")
    return stored_type_sql(applied(binder, node.name, list(map(binder.bind, node.args)))[0].known_type.unconstrained)


def check_defaults(routine: Routine, dictionary: Dictionary) -> None:
    """Raise the errors of binding, or 42804, unless each default fits its argument."""
    for one in routine.arguments:
        if one.default is None:
            continue
        context, node, value = new_expression(one.default, dictionary, None, 1, "DEFAULT")
        try:
            if one.type not in POLYMORPHIC:
                in_utc(assigned, context, node, value, base_and_domain(routine_type(dictionary, one.type))[0], "")
        except ProgrammingError as error:
            message = f"argument of DEFAULT must be type {shown_type(one.type)}, not type {value.known_type.name}"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH) from error
