"""Compiles the key functions of partial indexes and expression indexes.

:mod:`exdbsql.engine.mvcc.tables.computed_index` requests one when it creates such an index.
"""

from __future__ import annotations

from functools import partial

from exdbsql.engine.mvcc.base.keys import KeyPart, canonical
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.computed_index import IndexFunction
from exdbsql.engine.mvcc.tables.index import OUTSIDE, column_part
from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.definitions.index_routines import may_read_zones
from exdbsql.engine.query.ir.call_costs import is_costly
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.zone_dependence import depends_on_zone, has_style_reader
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.collation_keys import column_key
from exdbsql.engine.query.semantics.padding_keys import unpadded_key
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ORDERED_METHODS, IndexColumn, IndexDef, Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.types.number_types import with_any_digits
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.values.date_style import DEFAULT, ISO_ONLY


def index_function(table: Table, definition: IndexDef, dictionary: Dictionary) -> IndexFunction:
    """Compile the function of an index.

    Raises:
        ProgrammingError: what binding finds (42883, 42703, 42804).
    """
    module, compiler = expression_compiler(Definitions(dictionary, {}), {ROW_REL: "row"})
    made = [_part(table, column, dictionary, compiler) for column in definition.columns]
    codes = [code for code, _ in made]
    result = codes[0] if len(codes) == 1 else f"({', '.join(codes)})"
    if definition.where is not None:
        condition = compiler.true(bound_condition(table, definition.where, dictionary))
        result = f"({result}) if {condition} else {module.bind('outside', OUTSIDE)}"
    value_of = compile_function(module, ["row", "txn=None"], result)
    bound = tuple(bound_expression(table, text, dictionary) for text, _ in index_expressions(definition))
    if any(map(_depends_on_settings, bound)):
        value_of = partial(ISO_ONLY.run, value_of)
    elif any(map(has_style_reader, bound)):  # The stored text of a range or a row can have dates that are not ISO.
        value_of = partial(DEFAULT.run, value_of)
    if _may_read_numbers(bound):
        value_of = partial(with_any_digits, value_of)
    parts = tuple(part for _, part in made)
    if is_costly(bound):
        return IndexFunction(value_of, parts, True, may_read_zones(table, definition, dictionary))
    return IndexFunction(value_of, parts)


def part_types(table: Table, definition: IndexDef, dictionary: Dictionary) -> list[SqlType]:
    """The type of each part of the key. In an ordered index, an expression without an order raises 42704."""
    types = []
    for column in definition.columns:
        if column.expression is None:
            types.append(table.column(column.name).type)
            continue
        types.append(kind := bound_expression(table, column.expression, dictionary).known_type)
        if not kind.has_order and definition.method in ORDERED_METHODS:
            message = f"the expression {column.expression} cannot be part of a key: the type {kind} has no order"
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    return types


def _depends_on_settings(value: Expr) -> bool:
    """Whether an expression may read DateStyle, TimeZone or bytea_output. The keys of an index must not."""
    types = [part.type.element or part.type for part in walk(value) if isinstance(part, Expr) and part.type is not None]
    prints_dates = any(t.is_text for t in types) and any(t.name.startswith(("date", "time")) for t in types)
    prints_bytes = any(t.is_text or t.is_json for t in types) and any(t.name == "bytea" for t in types)
    return depends_on_zone(value) or prints_dates or prints_bytes


def _may_read_numbers(expressions: tuple[Expr, ...]) -> bool:
    """Whether the expressions call a routine, or cast to a type that may contain a number."""
    calls = (part for part in walk(expressions) if isinstance(part, Call))
    return any(one.routine is not None or (one.name == "cast" and not one.known_type.is_text) for one in calls)


def _part(
    table: Table, column: IndexColumn, dictionary: Dictionary, compiler: ExpressionCompiler
) -> tuple[str, KeyPart]:
    """Source of one part of the value, and what the order must know of it."""
    if column.expression is None and column.key_rule is None:
        part = column_part(table, column)
        code = f"row[{table.column_index(column.name)}]"
    else:
        text = column.collated_expression
        expr = bound_expression(table, text, dictionary) if text else column_key(table, column, ROW_REL)
        may_be_nan = expr.known_type.is_float or expr.known_type.name == "numeric"
        part = KeyPart(True, may_be_nan, column.descending, column.nulls_swapped)
        code = compiler.value(unpadded_key(expr) if column.ignores_padding else expr)
    if part.may_be_nan:
        code = f"{compiler.frame.module.bind('canonical', canonical)}({code})"
    return code, part


def bound_expression(table: Table, text: str, dictionary: Dictionary) -> Expr:
    """An expression in the key of an index."""
    context, node, expr = stored_expression(text, dictionary, table, ROW_REL, "an index expression", nullable=False)
    if expr.type is None:
        expr = operators.resolved(context, node, expr, TEXT)
    return expr


def bound_condition(table: Table, text: str, dictionary: Dictionary) -> Expr:
    """The condition of a partial index."""
    context, node, value = stored_expression(text, dictionary, table, ROW_REL, "an index predicate", nullable=False)
    return operators.boolean(context, node, value, "WHERE")
