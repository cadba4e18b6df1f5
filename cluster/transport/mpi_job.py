"""This process's membership in an MPI job. No other module imports mpi4py or calls MPI.

**Threads.** mpi4py requests the highest thread level. After setup, only the listener calls MPI.
``MPI_THREAD_SERIALIZED`` suffices unless the application also calls MPI while the node listens, which requires
``MPI_THREAD_MULTIPLE``. At lower levels, ``listen()`` must run in the thread that initialised MPI. All calls are
non-blocking.

**Messages** use one tag on ``COMM_WORLD``. Creating a communicator is a collective operation, but nodes start
independently. An application that also uses ``COMM_WORLD`` must use explicit tags or duplicate it.

**Exit.** mpi4py finalizes MPI at interpreter exit, and a later call aborts the process. This module stops first.
"""

import atexit
import contextlib
import functools
import os
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final, NamedTuple

from exdbsql.cluster.parameters import ClusterNodeParams, ClusterParams, wrong
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, NotSupportedError
from exdbsql.schema.threads.locks import new_lock, new_reentrant_lock

TAG: Final = 32_600
"""Of all our messages. Every MPI has tags up to 32,767."""

EAGER_BYTES: Final = 2048
"""Messages up to this size have arrived whole when they are seen: every MPI sends them without asking first."""

PARTING_S: Final = 2.0
"""How long a node that ends, or a process that exits, waits for the other ends of its streams, in s."""


class Arrival(NamedTuple):
    """A message that has begun to arrive."""

    rank: int
    data: bytearray
    request: Any
    """None where all of it is there."""


class MpiJob:
    """Non-blocking access to the MPI job.

    Attributes:
        rank: of this process.
        size: number of processes in the job.
        gone: ranks of those that have exited, as far as they have told.

    Raises:
        NotSupportedError: there is no mpi4py, or no MPI that it can load; says what to install.
    """

    def __init__(self) -> None:
        try:
            from mpi4py import MPI
        except (ImportError, RuntimeError) as error:
            raise NotSupportedError(
                f'nwtype="MPI" needs mpi4py and an MPI library: {error}',
                hint="Run: pip install mpi4py. Install an MPI library with pip install mpich or a system package.",
            ) from error
        self._mpi = MPI
        self._world = MPI.COMM_WORLD
        self._status = MPI.Status()
        self._guard = new_reentrant_lock()
        self._in_use = new_lock()
        self._process = os.getpid()
        self._farewell: Callable[[], None] | None = None
        self.rank: int = self._world.Get_rank()
        self.size: int = self._world.Get_size()
        self.gone: set[int] = set()
        atexit.register(self._end)

    # ---- one node at a time ----

    def take(self, farewell: Callable[[], None]) -> None:
        """Reserve MPI for the calling thread until `give_back`. `farewell` is called at interpreter exit.

        Raises:
            ClusterError: another node of this process does; MPI does not let this thread.
        """
        mpi = self._mpi
        if mpi.Query_thread() < mpi.THREAD_SERIALIZED and not mpi.Is_thread_main():
            raise ClusterError(
                "only the thread that initialised this MPI library may call it (its thread level is below "
                "MPI_THREAD_SERIALIZED)",
                hint="Call listen() in the main thread, or use an MPI that supports threads.",
            )
        if not self._in_use.acquire(blocking=False):
            raise ClusterError(
                f"another node of this process is rank {self.rank} already",
                sqlstate=sqlstate.OBJECT_IN_USE,
                hint="Over MPI each node is a process of its own.",
            )
        self._farewell = farewell

    def give_back(self) -> None:
        """Release the reservation made by `take`."""
        self._in_use.release()

    # ---- messages ----

    def send(self, rank: int, data: bytes, until_taken: bool = False) -> Any:
        """Begin to send; a request for `is_over`, to be kept until then: until it has left, or with `until_taken` until
        the other process has taken it in.

        Raises ConnectionError.
        """
        with self._guard:
            try:
                begin = self._world.Issend if until_taken else self._world.Isend
                return begin([data, self._mpi.BYTE], rank, TAG)
            except self._mpi.Exception as error:
                raise ConnectionError(f"MPI cannot send to rank {rank}: {error}") from error

    def is_over(self, request: Any) -> bool:
        """Whether a request has completed. Raises ConnectionError."""
        with self._guard:
            try:
                return bool(request.Test())
            except self._mpi.Exception as error:
                raise ConnectionError(f"MPI has lost a message: {error}") from error

    def next_arrival(self, fetches: int = 1) -> Arrival | None:
        """The next message that is there, from anybody; those of one sender in order. Raises ConnectionError.

        MPICH looks among the messages that it has, and then fetches others, which are seen by the next call. So it is
        asked once more than `fetches` says.
        """
        mpi = self._mpi
        with self._guard:
            try:
                message = self._world.Improbe(mpi.ANY_SOURCE, TAG, self._status)
                while message is None and fetches:
                    fetches -= 1
                    message = self._world.Improbe(mpi.ANY_SOURCE, TAG, self._status)
                if message is None:
                    return None
                data = bytearray(self._status.Get_count(mpi.BYTE))
                if len(data) > EAGER_BYTES:
                    return Arrival(self._status.Get_source(), data, message.Irecv([data, mpi.BYTE]))
                message.Recv([data, mpi.BYTE])
                return Arrival(self._status.Get_source(), data, None)
            except mpi.Exception as error:
                raise ConnectionError(f"MPI cannot receive: {error}") from error

    def next_message(self, deadline: float) -> Arrival | None:
        """The next message that is there, as a whole; None where that is not so by `time.monotonic()`.

        Raises ConnectionError.
        """
        arrival = self.next_arrival()
        while arrival is not None and arrival.request is not None and not self.is_over(arrival.request):
            if time.monotonic() > deadline:
                return None
            time.sleep(0.001)
        return arrival

    def _end(self) -> None:
        """The interpreter exits, perhaps beside a listener that nobody has stopped: it gets past the guard no more.

        The others are told.
        """
        if os.getpid() != self._process:
            return
        self._guard.acquire()
        if self._farewell is not None and not self._mpi.Is_finalized():
            with contextlib.suppress(ConnectionError):
                self._farewell()


@functools.cache
def this_job() -> MpiJob:
    """The job that this process belongs to. Without ``mpiexec`` it is one of a single process."""
    return MpiJob()


def settled(params: ClusterParams) -> ClusterParams:
    """Validate the parameters against the MPI job. Without `nodes`, every process is a member with quorum rank 1.

    Raises:
        InvalidParameterError: `nodeId` is not this process's rank; `nodes` names more processes than there are.
        NotSupportedError: there is no MPI here.
    """
    job = this_job()
    if params.nodeId != job.rank:
        raise wrong(
            "nodeId",
            f"{params.nodeId} is not the MPI rank of this process, which is {job.rank} of {job.size}",
            "Over MPI a node's id is its rank: mpi4py.MPI.COMM_WORLD.Get_rank().",
        )
    if len(params.nodes) > job.size:
        raise wrong(
            "nodes",
            f"names {len(params.nodes)} nodes, and this MPI job has {job.size} processes",
            f"Start it with: mpiexec -n {len(params.nodes)} python PROGRAM",
        )
    if params.nodes:
        return params
    return replace(params, nodes=[ClusterNodeParams("")] * job.size)
