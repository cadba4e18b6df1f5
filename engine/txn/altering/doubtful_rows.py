"""Node-local rows whose conversion to another node's definitions is not known, or that these drop."""

from collections.abc import Mapping
from typing import Literal, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable

Fate = Literal["kept", "converted", "discarded", "waiting", "dropped"]
"""Kept and converted rows rest on the assumption that equal names mean the same columns and labels."""


class DoubtfulRows(NamedTuple):
    """The rows of `store` in their original form, or the `writes` of a commit to it. `columns` are the dropped ones.

    With `is_unexpected`, the DDL has assumed an empty table. No node keeps the rows, so the shipped ones matter too.
    """

    store: StoredTable
    fate: Fate
    writes: Mapping[Key, Row | None] | None = None
    columns: tuple[int, ...] = ()
    is_unexpected: bool = False
