"""Separates the computed values of resolved DDL from its entry or record, so that a log can store them ahead in parts."""

from collections.abc import Mapping
from dataclasses import replace

from exdbsql.engine.txn.altering.computed_values import ComputedValues
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.schema.errors import ProtocolError

Ahead = Mapping[int, list[bytes]]
"""By table id, the chunks of computed values that the log has as parts."""


def chunks_of(change: TableChange) -> list[bytes]:
    """The encoded values that the origin has computed for a table."""
    return [] if change.mapping is None else change.mapping.computed.chunks()


def _with_chunks(change: TableChange, chunks: list[bytes]) -> TableChange:
    mapping = change.mapping
    return change if mapping is None else replace(change, mapping=replace(mapping, computed=ComputedValues(chunks)))


def without_parts(resolved: ResolvedDdl, ahead: Ahead) -> ResolvedDdl:
    """Leave out the chunks that went ahead. If one table's values have been computed anew, all chunks stay."""
    sent = [ahead.get(change.table_id, []) for change in resolved.tables]
    pairs = list(zip(resolved.tables, sent, strict=True))
    is_complete = sum(map(len, sent)) == sum(map(len, ahead.values()))
    if not ahead or not is_complete or any(chunks_of(change)[: len(chunks)] != chunks for change, chunks in pairs):
        return resolved
    tables = tuple(_with_chunks(change, chunks_of(change)[len(chunks) :]) for change, chunks in pairs)
    return replace(resolved, tables=tables, parts=tuple(map(len, sent)))


def with_parts(resolved: ResolvedDdl, parts: list[bytes]) -> ResolvedDdl:
    """The inverse of `without_parts`. Raises ProtocolError."""
    if len(resolved.parts) != len(resolved.tables):
        raise ProtocolError("the parts do not match the tables of a schema change")
    tables, start = [], 0
    for change, count in zip(resolved.tables, resolved.parts, strict=True):
        tables.append(_with_chunks(change, parts[start : start + count] + chunks_of(change)))
        start += count
    return replace(resolved, tables=tuple(tables), parts=())
