"""Converts the rows of an SQL routine's last statement to its result (PostgreSQL's ``check_sql_fn_retval``)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import starmap
from typing import Any

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.binder import domain_casts
from exdbsql.engine.query.binder.scalars import field_domains
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.functions.conversions import apply_modifiers, can_assign, convert, record_call
from exdbsql.engine.query.functions.type_versions import in_version, present_type
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.semantics.partition_rows import as_parent_row
from exdbsql.engine.routines.casts import declared_fields, needed_type
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, POLYMORPHIC
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.sql_types import SqlType, record_of

Columns = Sequence[tuple[str, SqlType]]


def result_expression(
    call: RoutineCall, columns: Columns | None, dictionary: Dictionary, domains: Sequence[Domain | None] = ()
) -> Expr:
    """The result over a row with these columns as relation 1. Raises 42P13 if they do not fit.

    The fields of the result are checked against their domains if the `domains` of the columns are given.
    """
    expected, _ = base_and_domain(call.result_type)
    result = present_type(dictionary, expected)

    def mismatch(detail: str) -> ProgrammingError:
        message = f"return type mismatch in function declared to return {call.result_type}"
        return ProgrammingError(message, sqlstate=INVALID_DEFINITION, detail=detail)

    if columns is None:
        raise mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.")
    row: list[Expr] = [Column(kind, True, 1, at, name) for at, (name, kind) in enumerate(columns)]
    is_whole = len(row) == 1 and row[0].known_type.is_record and call.routine.kind != "procedure"
    if is_whole:
        row = [as_parent_row(dictionary, row[0], result)]
    if not result.is_record or (is_whole and can_assign(row[0].known_type, result)):
        if len(row) != 1:
            raise mismatch("Final statement must return exactly one column.")
        if not can_assign(row[0].known_type, result):
            raise mismatch(f"Actual return type is {row[0].known_type.unconstrained}.")
        value = row[0] if result.is_record and not result.is_composite else _assigned(row[0], result)
        value = value if row[0].type == result or not domains else field_domains.checked(dictionary, value)
    elif result.attributes is None:
        value = record_call(record_of(columns), row)
    else:
        pairs = [
            (as_parent_row(dictionary, column, kind), kind)
            for column, (_, kind) in zip(row, result.attributes, strict=False)
        ]
        for number, (column, kind) in enumerate(pairs, 1):
            if not can_assign(column.known_type, kind):
                types = f"{column.known_type.unconstrained} instead of {kind.unconstrained}"
                raise mismatch(f"Final statement returns {types} at column {number}.")
        if len(row) != len(result.attributes):
            raise mismatch(f"Final statement returns too {'many' if len(row) > len(pairs) else 'few'} columns.")
        declared = declared_fields(result if result.is_composite else call.declared_result)
        fields = map(partial(_checked, dictionary), starmap(_assigned, pairs), declared, domains or declared)
        value = record_call(result, list(fields))
    value = value if result == expected else in_version(dictionary, value, expected)
    # See `Casts.trusts_domains`.
    is_trusted = len(domains) == 1 and any(one.type in POLYMORPHIC for one in call.routine.inputs)
    return _checked(dictionary, value, call.result_type, domains[0] if is_trusted else None)


def _checked(dictionary: Dictionary, value: Expr, declared: SqlType, given: SqlType | None) -> Expr:
    needed = needed_type(declared, given)
    return domain_casts.checked(dictionary, needed, value) if isinstance(needed, Domain) else value


def _assigned(value: Expr, target: SqlType) -> Expr:
    return apply_modifiers(convert(value, target), target, explicit=False)


def result_function(
    call: RoutineCall, columns: Columns | None, dictionary: Dictionary, domains: Sequence[Domain | None]
) -> Callable[[Any, Any], Any]:
    """`result_expression` as a function of the transaction and a row."""
    module, compiler = expression_compiler(Definitions(dictionary, {}), {1: "row"})
    return compile_function(
        module, ["txn", "row"], compiler.value(result_expression(call, columns, dictionary, domains))
    )
