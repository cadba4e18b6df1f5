"""Scatter and gather between nodes with real folders: they are killed between any two frames and before any sync, and come back with what their
files have. Nothing that was promised is forgotten (R11), and a change has one dot over all lives of its node (R10).
"""

import pytest

from exdbsim.durable_exchanges import DurableExchanges
from exdbsim.folder_disk import FolderDisk
from exdbsim.runs import first_broken, run_kind
from exdbsql.cluster.replica import long_log
from exdbsql.engine.placement import settings
from exdbsql.replication.durability import node_recovery

SEEDS = 12
SPAN = 30
"""Seeds within which a broken rule is found, mostly by the first."""


@pytest.mark.timeout(300)
def test_nodes_come_back_with_what_they_had_promised() -> None:
    checkpoints = 0
    for seed in range(SEEDS):
        world = run_kind(seed, "durable")
        assert isinstance(world, DurableExchanges)
        checkpoints += sum(node.disk.checkpoints for node in world.nodes if isinstance(node.disk, FolderDisk))
    assert checkpoints > SEEDS


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [pytest.param(3, marks=pytest.mark.slow), pytest.param(20, marks=pytest.mark.soak)])
def test_with_tables_on_disk_and_spooled_recovery(monkeypatch: pytest.MonkeyPatch, seeds: int) -> None:
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 20))
    monkeypatch.setattr(long_log, "HELD_BYTES", 0)
    monkeypatch.setattr(node_recovery, "HELD_BYTES", 0)
    for seed in range(seeds):
        assert isinstance(run_kind(seed, "durable"), DurableExchanges)


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("broken", "first", "says"),
    [
        ("prepared-before-it-is-synced", 1, "which it had said to be prepared"),
        ("prepared-is-forgotten", 0, "which it had said to be prepared"),
        ("prepared-is-not-in-checkpoints", 13, "which it had said to be prepared"),
        ("prepared-is-left-alone", 9, "still set aside"),
        ("end-is-not-written", 0, "prepared, which had ended"),
        ("own-part-is-not-kept", 8, "only one part of the commits"),
        ("own-part-is-dropped-at-once", 8, "only one part of the commits"),
        ("own-part-is-not-in-snapshots", 88, "only one part of the commits"),
        ("dots-of-a-former-life", 1, "it names another change"),
        ("shipped-before-it-is-synced", 89, "has two dots"),
    ],
)
@pytest.mark.slow
def test_a_broken_rule_is_found(broken: str, first: int, says: str) -> None:
    assert first_broken(range(first, first + SPAN), broken, says, "durable") is not None
