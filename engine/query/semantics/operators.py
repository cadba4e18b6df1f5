"""Operand and result types of arithmetic, comparison, concatenation and casts."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from exdbsql.engine.query.functions.conversions import (
    apply_modifiers,
    can_assign,
    can_convert_implicitly,
    common_type,
    compared_as,
    comparison_types,
    convert,
    is_padded,
    is_same_type,
    promoted,
    retyped,
    with_fields,
    without_padding,
)
from exdbsql.engine.query.functions.output_forms import for_output
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import Resolved, resolve
from exdbsql.engine.query.functions.type_versions import are_versions, in_present_version, in_version
from exdbsql.engine.query.ir.expressions import Call, Compare, Const, Expr, Param, slots
from exdbsql.engine.query.library.json_values import RawJson
from exdbsql.engine.query.semantics import extension_operators, interval_operations, vectors
from exdbsql.engine.query.semantics.context import ASSIGN, COMPARE, OPERAND, STRICT, StatementContext
from exdbsql.engine.query.semantics.labels import is_label
from exdbsql.engine.query.semantics.padding_keys import REPLACE_ELEMENTS
from exdbsql.engine.query.semantics.partition_rows import as_common_rows, as_parent_row
from exdbsql.engine.query.semantics.search_objects import with_definition
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.model.objects.text_search import SEARCH_TYPES
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import leftmost
from exdbsql.schema.threads import decimal_context
from exdbsql.schema.types.catalog_types import CatalogType, cast_result, is_vector
from exdbsql.schema.types.nested_types import has_field_domains
from exdbsql.schema.types.sql_types import (
    BOOLEAN,
    BYTEA,
    DATE,
    DOUBLE,
    INTEGER,
    INTERVAL,
    JSON,
    NUMERIC,
    OID,
    REAL,
    TEXT,
    TIME,
    SqlType,
)
from exdbsql.schema.versioning.overrides import overridable

COMPARISONS: Final = {"=": "==", "<>": "!=", "<": "<", "<=": "<=", ">": ">", ">=": ">="}
"""The comparison operators of SQL, and their names in `Compare`."""
_COMPARE_ELEMENTS: Final = frozenset({"@>", "<@", "&&", "array_position", "array_positions"})
_PRINT_ARGUMENTS: Final = frozenset({"format", "quote_literal", "quote_nullable", "array_to_string"})
SQL_NAMES: Final = {"==": "=", "!=": "<>"}


def type_name(t: SqlType | None) -> str:
    """A type's name for messages."""
    return "unknown" if t is None else t.name


def no_operator(context: StatementContext, node: syntax.Node, op: str, operands: Sequence[Expr]) -> DatabaseError:
    """The error for an operator that its operands do not have."""
    shown = f" {op} ".join(type_name(e.type) for e in operands)
    if len(operands) == 1:
        shown = f"{op} {shown}"
    return context.error(
        node,
        f"operator does not exist: {shown}",
        sqlstate.UNDEFINED_FUNCTION,
        "no operator matches these types; you might need a cast",
    )


def no_function(
    context: StatementContext, node: syntax.Node, name: str, args: Sequence[Expr], hint: str | None = None
) -> DatabaseError:
    """The error for a function that has no overload for these arguments."""
    shown = ", ".join(type_name(a.type) for a in args)
    return context.error(node, f"function {name}({shown}) does not exist", sqlstate.UNDEFINED_FUNCTION, hint)


def ambiguous(context: StatementContext, node: syntax.Node, op: str, operands: int = 2) -> DatabaseError:
    """The error for an operator whose operands say nothing about their types."""
    shown = f"unknown {op} unknown" if operands == 2 else f"{op} unknown"
    return context.error(node, f"operator is not unique: {shown}", "42725", "cast an operand, e.g. CAST(? AS integer)")


def arithmetic(context: StatementContext, node: syntax.Node, op: str, left: Expr, right: Expr) -> Expr:
    """``left op right`` with op one of ``+ - * / %``."""
    if left.type is None and right.type is None:
        raise ambiguous(context, node, op)
    left, right = (convert(e, OID) if e.type and e.type.is_oid_alias else e for e in (left, right))
    special = find_operator(context, node, op, left, right)
    if special is not None:
        return interval_operations.folded(context, special)
    if left.type is None:
        left = _operand_like(context, left, right.known_type, op)
    if right.type is None:
        right = _operand_like(context, right, left.known_type, op)
    a, b = left.known_type, right.known_type
    nullable = left.nullable or right.nullable
    if a.is_numeric and b.is_numeric:
        return _number_operation(context, node, op, left, right)
    if a == DATE and b.is_integer and op in "+-":
        sign = "" if op == "+" else "-"
        return Call(DATE, nullable, op, f"date_plus_days({{0}}, {sign}{{1}})", (left, right))
    if a.is_integer and b == DATE and op == "+":
        return Call(DATE, nullable, op, "date_plus_days({1}, {0})", (left, right))
    if a == DATE and b == DATE and op == "-":
        return Call(INTEGER, nullable, op, "({0} - {1}).days", (left, right))
    raise no_operator(context, node, op, (left, right))


def find_operator(context: StatementContext, node: syntax.Node, op: str, left: Expr, right: Expr) -> Expr | None:
    """``left op right`` from the table of operators; None where it has none for these types."""
    found = overload(context, op, left.type, right.type)
    return None if found is None else call_of(context, node, found, (left, right))


def overload(context: StatementContext, op: str, left: SqlType | None, right: SqlType | None) -> Resolved | None:
    """The entry of the table of operators for these types.

    An operand of unknown type is taken for one of the other's type if there is an operator for it, as in PostgreSQL.
    """
    types, known = (left, right), left or right
    candidates = REGISTRY.operators_for(op, types, context.names.extensions)
    if not candidates or known is None or (known.is_numeric and left and right and right.is_numeric):
        return None
    if types == (DATE, DATE) or (None in types and known == DATE):
        return None
    if op == "||" and None in types and not (known.is_array or known.is_json):
        return None
    if op == "+" and known.name == TIME.name:
        known = INTERVAL  # two times have no sum
    found = resolve(candidates, (left or known, right or known)) if None in types else None
    if found is None and not (None in types and known.is_numeric):
        found = resolve(candidates, types)
    return found


@overridable
def call_of(context: StatementContext, node: syntax.Node, found: Resolved, args: Sequence[Expr]) -> Call:
    """The call of an overload with its arguments converted."""
    function = found.function
    if context.dictionary.guarded_built_ins and not function.name.isidentifier():
        for implementation in extension_operators.functions_of(function, context.names.extensions):
            context.require_built_in(implementation)
    context.mixes_padding |= function.name in REPLACE_ELEMENTS and is_padded(found.result)
    converted = []
    for arg, target in zip(args, found.args, strict=True):
        keeps_spaces = function.name == "octet_length" and arg.type is not None
        if is_vector(arg.type):
            arg = vectors.as_argument(function.name, arg)
        if target is not None and not keeps_spaces:
            arg = coerced(context, node, arg, target)
        if (
            target is not None
            and target.name in SEARCH_TYPES
            and target in function.args
            and context.has_search_objects
        ):
            arg = with_definition(context, arg, target)
        if target is not None and is_padded(target) and function.name in _COMPARE_ELEMENTS:
            arg = without_padding(arg)
        if function.name == "format" and arg.type == BYTEA:
            arg = convert(arg, TEXT)
        if function.name in _PRINT_ARGUMENTS or "json" in function.name:
            arg = for_output(arg)
        if target is None and "json" in function.name:
            arg = embedded_json(arg)
        converted.append(resolved(context, node, arg, TEXT) if arg.type is None else arg)
    template, names = function.template, function.names
    if function.types_too:
        template = template.replace("(", "(types, ", 1)
        names = *names, ("types", tuple(arg.type for arg in converted))
    if function.variadic:
        rest = "".join(f"{{{at}}}, " for at in range(1, len(args)))
        template = template.replace("{all}", slots(len(args))).replace("{rest}", rest)
    nullable = function.nullable or (function.strict and any(a.nullable for a in converted))
    return Call(
        found.result,
        nullable,
        function.name,
        template,
        tuple(converted),
        strict=function.strict,
        checked=function.checked,
        names=names,
        volatility=function.volatility,
        is_quick=function.is_quick,
    )


def embedded_json(arg: Expr) -> Expr:
    """A json goes as it is into the document that a function builds; its text is not a string there."""
    if arg.type != JSON:
        return arg
    return Call(JSON, arg.nullable, "json", "RawJson({0})", (arg,), names=(("RawJson", RawJson),))


def sortable(context: StatementContext, node: syntax.Node | None, expr: Expr) -> Expr:
    """`expr`, which must be of a type that has equality and order."""
    if expr.type is not None and not expr.type.has_order:
        raise context.error(
            node,
            f"could not identify an equality operator for type {expr.type}",
            sqlstate.UNDEFINED_FUNCTION,
            "cast it to jsonb" if (expr.type.element or expr.type).is_json else None,
        )
    return expr


def check_keys(context: StatementContext, node: syntax.Node, types: Iterable[SqlType | None]) -> None:
    """Like `sortable`, for ORDER BY, DISTINCT and set operations. Unlike PostgreSQL's, these accept json."""
    for kind in types:
        if kind is not None and kind.is_unsortable:
            sortable(context, node, Const(kind, True, None))


def _operand_like(context: StatementContext, unknown: Expr, other: SqlType, op: str) -> Expr:
    if other == DATE and op == "+":
        return context.resolve(unknown, INTEGER)
    return context.resolve(unknown, other, OPERAND)


def _number_operation(context: StatementContext, node: syntax.Node, op: str, left: Expr, right: Expr) -> Expr:
    result = promoted(left.known_type, right.known_type)
    nullable = left.nullable or right.nullable
    args = (left, right)
    if result.is_float:
        args = (_as_float(left), _as_float(right))
        if op == "%":
            raise no_operator(context, node, op, (left, right))
        template = "float_divide({0}, {1})" if op == "/" else f"({{0}} {op} {{1}})"
        if result == REAL:
            return Call(REAL, nullable, op, f"coerce_real({template})", args, names=(("coerce_real", REAL.coerce),))
        return Call(result, nullable, op, template, args, checked=op != "/")
    if result == NUMERIC:
        template = {
            "*": "(+({0} * {1}))",  # The plus removes the sign of a zero.
            "/": "numeric_divide({0}, {1})",
            "%": "numeric_modulo({0}, {1})",
        }.get(op, f"({{0}} {op} {{1}})")
        return Call(NUMERIC, nullable, op, template, args)
    template = {
        "/": "({0} // {1} if {0} >= 0 and {1} > 0 else int_divide({0}, {1}))",
        "%": "({0} % {1} if {0} >= 0 and {1} > 0 else int_modulo({0}, {1}))",
    }.get(op, f"({{0}} {op} {{1}})")
    return Call(result, nullable, op, template, args, checked=op != "%")


def _as_float(expr: Expr) -> Expr:
    return convert(expr, DOUBLE) if expr.known_type.name == NUMERIC.name else expr


def negation(context: StatementContext, node: syntax.Node, arg: Expr) -> Expr:
    """``- arg``."""
    if arg.type is None:
        raise ambiguous(context, node, "-", 1)
    if not arg.type.is_numeric and arg.type.name != "interval":
        raise no_operator(context, node, "-", (arg,))
    t = arg.type.unconstrained
    if isinstance(arg, Const) and arg.value is not None and arg.value not in (-(2**31), -(2**63), -(2**15)):
        return Const(t, False, decimal_context.negated(arg.value))
    return Call(t, arg.nullable, "-", "(-{0})", (arg,), checked=t.is_integer)


def unify(
    context: StatementContext, node: syntax.Node, exprs: Sequence[Expr], what: str
) -> tuple[list[Expr], SqlType | None]:
    """The expressions as values of one type, and the type; None where all are unknown."""
    exprs = as_common_rows(context.dictionary, exprs)
    try:
        target = common_type(e.type for e in exprs)
    except TypeError as error:
        raise context.error(node, f"{what} types {error} cannot be matched", sqlstate.DATATYPE_MISMATCH) from None
    if target is None:
        return list(exprs), None
    if any(e.type is None for e in exprs):
        target = target.unconstrained  # a literal need not fit the length or scale of the others
    return [coerced(context, node, e, target) for e in exprs], target


def typed(context: StatementContext, node: syntax.Node | None, expr: Expr, default: SqlType = TEXT) -> Expr:
    """`expr`, which gets the type `default` if it has none of its own."""
    return resolved(context, node, expr, default) if expr.type is None else expr


def coerced(context: StatementContext, node: syntax.Node | None, expr: Expr, target: SqlType) -> Expr:
    """`expr` converted implicitly to `target`; the types are known to allow it."""
    if expr.type is not None:
        return convert(as_parent_row(context.dictionary, expr, target), target)
    value = resolved(context, node, expr, target, STRICT)
    if has_field_domains(target) and not context.computes_stored_values:
        value = context.dictionary.binder.with_checked_fields(context.dictionary, value)
    return value


def resolved(
    context: StatementContext, node: syntax.Node | None, expr: Expr, target: SqlType, mode: str = STRICT
) -> Expr:
    """An unknown literal or parameter as `target`; bad text is an error at its place."""
    try:
        return context.resolve(expr, target, mode)
    except DatabaseError as error:
        context.located(error, node)


def comparable(context: StatementContext, node: syntax.Node, op: str, left: Expr, right: Expr) -> tuple[Expr, Expr]:
    """Both sides of a comparison as values that Python compares as SQL does."""
    if are_versions(left.type, right.type):
        left, right = (in_present_version(context.dictionary, one) for one in (left, right))
    known = left.type or right.type
    is_name_order = known is not None and op in ("<", "<=", ">", ">=") and known.is_oid_alias
    mode = STRICT if is_name_order else COMPARE  # An unknown name has no place in the order of OIDs.
    if is_name_order and (is_label(context, left, known) or is_label(context, right, known)):
        known = TEXT
    if known is None:
        left, right = resolved(context, node, left, TEXT), resolved(context, node, right, TEXT)
    elif left.type is None:
        left = resolved(context, node, left, known, mode)
    elif right.type is None:
        right = resolved(context, node, right, known, mode)
    left, right = interval_operations.dates_at_midnight(left, right) or (left, right)
    a, b = operand_types(context, node, op, left, right)
    return compared_as(left, a), compared_as(right, b)


def operand_types(
    context: StatementContext, node: syntax.Node, op: str, left: Expr, right: Expr
) -> tuple[SqlType, SqlType]:
    """`comparison_types` of two expressions of known type; error 42883 if they cannot be compared."""
    check_similar(context, node, left.known_type, right.known_type)
    try:
        return comparison_types(left.known_type, right.known_type)
    except TypeError:
        raise no_operator(context, node, SQL_NAMES.get(op, op), (left, right)) from None


def check_similar(context: StatementContext, node: syntax.Node, left: SqlType, right: SqlType) -> None:
    """Records are compared as they are, so their fields must need no conversion."""
    first, second = (left.element or left).attributes, (right.element or right).attributes
    if first is None or second is None:
        return
    if len(first) != len(second):
        message = "cannot compare record types with different numbers of columns"
        raise context.error(node, message, sqlstate.DATATYPE_MISMATCH)
    for (_, a), (_, b) in zip(first, second, strict=True):
        are_exact = all(t.is_numeric and not t.is_float for t in (a, b))
        if not (is_same_type(a, b) or are_exact or (a.is_text and b.is_text) or (a.is_float and b.is_float)):
            raise context.error(node, f"cannot compare dissimilar column types {a} and {b}", sqlstate.DATATYPE_MISMATCH)
        check_similar(context, node, a, b)


def comparison(context: StatementContext, node: syntax.Node, op: str, left: Expr, right: Expr) -> Expr:
    """``left op right``. A geometric type has ordinary operators with these symbols, and no order."""
    kind = left.type or right.type
    if kind and kind.is_unsortable and (own := find_operator(context, node, SQL_NAMES.get(op, op), left, right)):
        return own
    left, right = comparable(context, node, op, left, right)
    return Compare(BOOLEAN, left.nullable or right.nullable, op, left, right)


def concatenation(context: StatementContext, node: syntax.Node, left: Expr, right: Expr) -> Expr:
    """``left || right``: arrays, jsonb, texts, or a text and anything that has a text form."""
    left, right = as_common_rows(context.dictionary, (left, right))
    special = None if _text_and_other(left, right) else find_operator(context, node, "||", left, right)
    if special is not None:
        return special
    unknown = BYTEA if BYTEA in (left.type, right.type) else TEXT
    sides = [resolved(context, node, e, unknown) if e.type is None else e for e in (left, right)]
    if not any(e.known_type.is_text or e.known_type.is_oid_alias for e in sides):
        if all(e.known_type.name == "bytea" for e in sides):
            return Call(sides[0].type, left.nullable or right.nullable, "||", "concatenated({0}, {1})", tuple(sides))
        raise no_operator(context, node, "||", sides)
    texts = tuple(convert(e, TEXT) for e in sides)
    function = "concatenated"
    for at, e in enumerate(texts):
        if isinstance(e, Const) or (isinstance(e, Param) and e.slot < len(context.literals)):
            # A literal of ASCII adds no more than the statement's own length, so it needs no size check.
            function = f"(add if {{{at}}}.isascii() else concatenated)"
    return Call(TEXT, any(e.nullable for e in texts), "||", function + "({0}, {1})", texts)


def restated_pattern(restate: Callable[..., str], args: tuple[Expr, ...]) -> Expr:
    """A pattern and its optional escape character, as the operand of an operator that takes no such character."""
    nullable, template = any(arg.nullable for arg in args), f"restate({slots(len(args))})"
    return Call(TEXT, nullable, restate.__name__, template, args, names=(("restate", restate),))


def _text_and_other(left: Expr, right: Expr) -> bool:
    """Whether a text meets something that is no array: then both are texts."""
    types = [e.type for e in (left, right)]
    if None in types:  # Beside a type that has no ``||`` of its own, a literal is a text.
        return any(t is not None and not (t.is_array or t.name == "jsonb") for t in types)
    if not any(t is not None and t.is_text for t in types):
        return False
    return not any(t is not None and t.is_array for t in types)


def cast(context: StatementContext, node: syntax.Node, arg: Expr, target: SqlType) -> Expr:
    """``CAST(arg AS target)``."""
    source = arg.type
    if arg.type is None:
        arg = _read(context, node, arg, target)
    elif not is_same_type(arg.type, target):
        try:
            arg = coerced(context, node, arg, target)
        except TypeError:
            raise context.error(node, f"cannot cast type {arg.type} to {target}", sqlstate.CANNOT_COERCE) from None
    if isinstance(source, CatalogType):
        arg = vectors.cast_value(source, retyped(arg, cast_result(source, target.unconstrained)))
    return apply_modifiers(arg, target, explicit=True)


def _read(context: StatementContext, node: syntax.Node | None, arg: Expr, target: SqlType) -> Expr:
    """A literal, or a parameter, as a value for `target`; the fields of an interval say what the numbers in a literal are."""
    is_parameter = isinstance(arg, Param) and arg.slot >= len(context.literals)
    if target.fields is None or is_parameter:
        return resolved(context, node, arg, target)
    return with_fields(resolved(context, node, arg, TEXT), target)


def assigned(context: StatementContext, node: syntax.Node | None, arg: Expr, target: SqlType, column: str) -> Expr:
    """`arg` as INSERT or UPDATE puts it into a column."""
    if arg.type is None:
        if isinstance(arg, Param) and arg.slot >= len(context.literals):
            slot = context.slots[arg.slot]
            arg = resolved(context, node, arg, target, ASSIGN)
            if slot.mode == ASSIGN and arg.type == target:
                return arg
        else:
            arg = _read(context, node, arg, target)
    arg = as_parent_row(context.dictionary, arg, target)
    source = arg.known_type
    if target.is_composite and source.name == "record" and not can_assign(source, target):
        raise context.error(node, f"cannot cast type record to {target}", sqlstate.CANNOT_COERCE)
    if not can_assign(source, target):
        raise context.error(
            node,
            f'column "{column}" is of type {target} but expression is of type {source}',
            sqlstate.DATATYPE_MISMATCH,
            "rewrite or cast the expression",
        )
    if source == target:
        return arg
    if are_versions(source, target):
        return in_version(context.dictionary, arg, target)
    if source.name != target.name:
        arg = convert(arg, target)
    return apply_modifiers(arg, target, explicit=False)


def boolean(context: StatementContext, node: syntax.Node, arg: Expr, clause: str) -> Expr:
    """`arg`, which must be a boolean."""
    if arg.type is None:
        return resolved(context, node, arg, BOOLEAN)
    if arg.type != BOOLEAN:
        raise context.error(
            syntax.Node(leftmost(node)),
            f"argument of {clause} must be type boolean, not type {arg.type}",
            sqlstate.DATATYPE_MISMATCH,
        )
    return arg


def implicit(context: StatementContext, node: syntax.Node, arg: Expr, target: SqlType, what: str) -> Expr:
    """`arg` as `target`, by implicit conversion only."""
    if arg.type is None:
        return resolved(context, node, arg, target)
    if not can_convert_implicitly(arg.type, target):
        raise context.error(node, f"{what} must be type {target}, not type {arg.type}", sqlstate.DATATYPE_MISMATCH)
    return convert(arg, target)
