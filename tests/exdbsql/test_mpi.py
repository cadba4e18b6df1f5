"""Nodes over MPI: real jobs, started by `mpiexec`, where mpi4py and an MPI are installed (the extra `dev` brings both)."""

import os
import shutil
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent.parent
PROGRAM = Path(__file__).parent / "mpi_program.py"
PROCESSES = 3
MPIEXEC = shutil.which("mpiexec", path=f"{Path(sys.executable).parent}{os.pathsep}{os.environ.get('PATH', '')}") or ""

AS_ROOT = {f"{prefix}_ALLOW_RUN_AS_ROOT{suffix}": "1" for prefix in ("OMPI", "PRTE") for suffix in ("", "_CONFIRM")}
"""Open MPI wants to be told that containers are meant; and that there may be fewer processors than processes."""
OPEN_MPI = AS_ROOT | {"PRTE_MCA_rmaps_default_mapping_policy": ":oversubscribe"}

pytest.importorskip("mpi4py", reason="mpi4py is not installed")
pytestmark = [
    pytest.mark.skipif(not MPIEXEC, reason="no mpiexec is installed"),
    pytest.mark.timeout(200),
]


def run(tmp_path: Path, command: list[str], *options: str) -> str:
    """Run a job to its end: what was said."""
    job = subprocess.run(
        [MPIEXEC, *options, "-n", str(PROCESSES), *command],
        env=os.environ | OPEN_MPI | {"XDG_STATE_HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=150,
        check=False,
    )
    assert job.returncode == 0, job.stdout + job.stderr
    assert "Exception in callback" not in job.stderr, job.stderr
    return job.stdout


def by_rank(output: str) -> dict[int, list[str]]:
    """The lines of each process."""
    lines = defaultdict(list)
    for line in output.splitlines():
        rank, _, words = line.partition(": ")
        if rank.isdigit():
            lines[int(rank)].append(words)
    return lines


@pytest.mark.slow
def test_a_cluster_over_mpi_does_what_one_over_tcp_does(tmp_path: Path) -> None:
    said = by_rank(run(tmp_path, [sys.executable, str(PROGRAM), "everything"]))
    for rank in range(PROCESSES):
        place, size = said[rank][:2]
        assert place.startswith(f"nodeId: {rank + 1} is not the MPI rank of this process, which is {rank} of 3 HINT:")
        assert size.startswith(
            "nodes: names 4 nodes, and this MPI job has 3 processes HINT: Start it with: mpiexec -n 4"
        )
    members, contests, distributed, digests, again = zip(*(said[rank][2:] for rank in range(PROCESSES)), strict=True)
    assert set(members) == {"members [(0, 'rank 0', 1), (1, 'rank 1', 1), (2, 'rank 2', 1)]"}
    assert sorted(contests) == ["conflict", "conflict", "won"]
    assert distributed == (
        "distributed [(0,), (1,), (2,)]",
        "distributed [(0,), (1,)]",
        "distributed [(0,), (2,)]",
    )
    assert len(set(digests)) == 1 and digests[0].endswith(" 32")
    assert set(again) == {"again [(0,)] 3"}


@pytest.mark.slow
def test_a_node_that_is_paused_comes_back_and_the_death_of_one_stops_nobody(tmp_path: Path) -> None:
    version = subprocess.run([MPIEXEC, "--version"], check=True, capture_output=True, text=True).stdout
    if "HYDRA" not in version:
        pytest.skip("this is how a job of MPICH outlives one of its processes")
    program = f"trap '' USR1; '{sys.executable}' '{PROGRAM}' fate; true"  # as docs/reference/operations.md says
    output = run(tmp_path, ["sh", "-c", program], "-disable-auto-cleanup")
    assert by_rank(output) == {0: ["goes on"], 1: ["goes on"], 2: ["came back"]}


@pytest.mark.slow
def test_the_example_runs_over_mpi_too(tmp_path: Path) -> None:
    output = run(tmp_path, [sys.executable, str(ROOT / "examples" / "cluster_embedded.py"), "mpi"])
    for rank in range(PROCESSES):
        assert f"node {rank}: counter 30, greetings [(0, 10), (1, 10), (2, 10)]" in output
