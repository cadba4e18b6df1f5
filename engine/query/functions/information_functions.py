"""The signatures of the system information functions that need the dictionary.

The binder calls the method of the same name in :class:`~exdbsql.engine.query.catalog.lookups.Lookups`.
"""

from collections.abc import Iterator
from itertools import product
from typing import Final

from exdbsql.engine.query.functions.registry import Module, Signature
from exdbsql.schema.model.objects.triggers import BUILT_IN_TRIGGER_FUNCTIONS
from exdbsql.schema.types.catalog_types import INT2VECTOR
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, INTEGER, NAME, OID, REGCLASS, TEXT, SqlType, array_of

Overloads = tuple[tuple[SqlType, ...], ...]
_RELATION: Final = ((TEXT,), (OID,))
"""A relation is given by name or by OID. An untyped string is a name."""
_PRIVILEGE: Final[Overloads] = tuple(product((TEXT, OID), (TEXT, OID), (TEXT,)))
"""The role, the object and the privileges. The role may be omitted."""
SIGNATURES: Final[dict[str, tuple[Overloads, SqlType]]] = {
    "format_type": (((OID, INTEGER),), TEXT),
    "pg_get_expr": (((TEXT, OID), (TEXT, OID, BOOLEAN)), TEXT),
    "pg_get_indexdef": (((OID,), (OID, INTEGER, BOOLEAN)), TEXT),
    "pg_get_constraintdef": (((OID,), (OID, BOOLEAN)), TEXT),
    "pg_get_viewdef": ((*_RELATION, (TEXT, BOOLEAN), (OID, BOOLEAN), (OID, INTEGER)), TEXT),
    "pg_relation_is_updatable": (tuple((*one, BOOLEAN) for one in _RELATION), INTEGER),
    "pg_column_is_updatable": (tuple((*one, INTEGER, BOOLEAN) for one in _RELATION), BOOLEAN),
    "pg_describe_object": (((OID, OID, INTEGER),), TEXT),
    "pg_get_ruledef": (((BIGINT,), (BIGINT, BOOLEAN)), TEXT),
    "pg_get_triggerdef": (((OID,), (OID, BOOLEAN)), TEXT),
    **{f"pg_get_{what}def": (((OID,),), TEXT) for what in ("partkey", "partition_constraint")},
    **{f"pg_partition_{what}": (((REGCLASS,),), REGCLASS) for what in ("root", "ancestors", "tree")},
    "pg_get_functiondef": (((OID,),), TEXT),
    **{f"pg_get_function_{of}": (((OID,),), TEXT) for of in ("arguments", "identity_arguments", "result", "sqlbody")},
    "pg_get_function_arg_default": (((OID, INTEGER),), TEXT),
    "pg_function_is_visible": (((OID,),), BOOLEAN),
    "obj_description": (((OID,), (OID, TEXT)), TEXT),
    "shobj_description": (((OID, TEXT),), TEXT),
    "col_description": (((OID, INTEGER),), TEXT),
    "pg_get_serial_sequence": (((TEXT, TEXT),), TEXT),
    "pg_get_userbyid": (((OID,),), NAME),
    "pg_table_is_visible": (((OID,),), BOOLEAN),
    "pg_type_is_visible": (((OID,),), BOOLEAN),
    **{f"pg_{of}_is_visible": (((BIGINT,),), BOOLEAN) for of in ("collation", "operator", "statistics_obj")},
    **{f"pg_{of}_is_visible": (((BIGINT,),), BOOLEAN) for of in ("conversion", "opclass", "opfamily")},
    **{f"pg_ts_{of}_is_visible": (((BIGINT,),), BOOLEAN) for of in ("config", "dict", "parser", "template")},
    **{f"pg_get_statisticsobjdef{part}": (((BIGINT,),), TEXT) for part in ("", "_columns")},
    "pg_get_statisticsobjdef_expressions": (((OID,),), array_of(TEXT)),
    "pg_my_temp_schema": (((),), OID),
    "acldefault": (((TEXT, OID),), array_of(SqlType("aclitem"))),
    "pg_relation_size": ((*_RELATION, (TEXT, TEXT), (OID, TEXT)), BIGINT),
    **{f"pg_{of}_size": (_RELATION, BIGINT) for of in ("table", "total_relation", "database")},
    **{
        f"has_{of}_privilege": (_PRIVILEGE, BOOLEAN)
        for of in ("table", "sequence", "schema", "database", "function", "language", "type")
    },
    "pg_relation_is_publishable": (((TEXT,), (BIGINT,)), BOOLEAN),
    "pg_get_publication_tables": (((TEXT,),), OID),
    "row_security_active": (_RELATION, BOOLEAN),
    "pg_has_role": (_PRIVILEGE, BOOLEAN),
    "has_any_column_privilege": (_PRIVILEGE, BOOLEAN),
    "has_column_privilege": (tuple((*a[:2], column, TEXT) for a in _PRIVILEGE for column in (TEXT, INTEGER)), BOOLEAN),
    "pg_indexes_size": (_RELATION, BIGINT),
    "pg_index_column_has_property": (tuple((*index, INTEGER, TEXT) for index in _RELATION), BOOLEAN),
    "pg_index_has_property": (tuple((*index, TEXT) for index in _RELATION), BOOLEAN),
    "pg_indexam_has_property": (((OID, TEXT),), BOOLEAN),
    "oidvectortypes": (((array_of(OID),),), TEXT),
}
SET_COLUMNS: Final = {
    "pg_get_publication_tables": (("relid", OID), ("attrs", INT2VECTOR), ("qual", TEXT)),
    "pg_partition_ancestors": (("relid", REGCLASS),),
    "pg_partition_tree": (("relid", REGCLASS), ("parentrelid", REGCLASS), ("isleaf", BOOLEAN), ("level", INTEGER)),
}
"""The columns of those that return sets."""


def _declared() -> Iterator[Signature]:
    for name, (overloads, result) in SIGNATURES.items():
        for args in overloads:
            returned = "record" if len(SET_COLUMNS.get(name, ())) > 1 else result.name
            yield Signature(
                name, tuple(t.name for t in args), returned, volatility="s", returns_set=name in SET_COLUMNS
            )
    yield from (Signature(f"to_{kind}", (TEXT.name,), kind, volatility="s") for kind in OID_ALIASES)
    yield from _named_by_catalogs()


def _named_by_catalogs() -> Iterator[Signature]:
    """The functions to which ``pg_trigger`` and ``pg_language`` refer. SQL cannot call them."""
    actions = product(("noaction", "restrict", "cascade", "setnull", "setdefault"), ("del", "upd"))
    for name in ("check_ins", "check_upd", *map("_".join, actions)):
        yield Signature(f"RI_FKey_{name}", (), "trigger", volatility="v")
    yield from (Signature(name, (), "trigger", volatility="v") for name in BUILT_IN_TRIGGER_FUNCTIONS)
    yield Signature("plpgsql_call_handler", (), "internal", volatility="v", strict=False)
    yield Signature("plpgsql_inline_handler", ("internal",), "void", volatility="v")
    yield Signature("plpgsql_validator", ("oid",), "void", volatility="v")


MODULE: Final = Module(declared=_declared)
