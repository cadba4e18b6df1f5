"""The figures of ``pg_stat_wal`` and ``pg_stat_bgwriter``."""


class LogCounters:
    """The work of one write-ahead log since it was opened, or since a reset.

    Attributes:
        records, record_bytes: the appended records, and their size with frames.
        syncs: the syncs of appended records.
        checkpoints: the completed checkpoints.
        checkpoint_write_s, checkpoint_sync_s: the time spent on writing checkpoint files, and on their final syncs.
    """

    def __init__(self) -> None:
        self.reset_writes()
        self.reset_checkpoints()

    def reset_writes(self) -> None:
        """Set the figures of ``pg_stat_wal`` to zero."""
        self.records = self.record_bytes = self.syncs = 0

    def reset_checkpoints(self) -> None:
        """Set the figures of ``pg_stat_bgwriter`` to zero."""
        self.checkpoints = 0
        self.checkpoint_write_s = self.checkpoint_sync_s = 0.0
