"""Binds the calls of the dictionary's functions and procedures: their arguments, defaults and results."""

from copy import copy
from dataclasses import replace

from exdbsql.engine.query.binder import domain_casts
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import inlining
from exdbsql.engine.query.binder.routines.routine_lookup import find, parameters_of, signature, values_of
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.functions.conversions import retyped
from exdbsql.engine.query.functions.registry import range_entries
from exdbsql.engine.query.functions.signatures import resolve
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, null
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import array_of_elements
from exdbsql.engine.query.semantics.overloads import Match
from exdbsql.engine.query.semantics.polymorphism import Polymorphism, polymorphism
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError, NotSupportedError
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import Requirement, schema_key
from exdbsql.schema.model.objects.routines import Routine, user_type_name
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import EVENT_TRIGGER, TRIGGER, is_polymorphic
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import RECORD, SqlType, record_of


def function(binder: ExpressionBinder, node: syntax.Call, match: Match) -> Expr:
    """The value of a function, or of each element of its set."""
    context, routine = binder.context, match.routine
    if routine.kind == "procedure":
        message = f"{signature(node, match.args)} is a procedure"
        raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE, "To call a procedure, use CALL.")
    call, args, _ = resolved_call(binder, node, match)
    if call.result_type in (TRIGGER, EVENT_TRIGGER):
        raise NotSupportedError("trigger functions can only be called as triggers")
    if call.result_type == RECORD and (defined := context.defined_rows.get(node)) is not None:
        call = call._replace(result_type=defined)
    result, context.declared[node] = base_and_domain(call.result_type)[0], call.declared_result
    if routine.is_constructor and isinstance(result, RangeType):
        constructor = resolve(range_entries(result).functions[routine.body], [arg.type for arg in args])
        assert constructor is not None
        return operators.call_of(context, node, constructor, args)
    template = f"routine({', '.join(['txn', *(f'{{{i}}}' for i in range(len(args)))])})"
    made = Call(result, True, plan_name(routine), template, tuple(args), strict=routine.is_strict, routine=call)
    if routine.returns_set:
        rows = replace(made, template=f"list(zip({template}))")
        return binder.set_value(node, rows, ((bare_name(node.name), result),))
    if routine.is_strict and any(isinstance(arg, Const) and arg.value is None for arg in args):
        return null(result)
    return inlining.inlined(binder, call, args) or made


def procedure(binder: ExpressionBinder, node: syntax.Call) -> tuple[RoutineCall, list[Expr]]:
    """The procedure of a CALL statement, and the values of its inputs."""
    match = find(binder, node, is_built_in=False, is_call=True)
    assert match is not None
    if match.routine.kind != "procedure":
        message = f"{signature(node, match.args)} is not a procedure"
        raise binder.context.error(node, message, sqlstate.WRONG_OBJECT_TYPE, "To call a function, use SELECT.")
    call, args, _ = resolved_call(binder, node, match)
    return call, [arg for arg, one in zip(args, call.routine.arguments, strict=True) if one.mode != "out"]


def plan_name(routine: Routine) -> str:
    """The name in a plan. It has the schema, so that no rule takes it for a built-in function."""
    return ".".join(split_name(routine.name)[1:])


def resolved_call(
    binder: ExpressionBinder, node: syntax.Call, match: Match
) -> tuple[RoutineCall, list[Expr], Polymorphism]:
    """The types of a call, and a converted value for each parameter. It records the privileges."""
    context, (routine, found, given) = binder.context, match
    context.called[node] = routine
    context.requirements.append(Requirement(routine.key, "EXECUTE", ""))
    if node.schema is not None and not context.names.path.is_stored:
        context.requirements.append(Requirement(schema_key(routine.name), "USAGE", ""))
    parameters = parameters_of(routine, with_outputs=True)
    if context.name_log is not None:
        declared = [one.type.removesuffix("[]" * (found.is_expanded and one.mode == "variadic")) for one in parameters]
        context.name_log.calls.setdefault(node.start, (routine, [declared[at] for at in found.positions]))
        for value, at in zip(values_of(node), found.positions, strict=False):
            if isinstance(value, syntax.Row) and (name := user_type_name(declared[at])):
                context.name_log.constructors[value.start] = name
    entries = list(zip(found.positions, found.types, given, strict=True))
    for at, parameter in enumerate(parameters):
        if at not in found.positions:
            assert parameter.default is not None
            entries.append((at, routine_type(context.dictionary, parameter.type), _default(binder, parameter.default)))
    types = polymorphism([kind for _, kind, _ in entries], [arg.type for _, _, arg in entries])
    if types is None:
        raise context.error(node, 'arguments declared "anyelement" are not all alike', sqlstate.DATATYPE_MISMATCH)
    elements = [value for value, kind in zip(values_of(node), found.types, strict=False) if kind.name == "anyelement"]
    is_only_family = len(elements) == sum(is_polymorphic(kind) for _, kind, _ in entries)
    takes_base = routine.kind == "aggregate" or context.computes_stored_values or context.is_indexed(routine)
    domain = binder.common_domain(elements) if is_only_family and not takes_base else None
    values: list[list[Expr]] = [[] for _ in parameters]
    for at, kind, arg in entries:
        target = types.actual(kind)
        is_output = parameters[at].mode == "out"
        values[at].append(_converted(binder, node, arg, base_and_domain(target)[0] if is_output else target))
    args = [one[0] for one in values]
    if found.is_expanded:
        args[-1] = array_of_elements(binder.context, node, values[-1])
    call = typed_call(context.dictionary, routine, types._replace(element=domain or types.element))
    if RECORD in call.argument_types:  # The routine is compiled for the fields of each argument.
        actual = iter([arg.known_type for arg in args])
        kinds = [next(actual) if one in parameters else RECORD for one in routine.arguments]
        pairs = zip(call.argument_types, kinds, strict=True)
        call = call._replace(argument_types=tuple(kind if own == RECORD else own for own, kind in pairs))
    return call, args, types


def typed_call(dictionary: Dictionary, routine: Routine, types: Polymorphism) -> RoutineCall:
    """A routine with the types that its declared ones stand for."""
    kinds = tuple(types.actual(routine_type(dictionary, one.type)) for one in routine.arguments)
    pairs = zip(routine.arguments, kinds, strict=True)
    outputs = [(one.name, kind) for one, kind in pairs if one.mode in ("out", "inout", "table")]
    if len(outputs) > 1 or (outputs and routine.kind == "procedure"):
        fields = ((name or f"column{at}", base_and_domain(kind)[0]) for at, (name, kind) in enumerate(outputs, 1))
        result = record_of(fields)
    else:
        result = types.actual(routine_type(dictionary, routine.result))
    oid, owner = dictionary.oid_of.routine(routine), dictionary.access.acl(routine.key).owner
    return RoutineCall(routine, kinds, result, oid=oid, owner=owner)


def _converted(binder: ExpressionBinder, node: syntax.Node, arg: Expr, declared: SqlType) -> Expr:
    context, (target, domain) = binder.context, base_and_domain(declared)
    value = operators.assigned(context, node, arg, target, "") if arg.type is None else arg
    value = operators.coerced(context, node, value, target)
    if value.known_type.name != target.name and target.is_text:
        value = retyped(value, target)
    if domain is None:
        is_checked = arg.type == target or context.computes_stored_values
        return value if is_checked else binder.with_checked_fields(value)
    return domain_casts.checked(context.dictionary, domain, operators.assigned(context, node, value, target, ""))


def _default(binder: ExpressionBinder, text: str) -> Expr:
    """The default of a parameter. An untyped literal stays so."""
    context = copy(binder.context)
    context.text, context.slot_of_offset, context.variables, context.name_log = text, {}, None, None
    context.use_stored_names()
    try:
        return type(binder)(context, Scope(context), binder.queries, "DEFAULT expressions").bind(parse_expression(text))
    except DatabaseError as error:
        error.position = error.statement = None
        raise
