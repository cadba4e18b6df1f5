"""Lets the engine report to layers that it must not import."""

from collections.abc import Callable

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.schema.memory.lazy_free import Footprint
from exdbsql.schema.model.dictionary import Dictionary


class Hooks:
    """The calls from the engine to the layers above it, which set these attributes.

    Attributes:
        has_other_writers: whether a long commit could delay another session or node.
        on_database_removed: called under the commit lock with the name of a dropped or renamed database.
        on_discarded: called with rows and indexes that no new snapshot can read. It must not block.
        on_doubtful_rows: called with definitions and node-local rows, before DDL or a snapshot may discard these.
        after_schema_change: called under the commit lock, with the definitions that were replaced.
    """

    __slots__ = ("after_schema_change", "has_other_writers", "on_database_removed", "on_discarded", "on_doubtful_rows")

    def __init__(self) -> None:
        self.on_database_removed: Callable[[str], None] = lambda name: None
        self.on_discarded: Callable[[Footprint], None] = lambda discarded: None
        self.on_doubtful_rows: Callable[[Dictionary, list[DoubtfulRows]], None] = lambda definitions, rows: None
        self.after_schema_change: Callable[[Definitions], None] = lambda before: None
        self.has_other_writers: Callable[[], bool] = bool
