"""Chooses the name of an output column that has no label, by PostgreSQL's rules.

A column or a function gives its name to the casts, subscripts and CASE expressions around it. Without one, the outermost
cast gives the name of its type, or CASE gives ``case``.
"""

import re
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Column, Expr, ScalarSubquery
from exdbsql.engine.query.ir.plan import output_columns, walk
from exdbsql.engine.query.semantics import other_dialects
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.versioning.overrides import overridable

NAMELESS: Final = "?column?"
_LIKE_FUNCTIONS: Final = {syntax.Exists: "exists", syntax.Array: "array", syntax.ArrayQuery: "array", syntax.Row: "row"}
_INTERNAL_TYPE_NAMES: Final = {
    **dict.fromkeys(("int", "integer"), "int4"),
    **dict.fromkeys(("dec", "decimal"), "numeric"),
    **dict.fromkeys(("float", "double"), "float8"),
    **dict.fromkeys(("char", "character", "nchar", "national"), "bpchar"),
    "smallint": "int2",
    "bigint": "int8",
    "real": "float4",
    "boolean": "bool",
}
_MOST_BITS_OF_REAL: Final = 24


@overridable
def column_name(node: syntax.Expression, bound: Expr) -> str:
    """The name of the column that `node` computes. `bound` is its bound form."""
    fallback = None
    while True:
        match node:
            case syntax.ColumnRef(parts=[*_, name]) | syntax.Star(parts=[*_, name]) | syntax.Field(name=str(name)):
                return bare_name(name)
            case syntax.Call():
                return _function_name(bare_name(node.name), bound)
            case syntax.ValueKeyword(name=name):
                return name
            case syntax.Subscript() | syntax.Collate() | syntax.Field():
                node = node.operand
            case syntax.Cast():
                fallback = fallback or _type_name(node.type)
                node = node.operand
            case syntax.Case(default=default):
                node, fallback = default or syntax.Null(node.start), fallback or "case"
            case syntax.Subquery(query=query):
                while isinstance(query, syntax.SetOperation):
                    query = query.left
                if not isinstance(query, syntax.Select):
                    return "column1"
                if not query.targets or isinstance(query.targets[0].value, syntax.Star):
                    return _subquery_column(bound)
                if query.targets[0].label is not None:
                    return query.targets[0].label
                node, fallback = query.targets[0].value, None
            case _:
                return _LIKE_FUNCTIONS.get(type(node)) or fallback or NAMELESS


def _function_name(written: str, bound: Expr) -> str:
    """A user-defined function keeps its name, even if that is another dialect's name of a built-in function."""
    name = other_dialects.column_name(written)
    is_own = name != written and any(
        isinstance(part, (Call, Column)) and part.name.rpartition(".")[2] == written for part in walk(bound)
    )
    return written if is_own else name


def _subquery_column(bound: Expr) -> str:
    plans = (item.plan for item in walk(bound) if isinstance(item, ScalarSubquery))
    return next((output_columns(plan)[0].name for plan in plans), NAMELESS)


def _type_name(node: syntax.TypeName) -> str:
    name, text = bare_name(node.parts[-1]), node.text.lower()
    if text.startswith('"'):
        return name
    if re.search(r"\svarying\b", text):
        return "varbit" if name == "bit" else "varchar"
    if re.search(r"\bwith\s", text):
        return f"{name}tz"
    bits = re.match(r"float\s*\(\s*(\d+)", text)
    return "float4" if bits and int(bits[1]) <= _MOST_BITS_OF_REAL else _INTERNAL_TYPE_NAMES.get(name, name)
