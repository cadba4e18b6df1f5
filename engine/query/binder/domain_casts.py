"""Binds the constraint checks and the collation of a cast to a domain."""

from functools import partial
from typing import Any

from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, slots
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.engine.query.semantics.collation_derivation import (
    DOMAIN_VALUE,
    is_collatable,
    stored_collation,
    with_collation,
    with_implicit_collation,
)
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.single_evaluation import evaluated_once
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import reached_by_definitions
from exdbsql.schema.model.names.search_path import ALL_NAMES, note_names
from exdbsql.schema.model.objects.domains import InheritedCheck, as_table, domain_violation
from exdbsql.schema.model.objects.table import Check
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import CHAR, TEXT


def checked(dictionary: Dictionary, domain: Domain, value: Expr) -> Expr:
    """`value`, which has the base type, as an expression that fails if the domain does not allow it."""
    made = evaluated_once(value, partial(_checked, dictionary, domain))
    return made if domain.collation is None else with_implicit_collation(made, domain.collation)


def with_clause_of(context: StatementContext, operand: syntax.Expression, domain: Domain, value: Expr) -> Expr:
    """Move the operand's COLLATE clause above its casts, as PostgreSQL does. Stored values keep the domain's collation."""
    if domain.collation is None or context.computes_stored_values:
        return value
    while isinstance(operand, syntax.Cast) and (inner := context.bound.get(operand)):
        if inner.type == CHAR or not is_collatable(inner):
            return value
        operand = operand.operand
    if not isinstance(operand, syntax.Collate) or (
        context.variables and _serves_definitions(context.dictionary, domain)
    ):
        return value
    return with_collation(context, value, stored_collation(context.names, operand.parts))


def _serves_definitions(dictionary: Dictionary, domain: Domain) -> bool:
    """Whether the routines of tables, indexes or types may name a domain. Queries share the code of these routines."""
    note_names(ALL_NAMES)
    return domain.name in reached_by_definitions(dictionary)[1]


def _checked(dictionary: Dictionary, domain: Domain, value: Expr) -> Expr:
    table = as_table(domain)
    args = [value, Const(TEXT, False, domain.name)]
    for check in table.checks:
        condition = dictionary.binder.bound_check(dictionary, table, check)
        args += [Const(TEXT, False, check.name), _applied(check, condition, value)]
    template = f"in_domain({domain.forbids_null}, {slots(len(args))})"
    names = (("in_domain", _in_domain),)
    return Call(value.type, value.nullable, "domain", template, tuple(args), strict=False, names=names)


def _applied(check: Check, condition: Expr, value: Expr) -> Expr:
    by_code_point = isinstance(check, InheritedCheck) and check.collation in (None, *CODE_POINT_COLLATIONS)
    mark = DOMAIN_VALUE if by_code_point and is_collatable(value) else ()
    operand = Call(value.type, True, "cast", "{0}", (value,), strict=False, names=mark)  # nullable, like its column
    return rewrite(condition, lambda e: operand if isinstance(e, Column) else None)


def _in_domain(not_null: bool, value: Any, domain: str, *checks: Any) -> Any:
    if not_null and value is None:
        domain_violation(domain)
    for name, holds in zip(checks[::2], checks[1::2], strict=True):
        if holds is False:
            domain_violation(domain, name)
    return value
