"""Histories of real node processes under faults: killed, paused, cut off; checked for every anomaly that the level forbids."""

import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import namespaces
import pytest
from checker import Level
from clients import set_up
from faults import Faults
from final_state import check, check_conflicts, final_states

import forked
from local_cluster import LocalCluster, init
from loopback import free_ports

HERE = Path(__file__).parent
NODES = 3
CAN_CUT = namespaces.available()
LEVELS: list[tuple[str, Level]] = [
    ("REPEATABLE READ", "snapshot"),
    ("SERIALIZABLE", "serializable"),
    ("READ COMMITTED", "read committed"),
]


@contextmanager
def loopback_cluster(folder: Path, nodes: int = NODES) -> Iterator[LocalCluster]:
    """Configurations on loopback; the caller starts the nodes, which end with it."""
    base = free_ports(2 * nodes).start
    init(folder, nodes, base, base + nodes)
    cluster = LocalCluster(folder, popen=forked.Popen)
    try:
        yield cluster
    finally:
        cluster.stop()


def leave_out(folder: Path, later: int) -> None:
    """The nodes below `later` do not know of that one: it will join."""
    address = LocalCluster(folder).config(later)["cluster"]["nodes"][later]["addr"]
    for node in range(later):
        path = folder / f"node{node}.toml"
        lines = path.read_text(encoding="utf-8").splitlines()
        path.write_text("\n".join(line for line in lines if f'"{address}"' not in line), encoding="utf-8")


@contextmanager
def clients_at_work(
    cluster: LocalCluster, nodes: int, level: str, seed: int, clients: int = 2, waiting: int = 0
) -> Iterator[dict[str, Any]]:
    """The founders are started, and clients of all nodes work; the record is filled in at the end."""
    for node in range(NODES):
        cluster.start(node)
    for node in range(NODES):
        cluster.wait_ready(node)
    set_up(cluster.address(0))
    output = cluster.folder / "record.json"
    order = {
        "nodes": [cluster.address(node) for node in range(nodes)],
        "clients": clients,
        "level": level,
        "waiting": waiting,
        "seed": seed,
        "definers": 1,
        "output": str(output),
    }
    process = forked.Popen([sys.executable, str(HERE / "clients.py"), json.dumps(order)], stdin=subprocess.PIPE)
    record: dict[str, Any] = {}
    try:
        yield record
        process.communicate(timeout=120)
        record.update(json.loads(output.read_text()))
    finally:
        process.kill()
        process.wait()


def wait_for_appends(cluster: LocalCluster, node: int, count: int) -> None:
    """Wait until so many more were committed: on a busy machine clients need a while to begin."""
    with cluster.connect(node) as con:

        def appended() -> int:
            ((text,),) = con.execute("SELECT string_agg(elements, '') FROM list").fetchall()
            return len(text.split())

        wanted = appended() + count
        cluster.wait_for(node, lambda: appended() >= wanted, 60)


def short_run(
    cluster: LocalCluster, faults: Sequence[str], sql_level: str, level: Level, seed: int, waiting: int = 0
) -> None:
    """These faults, one after another. If the first `waiting` clients use waiting locks, the others are optimistic."""
    rng = random.Random(seed)
    luck = Faults(cluster, rng, NODES)
    with clients_at_work(cluster, NODES, sql_level, seed, waiting=waiting) as record:
        wait_for_appends(cluster, 0, 100)
        for fault in faults:
            time.sleep(rng.uniform(0.5, 1.5))
            luck.happen(getattr(luck, fault))
        wait_for_appends(cluster, 0, 100)
    check(record, final_states(cluster), level, luck.deaths)


@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    ("sql_level", "level"),
    [
        pytest.param(
            *LEVELS[0], id="repeatable-read", marks=pytest.mark.soak if CAN_CUT else ()
        ),  # the other test has it
        pytest.param(*LEVELS[1], id="serializable"),
        pytest.param(*LEVELS[2], id="read-committed"),
    ],
)
@pytest.mark.slow
def test_killed_and_paused_nodes(tmp_path: Path, sql_level: str, level: Level) -> None:
    with loopback_cluster(tmp_path / "cluster") as cluster:
        short_run(cluster, ["kill", "pause", "kill", "pause", "kill"], sql_level, level, seed=11)


@pytest.mark.timeout(400)
@pytest.mark.slow
def test_waiting_locks_beside_optimistic_clients(tmp_path: Path) -> None:
    with loopback_cluster(tmp_path / "cluster") as cluster:
        short_run(cluster, ["kill", "kill"], *LEVELS[2], seed=3, waiting=5)


@pytest.mark.timeout(400)
@pytest.mark.skipif(not CAN_CUT, reason="network namespaces need root and iproute2")
@pytest.mark.slow
def test_nodes_that_are_cut_off(tmp_path: Path) -> None:
    with namespaces.namespace_cluster(tmp_path / "cluster") as cluster:
        short_run(cluster, ["cut_both_ways", "cut_one_way"] * 2, "REPEATABLE READ", "snapshot", seed=5)


@pytest.mark.soak
@pytest.mark.timeout(0)
@pytest.mark.parametrize(("sql_level", "level"), LEVELS, ids=["repeatable-read", "serializable", "read-committed"])
def test_a_long_mixed_run(tmp_path: Path, sql_level: str, level: Level) -> None:
    """For as many seconds as HISTORY_S says, every fault at random, under twice as many clients, and a node that comes and goes.

    Without network namespaces no links are cut.
    """
    seconds, seed = float(os.environ.get("HISTORY_S", "120")), int(os.environ.get("HISTORY_SEED", "1"))
    make = namespaces.namespace_cluster if CAN_CUT else loopback_cluster
    rng = random.Random(seed)
    with make(tmp_path / "cluster", NODES + 1) as cluster:
        leave_out(cluster.folder, NODES)
        faults = Faults(cluster, rng, NODES)
        end = time.monotonic() + seconds
        with clients_at_work(cluster, NODES + 1, sql_level, seed, clients=4, waiting=4) as record:
            while time.monotonic() < end:
                time.sleep(rng.uniform(0.2, 2.0))
                faults.happen(rng.choice(faults.all()))
            faults.end()
        states = final_states(cluster)
        (cluster.folder / "states.json").write_text(json.dumps(states))  # for whoever looks into a failure
        print(f"faults: {faults.counts}; {told(record)}")
        check(record, states, level, faults.deaths)
        check_conflicts(cluster)


def told(record: dict[str, Any]) -> str:
    """How much was done in a run."""
    outcomes = [one["outcome"] for one in record["history"]]
    exchanges = [one[-1] for one in record["exchanges"]]
    definitions = [one[-1] for one in record["definitions"]]
    parts = {"transactions on lists": outcomes, "exchanges of notes": exchanges, "definitions": definitions}
    counted = [f"{what}: {all_.count('ok')} ok, {all_.count('void')} void" for what, all_ in parts.items()]
    return "; ".join([*counted, f"{len(record['changes'])} changes of notes, {len(record['looks'])} looks"])
