"""Generates a function that binds its own parameters, which saves a call and a tuple for each statement.

The function returns None for parameters that it cannot bind. The general path then converts them or reports the error.
"""

from collections.abc import Callable, Sequence
from contextvars import Context
from dataclasses import dataclass
from typing import Any, Final, Protocol

from exdbsql.engine.query.codegen.brief_expressions import SMALL
from exdbsql.engine.query.codegen.function import with_exact_numerics
from exdbsql.engine.query.codegen.module import Module, indented
from exdbsql.engine.query.semantics.context import ASSIGN, COMPARE, OPERAND, Slot
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan, keeps_own_type, rejects_floats
from exdbsql.engine.query.semantics.parameters import Converter
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.types.sql_types import DOUBLE, GUARD_NAMES, INTEGER, NUMERIC
from exdbsql.schema.values import date_style

_NAMES: Final = {**GUARD_NAMES, "UNBOUND": (Error, ValueError, KeyError, NeedsTypedPlan)}


class Binding(Protocol):
    """What the function reads of its argument ``plan``. Texts that differ only in literals share the function."""

    dictionary: Dictionary
    literals: tuple[Any, ...]
    converters: Sequence[Converter]
    by_operands: dict[tuple[type, ...], Any]

    def find_typed(self, operands: tuple[type, ...], parameters: Any) -> Any:
        """Return the existing typed plan for the parameters and add it to `by_operands`, or return None."""


@dataclass(frozen=True, slots=True)
class Signature:
    """The placeholders of a statement, their slots, the number of literals before them, and the DateStyle.

    The statement of a routine `is_nested`. It gets stored values, and runs in the context of a general form.
    """

    placeholders: Placeholders
    slots: Sequence[Slot]
    literals: int
    style: date_style.DateStyle
    is_nested: bool = False

    @property
    def variables(self) -> dict[str, Slot]:
        """The slots by the names of their variables."""
        return {f"p{self.literals + number}": slot for number, slot in enumerate(self.slots)}

    def define(self, module: Module, steps: int, last: str, body: list[str], *, in_context: bool) -> Callable[..., Any]:
        """Compile ``short(plan, given, last)``. A typed plan has its own function in ``short[steps]``.

        With `in_context`, the body runs with exact numerics and the DateStyle.
        """
        name, variables = "short", self.variables
        in_context |= self.style is not date_style.DEFAULT
        in_context |= not all(_guard(slot, variable) or _is_rounded(slot) for variable, slot in variables.items())
        if self.is_nested:
            in_context = False
        else:
            body = [*_conversions(variables, in_context), *body]
        if any(slot < self.literals for slot in module.slots):
            body.insert(0, f"{''.join(f'p{slot}, ' for slot in range(self.literals))}= plan.literals")
        lines = []
        if in_context:
            arguments = ", ".join(["plan", last, *variables])
            lines = [f"def in_context({arguments}):", *indented(body)]
            body = [*_float_dispatch(variables, steps, last), f"return new_context().run(in_context, {arguments})"]
        lines += [f"def {name}(plan, given, {last}):", *indented([*self._unpacking(module, list(variables)), *body])]
        context = with_exact_numerics(Context())
        context.run(date_style.current.set, self.style)
        return module.function(name, lines, new_context=context.copy, **_NAMES)

    def _unpacking(self, module: Module, variables: list[str]) -> list[str]:
        if not variables:
            return ["if given is not None and (type(given) is not tuple or given):", "    return None"]
        if self.placeholders.style == "named":
            unusual = "type(given) is not dict"
            names = map(module.constant, self.placeholders.names)
            lines = [f"{variable} = given[{name}]" for variable, name in zip(variables, names, strict=True)]
        else:
            unusual = "type(given) is not tuple and type(given) is not list"
            lines = [f"{', '.join(variables)}, = given"]
        return [f"if {unusual}:", "    return None", *_attempt(lines)]


def _attempt(lines: list[str]) -> list[str]:
    return ["try:", *indented(lines), "except UNBOUND:", "    return None"]


def _guard(slot: Slot, variable: str) -> str | None:
    """A test that holds only for values that need no conversion."""
    if slot.type is None:
        return None
    limits = slot.type.integer_range
    if limits is not None and slot.mode == COMPARE:
        return f"type({variable}) is int"
    if limits is not None and limits[0] < -SMALL:
        is_small = f"{variable} < {SMALL} and {variable} > -{SMALL}"
        return f"type({variable}) is int and ({is_small} or {limits[0]} <= {variable} <= {limits[1]})"
    return slot.type.guard(variable)


def _is_rounded(slot: Slot) -> bool:
    """Whether it is assigned to a numeric with a precision. That conversion of a float needs no context variables."""
    return slot.mode == ASSIGN and slot.type is not None and slot.type != NUMERIC == slot.type.unconstrained


def _conversions(variables: dict[str, Slot], in_context: bool) -> list[str]:
    lines = []
    for number, (variable, slot) in enumerate(variables.items()):
        converter = f"plan.converters[{number}]"
        call = f"{converter}({variable})" if in_context else f"new_context().run({converter}, {variable})"
        convert = [
            f"if type({variable}) in NATIVE_CLASSES or ({variable} := adapt({variable})) is not None:",
            f"    {variable} = {call}",
        ]
        if _is_rounded(slot):
            is_usual = f"type({variable}) is float and -1e15 < {variable} < 1e15"
            convert = [f"if {is_usual}:", f"    {variable} = {converter}({variable})", "else:", *indented(convert)]
        elif (slot.type == NUMERIC and slot.mode == OPERAND) or (
            slot.type == DOUBLE and slot.mode in (OPERAND, ASSIGN)
        ):
            convert = [
                f"if {INTEGER.guard(variable)}:",
                f"    {variable} = {'float' if slot.type == DOUBLE else 'Decimal'}({variable})",
                "else:",
                *indented(convert),
            ]
        lines += [
            f"if not ({_guard(slot, variable) or False}) and {variable} is not None:",
            *indented(_attempt(convert)),
        ]
    return lines


def _float_dispatch(variables: dict[str, Slot], steps: int, last: str) -> list[str]:
    """Lines that pass a float operand of a numeric to its typed plan, if the operands' classes determine that plan."""
    has_float = [f"type({variable}) is float" for variable, slot in variables.items() if rejects_floats(slot)]
    if not has_float:
        return []
    classes, tests = "", []
    for variable, slot in variables.items():
        if keeps_own_type(slot):
            classes += f"type({variable}), "
            if has_float != [f"type({variable}) is float"]:
                tests.append(f"(type({variable}) in (float, Decimal, str) or {INTEGER.guard(variable)})")
        elif slot.mode != ASSIGN or slot.type is None:
            tests.append(f"({(slot.type and slot.type.guard(variable)) or False} or {variable} is None)")
    return [
        f"if {' and '.join(['(' + ' or '.join(has_float) + ')', *tests])}:",
        f"    typed = plan.by_operands.get(({classes})) or plan.find_typed(({classes}), given)",
        f"    function = typed and typed.short[{steps}]",
        f"    return function and function(typed, given, {last})",
    ]
