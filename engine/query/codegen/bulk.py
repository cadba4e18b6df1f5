"""Selects the fast path for a statement that is executed with many parameter rows."""

from __future__ import annotations

from typing import Any

from exdbsql.engine.query.codegen.bulk_rows import BulkInsert, compile_bulk_insert
from exdbsql.engine.query.codegen.bulk_update import BulkUpdate, compile_bulk_update
from exdbsql.engine.query.ir.statements import Change, Update

BulkChange = BulkInsert | BulkUpdate


def compile_bulk(change: Change | None, *others: Any) -> BulkChange | None:
    """The fast path of a change; None where it has none. The arguments are those of `compile_bulk_insert`."""
    if isinstance(change, Update):
        return compile_bulk_update(change, *others)
    return compile_bulk_insert(change, *others)
