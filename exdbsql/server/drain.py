"""Lets the clients of a node finish their work before it stops.

1. The node hands over the leadership as soon as it can (cluster/host/placement.py). It votes and commits until the end.
2. For `delay` seconds it serves as before, so that load balancers can notice that it is not ready.
3. It closes the SQL port. Clients and proxies take a refused connection to another node, but often not a refused login.
4. For at most `timeout` seconds, it ends each session that has had no work for `IDLE_S`. In the last `LAST_CALL_S`, it
   ends a session at its next pause, so that a busy client does not begin a transaction that cannot finish.
5. Within the same time, it stays for the clients of other draining voters, which may need it for a quorum.

The node does not present itself as a standby. Behind a load balancer, libpq's `target_session_attrs` would then fail
the connections for which the delay exists.
"""

from collections.abc import Callable
from time import monotonic, sleep
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

DEFAULT_TIMEOUT_S: Final = 7.0
IDLE_S: Final = 1.0
"""Covers the gaps between the statements of a web request, and between a pool's check and the use of the connection."""
LAST_CALL_S: Final = 1.0
LOGIN_S: Final = 2.0
"""How long after the port has closed an unfinished login keeps the node running."""
PEERS_S: Final = 0.1
"""How long a cluster node waits to hear that other nodes got their signal too."""
POLL_S: Final = 0.02


def drain(
    service: SqlService, delay_s: float, timeout_s: float, is_interrupted: Callable[[float], object] = sleep
) -> bool:
    """Wait until no client is left or the time is over. Return False at once if `is_interrupted`, which pauses, is true.

    This thread never waits for the event loop, which a hung disk can block.
    """
    replication, began = service.database.replication, monotonic()
    closes_at = began + delay_s
    deadline = closes_at + timeout_s
    last_call = deadline - min(LAST_CALL_S, timeout_s / 2)
    while (now := monotonic()) < deadline:
        if now >= closes_at:
            service.in_loop(service.end_idle_clients, IDLE_S if now < last_call else 0.0, now < closes_at + LOGIN_S)
        has_clients = not service.is_drained
        is_needed = replication is not None and (replication.node.drain(has_clients) or now < began + PEERS_S)
        if not (has_clients or is_needed):
            break
        if is_interrupted(POLL_S):
            return False
    return True
