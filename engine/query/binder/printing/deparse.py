"""Prints stored expressions as PostgreSQL does, with its parentheses, implicit casts and forms of constants.

An expression with a construct that is not handled here keeps its stored spelling, which has the same meaning.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.functions.calls import is_built_in_function
from exdbsql.engine.query.binder.printing import implicit_casts
from exdbsql.engine.query.binder.printing.call_names import CallNames
from exdbsql.engine.query.binder.printing.qualified_operators import LIKE_OPERATORS
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.binder.scalars.casts import declared_type
from exdbsql.engine.query.binder.system.catalog_functions import system_type_name
from exdbsql.engine.query.catalog.member_names import function_schema, operator_sql
from exdbsql.engine.query.functions.conversions import common_type
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.relative_dates import has_dates
from exdbsql.engine.query.functions.signatures import is_extension_type
from exdbsql.engine.query.semantics import extension_operators
from exdbsql.engine.query.semantics.other_dialects import standard_call
from exdbsql.schema.bound.binder import call_name
from exdbsql.schema.errors import DatabaseError, NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import scan, top_level
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.sql_json import is_sql_json
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.pseudo_types import is_pseudo
from exdbsql.schema.types.sql_types import BOOLEAN, CHAR, INTEGER, JSONB, NUMERIC, TEXT, VARCHAR, SqlType, array_of
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values.input_clock import is_relative
from exdbsql.schema.values.session_zone import in_utc

_NEVER, _OR, _AND, _NOT, _OPERATOR, _SUM, _PRODUCT, _ATOM = range(8)
"""How tightly a printed expression binds. Only the pretty form omits parentheses."""
_ARITHMETIC: Final = dict.fromkeys("+-", _SUM) | dict.fromkeys("*/%", _PRODUCT)
_PARENTHESIZED: Final = (
    *(syntax.Operator, syntax.Quantified, syntax.Logical, syntax.Not, syntax.IsNull, syntax.IsTruth, syntax.IsJson),
    *(syntax.IsDistinct, syntax.Like, syntax.Between, syntax.InList, syntax.Collate, syntax.TwoGroupings),
)
ARGUMENTS_ID: Final = -(2**62)
"""The ID of a table whose columns stand for the arguments of a routine."""
_CONDITIONALS: Final = ("coalesce", "greatest", "least")
_SQL_FORMS: Final = {
    ("substring", 2): "SUBSTRING({0} FROM {1})",
    ("substring", 3): "SUBSTRING({0} FROM {1} FOR {2})",
    ("position", 2): "POSITION(({1}) IN ({0}))",
    ("overlay", 3): "OVERLAY({0} PLACING {1} FROM {2})",
    ("overlay", 4): "OVERLAY({0} PLACING {1} FROM {2} FOR {3})",
    ("timezone", 2): "({1} AT TIME ZONE {0})",
}
_TRIMMED_SIDES: Final = {"btrim": "BOTH", "ltrim": "LEADING", "rtrim": "TRAILING"}


class _Printed(NamedTuple):
    text: str
    precedence: int = _ATOM


def deparse(binder: ExpressionBinder, node: syntax.Expression, text: str, names: Names, *, pretty: bool) -> str:
    """The expression `node`, parsed from `text`. Names of objects remain stored names, but operators follow `names`."""
    try:
        binder.bind(node)  # pg_get_expr accepts any text.
        return _Printer(binder, names, pretty).print(node).text
    except DatabaseError:
        is_bare = isinstance(node, _PARENTHESIZED) and len(list(top_level(scan(text)))) > 1
        return f"({text})" if is_bare and not pretty else text


def _unprintable() -> NotSupportedError:
    return NotSupportedError("cannot print this expression")


def _constant(text: str, target: SqlType) -> str:
    """A string as a constant of a type. The type's length or precision does not change the text."""
    if is_relative(text) and has_dates(target):
        return f"{quote_text(text)}::{stored_type_sql(target)}"
    kind = target if target.name == "interval" else target.unconstrained
    value = in_utc(kind.parse, text)
    shown = kind.format(value)
    if kind == BOOLEAN:
        return str(value).lower()
    if (kind == INTEGER and value >= 0) or (kind == NUMERIC and re.fullmatch(r"\d+\.\d+", shown)):
        return shown if kind == target else f"{shown}::{stored_type_sql(target)}"
    return f"{quote_text(shown)}::{stored_type_sql(target)}"


class _Printer:
    def __init__(self, binder: ExpressionBinder, names: Names, pretty: bool) -> None:
        self._names = names
        self._binder = binder
        self._pretty = pretty
        self._indent = ""
        self._in_trigger = len(binder.scope.sources) == 2
        self._in_routine = any(one.table and one.table.id == ARGUMENTS_ID for one in binder.scope.sources)

    def print(self, node: syntax.Expression) -> _Printed:
        """An expression without the cast that its context may add."""
        match node:
            case syntax.Star(parts=("old" | "new" as row,)) | syntax.ColumnRef(parts=("old" | "new" as row,)) if (
                self._in_trigger
            ):
                return _Printed(f"{row}.*")
            case syntax.ColumnRef(parts=(row, name)) if self._in_trigger:
                return _Printed(f"{row}.{quote_name(name)}")
            case syntax.Parameter():
                return _Printed(f"${node.number + 1}")
            case syntax.ColumnRef(parts=(*_, name)) if self._binder.scope.sees(name):
                table = self._binder.scope.sources[0].table
                is_domain = table is not None and table.id == 0
                return _Printed("VALUE" if is_domain else quote_name(name))
            case syntax.String():
                return _Printed(quote_text(node.value))
            case syntax.Number():
                return _Printed(_constant(node.text, self._type(node) or NUMERIC))
            case syntax.Prefix(op="-", operand=syntax.Number(text=digits)):
                return _Printed(_constant(f"-{digits}", self._type(node) or NUMERIC))
            case syntax.Boolean():
                return _Printed("true" if node.value else "false")
            case syntax.Null():
                return _Printed("NULL")
            case syntax.ValueKeyword():
                return _Printed(node.name.upper() + (f"({node.precision.text})" if node.precision else ""))
            case syntax.Cast():
                return self._written_cast(node)
            case syntax.Array() if node.elements:
                return self._array(node, self._type(node) or array_of(TEXT))
            case syntax.Subscript():
                return self._subscript(node)
            case syntax.Field(name=str(name)):
                inner, is_bare = (
                    self.print(node.operand).text,
                    isinstance(node.operand, syntax.Field | syntax.Subscript),
                )
                return _Printed(f"{inner if is_bare else f'({inner})'}.{quote_name(name)}")
            case syntax.Case():
                return self._case(node)
            case syntax.Operation() if node in self._binder.context.called:
                return self._user_operator(node, self._binder.context.called[node])
            case syntax.Call() if node in self._binder.context.called:
                return self._routine_call(node, self._binder.context.called[node])
            case syntax.Call():
                return self._call(node)
            case syntax.Collate():
                operand = self._operand(self._as(node.operand, self._type(node.operand) or TEXT))
                return self._compound(f"{operand} COLLATE {quote_name(node.name)}", _NEVER)
        return self._operation(node)

    def _operation(self, node: syntax.Expression) -> _Printed:
        match node:
            case syntax.Operator(in_catalog=True) | syntax.Quantified(in_catalog=True) if is_extension_type(
                self._type(node.left)
            ):
                raise _unprintable()
            case syntax.Operator():
                return self._binary(node.left, node.op, node.right)
            case syntax.Prefix():
                registered = extension_operators.overload(node.op, (self._type(node.operand),))
                operand = self._as(node.operand, registered.args[0] if registered else None)
                op = operator_sql(node.op, registered.args, self._names) if registered else node.op
                return self._compound(f"{op} {self._operand(operand)}")
            case syntax.Logical():
                return self._logical(_AND if node.op == "and" else _OR, [self._as(one, BOOLEAN) for one in node.args])
            case syntax.Not():
                return self._not(self._as(node.operand, BOOLEAN))
            case syntax.IsNull():
                return self._compound(f"{self._operand(self.print(node.operand))} IS {'NOT ' * node.negated}NULL")
            case syntax.IsTruth():
                word = "UNKNOWN" if node.value is None else str(node.value).upper()
                return self._compound(f"{self._operand(self.print(node.operand))} IS {'NOT ' * node.negated}{word}")
            case syntax.TwoGroupings():
                is_tight = any(self._is_distance(part) for part in walk(node.tight))
                return self.print(node.tight if is_tight else node.loose)
            case syntax.IsDistinct() if self._is_distance(node):
                return self._binary(node.left, "<=>", node.right)
            case syntax.IsDistinct():
                test = self._binary(node.left, "=", node.right, "IS DISTINCT FROM")
                return self._not(test) if node.negated else test
            case syntax.Between():
                return self._between(node)
            case syntax.InList() if node.items:
                return self._in_list(node)
            case syntax.Quantified(right=syntax.Expression() as values):
                given = self._type(values)
                left, element = implicit_casts.of_operator(node.op, self._type(node.left), given and given.element)
                right = self._as(values, element and array_of(element))
                op = operator_sql(node.op, (left, element), self._names)
                return self._quantified(self._as(node.left, left), op, node.is_all, right)
            case syntax.Like():
                return self._like(node)
        raise _unprintable()

    def _is_distance(self, node: syntax.Node) -> bool:
        if not (isinstance(node, syntax.IsDistinct) and node.is_symbol):
            return False
        return extension_operators.overload("<=>", (self._type(node.left), self._type(node.right))) is not None

    # casts

    def _type(self, node: syntax.Expression) -> SqlType | None:
        found = self._binder.bind(node).type
        return found and found.unconstrained

    def _as(self, node: syntax.Expression, target: SqlType | None) -> _Printed:
        """An operand with its implicit cast."""
        if target is None:
            return self.print(node)
        if isinstance(node, syntax.String):
            return _Printed(_constant(node.value, target))
        if isinstance(node, syntax.Null):
            return _Printed(f"NULL::{stored_type_sql(target)}")
        own = self._type(node)
        return (
            self.print(node) if own in (None, target) and not self._has_domain(node) else self._converted(node, target)
        )

    def _converted(self, node: syntax.Expression, target: SqlType) -> _Printed:
        """A cast that calls no function is parenthesized again if its operand is."""
        own, inner = self._type(node) or target, self.print(node)
        calls_function = REGISTRY.cast(own, target) is not None and not (own.is_text and target.is_text)
        cast = self._cast(inner, target)
        return cast if calls_function or inner.precedence == _ATOM else cast._replace(precedence=_NEVER)

    def _has_domain(self, node: syntax.Expression) -> bool:
        if isinstance(node, syntax.Cast):
            return base_and_domain(declared_type(self._binder.context, node.type))[1] is not None
        sources = self._binder.scope.sources
        if isinstance(node, syntax.ColumnRef) and sources and (table := sources[0].table) is not None:
            return table.has_column(node.parts[-1]) and table.column(node.parts[-1]).domain is not None
        return False

    def _cast(self, inner: _Printed, target: SqlType) -> _Printed:
        return _Printed(f"{self._operand(inner) if self._pretty else f'({inner.text})'}::{stored_type_sql(target)}")

    def _written_cast(self, node: syntax.Cast) -> _Printed:
        operand, name = node.operand, system_type_name(node.type)
        if name in (*OID_ALIASES, "jsonpath") and isinstance(operand, syntax.String):
            return _Printed(f"{quote_text(operand.value)}::{name}")
        declared = declared_type(self._binder.context, node.type)
        target, domain = base_and_domain(declared)
        if (target.element or target) == CHAR and isinstance(operand, syntax.String):
            return self._as(operand, target)
        if isinstance(target, CatalogType) or name.startswith(("regconfig", "regdictionary")):
            raise _unprintable()
        if domain is not None:
            return self._cast(self._as(operand, self._type(operand) or target.unconstrained), domain)
        if isinstance(operand, syntax.Number) and self._type(operand) == NUMERIC and target.name == NUMERIC.name:
            return _Printed(_constant(operand.text, target))
        if isinstance(operand, (syntax.String, syntax.Null)):
            return self._as(operand, target)
        if isinstance(operand, syntax.Array) and target.is_array:
            # This is the printed form of an IN list. PostgreSQL would move the cast, so a restored dump would differ.
            is_in_list = target.element == TEXT and {self._type(one) for one in operand.elements} == {VARCHAR}
            return self._cast(self.print(operand), target) if is_in_list else self._array(operand, target)
        is_same = self._binder.bind(operand).type == target and not self._has_domain(operand)
        return self.print(operand) if is_same else self._converted(operand, target)

    # operators

    def _compound(self, text: str, precedence: int = _OPERATOR) -> _Printed:
        return _Printed(text, precedence) if self._pretty else _Printed(f"({text})")

    @staticmethod
    def _operand(printed: _Printed, least: int = _ATOM) -> str:
        return printed.text if printed.precedence >= least else f"({printed.text})"

    def _logical(self, precedence: int, operands: list[_Printed]) -> _Printed:
        word = " AND " if precedence == _AND else " OR "
        return self._compound(word.join(self._operand(one, precedence) for one in operands), precedence)

    def _not(self, operand: _Printed) -> _Printed:
        return self._compound(f"NOT {self._operand(operand, _NOT + 1)}", _NOT)

    def _binary(self, left: syntax.Expression, op: str, right: syntax.Expression, word: str = "") -> _Printed:
        types = implicit_casts.of_operator(op, self._type(left), self._type(right))
        first = self._as(left, types[0])
        is_path = op in ("@?", "@@") and types[0] in (None, JSONB)
        second = self._path(right) if is_path else self._as(right, types[1])
        precedence = _ARITHMETIC.get(op, _OPERATOR)
        least = (_ATOM, _ATOM) if precedence == _OPERATOR else (precedence, precedence + 1)
        text = f"{self._operand(first, least[0])} {word or operator_sql(op, types, self._names)} {self._operand(second, least[1])}"
        return self._compound(text, precedence)

    def _path(self, node: syntax.Expression) -> _Printed:
        """A JSON path, which the binder takes for text."""
        return _Printed(f"{quote_text(node.value)}::jsonpath") if isinstance(node, syntax.String) else self.print(node)

    def _between(self, node: syntax.Between) -> _Printed:
        inner, outer, ops = (_OR, _AND, ("<", ">")) if node.negated else (_AND, _OR, (">=", "<="))
        orders = [(node.low, node.high), (node.high, node.low)][: 1 + node.symmetric]
        tests = [
            self._logical(inner, [self._binary(node.operand, op, bound) for op, bound in zip(ops, bounds, strict=True)])
            for bounds in orders
        ]
        return self._logical(outer, tests) if node.symmetric else tests[0]

    def _like(self, node: syntax.Like) -> _Printed:
        op = "!" * node.negated + LIKE_OPERATORS[node.kind]
        pattern = node.pattern
        if node.kind == "similar" or node.escape is not None:
            function = "similar_to_escape" if node.kind == "similar" else "like_escape"
            pattern = syntax.Call(node.start, function, [pattern, *filter(None, [node.escape])])
        return self._binary(node.operand, op, pattern)

    def _quantified(self, left: _Printed, op: str, is_all: bool, values: _Printed) -> _Printed:
        return self._compound(f"{self._operand(left)} {op} {'ALL' if is_all else 'ANY'} ({values.text})", _NEVER)

    def _in_list(self, node: syntax.InList) -> _Printed:
        """Two or more items without columns form an array. Each other item becomes a comparison."""
        op, own = "<>" if node.negated else "=", self._type(node.operand)
        fixed = [item for item in node.items if not any(isinstance(part, syntax.ColumnRef) for part in walk(item))]
        tests = []
        if len(fixed) < 2 or own is None or own.is_array:
            fixed = []
        else:
            common = self._common_type([node.operand, *fixed])
            left, element = implicit_casts.of_operator(op, own, common)
            values = _Printed(f"ARRAY[{self._list(fixed, [common] * len(fixed))}]")
            values = values if element is None or element == common else self._cast(values, array_of(element))
            shown = operator_sql(op, (left, element), self._names)
            tests.append(self._quantified(self._as(node.operand, left), shown, node.negated, values))
        tests += [self._binary(node.operand, op, item) for item in node.items if item not in fixed]
        result = tests[0]
        for test in tests[1:]:
            result = self._logical(_AND if node.negated else _OR, [result, test])
        return result

    # constructors and calls

    def _common_type(self, nodes: Sequence[syntax.Expression]) -> SqlType:
        """Among the string types, PostgreSQL keeps the first."""
        types = list(filter(None, map(self._type, nodes)))
        try:
            return types[0] if types and all(t.is_text for t in types) else common_type(types) or TEXT
        except TypeError:
            raise _unprintable() from None

    def _list(self, nodes: Iterable[syntax.Expression], types: Iterable[SqlType | None]) -> str:
        return ", ".join(self._as(node, t).text for node, t in zip(nodes, types, strict=True))

    def _array(self, node: syntax.Array, target: SqlType) -> _Printed:
        if not node.elements:
            return _Printed(f"ARRAY[]::{stored_type_sql(target)}")
        items = (
            self._array(one, target)
            if isinstance(one, syntax.Array)
            else self._as(one, target if (self._type(one) or TEXT).is_array else target.element)
            for one in node.elements
        )
        return _Printed(f"ARRAY[{', '.join(item.text for item in items)}]")

    def _subscript(self, node: syntax.Subscript) -> _Printed:
        def bound(one: syntax.Expression | None) -> str:
            return "" if one is None else self._as(one, self._type(one) or (INTEGER if is_array else TEXT)).text

        operand, is_array = self.print(node.operand).text, (self._type(node.operand) or TEXT).is_array
        brackets = (f"[{f'{bound(i.lower)}:' * i.is_slice}{bound(i.upper)}]" for i in node.indexes)
        is_column = isinstance(node.operand, syntax.ColumnRef) and not self._in_routine
        return _Printed((operand if is_column else f"({operand})") + "".join(brackets))

    def _case(self, node: syntax.Case) -> _Printed:
        default = node.default or syntax.Null(node.start)
        result = self._common_type([default, *(when.result for when in node.whens)])
        outer, self._indent = self._indent, self._indent + "    "
        lines = [f"\n{outer}CASE" + ("" if node.operand is None else f" {self.print(node.operand).text}")]
        for when in node.whens:
            wanted: SqlType | None = BOOLEAN
            if node.operand is not None:
                wanted = implicit_casts.of_operator("=", self._type(node.operand), self._type(when.condition))[1]
            condition = self._as(when.condition, wanted).text
            lines.append(f"{self._indent}WHEN {condition} THEN {self._as(when.result, result).text}")
        lines += [f"{self._indent}ELSE {self._as(default, result).text}", f"{outer}END"]
        self._indent = outer
        return _Printed(re.sub(r"(THEN|ELSE|WHEN) (?=\n +CASE)", r"\1", "\n".join(lines)))

    def _routine_call(self, node: syntax.Call, routine: Routine) -> _Printed:
        inputs, parts, is_variadic = routine.inputs, [], node.is_variadic
        for at, arg in enumerate(node.args):
            if isinstance(arg, syntax.NamedArgument):
                declared = next(one for one in inputs if one.name == arg.name)
                parts.append(f"{quote_name(arg.name)} => {self._argument(arg.value, declared.type)}")
            elif inputs[at].mode == "variadic" and not node.is_variadic:
                parts.append(self._argument(syntax.Array(arg.start, node.args[at:]), inputs[at].type))
                is_variadic = True
                break
            else:
                parts.append(self._argument(arg, inputs[at].type))
        if is_variadic:
            parts[-1] = f"VARIADIC {parts[-1]}"
        name = quote_name(routine.name)
        if node.schema:
            name = f"{node.overload}.{name}" if node.overload else call_name(routine.name, self._names.dictionary)
        return _Printed(f"{name}({', '.join(parts)})")

    def _user_operator(self, node: syntax.Operation, operator: Routine) -> _Printed:
        if not isinstance(node, syntax.Operator | syntax.Prefix):
            raise _unprintable()
        operands = (node.operand,) if isinstance(node, syntax.Prefix) else (node.left, node.right)
        texts = [
            self._operand(self.print(one)._replace(text=self._argument(one, declared.type)))
            for one, declared in zip(operands, operator.inputs, strict=True)
        ]
        return self._compound(" ".join([*texts[:-1], f"operator({quote_name(operator.name)})", texts[-1]]), _NEVER)

    def _argument(self, node: syntax.Expression, declared: str) -> str:
        target, domain = base_and_domain(routine_type(self._binder.context.dictionary, declared))
        if is_pseudo(target):
            return self.print(node).text
        if isinstance(node, syntax.Array) and target.is_array:
            return self._array(node, target).text
        if domain is None:
            return self._as(node, target).text
        own = self._as(node, self._type(node) or target)
        return self.print(node).text if self._has_domain(node) else self._cast(own, domain).text

    def _call(self, node: syntax.Call) -> _Printed:
        name, args = bare_name(node.name), node.args
        if node.is_variadic or is_sql_json(node) or standard_call(node) is not node:
            raise _unprintable()
        if name in _CONDITIONALS:
            return _Printed(f"{name.upper()}({self._list(args, [self._common_type(args)] * len(args))})")
        given = list(map(self._type, args))
        if name == "nullif":
            return _Printed(f"NULLIF({self._list(args, implicit_casts.of_operator('=', *given))})")
        types = implicit_casts.of_function("strpos" if name == "position" else name, given)
        parts = [self._as(arg, t) for arg, t in zip(args, types, strict=True)]
        if name in ("nextval", "currval", "setval") and isinstance(args[0], syntax.String):
            parts[0] = _Printed(f"{quote_text(args[0].value)}::regclass")
        elif name in ("nextval", "currval", "setval"):
            parts[0] = self.print(args[0])
        elif name.startswith("jsonb_path_"):
            parts[1] = self._path(args[1])
        texts = [part.text for part in parts]
        if not node.is_sql_form:
            schema = function_schema(name, types, self._names) if is_built_in_function(name) else "pg_catalog."
            context, printed = self._binder.context, [new or old for new, old in zip(types, given, strict=True)]
            if not (schema or CallNames(context, context.names).finds(node, printed, None)):
                schema = "pg_catalog."
            return _Printed(f"{schema}{quote_name(name)}({', '.join(texts)})")
        if name == "extract" and isinstance(args[0], syntax.String) and args[0].value.isalpha():
            return _Printed(f"EXTRACT({args[0].value} FROM {texts[1]})")
        if name in _TRIMMED_SIDES or name in ("substring", "overlay", "position"):  # These hide implicit casts.
            texts = [self._as(arg, None if own else t).text for arg, own, t in zip(args, given, types, strict=True)]
        if name in _TRIMMED_SIDES:
            return _Printed(f"TRIM({' '.join([_TRIMMED_SIDES[name], *texts[1:]])} FROM {texts[0]})")
        if (name, len(args)) not in _SQL_FORMS:
            raise _unprintable()
        if name == "timezone":
            texts = [self._operand(self._as(args[0], None if given[0] else TEXT)), self._operand(parts[1])]
        return _Printed(_SQL_FORMS[name, len(args)].format(*texts))
