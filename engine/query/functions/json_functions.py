"""Signatures of the functions and operators of json and jsonb."""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.functions.signatures import FunctionList, Poly
from exdbsql.engine.query.library import json_texts as t
from exdbsql.engine.query.library import json_values as j
from exdbsql.engine.query.library import jsonb_changing as c
from exdbsql.engine.query.library import jsonb_reading as r
from exdbsql.engine.query.library import jsonpath as p
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, JSON, JSONB, RECORD, TEXT, array_of
from exdbsql.schema.values.jsonb import kind

_TEXTS: Final = array_of(TEXT)
FUNCTIONS: Final = FunctionList()
OPERATORS: Final = FunctionList()
_add = FUNCTIONS.add
_operator = OPERATORS.add


for _key in (TEXT, INTEGER):
    _operator("->", (JSONB, _key), JSONB, r.jsonb_get, nullable=True)
    _operator("->>", (JSONB, _key), TEXT, r.jsonb_get_text, nullable=True)
    _operator("->", (JSON, _key), JSON, t.json_get, nullable=True)
    _operator("->>", (JSON, _key), TEXT, t.json_get_text, nullable=True)
_operator("#>", (JSONB, _TEXTS), JSONB, r.jsonb_path, nullable=True)
_operator("#>>", (JSONB, _TEXTS), TEXT, r.jsonb_path_text, nullable=True)
_operator("#>", (JSON, _TEXTS), JSON, t.json_path, nullable=True)
_operator("#>>", (JSON, _TEXTS), TEXT, t.json_path_text, nullable=True)
_operator("#-", (JSONB, _TEXTS), JSONB, c.jsonb_delete_path)
_operator("@>", (JSONB, JSONB), BOOLEAN, r.jsonb_contains)
_operator("<@", (JSONB, JSONB), BOOLEAN, r.jsonb_contained)
_operator("?", (JSONB, TEXT), BOOLEAN, r.jsonb_exists)
_operator("?|", (JSONB, _TEXTS), BOOLEAN, r.jsonb_exists_any)
_operator("?&", (JSONB, _TEXTS), BOOLEAN, r.jsonb_exists_all)
_operator("||", (JSONB, JSONB), JSONB, c.jsonb_concat)
_operator("-", (JSONB, TEXT), JSONB, c.jsonb_delete_key)
_operator("-", (JSONB, INTEGER), JSONB, c.jsonb_delete_index)
_operator("-", (JSONB, _TEXTS), JSONB, c.jsonb_delete_keys)

_add("to_json", (Poly.ANY,), JSON, j.json_text)
_add("to_jsonb", (Poly.ANY,), JSONB, j.to_jsonb)
_add("array_to_json", (Poly.ARRAY,), JSON, j.json_text)
_add("array_to_json", (Poly.ARRAY, BOOLEAN), JSON, j.json_text)
_add("row_to_json", (RECORD,), JSON, j.json_text)
_add("row_to_json", (RECORD, BOOLEAN), JSON, j.json_text)
_add("json_build_object", (Poly.ANY,), JSON, j.json_build_object, variadic=True, strict=False)
_add("jsonb_build_object", (Poly.ANY,), JSONB, j.jsonb_build_object, variadic=True, strict=False)
_add("json_build_array", (Poly.ANY,), JSON, j.json_build_array, variadic=True, strict=False)
_add("jsonb_build_array", (Poly.ANY,), JSONB, j.jsonb_build_array, variadic=True, strict=False)
for _prefix, _t, _get, _get_text in (
    ("json", JSON, t.json_path, t.json_path_text),
    ("jsonb", JSONB, r.jsonb_path, r.jsonb_path_text),
):
    _object = j.json_object if _prefix == "json" else j.jsonb_object
    _add(f"{_prefix}_object", (_TEXTS,), _t, _object)
    _add(f"{_prefix}_object", (_TEXTS, _TEXTS), _t, _object)
    for _name, _result, _function in (("extract_path", _t, _get), ("extract_path_text", TEXT, _get_text)):
        _add(
            f"{_prefix}_{_name}",
            (_t, TEXT),
            _result,
            _function,
            passing="{0}, ({rest})",
            variadic=True,
            least=2,
            nullable=True,
        )
_add("json_typeof", (JSON,), TEXT, t.json_typeof)
_add("jsonb_typeof", (JSONB,), TEXT, kind)
_add("json_array_length", (JSON,), INTEGER, t.json_array_length)
_add("jsonb_array_length", (JSONB,), INTEGER, r.jsonb_array_length)
_add("jsonb_set", (JSONB, _TEXTS, JSONB), JSONB, c.jsonb_set)
_add("jsonb_set", (JSONB, _TEXTS, JSONB, BOOLEAN), JSONB, c.jsonb_set)
for _options in ((), (BOOLEAN,), (BOOLEAN, TEXT)):
    _add("jsonb_set_lax", (JSONB, _TEXTS, JSONB, *_options), JSONB, c.jsonb_set_lax, strict=False, nullable=True)
_add("jsonb_insert", (JSONB, _TEXTS, JSONB), JSONB, c.jsonb_insert)
_add("jsonb_insert", (JSONB, _TEXTS, JSONB, BOOLEAN), JSONB, c.jsonb_insert)
_add("json_strip_nulls", (JSON,), JSON, t.json_strip_nulls)
_add("jsonb_strip_nulls", (JSONB,), JSONB, c.jsonb_strip_nulls)
_add("json_strip_nulls", (JSON, BOOLEAN), JSON, t.json_strip_nulls)
_add("jsonb_strip_nulls", (JSONB, BOOLEAN), JSONB, c.jsonb_strip_nulls)
_add("jsonb_pretty", (JSONB,), TEXT, c.jsonb_pretty)

for _n in range(3):
    _more = (JSONB, BOOLEAN)[:_n]
    _add("jsonb_path_exists", (JSONB, TEXT, *_more), BOOLEAN, p.jsonb_path_exists, nullable=True)
    _add("jsonb_path_match", (JSONB, TEXT, *_more), BOOLEAN, p.jsonb_path_match, nullable=True)
    _add("jsonb_path_query_array", (JSONB, TEXT, *_more), JSONB, p.jsonb_path_query_array)
    _add("jsonb_path_query_first", (JSONB, TEXT, *_more), JSONB, p.jsonb_path_query_first, nullable=True)
    FUNCTIONS.add_set("jsonb_path_query", (JSONB, TEXT, *_more), JSONB, p.jsonb_path_query)
_SILENTLY: Final = "{0}, {1}, None, True"  # Errors of the document make the result unknown.
_operator("@?", (JSONB, TEXT), BOOLEAN, p.jsonb_path_exists, passing=_SILENTLY, nullable=True)
_operator("@@", (JSONB, TEXT), BOOLEAN, p.jsonb_path_match, passing=_SILENTLY, nullable=True)
_IN_SESSION_ZONE: Final = [
    replace(
        one,
        name=f"{one.name}_tz",
        template=f"{one.template.removesuffix(')')}, uses_zone=True)",
    )
    for one in FUNCTIONS
    if one.name.startswith("jsonb_path_")
]
FUNCTIONS.extend(_IN_SESSION_ZONE)

_OPERATOR_NAMES: Final = {
    "@>": "contains",
    "<@": "contained",
    "?": "exists",
    "?|": "exists_any",
    "?&": "exists_all",
    "||": "concat",
    "-": "delete",
    "#-": "delete_path",
    "@?": "path_exists_opr",
    "@@": "path_match_opr",
}
"""The functions behind the operators. Clients call them if their driver takes ``?`` for a placeholder."""
for _one in OPERATORS:
    _member = ("object_field" if _one.args[1] == TEXT else "array_element") + "_text" * (_one.name == "->>")
    if _suffix := _member if _one.name in ("->", "->>") else _OPERATOR_NAMES.get(_one.name):
        FUNCTIONS.append(replace(_one, name=f"{'json' if _one.args[0] == JSON else 'jsonb'}_{_suffix}"))

for _prefix, _t, _module in (("json", JSON, t), ("jsonb", JSONB, r)):
    for _name, _columns in (
        ("array_elements", (("value", _t),)),
        ("array_elements_text", (("value", TEXT),)),
        ("each", (("key", TEXT), ("value", _t))),
        ("each_text", (("key", TEXT), ("value", TEXT))),
        ("object_keys", ((f"{_prefix}_object_keys", TEXT),)),
    ):
        _add(f"{_prefix}_{_name}", (_t,), _columns[0][1], getattr(_module, f"{_prefix}_{_name}"), rows=_columns)
