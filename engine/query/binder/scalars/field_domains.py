"""Binds the checks of the domains that the fields of composite values have, at any depth."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.catalog import Definitions
from exdbsql.engine.mvcc.definition_compiler import compiler
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.domains import FIELD_CHECK, as_table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import has_field_domains, user_types
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.scalars.expressions import ExpressionBinder

_Tests = Mapping[str, Callable[..., object]]


def checked(dictionary: Dictionary, value: Expr) -> Expr:
    """`value` as an expression that fails if the domain of a field does not allow it."""
    if not has_field_domains(value.known_type):
        return value
    domains = [one for one in user_types(value.known_type) if isinstance(one, Domain)]
    tests = {one.name: compiler().accepted_function(as_table(one), Definitions(dictionary, {})) for one in domains}
    uses_session = any(
        compiler().check_is_volatile(dictionary, table, check)
        for table in map(as_table, domains)
        for check in table.checks
    )
    template = "check_fields({0}, txn)" if uses_session else "check_fields({0})"
    return Call(
        value.type, value.nullable, "domain", template, (value,), names=(("check_fields", partial(_check, tests)),)
    )


def _check(tests: _Tests, value: Any, transaction: object = None) -> Any:
    if isinstance(value, Array):
        for element in value:
            _check(tests, element, transaction)
    elif isinstance(value, Record):
        for member, field in zip(value.shape.composite.members, value.values, strict=True):
            if member.domain is not None:
                _test(tests, member.domain.name, field, transaction)
            elif member.type.attributes is not None or member.type.element is not None:
                _check(tests, field, transaction)
    return value


def _test(tests: _Tests, domain: str, value: Any, transaction: object) -> None:
    try:
        tests[domain]((value,), transaction)
    except IntegrityError as error:
        if error.table != domain:
            raise
        message = f'value for domain {domain} violates check constraint "{error.constraint}"'
        if error.sqlstate == sqlstate.NOT_NULL_VIOLATION:
            message = f"domain {domain} does not allow null values"
        raise IntegrityError(message, sqlstate=error.sqlstate, constraint=error.constraint) from None


def _column_check(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    values = [binder.bind(arg) for arg in node.args]
    args = tuple(checked(binder.context.dictionary, one) for one in values if one.type is not None)
    template = f"(({''.join(f'{{{i}}}, ' for i in range(len(args)))}), True)[1]"
    return Call(BOOLEAN, False, "domain", template, args, strict=False)


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {FIELD_CHECK: _column_check}
