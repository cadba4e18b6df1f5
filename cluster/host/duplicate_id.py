"""Asks the running members whether a node id is in use, before the node opens its files or its port."""

from collections import deque
from typing import Final

from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.transport.discover import ask_who_is_there
from exdbsql.schema.errors import DuplicateNodeIdError, Error

TIMEOUT_MS: Final = 2000
"""The time that each address has to answer."""


def refuse_duplicate_id(params: ClusterParams) -> None:
    """Raise DuplicateNodeIdError if a running node has the id in `params`.

    The configured addresses are asked, and each address that a member lists for the id. An offline member is no
    duplicate, because this node may restart or replace it. MPI ranks are unique and need no check.
    """
    if params.nwtype != "TCP":
        return
    nodes = [node for i, node in enumerate(params.nodes) if node.qrank or i == params.nodeId or not params.hub_only]
    pending, asked = deque(node.addr for node in nodes), {""}
    while pending:
        addr = pending.popleft()
        if addr in asked:
            continue
        asked.add(addr)
        try:
            answer = ask_who_is_there(
                addr, TIMEOUT_MS, params.tcp.ssl_params, params.secret, of_any_account=not params.secret_required
            )
        except Error:
            continue
        if answer.node_id == params.nodeId:
            raise DuplicateNodeIdError(
                f"node id {params.nodeId} is taken by the node that runs at {addr}",
                hint="Stop that process, or start this node with a free id and address.",
            )
        pending.extendleft(member.addr for member in answer.members if member.node_id == params.nodeId)
