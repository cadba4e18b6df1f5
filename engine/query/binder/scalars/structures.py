"""Binds arrays, subscripts and IS JSON."""

import re
from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars.value_domains import common_domain
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, ScalarSubquery, python_call
from exdbsql.engine.query.ir.plan import output_columns
from exdbsql.engine.query.library import array_values as arrays
from exdbsql.engine.query.library.array_assignment import OMITTED
from exdbsql.engine.query.library.json_texts import is_json as text_is_json
from exdbsql.engine.query.library.jsonb_reading import jsonb_path
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import array_of_elements, element_type
from exdbsql.engine.query.semantics.vectors import from_zero
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import (
    BOOLEAN,
    BYTEA,
    CHAR,
    INTEGER,
    JSONB,
    NAME,
    TEXT,
    SqlType,
    array_of,
)
from exdbsql.schema.versioning.overrides import has_current_rules

_INTEGER: Final = re.compile(r"\s*[+-]?[0-9]+")


# arrays


def array(binder: ExpressionBinder, node: syntax.Array) -> Expr:
    """``ARRAY[...]``."""
    if not node.elements:
        raise binder.context.error(
            node,
            "cannot determine type of empty array",
            sqlstate.INDETERMINATE_DATATYPE,
            "cast it to the type: ARRAY[]::integer[]",
        )
    elements = [binder.bind(e) for e in node.elements]
    if any(one.type is not None and one.type.is_array for one in elements):
        _refuse_array_domain(binder, node, common_domain(binder, node.elements))
    return array_of_elements(binder.context, node, elements)


def _refuse_array_domain(binder: ExpressionBinder, node: syntax.Node, domain: Domain | None) -> None:
    """PostgreSQL makes one element of each value of a domain over an array, and not a further dimension."""
    if domain is not None and domain.element is None and domain.base.is_array and has_current_rules():
        message, hint = "an array of a domain over an array is not supported", f"Cast the elements to {domain.base}."
        raise binder.context.error(node, message, sqlstate.FEATURE_NOT_SUPPORTED, hint)


def array_of_query(binder: ExpressionBinder, query: syntax.Query) -> Expr:
    """The values of a query's only column, as an array."""
    plan = binder.query(query)
    column = binder.one_column(plan, query)
    _refuse_array_domain(binder, query, output_columns(plan)[0].domain)
    return ScalarSubquery(array_of(element_type(column.known_type, [column.type])), False, plan, whole=True)


def subscript(binder: ExpressionBinder, node: syntax.Subscript) -> Expr:
    """``a[i]``, ``a[i][j]``, ``a[i:j]``; of a jsonb, ``d['key']``."""
    arg = binder.bind(node.operand)
    positions = [index.upper for index in node.indexes if not index.is_slice and index.upper is not None]
    has_slice = len(positions) < len(node.indexes)
    if arg.type is not None and arg.type.name == "jsonb":
        if has_slice:
            raise binder.context.error(node, "jsonb subscript does not support slices", sqlstate.DATATYPE_MISMATCH)
        return _member(binder, arg, positions)
    if keyed := by_key(binder, arg, node.indexes):
        return keyed
    if arg.type == NAME and len(positions) == 1 and not has_slice:
        return Call(CHAR, True, "subscript", "{0}[{1}:][:1]", (arg, _index(binder, positions[0])))
    if arg.type is None or arg.type.element is None:
        raise binder.context.error(
            node,
            f"cannot subscript type {operators.type_name(arg.type)} because it does not support subscripting",
            sqlstate.DATATYPE_MISMATCH,
        )
    if not has_slice:
        indexes = [_index(binder, position) for position in positions]
        return python_call(
            arrays.element_at, arg.type.element, True, "subscript", from_zero(arg), *indexes, strict=False
        )
    return _slice(binder, arg, node.indexes)


def _slice(binder: ExpressionBinder, arg: Expr, indexes: Sequence[syntax.Index]) -> Expr:
    args: list[Expr] = [from_zero(arg)]
    parts = []
    for index in indexes:
        ends = []
        for end in (index.lower if index.is_slice else syntax.Number(-1, "1"), index.upper):
            ends.append("None" if end is None else f"{{{len(args)}}}")
            if end is not None:
                args.append(_index(binder, end))
        pair = f"({', '.join(ends)})"
        parts.append(("bounds", "open_bounds", "")[ends.count("None")] + pair)
    names = (("sliced", arrays.sliced), ("bounds", arrays.bounds), ("open_bounds", arrays.open_bounds))
    nullable = any(a.nullable for a in args)
    kind = arg.type.base if isinstance(arg.type, CatalogType) else arg.type
    return Call(kind, nullable, "slice", f"sliced({{0}}, {', '.join(parts)})", tuple(args), strict=False, names=names)


def slice_bounds(binder: ExpressionBinder, index: syntax.Index) -> tuple[Expr, Expr]:
    """The bounds of ``[i:j]`` in an assignment."""
    low, high = (
        Const(INTEGER, False, OMITTED) if end is None else _index(binder, end) for end in (index.lower, index.upper)
    )
    return low, high


def _index(binder: ExpressionBinder, node: syntax.Expression) -> Expr:
    return operators.assigned(binder.context, node, binder.bind(node), INTEGER, "array subscript")


def _member(binder: ExpressionBinder, arg: Expr, keys: Sequence[syntax.Expression]) -> Expr:
    for node in keys:
        # A subscript is a step of a path, so '0' finds an element and 0 a member. For other constants it is ->.
        is_name = isinstance(node, syntax.String) and not _INTEGER.fullmatch(binder.context.literal_value(node))
        found = operators.find_operator(binder.context, node, "->", arg, binder.bind(node))
        if found is None:
            raise binder.context.error(
                node, "subscript type is not supported", sqlstate.DATATYPE_MISMATCH, "use a text or integer subscript"
            )
        if not is_name and isinstance(found, Call):
            names = (("jsonb_path", jsonb_path),)
            found = Call(JSONB, True, "subscript", "jsonb_path({0}, [str({1})])", found.args, names=names)
        arg = found
    return arg


# JSON


def is_json(binder: ExpressionBinder, node: syntax.IsJson) -> Expr:
    """``IS [NOT] JSON [VALUE | ARRAY | OBJECT | SCALAR] [WITH | WITHOUT UNIQUE KEYS]``."""
    arg = binder.bind(node.operand)
    if arg.type is not None and arg.type.is_json:
        arg = convert(arg, TEXT)
    elif arg.type == BYTEA:
        arg = binder.call(node, "convert_from", [arg, Const(None, False, "UTF8")])
    arg = operators.implicit(binder.context, node, arg, TEXT, "argument of IS JSON")
    call = f"text_is_json({{0}}, {node.kind.upper()!r}, {node.unique_keys})"
    names = (("text_is_json", text_is_json),)
    return Call(BOOLEAN, arg.nullable, "IS JSON", f"(not {call})" if node.negated else call, (arg,), names=names)


def by_key(
    binder: ExpressionBinder, value: Expr, indexes: Sequence[syntax.Index], new: Expr | None = None
) -> Expr | None:
    """The element at a key, or the value after `new` is assigned to it. None if the type has no `Subscripts`."""
    definition = None if value.type is None else value.type.definition
    if definition is None or definition.subscripts is None:
        return None
    context, index, (get, assign, *types) = binder.context, indexes[0], definition.subscripts
    key_type, element = map(SqlType, types)
    if len(indexes) > 1 or index.is_slice or index.upper is None:
        raise context.error(index, f"{definition.name} allows only one subscript", sqlstate.FEATURE_NOT_SUPPORTED)
    key = operators.assigned(context, index, binder.bind(index.upper), key_type, "subscript")
    if new is None:
        return Call(element, True, "subscript", "get({0}, {1})", (value, key), names=(("get", get),))
    args = value, key, operators.assigned(context, index, new, element, "element")
    return Call(value.type, True, "assignment", "assign({0}, {1}, {2})", args, False, names=(("assign", assign),))
