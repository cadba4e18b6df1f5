"""Worlds in which nodes come back by snapshots of many pieces."""

from typing import ClassVar
from unittest.mock import patch

from exdbsim.engine_machine import EngineMachine
from exdbsim.world import TIMING, World
from exdbsql.engine.placement.settings import StorageSettings


class Cramped(World):
    """Logs are cut after a few entries, by their bytes."""

    timing: ClassVar = {**TIMING, "compact_bytes": 600}
    piece_bytes = 5

    def run(self) -> None:
        with patch("exdbsim.machine.PIECE", self.piece_bytes):
            super().run()


class Paced(Cramped):
    """One piece goes with each tick, while anything commits."""

    timing: ClassVar = {**TIMING, "compact_bytes": 1500, "snapshot_pace_bytes": 1}
    piece_bytes = 20


class Backlogged(Paced):
    """Leaders keep all that a follower needs, in many pages. Interrupted snapshots expire soon."""

    timing: ClassVar = {**Paced.timing, "compact_bytes": 600, "backlog_bytes": 1 << 20, "resume_ms": 1000}


class MixedPlaces(EngineMachine):
    """Odd nodes put the tables that they receive on disk."""

    def __init__(self, node_id: int) -> None:
        super().__init__(node_id)
        if node_id % 2:
            self.engine.placement.settings = StorageSettings("disk", cache=1 << 20)
