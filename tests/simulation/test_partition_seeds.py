"""R14 for DDL on partitions, beside writers and other DDL, under crashes and network faults."""

import pytest

from exdbsim.partition_machine import PartitionMachine
from exdbsim.runs import first_failure, run_seed


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=PartitionMachine, disks=seed % 2 == 1)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("rule", "says"),
    [
        ("engine.ddl.ddl_commits._check_unchanged", "outside its bound"),
        ("engine.ddl.private_catalog.detached_leaves", "a row is lost"),
        ("schema.model.preconditions.relied_on_tables", "the tree is inconsistent"),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, rule, says):
    monkeypatch.setattr(f"exdbsql.{rule}", lambda *_: [])
    assert first_failure(range(60), lambda replica: None, PartitionMachine, says=says) is not None
