"""Runs seeded mistakes beside pgbench, and checks that they harm nobody else."""

import signal
import subprocess
import time
from random import Random

from .capped_cluster import CAP_MB, capped_cluster
from .kinds import ERRORS, KINDS, REFUSALS, SCHEMA, Scene

_RATE = "15"
"""The transactions a second on each node. They leave the mistakes some processor time."""


def run_trial(folder, seconds, seed, names=(), cap_mb=CAP_MB):
    """Return the outcome of each mistake."""
    random, outcomes = Random(seed), []
    with capped_cluster(folder, cap_mb) as cluster:
        subprocess.run(["pgbench", "--initialize", "--quiet", cluster.url(0)], check=True)
        with cluster.connect(0) as connection:
            for sql in SCHEMA.split(";"):
                connection.execute(sql)
        terms, end = cluster.terms(), time.monotonic() + seconds
        benches = [_start_pgbench(url) for url in cluster.urls]
        try:
            while time.monotonic() < end:
                outcomes.append(_make(cluster, random.choice(names or [*KINDS]), Random(random.random())))
                assert cluster.terms() == terms, "an election:\n" + "\n".join(map(cluster.log, cluster.nodes))
                for bench in benches:
                    assert bench.poll() is None, bench.communicate()[0]
        finally:
            for bench in benches:
                bench.send_signal(signal.SIGALRM)  # pgbench ends as it does after its time.
            reports = [bench.communicate()[0] for bench in benches]
        for bench, report in zip(benches, reports, strict=True):
            assert bench.returncode == 0 and "failed transactions: 0 " in report and "error" not in report, report
    return outcomes


def _start_pgbench(url):
    command = ["pgbench", "--no-vacuum", "--client=2", "--time=86400", f"--rate={_RATE}", url]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def _make(cluster, name, random):
    scene, outcome, started = Scene(cluster, random), "failed", time.monotonic()
    try:
        with scene.stack:
            KINDS[name](scene)
        outcome = "done"
    except ERRORS as error:
        if (outcome := error.sqlstate) not in REFUSALS:
            raise
    finally:
        peaks = [cluster.peak_mb(node, resets=True) if cluster.is_running(node) else None for node in cluster.nodes]
        print(
            f"{name} ({', '.join(scene.notes)}): {outcome}, {time.monotonic() - started:.1f} s, {peaks} MB", flush=True
        )
    assert all(peaks), "a node was killed"
    with cluster.connect(0) as connection:
        connection.execute("TRUNCATE blob")
    return outcome
