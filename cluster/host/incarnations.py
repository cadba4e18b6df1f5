"""Creates the runtime and initial state of each incarnation of a node."""

from collections.abc import Callable

from exdbsql.cluster.core.ready import Saved
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.cluster.host.runtime import Runtime
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.replica.disk import LogDisk
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.cluster.state_machine import DistributedTables
from exdbsql.cluster.transport.exposure import require_protection
from exdbsql.cluster.transport.handshake import check_size
from exdbsql.cluster.transport.mpi_job import settled
from exdbsql.cluster.transport.sockets import Sockets


class RuntimeFactory:
    """Creates runtimes. The arguments are those of :class:`~exdbsql.cluster.host.node.ClusterNode`.

    Attributes:
        params: how the node takes part, from the next incarnation on.
    """

    def __init__(
        self,
        params: ClusterParams,
        machine: HostedMachine,
        store: DistributedTables,
        marker_file: MembershipFile,
        disk: LogDisk | None,
        *,
        debug: bool,
        restored: Saved | None = None,
        peer_service: PeerService | None = None,
    ) -> None:
        self.params = params
        self._machine = machine
        self._store = store
        self._marker_file = marker_file
        self._schema_text = machine.dictionary_text()
        check_size(self._schema_text)
        self._disk = disk
        self._debug = debug
        self._has_read = False
        self._restored = restored
        self._peer_service = peer_service
        self.weak_locks = WeakLocks()

    def begin(
        self, on_change: Callable[[], None], resumed: Runtime | None = None, *, founds: bool | None = None
    ) -> Runtime:
        """Create the next runtime, continuing the previous one if given.

        For `on_change` and `founds`, see :class:`Runtime`.
        """
        runtime = Runtime(
            self.params,
            self._machine,
            self._store,
            self._marker_file,
            self._schema_text,
            on_change,
            self.weak_locks,
            resumed,
            self._debug,
            self._disk,
            None if resumed is not None else self._read_disk(),
            founds,
        )
        if self._peer_service is not None:
            runtime.peer_calls.service = self._peer_service
        return runtime

    def abandon_cluster(self) -> None:
        """Record that the node has left its cluster, although no quorum has removed it."""
        self._marker_file.leave()

    def _read_disk(self) -> Saved | None:
        """What the node's first incarnation in a cluster begins with.

        Each further one begins with nothing, but where it goes on with the former: what that has left on the disk is
        not the log of this one.
        """
        if self._disk is None:
            restored, self._restored = self._restored, None
            return restored
        if self._has_read:
            self._disk.erase()
            return None
        self._has_read = True
        return self._disk.read()


def usable(params: ClusterParams) -> ClusterParams:
    """Validate the protection, the TLS files and the MPI rank now, instead of in `listen()`."""
    if params.nwtype == "MPI":
        return settled(params)
    require_protection(params)
    Sockets(params.tcp)
    return params
