"""Binds the constraint checks of a cast to a domain."""

from functools import partial
from typing import Any

from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, slots
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.engine.query.semantics.collation_derivation import DOMAIN_VALUE, is_collatable, with_implicit_collation
from exdbsql.engine.query.semantics.single_evaluation import evaluated_once
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.domains import as_table
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import TEXT


def checked(dictionary: Dictionary, domain: Domain, value: Expr) -> Expr:
    """`value`, which has the base type, as an expression that fails if the domain does not allow it."""
    made = evaluated_once(value, partial(_checked, dictionary, domain))
    return made if domain.collation is None else with_implicit_collation(made, domain.collation)


def _checked(dictionary: Dictionary, domain: Domain, value: Expr) -> Expr:
    table = as_table(domain)
    args = [value, Const(TEXT, False, domain.name)]
    mark = DOMAIN_VALUE if is_collatable(value) and not (domain.parent and domain.parent.collation) else ()
    operand = Call(value.type, True, "cast", "{0}", (value,), strict=False, names=mark)  # nullable, like its column
    for check in table.checks:
        condition = dictionary.binder.bound_check(dictionary, table, check)
        args += [
            Const(TEXT, False, check.name),
            rewrite(condition, lambda e: operand if isinstance(e, Column) else None),
        ]
    template = f"in_domain({domain.forbids_null}, {slots(len(args))})"
    names = (("in_domain", _in_domain),)
    return Call(value.type, value.nullable, "domain", template, tuple(args), strict=False, names=names)


def _in_domain(not_null: bool, value: Any, domain: str, *checks: Any) -> Any:
    if not_null and value is None:
        raise IntegrityError(f"domain {domain} does not allow null values", sqlstate=sqlstate.NOT_NULL_VIOLATION)
    for name, holds in zip(checks[::2], checks[1::2], strict=True):
        if holds is False:
            message = f'value for domain {domain.removesuffix("[]")} violates check constraint "{name}"'
            raise IntegrityError(message, sqlstate=sqlstate.CHECK_VIOLATION, constraint=name)
    return value
