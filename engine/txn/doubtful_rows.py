"""Node-local rows whose conversion to another node's definitions is not known, or that these drop."""

from collections.abc import Mapping
from typing import Literal, NamedTuple

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row

Fate = Literal["kept", "converted", "discarded", "waiting", "dropped"]
"""Kept and converted rows rest on the assumption that equal names mean the same columns and labels."""


class DoubtfulRows(NamedTuple):
    """The rows of `store` in their original form, or the `writes` of a commit to it. `columns` are the dropped ones."""

    store: TableStore
    fate: Fate
    writes: Mapping[Key, Row | None] | None = None
    columns: tuple[int, ...] = ()
