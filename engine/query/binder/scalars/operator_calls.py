"""Binds the operators that are written with signs. Left-associative chains are bound without recursion."""

from decimal import Decimal
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import user_operators
from exdbsql.engine.query.binder.scalars import field_domains, records, rows, texts
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import is_extension_type, resolve
from exdbsql.engine.query.ir.expressions import Accumulator, Call, Const, Expr, Fold
from exdbsql.engine.query.semantics import extension_operators, operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.tokens import CODE_POINT_COMPARISONS
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, CIDR, DOUBLE, INET, INTEGER, JSONB, NUMERIC, TEXT

_SHORT: Final = 16
"""A long chain nests this many operators. The others are the steps of a `Fold`."""
_ARITHMETIC: Final = frozenset("+-*/%")
_BITWISE: Final = {"&": "({0} & {1})", "|": "({0} | {1})", "#": "({0} ^ {1})"}
_FUNCTIONS: Final = {"^": "power", "^@": "starts_with"}
_NEGATED_LIMITS: Final = {
    2**31: Const(INTEGER, False, -(2**31)),
    -(2**31): Const(BIGINT, False, 2**31),
    2**63: Const(BIGINT, False, -(2**63)),
    -(2**63): Const(NUMERIC, False, Decimal(2**63)),
}
"""The integer literals whose type depends on their sign, each with its negation."""


def infix(binder: ExpressionBinder, node: syntax.Operator) -> Expr:
    """``left op right``."""
    comparison = operators.COMPARISONS.get(node.op)
    if comparison is not None:
        if rows.has_fields(binder, node.left) or rows.has_fields(binder, node.right):
            return _of_whole_rows(binder, node) or rows.comparison(binder, node, comparison)
        left, right = binder.bind(node.left), binder.bind(node.right)
        if own := user_operators.applied(binder, node, left, right):
            return own
        left, right = operand(binder.context, node, left), operand(binder.context, node, right)
        return operators.comparison(binder.context, node, comparison, left, right)
    chain = [node]
    while isinstance(below := chain[-1].left, syntax.Operator) and below.op not in operators.COMPARISONS:
        chain.append(below)
    first = result = binder.bind(chain[-1].left)
    steps: list[Expr] = []
    for number, part in enumerate(reversed(chain)):
        right = binder.bind(part.right)
        if number < _SHORT or len(chain) < 2 * _SHORT:
            first = result = applied(binder, part, result, right)
        else:
            result = applied(binder, part, Accumulator(result.type, result.nullable), right)
            steps.append(result)
        if binder.context.node_types is not None:
            binder.context.node_types[part] = result.type
    return Fold(result.type, result.nullable, first, tuple(steps)) if steps else result


def _of_whole_rows(binder: ExpressionBinder, node: syntax.Operator) -> Expr | None:
    """The user-defined operator for a row type. Row constructors are compared by field."""
    is_by_field = rows.is_row(node.left) and (rows.is_row(node.right) or isinstance(node.right, syntax.Subquery))
    if is_by_field or not user_operators.may_apply(binder, node):
        return None
    return user_operators.applied(binder, node, binder.bind(node.left), binder.bind(node.right))


def operand(context: StatementContext, node: syntax.Operator | syntax.Quantified, value: Expr) -> Expr:
    """An operator of pg_catalog takes the string type of an extension in another schema as text."""
    folders = listing("types", value.type.name) if node.in_catalog and value.type is not None else ()
    is_outside = any(context.names.extensions.get(one.name) != "pg_catalog" for one in folders)
    return extension_operators.as_text(value) if is_outside else value


def applied(binder: ExpressionBinder, node: syntax.Operator, left: Expr, right: Expr) -> Expr:
    """An operator other than a comparison, with its bound operands."""
    context, op = binder.context, node.op
    if own := user_operators.applied(binder, node, left, right):
        return own
    left, right = operand(context, node, left), operand(context, node, right)
    if registered := extension_operators.overload(op, (left.type, right.type), context.names.extensions):
        call = operators.call_of(context, node, registered, (left, right))
        return field_domains.checked(context.dictionary, call) if registered.function.types_too else call
    if op in texts.MATCH_OPERATORS:
        return texts.match_operator(context, node, left, right)
    if op in CODE_POINT_COMPARISONS:
        return _by_code_point(context, node, left, right)
    if not any(side.type is not None and side.type.is_array for side in (left, right)):
        left, right = extension_operators.as_text(left), extension_operators.as_text(right)
    if op in _ARITHMETIC:
        return operators.arithmetic(context, node, op, left, right)
    if op == "||":
        return operators.concatenation(context, node, left, right)
    if op.startswith("*") and op[1:] in operators.COMPARISONS:
        return records.compare_images(context, node, left, right)
    if op in _FUNCTIONS:
        return binder.call(node, _FUNCTIONS[op], [left, right])
    if op in _BITWISE:
        return _bitwise(context, node, left, right)
    if op in ("<<", ">>") and not {left.type, right.type} & {INET, CIDR}:
        return _shift(context, node, left, right)
    if op in ("@?", "@@") and right.type is None and left.type in (None, JSONB):
        right = operators.coerced(context, node, right, TEXT)
    found = operators.find_operator(context, node, op, left, right)
    if found is None:
        raise operators.no_operator(context, node, op, (left, right))
    return found


def _by_code_point(context: StatementContext, node: syntax.Operator, left: Expr, right: Expr) -> Expr:
    """The result is a call, because a `Compare` would follow the collation of its operands."""
    if not all(side.type is None or side.type.is_text for side in (left, right)):
        raise operators.no_operator(context, node, node.op, (left, right))
    args = operators.comparable(context, node, node.op, left, right)
    return Call(BOOLEAN, any(arg.nullable for arg in args), node.op, f"({{0}} {node.op.strip('~')} {{1}})", args)


def _bitwise(context: StatementContext, node: syntax.Operator, left: Expr, right: Expr) -> Expr:
    exprs, target = operators.unify(context, node, [left, right], node.op)
    if target is None:
        raise operators.ambiguous(context, node, node.op)
    if not target.is_integer:
        raise operators.no_operator(context, node, node.op, (left, right))
    return Call(target, any(e.nullable for e in exprs), node.op, _BITWISE[node.op], tuple(exprs))


def _shift(context: StatementContext, node: syntax.Operator, left: Expr, right: Expr) -> Expr:
    if left.type is None:
        if right.type != INTEGER:
            raise operators.ambiguous(context, node, node.op)
        left = operators.coerced(context, node, left, INTEGER)
    found = resolve(REGISTRY.operators[node.op], (left.type, right.type)) if left.known_type.is_integer else None
    if found is None:
        raise operators.no_operator(context, node, node.op, (left, right))
    return operators.call_of(context, node, found, (left, right))


def prefix(binder: ExpressionBinder, node: syntax.Prefix) -> Expr:
    """``op operand``."""
    context, arg = binder.context, binder.bind(node.operand)
    is_number = node.op == "-" and not node.name and isinstance(node.operand, syntax.Number)
    if not is_number and (own := user_operators.applied(binder, node, arg)):
        return own
    if registered := extension_operators.overload(node.op, (arg.type,), context.names.extensions):
        return operators.call_of(context, node, registered, (arg,))
    match node.op:
        case "-":
            return _negated_literal(context, node.operand, arg) or operators.negation(context, node, arg)
        case "+" if not is_extension_type(arg.type):
            return arg
        case "~" if arg.type is None:
            raise operators.ambiguous(context, node, "~", 1)
        case "~" if arg.known_type.is_integer:
            return Call(arg.type, arg.nullable, "~", "(~{0})", (arg,))
        case "@":
            return binder.call(node, "abs", [arg])
        case "|/":
            return binder.call(node, "sqrt", [operators.implicit(context, node, arg, DOUBLE, "argument of |/")])
        case "||/":
            return binder.call(node, "cbrt", [arg])
    raise operators.no_operator(context, node, node.op, (arg,))


def _negated_literal(context: StatementContext, node: syntax.Expression, bound: Expr) -> Expr | None:
    """Minus signs belong to the number: -2147483648 is an integer, and -(-2147483648) is a bigint again."""
    if isinstance(node, syntax.Number):
        if bound.type != BIGINT and not (bound.type == NUMERIC and node.text == str(2**63)):
            return None
        value = context.literal_value(node)
    elif isinstance(bound, Const) and bound.type in (INTEGER, BIGINT, NUMERIC) and _is_signed_integer(node):
        value = bound.value
    else:
        return None
    return _NEGATED_LIMITS.get(value)


def _is_signed_integer(node: syntax.Expression) -> bool:
    while isinstance(node, syntax.Prefix) and node.op == "-":
        node = node.operand
    return isinstance(node, syntax.Number) and node.text.isdigit()
