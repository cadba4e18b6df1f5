"""The rows of ``exdb_conflicts`` and ``exdb_quarantine``."""

from collections.abc import Iterator, Sequence
from datetime import timedelta

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog, ResolvedConflict
from exdbsql.engine.mvcc.dots.quarantine import QuarantinedChange
from exdbsql.engine.query.library.json_values import embedded, node_of
from exdbsql.schema.errors import DataError
from exdbsql.schema.lexer.stored_names import schema_of, split_name
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.row_security import may_see_reported_rows
from exdbsql.schema.types.column_decoding import EPOCH_UTC
from exdbsql.schema.values.json_text import ordered
from exdbsql.schema.values.jsonb import Jsonb


def conflict_rows(engine: Engine, database: str, user: str) -> Iterator[dict[str, object]]:
    """Yield the resolved conflicts of the tables that a user may read in one database."""
    for schema, name, log in _readable_logs(engine, database, user):
        with engine.commit_lock:
            conflicts = iter(log)
        for one in conflicts:
            yield {
                "resolved_at": EPOCH_UTC + timedelta(microseconds=one.time_us),
                "schemaname": schema,
                "relname": name,
                "key": _document(one, one.losing_row or one.winning_row, one.key_columns),
                "losing_row": _document(one, one.losing_row, one.columns),
                "winning_row": _document(one, one.winning_row, one.columns),
                "losing_node": one.losing_node,
                "winning_node": one.winning_node,
                "rule": one.rule,
            }


def quarantine_rows(engine: Engine, database: str, user: str) -> Iterator[dict[str, object]]:
    """Yield the quarantined changes of the tables that a user may read in one database."""
    for schema, name, log in _readable_logs(engine, database, user):
        for one in log.quarantine:
            yield {
                "quarantined_at": EPOCH_UTC + timedelta(microseconds=one.time_us),
                "schemaname": schema,
                "relname": name,
                "node": one.sender,
                "action": one.action,
                "key": _document(one, one.row, one.key_columns),
                "row_data": _document(one, one.row, one.columns),
                "sqlstate": one.sqlstate,
                "reason": one.reason,
            }


def _readable_logs(engine: Engine, database: str, user: str) -> Iterator[tuple[str, str, ConflictLog]]:
    for store in list(engine.tables.values()):
        its_database, schema, name = split_name(store.name)
        if store.distributed is not None and its_database == database and _may_read(engine, user, store.name):
            yield schema, name, store.distributed.conflicts


def _may_read(engine: Engine, user: str, table: str) -> bool:
    allows = engine.dictionary.access.allows
    return may_see_reported_rows(engine.dictionary, table, user) and allows(
        user, ObjectKey("schema", schema_of(table)), "USAGE"
    )


def _document(conflict: ResolvedConflict | QuarantinedChange, row: Row | None, names: Sequence[str]) -> Jsonb | None:
    if row is None:
        return None
    values = dict(zip(conflict.columns, row, strict=True))
    return Jsonb.of_root(ordered((name, _member(values[name], name in conflict.json_columns)) for name in names))


def _member(value: object, is_json: bool) -> object:
    try:
        return node_of(embedded(value) if is_json else value)
    except DataError:  # json accepts documents that jsonb refuses, and one of them must not hide the other entries
        return str(value)
