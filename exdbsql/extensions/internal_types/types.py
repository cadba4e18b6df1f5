"""The rows of pg_type."""

from typing import Final

from exdbsql.schema.types.registry import TypeDefinition

_HANDLERS: Final = {"language": 2280, "fdw": 3115, "index_am": 325, "table_am": 269, "tsm": 3310}
TYPES: Final = (
    TypeDefinition("cid", "cid", 29, 1012, 4, "Uip", 0),
    TypeDefinition("gtsvector", "gtsvector", 3642, 3644, -1, "Uip", 0),
    TypeDefinition("pg_ddl_command", "pg_ddl_command", 32, 0, 8, "Pdp", 0, io_prefix="pg_ddl_command_"),
    *(
        TypeDefinition(f"{of}_handler", f"{of}_handler", oid, 0, 4, "Pip", 0, io_prefix=f"{of}_handler_")
        for of, oid in _HANDLERS.items()
    ),
    *(
        TypeDefinition(f"pg_{name}", f"pg_{name}", oid, 0, -1, "Zix", 0, io_prefix=f"{name}_", collation_oid=100)
        for name, oid in (("brin_bloom_summary", 4600), ("brin_minmax_multi_summary", 4601))
    ),
)
