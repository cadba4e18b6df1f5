"""Binds the calls of aggregates from CREATE AGGREGATE."""

from collections.abc import Sequence
from copy import copy
from dataclasses import replace

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import routine_calls
from exdbsql.engine.query.binder.routines.routine_lookup import values_of
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.functions.operator_functions import OPERATOR_FUNCTIONS
from exdbsql.engine.query.ir.expressions import Call, Column, Expr, null, true
from exdbsql.engine.query.ir.plan import AggregateCall, StateMachine
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.overloads import Match
from exdbsql.engine.query.semantics.routine_bodies import SqlArguments
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.objects.routines import Argument, Routine
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import SqlType


def bound_call(inner: ExpressionBinder, node: syntax.Call, match: Match) -> AggregateCall:
    """The call of an aggregate, without its clauses. `inner` binds the arguments."""
    context, name = inner.context, routine_calls.plan_name(match.routine)
    if any(isinstance(arg, syntax.NamedArgument) for arg in node.args):
        raise context.unsupported(node, "a named argument of an aggregate")
    if node.is_within_group:
        message = f"{node.name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"
        raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE)
    if not node.args and not node.is_star:
        message = f"{node.name}(*) must be used to call a parameterless aggregate function"
        raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE)
    match = match._replace(args=[inner.bind(value) for value in values_of(node)])
    _, args, types = routine_calls.resolved_call(inner, node, match)
    assert match.routine.aggregation is not None
    state = types.actual(routine_type(context.dictionary, match.routine.aggregation.state_type))
    machine = _state_machine(inner, match.routine, base_and_domain(state)[0], [arg.known_type for arg in args])
    call = AggregateCall(name, tuple(args) or (true(),), machine.final.known_type)
    return replace(call, template="own_aggregate({0})", nulls="keep", machine=machine)


def _state_machine(
    binder: ExpressionBinder, routine: Routine, state_type: SqlType, types: Sequence[SqlType]
) -> StateMachine:
    """The functions of an aggregate for a state and arguments of these types."""
    options, rel = routine.aggregation, binder.context.new_rel()
    assert options is not None
    row: list[Expr] = [Column(kind, True, rel, at, "value") for at, kind in enumerate((state_type, *types))]
    owner = binder.context.dictionary.access.acl(routine.key).owner
    step, is_strict = applied(binder, routine.qualifier("transition"), options.transition, row, owner)
    step = operators.assigned(binder.context, None, step, state_type, "state")
    extra = [null(kind) for kind in types if options.final_extra]
    final = row[0]
    if options.final is not None:
        final, _ = applied(binder, routine.qualifier("final"), options.final, [final, *extra], owner)
    initial = None if options.initial is None else state_type.parse(options.initial)
    return StateMachine(rel, len(types), initial, step, is_strict, final)


def applied(
    binder: ExpressionBinder, qualifier: str | None, name: str, args: Sequence[Expr], owner: str = ""
) -> tuple[Expr, bool]:
    """The call of a function by its stored name, and whether that function is strict. `owner` needs EXECUTE."""
    context = copy(binder.context)
    context.use_stored_names()
    parts = (qualifier, name) if qualifier else (name,)
    routines = context.names.routines(parts)
    function = None if routines else OPERATOR_FUNCTIONS.get(name)
    operator = function.expression if function and len(function.args) == len(args) else None
    slots = [f"${at + 1}" for at in range(len(args))]
    if any(one.mode == "variadic" for routine in routines for one in routine.inputs):
        slots[-1] = f"VARIADIC {slots[-1]}"
    context.text = operator or f"{'.'.join(map(quote_name, parts))}({', '.join(slots)})"
    context.slot_of_offset, context.name_log, context.called, context.requirements = {}, None, {}, []
    types = tuple(arg.known_type for arg in args)
    call = RoutineCall(Routine(name, arguments=(Argument("", ""),) * len(args)), types, types[0])
    context.variables = VariableUses(SqlArguments(call), values=args)
    node = parse_expression(context.text)
    try:
        value = type(binder)(context, Scope(context), binder.queries, "an aggregate's functions").typed(node)
    except DatabaseError as error:
        error.position = error.statement = None
        raise
    if (routine := context.called.get(node)) is not None:
        needed = (one._replace(role=owner) if one.key == routine.key else one for one in context.requirements)
        binder.context.requirements.extend(needed)
        if isinstance(value, Call) and value.routine is not None and value.routine.routine is routine:
            value = replace(value, routine=value.routine._replace(is_support=True))
        return value, routine.is_strict
    binder.context.requirements += [one._replace(role=owner) for one in context.requirements]
    return value, operator is not None or (isinstance(value, Call) and value.strict)
