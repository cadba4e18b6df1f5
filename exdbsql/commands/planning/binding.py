"""Generates the function that checks and converts the parameters of a statement.

A value that passes its type's guard needs no call. Unusual containers and all errors go to `bind_values`.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from operator import call
from typing import Any, Final

from exdbsql.engine.mvcc.base.generated_code import define_cached, indented
from exdbsql.engine.query.prepare import Bound
from exdbsql.engine.query.semantics.parameters import Converter, bind_values
from exdbsql.schema.errors import Error
from exdbsql.schema.types.sql_types import GUARD_NAMES
from exdbsql.schema.values.adaptation import adapt

Binder = Callable[..., tuple[Any, ...]]
"""``bind(parameters[, call])``. Conversions go through `call`, which may supply their context variables."""

_MOST_PARAMETERS: Final = 100
"""Longer parameter lists, and those whose length varies, are rarely repeated often enough to repay compilation."""


def fast_binder(bound: Bound, converters: Sequence[Converter | None]) -> Binder:
    """A faster ``bound.bind`` that uses the given converters."""
    literals, placeholders = bound.literals, bound.statement.parameters
    if not converters:
        return lambda parameters, call=call: bound.bind(parameters) if parameters else literals
    general = partial(bind_values, placeholders, converters)
    if len(converters) > _MOST_PARAMETERS or bound.statement.sample is not None:
        return lambda parameters, call=call: literals + call(general, parameters)
    guards = tuple(
        f"type(p{number}) in NATIVE_CLASSES" if convert is None else slot.type and slot.type.guard(f"p{number}")
        for number, (slot, convert) in enumerate(zip(bound.statement.slots, converters, strict=True))
    )
    return _factory(guards, placeholders.style == "named", bool(literals))(
        literals, [convert or adapt for convert in converters], placeholders.names, general
    )


@lru_cache(512)
def _factory(guards: tuple[str | None, ...], is_named: bool, has_literals: bool) -> Callable[..., Binder]:
    numbers = range(len(guards))
    values = "".join(f"p{number}, " for number in numbers)
    if is_named:
        usual = "type(given) is dict" + "".join(f" and names[{number}] in given" for number in numbers)
        body = [f"p{number} = given[names[{number}]]" for number in numbers]
    else:
        usual = "type(given) is tuple or type(given) is list"
        body = [f"{values}= given"]
    for number, guard in enumerate(guards):
        body += [
            f"if not ({guard or False}) and p{number} is not None:",
            f"    if type(p{number}) in NATIVE_CLASSES or (p{number} := adapt(p{number})) is not None:",
            f"        p{number} = call(converters[{number}], p{number})",
        ]
    lines = [
        "def make(literals, converters, names, general):",
        "    def bind(given, call=call):",
        f"        if {usual}:",
        "            try:",
        *indented(body, 4),
        f"                return {'literals + ' * has_literals}({values})",
        "            except (Error, ValueError):",
        "                pass",
        "        return literals + call(general, given)",
        "    return bind",
    ]
    return define_cached("make", lines, {**GUARD_NAMES, "Error": Error, "call": call})
