"""What is said where MPI cannot be used, or not in this way. It needs no MPI."""

import atexit
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from exdbsql.cluster.host.node import ClusterNode
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.transport.mpi_job import MpiJob, this_job
from exdbsql.schema.errors import ClusterError, NotSupportedError

from ..host_models import KeyValueMachine, ModelStore


@pytest.fixture(autouse=True)
def another_process() -> Iterator[None]:
    """Whatever this process has found out about its job is forgotten."""
    this_job.cache_clear()
    yield
    this_job.cache_clear()


def job_with(monkeypatch: pytest.MonkeyPatch, level: int, is_main: bool) -> MpiJob:
    """A job whose MPI gives this thread level."""
    mpi = SimpleNamespace(
        COMM_WORLD=SimpleNamespace(Get_rank=lambda: 2, Get_size=lambda: 3),
        Status=object,
        THREAD_SERIALIZED=2,
        Query_thread=lambda: level,
        Is_thread_main=lambda: is_main,
    )
    monkeypatch.setitem(sys.modules, "mpi4py", SimpleNamespace(MPI=mpi))
    monkeypatch.setattr(atexit, "register", lambda action: None)
    return MpiJob()


def test_without_mpi4py_it_is_said_what_to_install(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setitem(sys.modules, "mpi4py", None)
    with pytest.raises(NotSupportedError, match="needs mpi4py") as caught:
        ClusterNode(ClusterParams(nodeId=0, MPICluster=True), KeyValueMachine(), ModelStore(0), state_dir=tmp_path)
    assert "pip install mpi4py" in str(caught.value.hint)


@pytest.mark.parametrize(
    ("level", "is_main", "may"), [(0, True, True), (1, False, False), (2, False, True), (3, False, True)]
)
def test_a_thread_that_mpi_does_not_let_cannot_listen(
    monkeypatch: pytest.MonkeyPatch, level: int, is_main: bool, may: bool
) -> None:
    job = job_with(monkeypatch, level, is_main)
    if may:
        job.take(lambda: None)
    else:
        with pytest.raises(ClusterError, match="MPI_THREAD_SERIALIZED"):
            job.take(lambda: None)


def test_a_process_is_one_node_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    job = job_with(monkeypatch, 3, False)
    job.take(lambda: None)
    with pytest.raises(ClusterError, match="is rank 2 already"):
        job.take(lambda: None)
    job.give_back()
    job.take(lambda: None)
