"""The functions on sequences, indexes and tablespaces."""

from typing import Any, Final

from exdbsql.extensions.system_functions.privileges import object_oid
from exdbsql.extensions.system_functions.queries import Rows, query_rows, query_value
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.objects.access import denied
from exdbsql.schema.types.sql_types import OID, TEXT

_RELATION: Final = """
    SELECT relname, nspname, CASE relkind WHEN 'S' THEN 'sequence' WHEN 'i' THEN upper(amname) || ' index' END
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
    LEFT JOIN pg_catalog.pg_am a ON a.oid = relam WHERE c.oid = $1"""


def _require(transaction: Any, oid: int, kind: str) -> tuple[str, str]:
    """The name and schema of a relation that must be of a kind."""
    if not (rows := query_rows(_RELATION, [OID], transaction, oid)):
        raise ProgrammingError(f"relation with OID {oid} does not exist", sqlstate=sqlstate.UNDEFINED_TABLE)
    ((name, schema, found),) = rows
    if found != kind:
        raise ProgrammingError(f'"{name}" is not a {kind}', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    return name, schema


def _require_sequence(transaction: Any, oid: int, privileges: str) -> tuple[str, str]:
    name, schema = _require(transaction, oid, "sequence")
    if not query_value("SELECT pg_catalog.has_sequence_privilege($1, $2)", [OID, TEXT], transaction, oid, privileges):
        raise denied(f"permission denied for sequence {name}")
    return name, schema


def pg_sequence_last_value(transaction: Any, oid: int) -> Any:
    """The position of a sequence, or NULL before its first use."""
    sql = "SELECT last_value FROM pg_catalog.pg_sequences WHERE sequencename = $1 AND schemaname = $2"
    return query_value(sql, [TEXT, TEXT], transaction, *_require_sequence(transaction, oid, "SELECT, USAGE"))


def pg_sequence_parameters(transaction: Any, oid: int) -> Rows:
    """The options of a sequence."""
    _require_sequence(transaction, oid, "SELECT, UPDATE, USAGE")
    columns = "seqstart, seqmin, seqmax, seqincrement, seqcycle, seqcache, seqtypid"
    return query_rows(f"SELECT {columns} FROM pg_catalog.pg_sequence WHERE seqrelid = $1", [OID], transaction, oid)


def gin_clean_pending_list(transaction: Any, oid: int) -> int:
    """Each commit updates all indexes, so nothing is pending."""
    _require(transaction, oid, "GIN index")
    return 0


def brin_summarize_range(transaction: Any, oid: int, block: int = 0) -> int:
    """Each commit updates all indexes, so no range lacks a summary."""
    _require(transaction, oid, "BRIN index")
    return 0


brin_summarize_new_values = brin_summarize_range


def pg_tablespace_size(transaction: Any, tablespace: str | int) -> Any:
    """The size of the databases in a tablespace."""
    oid = object_oid(transaction, "tablespace", "pg_tablespace", "spcname", tablespace)
    total = "coalesce(sum(pg_catalog.pg_database_size(oid)), 0)::int8"
    sql = f"SELECT {total} FROM pg_catalog.pg_database WHERE dattablespace = $1"
    return oid and query_value(sql, [OID], transaction, oid)
