"""Compiles a table's constraints, generated columns, defaults and conversions to functions of a row.

Statements inline these expressions. Foreign key actions, ALTER TABLE and expression indexes need them as separate
functions.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.definition_compiler import RowFunctions
from exdbsql.engine.query.binder.definitions import (
    ROW_REL,
    bound_check,
    bound_default,
    generated_columns,
    new_expression,
)
from exdbsql.engine.query.binder.system.object_identifiers import with_definition_names
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.row_checks import row_checks
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.definitions.expression_checks import check_is_volatile
from exdbsql.engine.query.ir.statements import CheckedRow
from exdbsql.engine.query.semantics import operators
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.objects.domains import expanded, required_domains
from exdbsql.schema.model.objects.table import Check, Table
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.session_zone import in_utc

_OF_ROW: Final = ("row", "txn=None")
"""Arguments of a function of a row."""


def row_functions(table: Table, catalog: Catalog) -> RowFunctions:
    """Compile what `table` says of its rows."""
    whole = expanded(table)
    uses_session = any(check_is_volatile(catalog.dictionary, whole, check) for check in whole.checks)
    return RowFunctions(accepted_function(table, catalog), _defaults(table, catalog), uses_session)


def accepted_function(table: Table, catalog: Catalog, only: Sequence[Check] | None = None) -> Callable[..., Row]:
    """`RowFunctions.accepted` alone. `only` chooses among the checks of the expanded table."""
    required, table = required_domains(table), expanded(table)
    table = table if only is None else replace(table, checks=tuple(only))
    module = Module(catalog)
    rows = RowsCompiler(module)
    frame = Frame(module, module.root.lines, {ROW_REL: "row"})
    checks = tuple((check.name, bound_check(catalog.dictionary, table, check)) for check in table.checks)
    checked = CheckedRow(table, ROW_REL, checks, generated_columns(table, catalog.dictionary, ROW_REL), required)
    frame.lines += row_checks(rows.streams, checked, event="UPDATE")
    return compile_function(module, (*_OF_ROW, "old=None"), "row")


def _defaults(table: Table, catalog: Catalog) -> Callable[[Any], Row]:
    exprs = [bound_default(catalog.dictionary, table, at) for at in range(len(table.columns))]
    module, compiler = expression_compiler(catalog, {})
    return compile_function(module, ["txn"], f"({', '.join(map(compiler.value, exprs))},)")


def default_function(table: Table, catalog: Catalog, position: int) -> Callable[[Any], Any]:
    """A function from a transaction to the default of one column, another one each time if it is volatile."""
    module, compiler = expression_compiler(catalog, {})
    return compile_function(module, ["txn"], compiler.value(bound_default(catalog.dictionary, table, position)))


def condition_function(
    text: str, catalog: Catalog, table: Table, *, uses_session_zone: bool = False
) -> Callable[[Row], bool]:
    """A function that says whether a condition is true for a row of `table`."""
    module, compiler = expression_compiler(catalog, {ROW_REL: "row"})
    condition = bound_check(catalog.dictionary, table, Check("", text, uses_session_zone=uses_session_zone))
    return compile_function(module, _OF_ROW, compiler.true(condition))


def change_function(
    table: Table,
    catalog: Catalog,
    parts: Sequence[tuple[str | int, SqlType]],
    names: Sequence[str],
) -> Callable[..., Row]:
    """A function that makes a new row of an old one, a row of `table`; it takes the transaction too, as `RowFunctions.accepted` does.

    Args:
        table: the old row's definition.
        catalog: where it stands.
        parts: for each column of the new row the position of an old one, or an expression over the old row, and its type;
            the value is converted to it by assignment.
        names: the names of the new columns, for messages.
    """
    module, compiler = expression_compiler(catalog, {ROW_REL: "row"})
    codes = []
    for (part, target), name in zip(parts, names, strict=True):
        if isinstance(part, int) and table.columns[part].type == target:
            codes.append(f"row[{part}]")
            continue
        text = part if isinstance(part, str) else quote_name(table.columns[part].name)
        context, node, value = new_expression(text, catalog.dictionary, table, ROW_REL, "ALTER TABLE")
        value = in_utc(operators.assigned, context, node, value, target, name)
        codes.append(compiler.value(with_definition_names(context, value)))
    return compile_function(module, _OF_ROW, f"({', '.join(codes)},)" if codes else "()")
