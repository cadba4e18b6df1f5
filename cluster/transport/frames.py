"""The kinds of frames that nodes exchange, by connection.

Two nodes keep, in each direction, a *control* connection, and where needed a *bulk* connection: a heartbeat must never
queue behind a snapshot. Each node mends the connections that it dials, so no rule is needed for two that dial each other at once.

The node that dials sends, and the other answers only the handshake and pings. But where control connections are lines (``cluster/threads/polled_connections.py``), both send
on the one that the lower id has dialled: an answer then takes TCP's acknowledgement along, which would else be a packet of its own. (Not with
TLS, which asyncio cannot close in one direction: see ``Link.close``.)

==========  =====================================================================================================
frame       content after the kind
==========  =====================================================================================================
HELLO       see ``handshake.py``; the first frame of every connection
WELCOME     the acceptor's own hello
REFUSED     see ``handshake.py``; the connection is closed after it
PING, PONG  a number; sent where a connection was silent for ``keepAliveTime``. A ping may tell, behind it, for how many ms its sender will be silent
CONSENSUS   one message of the replica; ``channels.py`` says which go over a bulk connection
STOP        nothing: the sender's application has called ``stop()``; counts only where there is no quorum
ASK_APPLIED number of the question, log position: tell when that is applied there
APPLIED     number of the question
GIL_CONTENTION    how often the sender waits for its interpreter, in a hundred (``cluster/host/leader_transfer.py``)
REACH       ids of the nodes that the sender reaches, itself included (``cluster/host/leader_transfer.py``)
EXCHANGE    see ``cluster/exchange/coordinator.py``
DISCOVER    nothing; in place of HELLO
MEMBERS     id of the node that answers, its cluster's id, list of (node id, address, rank); the answer to DISCOVER
==========  =====================================================================================================
"""

from typing import Final

HELLO: Final = 1
WELCOME: Final = 2
REFUSED: Final = 3
PING: Final = 4
PONG: Final = 5
CONSENSUS: Final = 10
STOP: Final = 11
ASK_APPLIED: Final = 12
APPLIED: Final = 13
GIL_CONTENTION: Final = 14
REACH: Final = 15
EXCHANGE: Final = 30
DISCOVER: Final = 40
MEMBERS: Final = 41

CONTROL: Final = "control"
BULK: Final = "bulk"
MAX_BULK: Final = 8
"""Bulk connections of each direction between two nodes, at most; ``conn_pool_factor`` is in percent of this."""


def bulk_channel(lane: int, pool: int) -> str:
    """The bulk connection for a lane, of a pool of so many. What must keep its order uses one lane; lane 0 is snapshots'."""
    number = lane % pool
    return f"{BULK}{number}" if number else BULK


BULK_CHANNELS: Final = frozenset(bulk_channel(lane, MAX_BULK) for lane in range(MAX_BULK))
