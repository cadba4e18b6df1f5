"""The table option ``exdbsql_kind``: its DDL and its reflection."""

from typing import Any, Final

from sqlalchemy import Connection, exc
from sqlalchemy.dialects.postgresql.base import PGDDLCompiler

OPTION: Final = "exdbsql_kind"
_NODE_LOCAL: Final = ("local", "distributed")

# SHOW TABLES qualifies the names that are not on the search path.
_SHOWN_NAMES: Final = """
SELECT relname, CASE WHEN pg_table_is_visible(c.oid) THEN relname ELSE nspname || '.' || relname END
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'p') AND coalesce(nspname = $1, pg_table_is_visible(c.oid))
"""


class DdlCompiler(PGDDLCompiler):
    """Adds the table's kind to CREATE TABLE."""

    def visit_create_table(self, create: Any, **options: Any) -> str:
        text: str = super().visit_create_table(create, **options)
        kind = create.element.dialect_options["exdbsql"]["kind"]
        if kind is None:
            return text
        if (word := str(kind).lower()) not in ("replicated", *_NODE_LOCAL):
            raise exc.CompileError(f"{OPTION} must be 'replicated', 'local' or 'distributed', not {kind!r}")
        if word == "replicated" and not text.lstrip().startswith("CREATE TABLE"):  # A prefix such as TEMPORARY decides.
            return text
        return text.replace("TABLE", f"{word.upper()} TABLE", 1)


def reflect_kinds(connection: Connection, schema: str | None) -> dict[str, dict[str, str]]:
    """The options of the LOCAL and DISTRIBUTED tables in a schema or on the search path, by table name."""
    kinds = {row.table: row.kind for row in connection.exec_driver_sql("SHOW TABLES") if row.kind in _NODE_LOCAL}
    if not kinds:
        return {}
    names = connection.exec_driver_sql(_SHOWN_NAMES, (schema,))
    return {name: {OPTION: kinds[shown]} for name, shown in names if shown in kinds}
