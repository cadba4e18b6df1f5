"""Resolves the operators that :mod:`exdbsql.extensions` registers (PostgreSQL's manual, section 10.2).

The binder asks here before it applies its own rules for an operator.

This module answers only if an operand has a type from that package, or if no operand has a type.
"""

from collections.abc import Container, Iterator, Sequence

from exdbsql.engine.query.functions.conversions import can_convert_implicitly, convert
from exdbsql.engine.query.functions.described import signature_of
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind
from exdbsql.engine.query.functions.signatures import (
    Function,
    Resolved,
    is_extension_type,
    resolve,
    takes_extension_type,
)
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.types.sql_types import TEXT, SqlType


def overload(op: str, types: Sequence[SqlType | None], installed: Container[str] = ()) -> Resolved | None:
    """The overload for one or two operands, of which one has an extension's type or none has a type.

    None means that the binder's rules apply.
    """
    known = next((t for t in types if t is not None), None)
    if known is not None and not any(map(is_extension_type, types)):
        return None
    candidates = [one for one in REGISTRY.operators_for(op, types, installed) if len(one.args) == len(types)]
    if known is None:
        strings = [one for one in candidates if all(kind == TEXT for kind in one.args)]
        is_only = len(candidates) == 1 and takes_extension_type(candidates[0])
        return resolve(candidates if is_only else strings, types)
    candidates = list(filter(takes_extension_type, candidates))
    alike = [(t or known).name for t in types]
    exact = [one for one in candidates if [kind.name for kind in one.args] == alike]
    return resolve(exact or candidates, types)


def functions_of(operator: Function, installed: Container[str]) -> Iterator[BuiltIn]:
    """The functions of the installed extensions that implement an operator."""
    for folder in (one for one in listing("operators", operator.name) if one.version and one.name in installed):
        for name, functions in REGISTRY.of(folder).functions.items():
            for one in (one for one in functions if (one.template, one.args) == (operator.template, operator.args)):
                yield signature_of(one, RoutineKind.FUNCTION)._replace(name=name).of(folder)


def as_text(expr: Expr) -> Expr:
    """A value of an extension's string type as text. Other values stay as they are."""
    is_string = expr.type is not None and is_extension_type(expr.type) and can_convert_implicitly(expr.type, TEXT)
    return convert(expr, TEXT) if is_string else expr
