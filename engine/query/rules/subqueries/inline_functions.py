"""Replaces a set-returning SQL function in FROM by its query (PostgreSQL's ``inline_set_returning_function``).

The function must be STABLE or IMMUTABLE, and neither STRICT nor SECURITY DEFINER. It must have no SET clause and no
recursion, and its body must be one query without effects. The arguments must have no effects and no subqueries, because
they may run many times. If the body has an error, the call stays and reports it.

The body is bound as for a call: with the session's search path, and with the current user's privileges even inside a
view. The statement takes over its tables, and so their locks. The binder has already required EXECUTE.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.functions.conversions import apply_modifiers, can_assign, convert
from exdbsql.engine.query.ir.expressions import Call, Expr, Param
from exdbsql.engine.query.ir.plan import (
    Derived,
    FunctionScan,
    Plan,
    With,
    holds_plan,
    output_columns,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.statements import Change
from exdbsql.engine.query.ir.volatility import may_move
from exdbsql.engine.query.rules.common import map_part
from exdbsql.engine.query.rules.subqueries import single_use_tables
from exdbsql.engine.query.semantics.collation_keys import collate_statement
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.outputs import projected, settle
from exdbsql.engine.query.semantics.routine_bodies import SqlArguments, body_statements
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.pseudo_types import VOID
from exdbsql.schema.types.sql_types import SqlType

_MAX_DEPTH: Final = 4


def apply[Part: Plan | Change](part: Part, context: StatementContext, callers: tuple[Routine, ...] = ()) -> Part:
    """Inline the functions of a whole query or change. It is the body of the last of `callers`, if there are any."""

    def change(node: Plan) -> Plan:
        if not isinstance(node, FunctionScan) or not (call := _only_call(node)) or call.routine is None:
            return node
        routine = call.routine.routine
        if _may_inline(call.routine) and routine not in callers and may_move(call.args) and not holds_plan(call.args):
            with suppress(DatabaseError):
                if query := _body(call.routine, call.args, context):
                    query = apply(query, context, (*callers, routine))
                    return Derived(node.rel, query, node.alias, node.width, bool(used_rels(query)))
        return node

    if not context.dictionary.routines or context.is_isolated or len(callers) >= _MAX_DEPTH:
        return part
    changed: Part = map_part(part, change)
    return changed


def _only_call(scan: FunctionScan) -> Call | None:
    call = scan.calls[0]
    if isinstance(call, Call) and "record_fields" in dict(call.names):  # It turns records into rows.
        call = call.args[0]
    return call if isinstance(call, Call) and len(scan.calls) == 1 and not scan.ordinality else None


def _may_inline(call: RoutineCall) -> bool:
    routine = call.routine
    if routine.is_strict or routine.is_security_definer or routine.settings or routine.volatility == "volatile":
        return False
    has_plain_result = call.result_type != VOID and not isinstance(call.result_type, Domain)
    return routine.language == "sql" and routine.returns_set and has_plain_result


def _body(call: RoutineCall, args: tuple[Expr, ...], outer: StatementContext) -> Plan | None:
    """The function's query over the given arguments, or None if its body is of another kind."""
    statements = body_statements(call.routine)
    parsed = parse_statement(statements[0].text, in_routine=True) if len(statements) == 1 else None
    if parsed is None or not isinstance(parsed.tree, syntax.Query):
        return None
    variables = VariableUses(SqlArguments(call))
    context = StatementContext.in_routine(parsed, outer.session_names or outer.names, variables)
    context.next_rel, context.next_cte, context.inlining = outer.next_rel, outer.next_cte, (call.routine,)
    context.functions, context.aggregates = outer.functions, outer.aggregates
    context.concealed = outer.concealed
    bound = collate_statement(context, settle(context, QueryBinder(context).bind(parsed.tree, None)))
    row = call.declared_result
    fields = [one.domain for one in row.members] if isinstance(row, Composite) else dict(row.attributes or ()).values()
    pairs = zip(fields, output_columns(bound), strict=False)
    if any(isinstance(kind, Domain) and kind != column.domain for kind, column in pairs):  # The call checks it.
        return None
    query = _as_result(bound, call.result_type, context)
    if query is None or not may_move(query):
        return None
    if used_rels(args):  # The binder took the arguments for parameters, so a common table would be computed only once.
        query = single_use_tables.apply(query, context.new_rel)
        if With in map(type, walk(query)):
            return None
    outer.next_rel, outer.next_cte = context.next_rel, context.next_cte
    outer.tables.update(context.tables)
    outer.requirements += context.requirements
    return rewrite(query, lambda expr: args[variables.uses[expr.slot].key] if type(expr) is Param else None)


def _as_result(query: Plan, result: SqlType, context: StatementContext) -> Plan | None:
    """A query with its columns converted to the fields of the result, or None unless they correspond one to one."""
    types = [kind for _, kind in result.attributes or ()] if result.is_record else [result]
    found = [column.type for column in output_columns(query) if column.type]
    if len(found) != len(types) or (len(found) == 1 and found[0].is_record) or not all(map(can_assign, found, types)):
        return None
    return projected(context, query, lambda row: list(map(_assigned, row, types)))


def _assigned(value: Expr, target: SqlType) -> Expr:
    return value if value.type == target else apply_modifiers(convert(value, target), target, explicit=False)
