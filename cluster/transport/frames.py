"""The kinds of frames that nodes exchange.

Two nodes keep a *control* connection in each direction and open *bulk* connections on demand, so a heartbeat never
queues behind a snapshot. Each node reconnects its own outgoing connections, so simultaneous dialling needs no rule.

The dialling node sends; the other answers only the handshake and pings. With direct polling
(cluster/threads/event_loop.py), both send on the control connection dialled by the lower id, so replies carry
the TCP acknowledgements. This does not apply to TLS, which asyncio cannot half-close (``Link.close``).

A *site* (``hub_only``) is never dialled. It opens a control connection and `SITE_CHANNELS` to each voter, and both ends
send on them. If one breaks, all are closed, so no frame is lost while the peer is up.

The content after the kind is:

- AUTH: a SCRAM message; see secret.py.
- HELLO: see handshake.py. It is the first frame of a connection, apart from AUTH.
- WELCOME: the acceptor's own hello.
- REFUSED: see handshake.py. The connection is then closed.
- PING, PONG: a number. A ping follows ``keepAliveTime`` of silence.
- PART: new bytes of a frame, the offset and length of kept ones, or the checksum that ends it (resumption.py).
- CONSENSUS: one message of the replica. channels.py chooses the connection.
- STOP: nothing. The sender has called ``stop()``; this counts only without a quorum.
- ASK_APPLIED: a request number and a log position. The receiver replies once it has applied that position.
- APPLIED: the request number.
- GIL_CONTENTION: the sender's percentage of delayed samples (cluster/host/leader_transfer.py).
- REACH: the ids of the nodes that the sender reaches, including itself (same module). The leader also gets
  a form with the round trips to them (cluster/host/placement.py).
- LOCKS: a packet of cluster/locks/channel.py.
- PROGRESS: the sender's version, commit index and applied position.
- EXCHANGE: see cluster/exchange/frames.py.
- PEER_CALL, PEER_REPLY: see cluster/host/peer_calls.py.
- DISCOVER: nothing, True for the definitions, or a request for a node ID. It is sent instead of HELLO.
- MEMBERS: the reply to DISCOVER: node id, cluster id and a list of (node id, address, rank). The definitions, the
  requested ID or the reason for its absence can follow.
"""

from typing import Final

HELLO: Final = 1
WELCOME: Final = 2
REFUSED: Final = 3
PING: Final = 4
PONG: Final = 5
AUTH: Final = 6
PART: Final = 7
CONSENSUS: Final = 10
STOP: Final = 11
ASK_APPLIED: Final = 12
APPLIED: Final = 13
GIL_CONTENTION: Final = 14
REACH: Final = 15
LOCKS: Final = 16
PROGRESS: Final = 17
EXCHANGE: Final = 30
PEER_CALL: Final = 35
PEER_REPLY: Final = 36
DISCOVER: Final = 40
MEMBERS: Final = 41

CONTROL: Final = "control"
BULK: Final = "bulk"
MAX_BULK: Final = 8
"""Bulk connections of each direction between two nodes, at most; ``conn_pool_factor`` is in percent of this."""


def bulk_channel(lane: int, pool: int) -> str:
    """The bulk connection for a lane, of a pool of so many.

    What must keep its order uses one lane; lane 0 is snapshots'.
    """
    number = lane % pool
    return f"{BULK}{number}" if number else BULK


BULK_CHANNELS: Final = frozenset(bulk_channel(lane, MAX_BULK) for lane in range(MAX_BULK))

SITE_CHANNELS: Final = (bulk_channel(0, 2), bulk_channel(1, 2))
"""A site's bulk connections: one for the log and snapshots, and one for exchanges and peer calls."""
