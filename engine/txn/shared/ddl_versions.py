"""The versions at which definitions last changed. A transaction with a later snapshot skips the checks for such DDL."""

from collections.abc import Iterable

from exdbsql.schema.model.dictionary import Dictionary


class DdlVersions:
    """The version of the last change of each kind, or 0.

    Attributes:
        replaced_at: a table got a new version.
        named_at: a table was created or renamed.
        altered_at: in a cluster, DDL changed a node-local table.
        own_ddl_at: that DDL came from this node.
        state_replaced_at: a snapshot was installed.
        deferrable_until: DDL ran while any constraint was deferrable.
        retimed_at: by table id, DDL changed or dropped a deferrable foreign key.
    """

    __slots__ = (
        "altered_at",
        "deferrable_until",
        "named_at",
        "own_ddl_at",
        "replaced_at",
        "retimed_at",
        "state_replaced_at",
    )

    def __init__(self) -> None:
        self.replaced_at = self.named_at = self.altered_at = self.own_ddl_at = 0
        self.state_replaced_at = self.deferrable_until = 0
        self.retimed_at: dict[int, int] = {}

    def has_only_remote_ddl(self, snapshot: int) -> bool:
        """Whether node-local tables were altered after `snapshot`, and only by other nodes."""
        return self.own_ddl_at <= snapshot < self.altered_at

    def note_timings(self, version: int, before: Dictionary, after: Dictionary, table_ids: Iterable[int]) -> None:
        """Record DDL on these tables in a database that had deferrable constraints."""
        self.deferrable_until = version
        for table_id in table_ids:
            old, new = before.table_by_id(table_id), after.table_by_id(table_id)
            if old is None or new is None:
                self.retimed_at.pop(table_id, None)
            elif any(key.deferrable and key not in new.foreign_keys for key in old.foreign_keys):
                self.retimed_at[table_id] = version
