"""Decides which peers may connect, and records the refusals in both directions while the node waits (R21).

The checks are in cluster/transport/handshake.py. A peer is admitted if its dictionary is one that the cluster started
from. The digests of initial dictionaries that this peer knows are then trusted too. starting_schema.py has the exceptions.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from exdbsql.cluster.core.bootstrap import STATELESS
from exdbsql.cluster.core.budget import Budget
from exdbsql.cluster.core.phases import ASKING
from exdbsql.cluster.features import LOWEST_LEVEL, PREVIOUS_RELEASE, SUPPORTED_LEVEL, MemberLevels
from exdbsql.cluster.host.foreign_members import ForeignMembers
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.cluster.host.starting_schema import SchemaAdmission
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.transport.frames import CONTROL
from exdbsql.cluster.transport.handshake import MAX_DIGESTS, Hello, Refusal, check_hello, digest_of, refuse_level
from exdbsql.schema.errors import Error, ProtocolError

MANY_REASONS: Final = 20
"""So many reasons of other nodes are kept."""

MANY_LINES: Final = 100
"""Lines that are kept of each."""


class PeerAdmission:
    """The :class:`~exdbsql.cluster.transport.tcp.AdmissionPolicy` of one incarnation in a cluster.

    Attributes:
        reasons: by node id, what other nodes say against this one, and this one against them.
    """

    def __init__(
        self,
        replica: Replica,
        machine: HostedMachine,
        schema: SchemaAdmission,
        levels: MemberLevels,
        foreign: ForeignMembers,
        finish: Callable[[Error], None],
        on_change: Callable[[], None],
    ) -> None:
        """`schema`: presents the dictionary that the node was started with.

        `finish`: ends the incarnation. `on_change`: told of new reasons.
        """
        self.reasons: dict[int, str] = {}
        self._replica = replica
        self._machine = machine
        self._levels = levels
        self._foreign = foreign
        self._schema = schema
        self._first_digest = digest_of(schema.presented)
        self._digests = {self._first_digest}
        self._finish = finish
        self._on_change = on_change

    def own_hello(self, channel: str) -> Hello:
        """Return this node's hello."""
        config, core = self._replica.config, self._replica.core
        # An empty node that has only heard of a cluster follows a forced recovery, so no peer may refuse it for that.
        is_unbound = core.phase == ASKING and not (core.has_marker or config.left_marker or core.log.last_index)
        return Hello(
            node_id=config.node_id,
            incarnation=config.incarnation,
            addr=config.addr,
            rank=config.rank,
            cluster_id=0 if is_unbound else core.cluster,
            running=self._is_running,
            channel=channel,
            modes=(("disk", config.durable),),
            dictionary=self._schema.presented,
            digests=tuple(sorted(self._digests)),
            # Who was in no cluster yet belongs to the one that it was told of, and to none of its kin.
            lineage=core.lineage if core.has_marker else (),
            level=SUPPORTED_LEVEL,
            known_levels=tuple(self._levels.known.items()),
            hub_only=config.hub_only,
        )

    @property
    def _is_running(self) -> bool:
        """A member of a cluster that is formed: what others say against such a node does not end it."""
        return self._replica.core.phase == "normal"

    def check_hello(self, hello: Hello) -> Refusal | None:
        """Return the refusal for a peer, or None to admit it."""
        if (refusal := self.check_key(hello.node_id, hello.site_key)) is not None:
            return refusal
        own = self.own_hello(CONTROL)
        self._foreign.greeted(hello, own, self._replica.core.configuration)
        if hello.site_key is not None:  # Its dictionary is not parsed. If that differs, it gets a snapshot.
            refusal = check_hello(hello, own, (), lambda text, sides: [])
            return refusal or refuse_level(hello, own, self._replica.logged_level, is_voter=False)
        accepted = self._digests
        if self._replica.config.durable and hello.cluster_id == own.cluster_id != 0:
            # Members may have joined at different versions of the schema, and a restart loses the digests.
            accepted = accepted | {digest_of(hello.dictionary)}
        refusal = check_hello(hello, own, accepted, self._machine.dictionary_difference)
        if refusal is None or refusal.reason == "dictionary":
            refusal = self._check_level(hello, own) or self._schema.review(hello, own, refusal)
        if refusal is not None:
            self._note(hello.node_id, refusal)
        return refusal

    def check_key(self, node_id: int, site_key: str | None) -> Refusal | None:
        """A node ID with an admission connects only with its key, and a site's certificate needs an admission."""
        admission, core = self._machine.confinement.admissions().get(node_id), self._replica.core
        if admission is None and site_key is None:
            return None
        if admission is None or core.config.hub_only:
            why = "has not been admitted"
        elif admission.removed or site_key in admission.removed_keys:
            why = "has been removed"
        elif site_key != admission.key:
            why = "is confined, and needs the certificate with its admitted key"
        elif not admission.is_active(core.cluster):
            why = f"is suspended until cluster {core.cluster:016x} runs ALTER CLUSTER ADMIT SITE"
        else:
            return None
        return Refusal("admission", f"site {node_id} {why}", refused_by=core.id)

    def budget_of(self, site: int) -> Budget:
        """The traffic that a confined site has left."""
        return self._replica.gate.traffic[site]

    def _check_level(self, hello: Hello, own: Hello) -> Refusal | None:
        """This node stops if its cluster still runs with a voter that is too old, which a leader would cut off."""
        replica = self._replica
        is_voter = (replica.core.configuration.member(hello.node_id) or hello).rank > 0 and not hello.hub_only
        # A site of the previous release would stop at an activation, so it is refused once the log has one. A voter is
        # refused only after that entry is applied, because it may be needed to commit or discard the entry.
        level = replica.feature_level if is_voter else replica.logged_level
        refusal = refuse_level(hello, own, level, is_voter=is_voter)
        if refusal is not None and is_voter and hello.running and replica.logged_level < LOWEST_LEVEL:
            steps = (
                f"Stop node {hello.node_id} and all other such voters of a durable cluster, and start them with this "
                "version. For a rolling upgrade, start this node with its former release, upgrade the cluster to "
                f"{PREVIOUS_RELEASE}, and run ALTER CLUSTER UPGRADE first."
            )
            self._finish(ProtocolError(refusal.message, hint=steps))
        return refusal

    def admitted(self, hello: Hello) -> None:
        """A peer is let in: its dictionary is one that this cluster started from."""
        self.reasons.pop(hello.node_id, None)
        if hello.site_key is not None:  # The runtime may not have seen its admission yet.
            self._replica.core.sites.confined |= {hello.node_id}
        self._levels.learn(hello.node_id, hello.level, hello.known_levels)
        begins_alike = digest_of(hello.dictionary) == self._first_digest
        elsewhere = self._replica.core.begin_elsewhere
        (elsewhere.discard if begins_alike else elsewhere.add)(hello.node_id)
        for digest in (digest_of(hello.dictionary), *hello.digests):
            if len(self._digests) < MAX_DIGESTS and hello.site_key is None:
                self._digests.add(digest)

    def refused(self, refusal: Refusal) -> None:
        """Another node did not let this one in."""
        self._foreign.refused(refusal)
        if refusal.reason == "dictionary" and not self._is_running:
            peer = self._replica.core.known.get(refusal.refused_by)
            if peer is not None and self._schema.may_overcome(refusal, peer.addr):
                refusal = replace(refusal, fatal=False)
        if refusal.fatal and (refusal.reason == "duplicate" or not self._is_running):
            cause = self._machine.schema.refusal if refusal.reason == "dictionary" else None
            self._finish(cause or refusal.to_error())
        elif refusal.reason != "self":
            self._note(refusal.refused_by, refusal)
            self._on_change()

    def stop_without_schema(self) -> None:
        """End a node whose start-up schema is refused, if it would have to found a cluster."""
        core = self._replica.core
        if core.phase in STATELESS:
            voters = [one.node_id for one in core.known.values() if one.rank and one.addr and one.node_id != core.id]
            if (error := self._schema.failure(voters)) is not None:
                self._finish(error)

    def _note(self, node_id: int, refusal: Refusal) -> None:
        """What speaks against another node, or another node against this one.

        Only so much is kept, for strangers have a say too.
        """
        self.reasons.pop(node_id, None)
        while len(self.reasons) >= MANY_REASONS:
            del self.reasons[next(iter(self.reasons))]
        self.reasons[node_id] = "\n".join((refusal.message, *refusal.lines[:MANY_LINES]))
