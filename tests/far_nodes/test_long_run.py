"""The long run. FAR_S sets its duration, FAR_SEED its seed, and FAR_MS the three round trips, with commas between."""

import json
import os
from dataclasses import asdict

import pytest
from sick_nodes import SickCluster, missing

from .checker import violations
from .summary import summary

DURATION_S = float(os.environ.get("FAR_S", "1200"))
SEED = int(os.environ.get("FAR_SEED", "1"))
ROUND_TRIPS_MS = [float(ms) for ms in os.environ.get("FAR_MS", "2,60,60").split(",")]
pytestmark = [pytest.mark.soak, pytest.mark.timeout(DURATION_S + 900)]


@pytest.fixture
def new_run(tmp_path):
    pytest.importorskip("django")
    if reason := missing():
        pytest.skip(reason)
    from .run import Run

    print(f"\nSeed {SEED}, round trips of {ROUND_TRIPS_MS} ms. The logs and the history are in {tmp_path}.")
    with SickCluster(tmp_path / "cluster", round_trips_ms=ROUND_TRIPS_MS) as cluster:
        yield lambda options="": Run(cluster, SEED, options)


def test_distant_nodes_keep_their_guarantees_under_faults(new_run, tmp_path):
    run = new_run()
    try:
        run.perform(DURATION_S)
    finally:
        (tmp_path / "history.json").write_text(json.dumps(asdict(run.history), default=list))
    found = [*violations(run.history), *run.wrong_tables()]
    print(*summary(run.history), f"Violations: {len(found)}", *found[:20], sep="\n")
    assert not found


def test_local_reads_are_found_to_be_stale(new_run):
    run = new_run("-c read_consistency=local")
    run.perform(5, faults=["none"])
    found = list(violations(run.history))
    print(f"Violations: {len(found)}", *found[:1], sep="\n")
    assert {line.partition(" of ")[0] for line in found} == {"stale read"}
