"""Signatures of the mathematical functions that `library` implements."""

import math
from typing import Final

from exdbsql.engine.query.functions.signatures import Function, FunctionList, Poly
from exdbsql.engine.query.library import degrees as d
from exdbsql.engine.query.library import number_values as n
from exdbsql.engine.query.library import numeric_functions as exact
from exdbsql.schema.types.sql_types import BIGINT, DOUBLE, INTEGER, NUMERIC, SMALLINT, TEXT

FUNCTIONS: Final = FunctionList()
OPERATORS: Final = FunctionList()
_add = FUNCTIONS.add
_INTEGERS: Final = (SMALLINT, INTEGER, BIGINT)


for _name in (
    "asin",
    "acos",
    "sinh",
    "cosh",
    "tanh",
    "asinh",
    "acosh",
    "sin",
    "cos",
    "tan",
    "atan",
    "degrees",
    "radians",
    "cbrt",
):
    _add(_name, (DOUBLE,), DOUBLE, n.in_domain(getattr(math, _name)))
_add("cot", (DOUBLE,), DOUBLE, n.cotangent)
_add("atanh", (DOUBLE,), DOUBLE, n.area_tangent)
for _name, _degrees in (
    *(("sind", d.sin_degrees), ("cosd", d.cos_degrees), ("tand", d.tan_degrees), ("cotd", d.cot_degrees)),
    *(("asind", d.arcsin_degrees), ("acosd", d.arccos_degrees), ("atand", d.arctan_degrees)),
):
    _add(_name, (DOUBLE,), DOUBLE, _degrees)
_add("atan2", (DOUBLE, DOUBLE), DOUBLE, n.arctan2)
_add("atan2d", (DOUBLE, DOUBLE), DOUBLE, d.arctan2_degrees)
_RANDOM: Final = ("random_number", n.random_number), ("set_seed", n.set_seed)
FUNCTIONS.append(
    Function("random", (), DOUBLE, "random_number(txn)", names=_RANDOM, volatility="volatile", is_quick=True)
)
FUNCTIONS.append(Function("setseed", (DOUBLE,), TEXT, "set_seed(txn, {0})", names=_RANDOM, volatility="volatile"))
for _t in _INTEGERS:
    FUNCTIONS.append(Function("mod", (_t, _t), _t, "int_modulo({0}, {1})"))
FUNCTIONS.append(Function("mod", (NUMERIC, NUMERIC), NUMERIC, "numeric_modulo({0}, {1})"))
_add("div", (NUMERIC, NUMERIC), NUMERIC, n.numeric_div)
_add("factorial", (BIGINT,), NUMERIC, n.factorial)
for _t in (INTEGER, BIGINT):
    FUNCTIONS.append(Function("lcm", (_t, _t), _t, "math.lcm({0}, {1})", checked=True))
_add("gcd", (NUMERIC, NUMERIC), NUMERIC, exact.numeric_gcd)
_add("lcm", (NUMERIC, NUMERIC), NUMERIC, exact.numeric_lcm)
_add("exp", (NUMERIC,), NUMERIC, exact.numeric_exponential)
_add("ln", (NUMERIC,), NUMERIC, exact.numeric_ln)
FUNCTIONS.append(Function("log10", (DOUBLE,), DOUBLE, "logarithm10({0})"))
for _name in ("log", "log10"):
    _add(_name, (NUMERIC,), NUMERIC, exact.numeric_log10)
_add("log", (NUMERIC, NUMERIC), NUMERIC, exact.numeric_log)
_add("power", (NUMERIC, NUMERIC), NUMERIC, exact.numeric_power)
_add("scale", (NUMERIC,), INTEGER, n.numeric_scale, nullable=True)
_add("trim_scale", (NUMERIC,), NUMERIC, n.trim_scale)
_add("min_scale", (NUMERIC,), INTEGER, n.numeric_min_scale, nullable=True)
_add("width_bucket", (NUMERIC, NUMERIC, NUMERIC, INTEGER), INTEGER, n.width_bucket)
_add("width_bucket", (DOUBLE, DOUBLE, DOUBLE, INTEGER), INTEGER, n.width_bucket)
_add("width_bucket", (Poly.ELEMENT, Poly.ARRAY), INTEGER, n.width_bucket_of)
for _t, _bits in ((SMALLINT, 16), (INTEGER, 32), (BIGINT, 64)):
    for _op, _function in (("<<", n.shift_left), (">>", n.shift_right)):
        OPERATORS.add(_op, (_t, INTEGER), _t, _function, passing=f"{{0}}, {{1}}, {_bits}", checked=True)
