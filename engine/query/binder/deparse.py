"""Prints stored expressions as PostgreSQL does, with its parentheses and implicit casts.

An expression with a construct that is not handled here keeps its stored spelling, which has the same meaning.
"""

import re
from typing import Final, NamedTuple

from sqlglot import exp

from exdbsql.engine.query.binder.expressions import ExpressionBinder
from exdbsql.engine.query.binder.structures import array_quantifier
from exdbsql.engine.query.functions.scalar import NODE_FUNCTIONS
from exdbsql.engine.query.semantics.context import name_of
from exdbsql.schema.base.identifiers import quote_name, quote_text
from exdbsql.schema.errors import DatabaseError, NotSupportedError
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import DOUBLE, INTEGER, NUMERIC, TEXT, VARCHAR, SqlType
from exdbsql.schema.types.type_names import parse_declared_type

_OR, _AND, _NOT, _OPERATOR, _SUM, _PRODUCT, _ATOM = range(7)
_OPERATORS: Final[dict[type[exp.Expr], tuple[str, int]]] = {
    exp.EQ: ("=", _OPERATOR), exp.NEQ: ("<>", _OPERATOR), exp.LT: ("<", _OPERATOR), exp.LTE: ("<=", _OPERATOR),
    exp.GT: (">", _OPERATOR), exp.GTE: (">=", _OPERATOR), exp.DPipe: ("||", _OPERATOR), exp.Like: ("~~", _OPERATOR),
    exp.ILike: ("~~*", _OPERATOR), exp.RegexpLike: ("~", _OPERATOR), exp.RegexpILike: ("~*", _OPERATOR),
    exp.NullSafeNEQ: ("IS DISTINCT FROM", _OPERATOR), exp.Add: ("+", _SUM), exp.Sub: ("-", _SUM),
    exp.Mul: ("*", _PRODUCT), exp.Div: ("/", _PRODUCT), exp.Mod: ("%", _PRODUCT),
}  # fmt: skip
_TEXT_FUNCTIONS: Final = ("lower", "upper", "length", "char_length", "md5", "btrim", "replace", "reverse", "initcap")
_OTHER_FUNCTIONS: Final = ("abs", "round", "floor", "ceil", "cardinality", "array_length", "jsonb_typeof", "now")


class _Printed(NamedTuple):
    text: str
    precedence: int = _ATOM


def deparse(binder: ExpressionBinder, node: exp.Expr, text: str, *, pretty: bool) -> str:
    """The expression `node`, parsed from `text`. Names of objects remain stored names."""
    try:
        binder.bind(node)  # pg_get_expr accepts any text.
        return _Printer(binder, text, pretty).print(node).text
    except DatabaseError:
        return text if pretty or not isinstance(node, (exp.Binary, exp.Predicate, exp.Not)) else f"({text})"


class _Printer:
    def __init__(self, binder: ExpressionBinder, text: str, pretty: bool) -> None:
        self._binder = binder
        self._text = text
        self._pretty = pretty

    def print(self, node: exp.Expr) -> _Printed:
        node = node.unnest()
        negated = bool(node.args.get("negate"))
        match node:
            case exp.Column() if self._binder.scope.sees(name_of(node.this)):
                table = self._binder.scope.sources[0].table
                is_domain = table is not None and table.id == 0
                return _Printed("VALUE" if is_domain else quote_name(name_of(node.this)))
            case exp.Literal():
                return _Printed(quote_text(node.this) if node.is_string else node.this)
            case exp.Boolean():
                return _Printed("true" if node.this else "false")
            case exp.Neg() if isinstance(node.this, exp.Literal) and not node.this.is_string:
                return _Printed(f"'-{node.this.this}'::{self._type(node)}")
            case exp.Cast() if not self._has_special_type(node):
                return self._cast(node.this, self._binder.type_of(node.args["to"], node))
            case exp.And() | exp.Or():
                operands = [node.this, node.expression]
                while type(operands[0]) is type(node):
                    operands[:1] = operands[0].this, operands[0].expression
                return self._logical(_AND if isinstance(node, exp.And) else _OR, list(map(self.print, operands)))
            case exp.Not() if isinstance(node.this, exp.In):
                return self._in_list(node.this, not node.this.args.get("negate"))
            case exp.Not():
                return self._compound(f"NOT {self._operand(self.print(node.this), _NOT)}", _NOT)
            case exp.Is() if isinstance(node.expression, exp.Null):
                return self._compound(f"{self._operand(self.print(node.this))} IS {'NOT ' * negated}NULL")
            case exp.Between() if not (negated or node.args.get("symmetric")):
                bounds = (">=", node.args["low"]), ("<=", node.args["high"])
                return self._logical(_AND, [self._binary(node.this, op, bound) for op, bound in bounds])
            case exp.In():
                return self._in_list(node, negated)
            case exp.Array() if node.expressions:
                return _Printed(f"ARRAY[{', '.join(self.print(item).text for item in node.expressions)}]")
            case exp.EQ() | exp.NEQ() if (quantified := array_quantifier(node.expression)) is not None:
                left, op = self._operand(self.print(node.this)), _OPERATORS[type(node)][0]
                values, is_all = quantified
                return self._compound(f"{left} {op} {'ALL' if is_all else 'ANY'} ({self.print(values).text})", _OR - 1)
            case _ if type(node) in _OPERATORS:
                op, precedence = _OPERATORS[type(node)]
                return self._binary(node.this, "!" * negated + op, node.expression, precedence)
        return self._call(node)

    def _has_special_type(self, node: exp.Cast) -> bool:
        """Whether the target is a domain, which the binder replaces with its base type. A catalog type raises."""
        written = node.args["to"].sql("postgres")
        return isinstance(parse_declared_type(written, self._binder.context.dictionary.types), Domain)

    def _type(self, node: exp.Expr) -> SqlType | None:
        found = self._binder.bind(node).type
        return found and found.unconstrained

    def _compound(self, text: str, precedence: int = _OPERATOR) -> _Printed:
        return _Printed(text, precedence) if self._pretty else _Printed(f"({text})")

    @staticmethod
    def _operand(printed: _Printed, least: int = _ATOM) -> str:
        return printed.text if printed.precedence >= least else f"({printed.text})"

    def _logical(self, precedence: int, operands: list[_Printed]) -> _Printed:
        word = " AND " if precedence == _AND else " OR "
        return self._compound(word.join(self._operand(one, precedence) for one in operands), precedence)

    def _cast(self, node: exp.Expr, target: SqlType) -> _Printed:
        if node.unnest().is_string:
            value = node.unnest().this
            if target.name == "boolean":
                return _Printed(str(target.parse(value)).lower())
            if target in (INTEGER, NUMERIC) and re.fullmatch(r"\d+" if target == INTEGER else r"\d+\.\d+", value):
                return _Printed(value)
            return _Printed(f"{quote_text(value)}::{target}")
        inner = self.print(node)
        return _Printed(f"{self._operand(inner) if self._pretty else f'({inner.text})'}::{target}")

    def _beside(self, node: exp.Expr, other: SqlType | None, *, is_comparison: bool = False) -> _Printed:
        """An operand with the implicit cast that the type of the other operand causes."""
        own, target = self._type(node), None
        if own in (None, VARCHAR) and other in (None, TEXT, VARCHAR):
            target = TEXT
        elif own is None and is_comparison:
            target = other
        elif own is not None and other is not None and own.is_numeric and not own.is_float:
            target = DOUBLE if other.is_float else NUMERIC if other == NUMERIC and own.is_integer else None
        return self.print(node) if target is None else self._cast(node, target)

    def _binary(self, left: exp.Expr, op: str, right: exp.Expr, precedence: int = _OPERATOR) -> _Printed:
        first = self._beside(left, self._type(right), is_comparison=op[0] in "<=>")
        second = self._beside(right, self._type(left), is_comparison=op[0] in "<=>")
        least = (_ATOM, _ATOM) if precedence == _OPERATOR else (precedence, precedence + 1)
        return self._compound(f"{self._operand(first, least[0])} {op} {self._operand(second, least[1])}", precedence)

    def _in_list(self, node: exp.In, negated: bool) -> _Printed:
        own, items = self._type(node.this), node.expressions
        if len(items) == 1:
            return self._binary(node.this, "<>" if negated else "=", items[0])
        if own is None or own.is_array or not items or not all(isinstance(item, exp.Literal) for item in items):
            raise NotSupportedError("cannot print this IN list")
        values = f"ARRAY[{', '.join((self._cast(one, own) if one.is_string else self._beside(one, own)).text for one in items)}]"
        if own == VARCHAR:
            values = f"{values if self._pretty else f'({values})'}::text[]"
        text = f"{self._operand(self._beside(node.this, own))} {'<> ALL' if negated else '= ANY'} ({values})"
        return self._compound(text, _OR - 1)

    def _call(self, node: exp.Expr) -> _Printed:
        if isinstance(node, exp.Anonymous):
            name, arguments = name_of(node.this), node.expressions
        else:
            name, keys = NODE_FUNCTIONS.get(type(node), ("", ()))
            arguments = [node.args[key] for key in keys if node.args.get(key) is not None]
        if name == "nextval" and arguments[0].is_string:
            return _Printed(f"nextval({quote_text(arguments[0].this)}::regclass)")
        if name not in _TEXT_FUNCTIONS + _OTHER_FUNCTIONS or not re.search(rf"\b{name}\(", self._text):
            raise NotSupportedError("cannot print this expression")
        is_text = name in _TEXT_FUNCTIONS and self._type(arguments[0]) in (None, TEXT, VARCHAR)
        return _Printed(
            f"{name}({', '.join((self._beside(one, TEXT) if is_text else self.print(one)).text for one in arguments)})"
        )
