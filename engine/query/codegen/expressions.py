"""Generates code for expressions, in three modes that make three-valued logic cheap.

``value`` produces the SQL value, with None for NULL. ``true`` produces code that is truthy exactly when the value is
TRUE, and ``false`` when it is FALSE. A filter needs only ``true``, and NOT swaps the two modes. Operands that cannot be
NULL are not tested. An operand with a volatile call is evaluated even if the result is known without it, except where
PostgreSQL skips it too: in AND, OR, CASE and COALESCE, and beside the constant NULL.

Assignment expressions name operands that are used twice. Python forbids them in the iterable of a comprehension, so
`streams` moves such code into a function.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.codegen import constants, deep, routine_calls
from exdbsql.engine.query.codegen.deferral import computed_per_settings, variable_of
from exdbsql.engine.query.codegen.fusion import fused, fused_equality
from exdbsql.engine.query.codegen.module import Frame
from exdbsql.engine.query.codegen.yield_points import YIELD_CLAUSE
from exdbsql.engine.query.functions import missing_years
from exdbsql.engine.query.ir.expressions import (
    Accumulator,
    Call,
    Case,
    Clock,
    Coalesce,
    Column,
    Compare,
    Const,
    Exists,
    Expr,
    Fold,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsDistinct,
    IsNull,
    IsTruth,
    Logical,
    Not,
    Param,
    ParamList,
    Quantified,
    RowSubquery,
    ScalarSubquery,
)
from exdbsql.engine.query.ir.plan import holds_plan, used_rels
from exdbsql.engine.query.ir.session_constants import is_session_constant
from exdbsql.engine.query.ir.setting_dependence import with_session_names
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.semantics.single_evaluation import evaluated_once
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN, NUMERIC

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.subqueries import SubqueryCompiler

_SIMPLE: Final = re.compile(r"[A-Za-z_]\w*(\[\d+\])?|-?\d+")
_ESCAPE: Final = "\\"
_TO_FLOAT: Final = ("float({0})", "numeric_to_float({0})")
_INVERSE: Final = {"==": "!=", "!=": "==", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}


class ExpressionCompiler:
    """Compiles expressions for one frame."""

    def __init__(self, frame: Frame, subqueries: SubqueryCompiler) -> None:
        self.frame = frame
        self.module = frame.module
        self.subqueries = subqueries
        self.level = 0

    def within(self, frame: Frame) -> ExpressionCompiler:
        """A compiler for another frame of the module."""
        return ExpressionCompiler(frame, self.subqueries)

    # values

    def value(self, expr: Expr) -> str:
        """Source of the value; None for NULL."""
        return self._levelled("value", self._value, expr)

    def true(self, expr: Expr) -> str:
        """Source that is truthy exactly where the value is TRUE."""
        return self._levelled("is_true", self._true, expr)

    def false(self, expr: Expr) -> str:
        """Source that is truthy exactly where the value is FALSE."""
        return self._levelled("is_false", self._false, expr)

    @recursive
    def _levelled(self, wish: str, compiled: Callable[[Expr], str], expr: Expr) -> str:
        """The source of a level of an expression; what is too deep becomes a function."""
        if self.level >= deep.MOST_LEVELS and not isinstance(expr, (Column, Param, Const, Accumulator)):
            kind = compiled.__name__
            return deep.function_call(self.frame, wish, expr, lambda body: getattr(self.within(body), kind)(expr))
        self.level += 1
        try:
            return compiled(expr)
        finally:
            self.level -= 1

    def _value(self, expr: Expr) -> str:
        if not (isinstance(expr, (Call, Coalesce)) and expr.args and is_session_constant(expr)) or holds_plan(expr):
            return self._computed(expr)
        if isinstance(expr, Call) and constants.is_constant(expr, self.frame):
            return self._computed(expr)
        # Without rows in sight no part is folded, so the kept value cannot stem from earlier settings.
        unfolded = self.within(replace(self.frame, env={}, columns={}))
        unfolded.level = self.level
        return constants.kept_by_session(unfolded._computed(expr), self.module)

    def _computed(self, expr: Expr) -> str:
        match expr:
            case Column():
                known = self.frame.columns.get((expr.rel, expr.index)) if self.frame.columns else None
                return known or f"{self.frame.env[expr.rel]}[{expr.index}]"
            case Param():
                return self.module.slot(expr.slot)
            case ParamList():
                return self._spread(expr)
            case Const():
                return self.module.constant(expr.value)
            case Call():
                return self.call(expr) if expr.routine is None else routine_calls.call_code(self, expr)
            case Case():
                return self._case(expr)
            case Coalesce():
                return self._coalesce(expr)
            case Clock():
                self.module.clocks.add(expr.variable)
                return expr.variable
            case Accumulator():
                return self.frame.accumulator
            case Fold():
                return deep.chain(self.frame, expr, lambda body, e: self.within(body).value(e))
            case ScalarSubquery():
                return self.subqueries.scalar(expr, self.frame)
            case RowSubquery():
                return self.subqueries.row(expr, self.frame)
        return self._boolean(expr)

    def _boolean(self, expr: Expr) -> str:
        match expr:
            case Compare():
                return self._comparison(expr)
            case Logical() if not any(a.nullable for a in expr.args):
                return "(" + f" {expr.op} ".join(self.value(a) for a in _constants_first(expr)) + ")"
            case Not() if not expr.nullable:
                return f"(not {self.value(expr.arg)})"
            case Not():
                test, name = self._tested(expr.arg)
                return f"(None if {test} is None else not {name})"
            case IsNull():
                if not expr.arg.nullable and isinstance(expr.arg, Column | Const):  # Other operands can raise errors.
                    return str(expr.negated)
                return f"({self.value(expr.arg)} is {'not ' if expr.negated else ''}None)"
            case IsTruth():
                return f"({self.value(expr.arg)} is {'not ' if expr.negated else ''}{expr.value})"
            case IsDistinct():
                return f"({self.value(expr.left)} {'==' if expr.negated else '!='} {self.value(expr.right)})"
            case InSubquery():
                return self.subqueries.membership(expr, self)
            case InArray():
                return f"{self._array_set(expr)}.contains({self.value(expr.arg)})"
            case Exists():
                return self.subqueries.exists(expr, self.frame)
            case HasMatch():
                return self.subqueries.has_match(expr, self)
            case Quantified():
                return self.subqueries.quantified(expr, self)
            case InList():
                return self._in_list(expr)
            case Logical():
                return self._logical(expr)
        raise AssertionError(expr)

    def _logical(self, expr: Logical) -> str:
        """AND or OR where some operands may be NULL: one decides it, else it is NULL if one is."""
        tests, nulls = [], []
        for arg in _constants_first(expr):
            test, name = self._operand(arg)
            if expr.op == "and":
                test = f"{test} is False" if arg.nullable else f"not {test}"
            tests.append(test)
            if arg.nullable:
                nulls.append(f"{name} is None")
        decided = expr.op == "or"
        return f"({decided} if {' or '.join(tests)} else None if {' or '.join(nulls)} else {not decided})"

    def _tested(self, expr: Expr) -> tuple[str, str]:
        """Source that evaluates an operand for the first time, and the source of its value from then on."""
        code = self.value(expr)
        if _SIMPLE.fullmatch(code) and not (expr.nullable and code.lstrip("-").isdigit()):  # as in `_all_tested`
            return code, code
        if variable := variable_of(code):
            return code, variable
        name = self.module.temporary()
        return f"({name} := {code})", name

    def _operand(self, expr: Expr) -> tuple[str, str]:
        """An operand that is tested for NULL, where it may be that, and then used."""
        if expr.nullable:
            return self._tested(expr)
        code = self.value(expr)
        return code, code

    def _all_tested(self, args: Sequence[Expr]) -> tuple[str, list[str]]:
        """Source that evaluates every operand and tells whether one is NULL, and the sources of their values."""
        tests, codes = zip(*map(self._tested, args), strict=True)
        used = [test for test in tests if not test.lstrip("-").isdigit()]  # Python warns of ``1 is None``
        return " | ".join(f"({test} is None)" for test in used), list(codes)

    def call(self, expr: Call) -> str:
        """Source of a call whose template is complete."""
        if self.module.settings_may_change:
            expr = with_session_names(expr)
        if expr.name in missing_years.CONSUMERS:
            expr = missing_years.tolerating_missing_year(expr)
        if expr.template in _TO_FLOAT and isinstance(expr.args[0], Param):
            return self._hoisted_float(expr.args[0], expr.template)
        if expr.type == NUMERIC or any(a.type == NUMERIC for a in expr.args):
            self.module.numeric = True
        if expr.template == "{0}" and len(expr.args) == 1 and not expr.checked:
            return self.value(expr.args[0])
        if constants.is_constant(expr, self.frame):
            return constants.folded(expr, self.frame, lambda body: self.within(body).value(expr))
        if not expr.strict:
            return self.module.fill(expr.template, [self.value(a) for a in expr.args], expr.names)
        if any(isinstance(a, Const) and a.value is None for a in expr.args) and self.module.calls_routine(expr):
            return "None"
        if expr.template in ("like({0}, {1})", "ilike({0}, {1})"):
            if _is_fixed(expr.args[1]):
                return self._like(expr)
            expr = self._with_matcher(expr)
        if expr.template == "substring({0}, {1}, {2})" and all(map(_is_fixed, expr.args[1:])):
            return self._substring(expr)
        expr = fused(expr)
        tests, codes = self._arguments(expr)
        operands = []
        if expr.checked and expr.known_type.is_float:  # an infinite result is no overflow if an operand is infinite
            for i, code in enumerate(codes):
                if expr.args[i].known_type.is_float:
                    operands.append(code if _SIMPLE.fullmatch(code) else self.module.temporary())
                    codes[i] = code if operands[-1] == code else f"({operands[-1]} := {code})"
        result = self._checked(expr, self.module.fill(expr.template, codes, expr.names), operands)
        return f"(None if {' or '.join(tests)} else {result})" if tests else result

    def _arguments(self, expr: Call) -> tuple[list[str], list[str]]:
        """The NULL tests of a strict call, and the sources of its arguments after these tests."""
        is_unused = any(f"{{{i}}}" not in expr.template for i in range(len(expr.args)))
        if (is_unused or any(a.nullable for a in expr.args)) and _needs_all(expr.args):
            test, codes = self._all_tested(expr.args)
            return [test], codes
        tests, codes = [], []
        for i, arg in enumerate(expr.args):
            repeated = expr.template.count(f"{{{i}}}") > 1
            if arg.nullable or repeated:
                test, code = self._tested(arg)
                if arg.nullable or test != code:
                    tests.append(f"{test} is None")
            else:
                code = self.value(arg)
            codes.append(code)
        return tests, codes

    def _hoisted_float(self, param: Param, template: str) -> str:
        """A parameter as a float, made once before the loops."""
        slot = self.module.slot(param.slot)
        code = f"None if {slot} is None else " * param.nullable + self.module.fill(template, [slot])
        return self.module.hoist(("float", template, param.slot), f"{slot}_float", lambda: code)

    def _like(self, expr: Call) -> str:
        """LIKE a pattern that is the same for all rows: its matcher is made once, before the loops."""
        text, pattern = expr.args
        escape = self.module.constant(_ESCAPE)
        made = f"like_matcher({self.value(pattern)}, {escape}, {expr.name == 'ILIKE'})"
        made = f"tried(lambda: {made})[1] or (lambda text: {made}(text))"  # A bad pattern fails when it is used.
        matches = self.module.hoist((expr.name, pattern), "matches", lambda: made)
        return self._unless_null(text, f"{matches}({{}})")

    def _unless_null(self, operand: Expr, form: str) -> str:
        """Source of `form` with an operand in place of ``{}``, or of NULL if the operand is NULL."""
        test, code = self._operand(operand)
        return f"(None if {test} is None else {form.format(code)})" if operand.nullable else form.format(code)

    def _with_matcher(self, like: Call) -> Call:
        """LIKE a computed pattern, such as ``upper($1)``, as the call of a matcher that constant folding makes once."""
        text, pattern = like.args
        if not isinstance(pattern, Call) or not constants.is_constant(pattern, self.frame):
            return like
        template = f"like_matcher({{0}}, {_ESCAPE!r}, {like.name == 'ILIKE'})"
        return replace(
            like, template="{1}({0})", args=(text, Call(None, pattern.nullable, "like", template, (pattern,)))
        )

    def _substring(self, expr: Call) -> str:
        """A part of a text between places that are the same for all rows: the places are worked out once, before the loops."""
        text, start, length = expr.args
        made = f"text_part({self.value(start)}, {self.value(length)})"
        part = self.module.hoist(("substring", start, length), "part", lambda: made)
        return self._unless_null(text, f"{{}}[{part}]")

    def _checked(self, expr: Call, code: str, operands: list[str]) -> str:
        if not expr.checked:
            return code
        name = self.module.temporary()
        type_name = expr.known_type.name
        if (limits := expr.known_type.integer_range) is not None:
            error = f"out_of_range({self.module.constant(type_name)})"
            return f"({name} if {limits[0]} <= ({name} := {code}) <= {limits[1]} else {error})"
        return f"({name} if -1e308 < ({name} := {code}) < 1e308 else check_float({', '.join([name, *operands])}))"

    def _case(self, expr: Case) -> str:
        parts = "".join(f"{self.value(result)} if {self.true(when)} else " for when, result in expr.whens)
        return f"({parts}{self.value(expr.default)})"

    def _coalesce(self, expr: Coalesce) -> str:
        out = ""
        for arg in expr.args[:-1]:
            if not arg.nullable:
                return f"({out}{self.value(arg)})"
            test, name = self._tested(arg)
            out += f"{name} if {test} is not None else "
        return f"({out}{self.value(expr.args[-1])})"

    def _comparison(self, expr: Compare) -> str:
        if not _may_be_null(expr):
            return f"({self.value(expr.left)} {expr.op} {self.value(expr.right)})"
        if _needs_all((expr.left, expr.right)):
            test, (left, right) = self._all_tested((expr.left, expr.right))
            return f"(None if {test} else {left} {expr.op} {right})"
        tests, (left, right) = self._null_tests(expr)
        return f"(None if {' or '.join(f'{t} is None' for t in tests)} else {left} {expr.op} {right})"

    def _null_tests(self, expr: Compare) -> tuple[list[str], list[str]]:
        tests, codes = [], []
        for side in (expr.left, expr.right):
            test, code = self._operand(side)
            if side.nullable:
                tests.append(test)
            codes.append(code)
        return tests, codes

    # truth

    def _true(self, expr: Expr) -> str:
        match expr:
            case Compare():
                call = fused_equality(expr)
                return self._compare_true(expr, expr.op) if call is None else self.call(call)
            case Logical():
                return "(" + f" {expr.op} ".join(self.true(a) for a in _constants_first(expr)) + ")"
            case Not():
                return self.false(expr.arg)
            case InList() if not _is_volatile_list(expr):
                name = self._item_set(expr)
                return f"({self.value(expr.arg)} in {name})" if name else self.true(_as_comparisons(expr))
            case InSubquery():
                return self.subqueries.membership_true(expr, self)
            case InArray():
                return f"({self.value(expr.arg)} in {self.listed(expr)})"
        return self.value(expr)

    def _false(self, expr: Expr) -> str:
        match expr:
            case Compare() if expr.known_type == BOOLEAN:
                return self._compare_true(expr, _INVERSE[expr.op])
            case Logical():
                other = "or" if expr.op == "and" else "and"
                return "(" + f" {other} ".join(self.false(a) for a in _constants_first(expr)) + ")"
            case Not():
                return self.true(expr.arg)
            case InList() if gives_the_same((expr.arg, expr.items)):
                return self._in_false(expr)
            case InSubquery(args=(arg,)) if not (arg.nullable or used_rels(expr.plan)):
                values = self.subqueries.value_set(expr, self)
                return f"({self.value(arg)} not in {values}.values and not {values}.has_null)"
        code = self.value(expr)
        return f"({code} is False)" if expr.nullable else f"(not {code})"

    def _compare_true(self, expr: Compare, op: str) -> str:
        both = expr.left.nullable and expr.right.nullable
        if not _may_be_null(expr) or (op == "==" and not both):
            # one side that is never NULL makes == false where the other is
            return f"({self.value(expr.left)} {op} {self.value(expr.right)})"
        if _needs_all((expr.left, expr.right)):
            test, (left, right) = self._all_tested((expr.left, expr.right))
            return f"(not ({test}) and {left} {op} {right})"
        if op == "==":
            test, left = self._tested(expr.left)
            return f"({test} is not None and {left} == {self.value(expr.right)})"
        tests, (left, right) = self._null_tests(expr)
        return f"({' and '.join(f'{t} is not None' for t in tests)} and {left} {op} {right})"

    # IN (list)

    def _in_list(self, expr: InList) -> str:
        if _is_volatile_list(expr):
            arg, items = self.value(expr.arg), ", ".join(map(self.value, expr.items))
            return f"quantified({arg}, [{items}], lambda a, b: a == b, False)"
        name = self._item_set(expr)
        if name is None:
            return self.value(_as_comparisons(expr))
        nulls = [self.module.companion(name, "has_null")] if any(i.nullable for i in expr.items) else []
        test, arg = self._operand(expr.arg)
        if expr.arg.nullable:
            nulls.append(f"{arg} is None")
        found = f"{test} in {name}"
        return f"(True if {found} else None if {' or '.join(nulls)} else False)" if nulls else f"({found})"

    def _in_false(self, expr: InList) -> str:
        name = self._item_set(expr)
        if name is None:
            return self.false(_as_comparisons(expr))
        tests = [f"not {self.module.companion(name, 'has_null')}"] if any(i.nullable for i in expr.items) else []
        test, arg = self._operand(expr.arg)
        if expr.arg.nullable:
            tests.append(f"{test} is not None")
        return "(" + " and ".join([*tests, f"{arg} not in {name}"]) + ")"

    def _item_set(self, expr: InList) -> str | None:
        """A set of the items, made once before the loops; None where they change from row to row."""
        if not all(isinstance(i, (Const, Param, ParamList)) for i in expr.items):
            return None
        name = self.module.hoisted.get(expr.items)
        if name is None:
            items = ", ".join(self.value(i) for i in expr.items)
            name = self.module.root.assign("items", f"{{{items}}}")
            self.module.hoisted[expr.items] = name
            if any(i.nullable for i in expr.items):
                self.module.root.add(f"{self.module.companion(name, 'has_null')} = None in {name}")
                self.module.root.add(f"{name}.discard(None)")
        return name

    def _spread(self, items: ParamList) -> str:
        values = self.module.slot(items.slot)
        if items.item is None:
            return f"*{values}"
        frame = Frame(self.module, accumulator=self.module.temporary())
        item = self.within(frame).value(items.item)
        return f"*[{item} for {frame.accumulator} in {values} {YIELD_CLAUSE}]"

    def _array_set(self, expr: InArray) -> str:
        """The values of an array, in a set that is made once."""
        name = self.module.hoisted.get(expr.array)
        if name is None:

            def values(frame: Frame) -> str:
                return f"array_values({self.within(frame).value(expr.array)})"

            name = self.module.hoisted[expr.array] = computed_per_settings(self.module, expr.array, "values", values)
        return name

    def listed(self, condition: Expr) -> str:
        """Source of a set of the values that a condition lists, without NULL."""
        match condition:
            case InArray():
                return f"{self._array_set(condition)}.values"
            case InSubquery():
                return f"{self.subqueries.value_set(condition, self)}.values"
            case InList():
                return self._item_set(condition) or self._own_items(condition)
        raise AssertionError(condition)

    def _own_items(self, expr: InList) -> str:
        """A set of items that change with the rows of an outer relation."""
        items = "{" + ", ".join(self.value(i) for i in expr.items) + "}"
        return f"({items} - NO_VALUE)" if any(i.nullable for i in expr.items) else items


def _is_fixed(expr: Expr) -> bool:
    """Whether an expression has one value, not NULL, for the whole statement."""
    return isinstance(expr, (Const, Param)) and not expr.nullable


def _may_be_null(test: Compare) -> bool:
    """A rule may have replaced a nullable operand with one that is never NULL."""
    return test.nullable and (test.left.nullable or test.right.nullable)


def _constants_first(expr: Logical) -> list[Expr]:
    """The operands of AND or OR. As in PostgreSQL, none runs if a constant decides the result."""
    return sorted(expr.args, key=lambda arg: not isinstance(arg, Const))


def _needs_all(args: Sequence[Expr]) -> bool:
    """Whether all operands of a strict operation must be evaluated, even after one was NULL."""
    return not any(isinstance(a, Const) and a.value is None for a in args) and not gives_the_same(tuple(args))


def _is_volatile_list(expr: InList) -> bool:
    """Whether all items must be evaluated. PostgreSQL builds an array of them unless they read columns."""
    return not gives_the_same(expr.items) and not used_rels(expr.items)


def _as_comparisons(expr: InList) -> Expr:
    def any_of(arg: Expr) -> Expr:
        parts = tuple(Compare(BOOLEAN, arg.nullable or i.nullable, "==", arg, i) for i in expr.items)
        return parts[0] if len(parts) == 1 else Logical(BOOLEAN, expr.nullable, "or", parts)

    return evaluated_once(expr.arg, any_of)
