"""Replaces the call of an SQL function by its body, if that is one expression (PostgreSQL's ``inline_function``)."""

from collections.abc import Sequence
from copy import copy
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Call, Clock, Compare, Const, Expr, Not, null
from exdbsql.engine.query.ir.plan import rewrite, walk
from exdbsql.engine.query.ir.volatility import called_routines, differs_per_call, needs_session
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.collation_derivation import (
    COLLATE,
    is_collatable,
    uses_collations,
    with_merged_collation,
)
from exdbsql.engine.query.semantics.routine_bodies import SqlArguments, body_statements
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.query.semantics.single_evaluation import may_be_repeated
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.model.names.named_routines import own_path
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.tree import walk as syntax_nodes
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.pseudo_types import VOID

_MAX_DEPTH: Final = 4


def inlined(binder: ExpressionBinder, call: RoutineCall, args: Sequence[Expr]) -> Expr | None:
    """The body over the arguments, or None if the call must stay. The call reports any error of the body."""
    routine, result, outer = call.routine, call.result_type, binder.context
    if routine.language != "sql" or routine.is_security_definer or routine.settings:
        return None
    if result.is_record or result == VOID or isinstance(result, Domain):
        return None
    if routine in outer.inlining or len(outer.inlining) >= _MAX_DEPTH:
        return None
    names = outer.session_names or outer.names
    if names.path.is_stored:
        # An index must match the same call in a query. The code of other definitions outlives CREATE OR REPLACE.
        if routine.volatility != "immutable" or not (outer.inlining or binder.clause.startswith("an index")):
            return None
        names = Names(outer.dictionary, own_path(routine))
    context = copy(outer)
    try:
        found = _only_expression(routine)
        if found is None:
            return None
        context.text, node = found
        context.names, context.inlining = names, (*outer.inlining, routine)
        if routine.body_form != "string":
            context.use_stored_names()
        context.slot_of_offset, context.name_log, context.called, context.requirements = {}, None, {}, []
        context.variables = VariableUses(SqlArguments(call), values=args)
        body = type(binder)(context, Scope(context), binder.queries, "an inlined function").bind(node)
        body = operators.assigned(context, node, body, result, "")
    except DatabaseError:
        return None
    if not (_keeps_volatility(routine, body, args) and _uses_each_safely(routine, body, args)):
        return None
    keeps_results = outer.computes_stored_values or any(map(outer.is_indexed, context.inlining))
    if not keeps_results and _has_own_collation(body, args):
        return None
    outer.requirements += context.requirements
    texts = list(filter(is_collatable, args)) if uses_collations(outer.dictionary) else []
    if len(texts) > 1 and outer.dictionary.collations:
        merged = {id(arg): with_merged_collation(arg, texts) for arg in texts}
        body = rewrite(body, lambda part: merged.get(id(part)))
    if texts and is_collatable(body) and not outer.computes_stored_values and not outer.inlining:
        return with_merged_collation(body, filter(may_be_repeated, texts))
    return body


def _only_expression(routine: Routine) -> tuple[str, syntax.Expression] | None:
    statements = body_statements(routine)
    if len(statements) != 1:
        return None
    tree = parse_statement(statements[0].text, in_routine=True).tree
    if not isinstance(tree, syntax.Select) or len(tree.targets) != 1:
        return None
    value = tree.targets[0].value
    inside = list(syntax_nodes(value))
    has_clauses = tree.is_distinct or len(list(syntax_nodes(tree))) > len(inside) + 2
    if has_clauses or isinstance(value, syntax.Star) or any(isinstance(node, syntax.Query) for node in inside):
        return None
    return statements[0].text, value


def _has_own_collation(body: Expr, args: Sequence[Expr]) -> bool:
    """Whether the body names a collation. Inlined, it would reach the caller or conflict with that of an argument."""
    given = {id(part) for part in walk(tuple(args))}
    return any(type(one) is Call and one.name == COLLATE and one.names and id(one) not in given for one in walk(body))


def _keeps_volatility(routine: Routine, body: Expr, args: Sequence[Expr]) -> bool:
    """Whether the body is at most as volatile as declared. Volatile arguments count too, which only costs an inlining."""
    stable = {id(arg) for arg in args if not differs_per_call(arg)}
    body = rewrite(body, lambda part: null() if id(part) in stable else None)
    if routine.volatility == "immutable":
        is_stable = any(map(_reads_transaction, walk(body)))
        return not is_stable and all(one.volatility == "immutable" for one in called_routines(body))
    return routine.volatility == "volatile" or not differs_per_call(body)


def _reads_transaction(part: object) -> bool:
    is_built_in = (
        isinstance(part, Call) and part.routine is None and ("txn" in part.template or part.volatility != "immutable")
    )
    return is_built_in or isinstance(part, Clock) or needs_session(part)


def _uses_each_safely(routine: Routine, body: Expr, args: Sequence[Expr]) -> bool:
    parts = list(walk(body))
    counts = [sum(part is arg for part in parts) for arg in args]
    if not all(count == 1 or may_be_repeated(arg) for arg, count in zip(args, counts, strict=True)):
        return False
    if not routine.is_strict:
        return True
    given = {id(part) for part in walk(tuple(args))}
    own = [part for part in parts if id(part) not in given]
    is_strict = all(isinstance(part, (Const, Compare, Not)) or (isinstance(part, Call) and part.strict) for part in own)
    return not any(arg.nullable for arg in args) or (is_strict and all(counts))
