"""Signatures of the functions and operators of arrays."""

from typing import Final

from exdbsql.engine.query.functions.signatures import FunctionList, Poly
from exdbsql.engine.query.library import array_values as a
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, array_of

_ARRAY, _ELEMENT = Poly.ARRAY, Poly.ELEMENT
_INTEGERS: Final = array_of(INTEGER)
_TEXTS: Final = array_of(TEXT)
FUNCTIONS: Final = FunctionList()
OPERATORS: Final = FunctionList()
_add = FUNCTIONS.add
_operator = OPERATORS.add

_operator("||", (_ARRAY, _ARRAY), _ARRAY, a.array_cat, strict=False, nullable=True)
_operator("||", (_ARRAY, _ELEMENT), _ARRAY, a.array_append, strict=False)
_operator("||", (_ELEMENT, _ARRAY), _ARRAY, a.array_prepend, strict=False)
_operator("@>", (_ARRAY, _ARRAY), BOOLEAN, a.array_contains)
_operator("<@", (_ARRAY, _ARRAY), BOOLEAN, a.array_contains, passing="{1}, {0}")
_operator("&&", (_ARRAY, _ARRAY), BOOLEAN, a.array_overlaps)

_add("array_append", (_ARRAY, _ELEMENT), _ARRAY, a.array_append, strict=False)
_add("array_prepend", (_ELEMENT, _ARRAY), _ARRAY, a.array_prepend, strict=False)
_add("array_cat", (_ARRAY, _ARRAY), _ARRAY, a.array_cat, strict=False, nullable=True)
_add("array_length", (_ARRAY, INTEGER), INTEGER, a.array_length, nullable=True)
_add("array_upper", (_ARRAY, INTEGER), INTEGER, a.array_upper, nullable=True)
_add("array_lower", (_ARRAY, INTEGER), INTEGER, a.array_lower, nullable=True)
_add("array_ndims", (_ARRAY,), INTEGER, a.array_ndims, nullable=True)
_add("array_dims", (_ARRAY,), TEXT, a.array_dims, nullable=True)
_add("cardinality", (_ARRAY,), INTEGER, a.cardinality)
_add("array_position", (_ARRAY, _ELEMENT), INTEGER, a.array_position, strict=False, nullable=True)
_add("array_position", (_ARRAY, _ELEMENT, INTEGER), INTEGER, a.array_position, strict=False, nullable=True)
_add("array_positions", (_ARRAY, _ELEMENT), _INTEGERS, a.array_positions, strict=False, nullable=True)
_add("array_remove", (_ARRAY, _ELEMENT), _ARRAY, a.array_remove, strict=False, nullable=True)
_add("array_replace", (_ARRAY, _ELEMENT, _ELEMENT), _ARRAY, a.array_replace, strict=False, nullable=True)
_add("array_fill", (_ELEMENT, _INTEGERS), _ARRAY, a.array_fill, strict=False)
_add("array_fill", (_ELEMENT, _INTEGERS, _INTEGERS), _ARRAY, a.array_fill, strict=False)
_add("trim_array", (_ARRAY, INTEGER), _ARRAY, a.trim_array)
_add("array_to_string", (_ARRAY, TEXT), TEXT, a.array_to_string)
_add("array_to_string", (_ARRAY, TEXT, TEXT), TEXT, a.array_to_string, strict=False, nullable=True)
_add("string_to_array", (TEXT, TEXT), _TEXTS, a.string_to_array, strict=False, nullable=True)
_add("string_to_array", (TEXT, TEXT, TEXT), _TEXTS, a.string_to_array, strict=False, nullable=True)
FUNCTIONS.add_set("string_to_table", (TEXT, TEXT), TEXT, a.string_to_table, strict=False)
FUNCTIONS.add_set("string_to_table", (TEXT, TEXT, TEXT), TEXT, a.string_to_table, strict=False)
FUNCTIONS.add_set("unnest", (_ARRAY,), _ELEMENT, a.unnest)
FUNCTIONS.add_set("generate_subscripts", (_ARRAY, INTEGER), INTEGER, a.generate_subscripts)
FUNCTIONS.add_set("generate_subscripts", (_ARRAY, INTEGER, BOOLEAN), INTEGER, a.generate_subscripts)
