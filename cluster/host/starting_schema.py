"""Lets a node enter an existing cluster, although its start-up schema differs from the cluster's or is refused.

Earlier releases read some schemas differently, so in their clusters a difference proves nothing:

1. A running member of such a cluster admits every dictionary. The leader sends a snapshot to a node that began elsewhere.
2. A node that is in no running cluster trusts a running peer that has welcomed it, or that runs an earlier release. It
   learns the cluster's digests from that peer.
3. An earlier release refuses the node until then, and does not dial a site or an unknown node. The node therefore fetches
   the current definitions, and presents those.

Nodes that are in no running cluster still compare their dictionaries, so no cluster is founded on two readings. A node
whose schema is refused admits none of them. It stops once it knows that no voter runs a cluster.
"""

import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from threading import Thread
from time import monotonic
from typing import Final, NamedTuple

from exdbsql.cluster.features import LEVEL_6_FORMS
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.transport.discover import ask_who_is_there
from exdbsql.cluster.transport.handshake import Hello, Refusal
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.supervisor import PROCESS

log = logging.getLogger("exdbsql.cluster")

GRACE_S: Final = 2.0
"""A node without a schema stops this much later. The other founders hear of it meanwhile, and unlisted members can dial."""

_ANSWER_MS: Final = 10_000
_MANY_LINES: Final = 20


class StartingSchema(NamedTuple):
    """What a node's host knows about its start-up schema.

    Attributes:
        refusal: why the schema cannot found a cluster.
        is_cluster_old: tells whether the node's cluster was founded below feature level 6.
        text_of: turns the encoded definitions of a discovery into canonical DDL.
    """

    refusal: Error | None = None
    is_cluster_old: Callable[[], bool] = bool
    text_of: Callable[[bytes], str] = bytes.decode


class SchemaAdmission:
    """One incarnation's exceptions to the comparison of dictionaries.

    Attributes:
        presented: the dictionary of this node's hello.
    """

    def __init__(self, schema: StartingSchema, text: str, params: ClusterParams) -> None:
        self.presented = self._text = text
        self._schema = schema
        self._params = params
        self._runs_cluster: dict[int, bool] = {}
        self._hopeless_since: float | None = None
        self._fetcher: Thread | None = None

    def review(self, hello: Hello, own: Hello, refusal: Refusal | None) -> Refusal | None:
        """The final answer to a peer, given the comparison of dictionaries by `check_hello`."""
        self._runs_cluster[hello.node_id] = hello.running
        if not (own.running or hello.running):
            return self._refuse_founder(hello, own, refusal)
        if own.running:
            is_excused = self._schema.is_cluster_old()
        else:
            is_excused = hello.running and (hello.dials == -1 or hello.level < LEVEL_6_FORMS)
        if refusal is None or not is_excused:
            return refusal
        log.warning("%s; the cluster's definitions apply:\n%s", refusal.message, "\n".join(refusal.lines))
        return None

    def _refuse_founder(self, hello: Hello, own: Hello, refusal: Refusal | None) -> Refusal | None:
        """Founders need equal texts. The comparison of definitions omits some clauses, more so in earlier releases."""
        if (error := self._schema.refusal) is not None:
            message = f"the start-up schema of node {own.node_id} cannot found a cluster"
            return Refusal("dictionary", message, (error.message,), refused_by=own.node_id)
        is_durable_member = dict(own.modes)["disk"] and hello.cluster_id == own.cluster_id != 0
        if refusal is not None or is_durable_member or hello.dictionary == self._text:
            return refusal
        ours, theirs = set(self._text.split("\n\n")), set(hello.dictionary.split("\n\n"))
        lines = tuple(f"only on node {(own if one in ours else hello).node_id}: {one}" for one in sorted(ours ^ theirs))
        message = f"the dictionary of node {hello.node_id} differs from the one of node {own.node_id}"
        return Refusal("dictionary", message, lines[:_MANY_LINES], refused_by=own.node_id)

    def may_overcome(self, refusal: Refusal, addr: str) -> bool:
        """Note that the peer at `addr` has refused this node's dictionary. Return whether another attempt may succeed."""
        self._runs_cluster[refusal.refused_by] = refusal.fatal
        if not refusal.fatal or refusal.level >= LEVEL_6_FORMS:
            return False
        if self._fetcher is None or not self._fetcher.is_alive():
            self._fetcher = PROCESS.start("definitions", self._fetch, addr)
        return True

    def _fetch(self, addr: str) -> None:
        params = self._params
        for secret in dict.fromkeys((params.secret, params.fallback_secret)):
            with suppress(Error):  # The next refusal repeats it.
                found = ask_who_is_there(addr, _ANSWER_MS, params.tcp.ssl_params, secret, with_definitions=True)
                if found.definitions is not None:
                    # The comment gives the text a digest of its own. With the leader's, this node would get no snapshot.
                    self.presented = f"{self._schema.text_of(found.definitions)}\n-- Fetched by node {params.nodeId}.\n"
                    return

    def failure(self, voters: Collection[int]) -> Error | None:
        """The refusal of the schema, once none of the other `voters` has a cluster that this node could join."""
        if self._schema.refusal is None or any(self._runs_cluster.values()) or set(voters) - self._runs_cluster.keys():
            self._hopeless_since = None
            return None
        self._hopeless_since = self._hopeless_since or monotonic()
        return self._schema.refusal if monotonic() - self._hopeless_since >= GRACE_S else None
