"""Validates CREATE AGGREGATE by binding its functions."""

from dataclasses import replace

from exdbsql.engine.query.binder.expressions import ExpressionBinder
from exdbsql.engine.query.binder.query import QueryBinder
from exdbsql.engine.query.binder.routine_aggregates import state_machine
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.polymorphism import Polymorphism
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.routines import INVALID_DEFINITION, Routine
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import POLYMORPHIC
from exdbsql.schema.types.sql_types import SqlType


def aggregate_result(routine: Routine, dictionary: Dictionary) -> SqlType:
    """The result type of a new aggregate, which may be polymorphic.

    Raises:
        ProgrammingError: 42883, a function does not exist; 42804, it returns another type; 42P13.
        DataError: the initial state is not of the state's type.
    """
    options = routine.aggregation
    assert options is not None
    # Only a polymorphic function accepts these types.
    probes = Polymorphism(SqlType("anyelement", labels=()), SqlType("anycompatible", labels=()))
    state, *types = (
        base_and_domain(probes.actual(routine_type(dictionary, text)))[0]
        for text in (options.state_type, *(one.type for one in routine.arguments))
    )
    context = StatementContext("", dictionary, Placeholders(), ())
    binder = ExpressionBinder(context, Scope(context), QueryBinder(context), "an aggregate")
    if options.state_type in POLYMORPHIC:
        routine = replace(routine, aggregation=replace(options, initial=None))
    machine = state_machine(binder, routine, state, types)
    starts_with_input = bool(types) and (types[0].name == state.name or (types[0].is_text and state.is_text))
    if machine.is_strict and options.initial is None and not starts_with_input:
        message = "must not omit initial value when transition function is strict"
        message += " and transition type is not compatible with input type"
        raise ProgrammingError(message, sqlstate=INVALID_DEFINITION)
    result = machine.final.known_type
    for name, kind in POLYMORPHIC.items():
        if name in ("anyelement", "anyarray", "anycompatible", "anycompatiblearray") and probes.actual(kind) == result:
            return kind
    return result.unconstrained
