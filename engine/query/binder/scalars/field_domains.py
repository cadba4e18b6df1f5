"""Binds the checks of the domains of array elements, and of the fields of composite values at any depth."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Call, Column, Expr
from exdbsql.engine.query.ir.zone_dependence import ZONED_TEST
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import (
    ELEMENT_CHECK,
    FIELD_CHECK,
    as_table,
    domain_violation,
    has_zoned_domains,
)
from exdbsql.schema.model.objects.table import Check, Table, TableKind
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import has_field_domains, user_types
from exdbsql.schema.types.sql_types import BOOLEAN, SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record

_Tests = Mapping[str, Callable[..., object]]


def checked(dictionary: Dictionary, value: Expr) -> Expr:
    """`value` as an expression that fails if the domain of a field does not allow it."""
    test, uses_session = value_test(dictionary, value.known_type)
    if test is None:
        return value
    template = "check_fields({0}, txn)" if uses_session else "check_fields({0})"
    name = ZONED_TEST if has_zoned_domains(value.known_type) else "domain"
    return Call(value.type, value.nullable, name, template, (value,), names=(("check_fields", test),))


def value_test(
    dictionary: Dictionary, kind: SqlType, domain: Domain | None = None
) -> tuple[Callable[..., Any] | None, bool]:
    """A function that tests a value against `domain` and those of its fields, and whether it needs the transaction."""
    if domain is None and not has_field_domains(kind):
        return None, False
    composites = (one for one in user_types(kind) if isinstance(one, Composite))
    domains = set(filter(None, [domain, *(member.domain for one in composites for member in one.members)]))
    tests = {one.name: compiler().accepted_function(as_table(one), Definitions(dictionary, {})) for one in domains}
    uses_session = any(
        compiler().check_is_volatile(dictionary, table, check)
        for table in map(as_table, domains)
        for check in table.checks
    )
    return partial(_check, tests) if domain is None else partial(_test, tests, domain.name), uses_session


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
        domain_violation(domain)  # `as_table` has made a column constraint of its NOT NULL.


def _column_check(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    values = [binder.bind(arg) for arg in node.args]
    args = tuple(checked(binder.context.dictionary, one) for one in values if one.type is not None)
    template = f"(({''.join(f'{{{i}}}, ' for i in range(len(args)))}), True)[1]"
    return Call(BOOLEAN, False, "domain", template, args, strict=False)


def _element_check(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """The condition is compiled as the check of a table whose only column is one element."""
    context, array = binder.context, binder.bind(node.args[0]) if node.args else None
    head = f"SELECT {ELEMENT_CHECK}({quote_name(array.name)}" if isinstance(array, Column) else ""
    if not (isinstance(array, Column) and array.known_type.element and context.owner and context.text.startswith(head)):
        raise context.error(node, f"function {ELEMENT_CHECK} does not exist", sqlstate.UNDEFINED_FUNCTION)
    if len(node.args) == 1:
        return Call(BOOLEAN, True, "domain", "no_nulls({0})", (array,), names=(("no_nulls", _require_no_nulls),))
    source = binder.scope.relations[0].table
    assert source is not None
    column = replace(source.columns[array.index], type=array.known_type.element, domain=None)
    table, condition = Table(0, source.name, TableKind.LOCAL, (column,)), context.text[len(head) + 1 : -1]
    catalog = Definitions(context.dictionary, {})
    reads_zone = context.dictionary.binder.reads_zone(context.dictionary, table, condition)
    fails = compiler().condition_function(f"NOT ({condition})", catalog, table, uses_session_zone=reads_zone)
    uses_session = compiler().check_is_volatile(context.dictionary, table, Check("", condition))
    template = "check_elements({0}, txn)" if uses_session else "check_elements({0})"
    name = ZONED_TEST if reads_zone else "domain"  # The enclosing check chooses the zone.
    return Call(BOOLEAN, True, name, template, (array,), names=(("check_elements", partial(_all_pass, fails)),))


def _all_pass(fails: Callable[..., bool], array: Array, transaction: object = None) -> bool:
    return not any(fails((one,), transaction) for one in yielding(array.flat()))


def _require_no_nulls(array: Array) -> bool:
    if any(one is None for one in array.flat()):
        message = "the domain of the array's elements does not allow null values"
        raise IntegrityError(message, sqlstate=sqlstate.NOT_NULL_VIOLATION)
    return True


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {FIELD_CHECK: _column_check, ELEMENT_CHECK: _element_check}
