"""Migrations beside nodes that collect DISTRIBUTED rows, under crashes, partitions and snapshots."""

import pytest

from exdbsim.collecting_machine import CollectingMachine
from exdbsim.runs import first_failure, run_seed


@pytest.fixture(autouse=True)
def folder(monkeypatch, tmp_path):
    monkeypatch.setattr(CollectingMachine, "folder", tmp_path, raising=False)


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 30), marks=pytest.mark.soak)], ids=["few", "many"])
def test_no_row_is_lost(seeds):
    for seed in seeds:
        run_seed(seed, machine=CollectingMachine, ranks=(1, 1, 1, 0))


def _without_defaults(old, new, writes, change):
    added = (None,) * (len(new.definition.columns) - len(old.definition.columns))
    return {key: row and row + added for key, row in writes.items()}


BUGS = {
    "ddl.definitions.dropped_rows": (lambda *_: (), "rows are lost"),
    "ddl.node_local_rows.dropped_rows": (lambda *_: (), "rows are lost"),
    "database.must_follow": (lambda _: False, "a writer got 40001"),
    "ddl.remote_ddl.moved_writes": (_without_defaults, "lacks a column"),
    "mvcc.tables.computed_index._while_usable": (lambda verify, *_: verify, "invalid input syntax"),
}


@pytest.mark.soak
@pytest.mark.parametrize("rule", BUGS)
def test_a_broken_rule_is_found(monkeypatch, rule):
    broken, says = BUGS[rule]
    monkeypatch.setattr(f"exdbsql.engine.{rule}", broken)
    assert first_failure(range(30), lambda replica: None, CollectingMachine, (1, 1, 1, 0), says) is not None
