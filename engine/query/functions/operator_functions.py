"""PostgreSQL's functions behind the common operators. Aggregates and operators can use them, but queries cannot."""

from collections.abc import Iterator
from typing import Final, NamedTuple


class OperatorFunction(NamedTuple):
    """A strict function as an expression of ``$1`` and ``$2``. `result` defaults to the first argument's type."""

    name: str
    args: tuple[str, ...]
    expression: str
    result: str = ""


_INTEGERS: Final = {"int2": "smallint", "int4": "integer", "int8": "bigint"}
_NUMBERS: Final = {**_INTEGERS, "float4": "real", "float8": "double precision"}
_ORDERED: Final = {
    **_NUMBERS,
    **{f"{name}_": name for name in ("numeric", "text", "date", "interval")},
    "timestamp_": "timestamp without time zone",
    "timestamptz_": "timestamp with time zone",
    "array_": "anyarray",
}
_COMPARED: Final = {**_ORDERED, "bool": "boolean", "bytea": "bytea", "uuid_": "uuid"}
_COMPARISONS: Final = {"eq": "=", "ne": "<>", "lt": "<", "le": "<=", "gt": ">", "ge": ">="}
_IRREGULAR_NAMES: Final = {"text_eq": "texteq", "text_ne": "textne"}
_OPERATORS: Final = (
    (_NUMBERS, {"pl": "+", "mi": "-", "mul": "*", "div": "/"}),
    (_INTEGERS, {"and": "&", "or": "|"}),
    ({"numeric_": "numeric"}, {"add": "+", "sub": "-", "mul": "*", "div": "/"}),
    ({"interval_": "interval"}, {"pl": "+", "mi": "-"}),
    ({"text": "text", "bytea": "bytea", "jsonb_con": "jsonb"}, {"cat": "||"}),
    ({"bool": "boolean"}, {"and_statefunc": "AND", "or_statefunc": "OR"}),
)


def _functions() -> Iterator[OperatorFunction]:
    for types, operators in _OPERATORS:
        for prefix, t in types.items():
            yield from (OperatorFunction(prefix + name, (t, t), f"$1 {op} $2") for name, op in operators.items())
    for prefix, t in _ORDERED.items():
        yield OperatorFunction(f"{prefix}larger", (t, t), "greatest($1, $2)")
        yield OperatorFunction(f"{prefix}smaller", (t, t), "least($1, $2)")
    for prefix, t in _COMPARED.items():
        for suffix, op in _COMPARISONS.items():
            name = prefix + suffix
            yield OperatorFunction(_IRREGULAR_NAMES.get(name, name), (t, t), f"$1 {op} $2", "boolean")
    yield OperatorFunction("int84pl", ("bigint", "integer"), "$1 + $2")
    yield OperatorFunction("int4inc", ("integer",), "$1 + 1")
    yield OperatorFunction("int8inc", ("bigint",), "$1 + 1")
    yield OperatorFunction("int8inc_any", ("bigint", '"any"'), "$1 + 1")


OPERATOR_FUNCTIONS: Final = {function.name: function for function in _functions()}
