"""Fast path for binding a tuple or list of parameters.

Binding is a third of the cost of a point query. Other forms of parameters, and all errors, go to the planner's
`Bound.bind`.
"""

from collections.abc import Callable, Sequence
from typing import Any

from exdbsql.common.result import Parameters
from exdbsql.engine.query.prepare import Bound
from exdbsql.engine.query.semantics.parameters import Converter, bind_values
from exdbsql.schema.errors import Error

Binder = Callable[[Parameters], tuple[Any, ...]]


def fast_binder(bound: Bound, converters: Sequence[Converter | None]) -> Binder:
    """A faster ``bound.bind`` that uses the given converters."""
    if not converters:
        return _without_parameters(bound)
    literals, placeholders = bound.literals, bound.statement.parameters

    def slow(parameters: Parameters) -> tuple[Any, ...]:
        return literals + bind_values(placeholders, converters, parameters)

    if placeholders.style == "named":
        return slow
    if len(converters) == 1:
        return _one_parameter(literals, converters[0], slow)
    return _several_parameters(literals, converters, slow)


def _without_parameters(bound: Bound) -> Binder:
    literals, slow = bound.literals, bound.bind

    def bind(parameters: Parameters) -> tuple[Any, ...]:
        return slow(parameters) if parameters else literals

    return bind


def _one_parameter(literals: tuple[Any, ...], convert: Converter | None, slow: Binder) -> Binder:
    def bind(parameters: Parameters) -> tuple[Any, ...]:
        if (type(parameters) is tuple or type(parameters) is list) and len(parameters) == 1:
            value = parameters[0]
            try:
                return (*literals, value if convert is None or value is None else convert(value))
            except Error:
                return slow(parameters)
        return slow(parameters)

    return bind


def _several_parameters(literals: tuple[Any, ...], converters: Sequence[Converter | None], slow: Binder) -> Binder:
    count = len(converters)

    def bind(parameters: Parameters) -> tuple[Any, ...]:
        if (type(parameters) is tuple or type(parameters) is list) and len(parameters) == count:
            try:
                return (
                    *literals,
                    *[
                        value if convert is None or value is None else convert(value)
                        for value, convert in zip(parameters, converters, strict=False)
                    ],
                )
            except Error:
                return slow(parameters)
        return slow(parameters)

    return bind
