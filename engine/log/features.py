"""What depends on the feature level of a database's cluster."""

from collections.abc import Callable
from typing import NamedTuple

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.statements.ddl_statements import DdlStatement


class EntryRules(NamedTuple):
    """How log entries are applied. Only older entries have other rules (:mod:`exdbsql.engine.upgrade.levels`).

    Attributes:
        stores_columns: a snapshot has large tables by column. Rows let 0.1.x open the directory until an activation.
        has_keys: entries carry the keys of functional indexes, so only the origin of DDL verifies such an index.
        records_layouts: DDL maintains the dictionary's row layouts, and keeps the dots of converted keys.
        has_ranges: the ledgers of sequence ranges follow DDL and setval.
        casts_references: a foreign key converts its values to the referenced types.
        marks_redefinitions: the certification history may have the key `REDEFINED`.
        weighs_commits: each change of an entry has its own LSN, and the entry has the time of this node's clock.
        lists_replaced: the history tells which keys a commit has given to another row. The order of the change stream
            depends on that.
    """

    stores_columns: bool = True
    has_keys: bool = True
    records_layouts: bool = True
    has_ranges: bool = True
    casts_references: bool = True
    marks_redefinitions: bool = True
    weighs_commits: bool = True
    lists_replaced: bool = True


class Features:
    """Replication sets these attributes. A standalone database has the newest level.

    Attributes:
        rules: those of the log at the applied position.
        has_level_6: tells whether that level is active.
        check_ddl: raises an error if a statement must not change these permanent definitions now.
    """

    __slots__ = ("check_ddl", "has_level_6", "rules")

    def __init__(self) -> None:
        self.rules = EntryRules()
        self.has_level_6: Callable[[], bool] = lambda: True
        self.check_ddl: Callable[[Dictionary, DdlStatement], None] = lambda dictionary, statement: None
