"""Lets all nodes prepare a schema change or a large commit before its entry is proposed (R15).

The origin polls each active member with peer calls, outside the log. A member that does not know the commit fetches
its plan and runs it in a thread. It then follows the commits until the entry claims the builds. The origin proposes the
entry when all members that answer are ready. Lost members (R19) and confined sites take no part. Other sites may be
slow, so in all the origin waits for them at most twice as long as its own preparation takes.

A site is linked only to the voters. If the origin is a learner, the leader of that moment therefore relays the
announcement to the other learners. It reports that it is ready when they are. After its own preparation, it waits
for sites at most as long as that took.

Nothing here can change an outcome. A node that misses the preparation runs it when the entry arrives.

A member discards its builds when the origin says so. Unless the entry is being applied, it also does when the origin
disconnects before they are finished, or is silent for 30 seconds.

A long commit in memory needs no preparation if all members confirm that they have room for it (`members_have_room`).
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from time import monotonic, sleep
from typing import Any, Final, Protocol

from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.engine.builds.builder import AbandonedError, Builds, OnlineBuilder
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.placement.sizes import Demand
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.preemption import blocking, give_way

log = logging.getLogger("exdbsql.cluster")

POLL_S: Final = 0.02
SILENCE_S: Final = 3.0
"""The origin does not wait for a member that has not answered for this long."""

SITE_POLL_S: Final = 0.1
SITES_PER_POLL: Final = 32
"""With more sites than this, the interval between two polls of one site grows in proportion."""
SITE_START_S: Final = 1.0
"""A site that reports no progress this long after its first poll lags in the log, and is not awaited."""

SLICE_BYTES: Final = 256 << 10
"""A member fetches one slice of the plan at a time, so that the log and the heartbeats share a slow link with it."""

KEPT_S: Final = 30.0
"""A member discards a preparation if the origin does not poll it or send the next slice for this long."""

ATTEMPTS: Final = 3
"""A member receives the plan at most this often. Its preparation can fail on rows that a later commit corrects."""

FAILURES: Final = Error, RecursionError, MemoryError, ImportError, OSError
"""These end only a member's preparation. The entry then does the work, and decides."""

_ROOM: Final = "has room"
_START: Final = "start builds"
_FETCH: Final = "fetch plan"
_POLL: Final = "poll builds"
_END: Final = "end builds"


class AppliedLog(Protocol):
    """The state machine of a node."""

    @property
    def position(self) -> int:
        """How far it has applied the log."""

    def position_for(self, key: bytes) -> int:
        """Return how far a member must have applied the log for a preparation of this node."""

    def prepare_bulk(self, plan: bytes, builder: OnlineBuilder) -> None:
        """Ask `builder` for all that a plan needs."""


@dataclass(slots=True)
class _MemberPreparation:
    """One preparation on a member. It starts at the log position `starts_at`, and is useless from `ends_at` on.

    `origin` has announced it. On the leader, `relay` passes that on, and `awaits_relay` says that it still waits.
    """

    origin: int
    starts_at: int
    builds: Builds
    ends_at: int | None = None
    polled: float = field(default_factory=monotonic)
    relay: Announcement | None = None
    awaits_relay: bool = False


class BuildService:
    """A PeerService that runs the preparations of other nodes, and passes all other requests to `fallback`.

    Args:
        engine: the database.
        applied: its state machine.
        node: returns the cluster node.
        fallback: the next service.
    """

    def __init__(self, engine: Engine, applied: AppliedLog, node: Callable[[], Any], fallback: PeerService) -> None:
        self._engine, self._applied, self._node, self._fallback = engine, applied, node, fallback
        self._preparations: dict[bytes, _MemberPreparation] = {}

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """See PeerService. A start or a poll returns whether a preparation is ready, and its rows done and in total."""
        match arguments:
            case [str(kind), [*table_ids], int(added), int(decoded), int(encoded)] if kind == _ROOM:
                return self._has_room(table_ids, Demand(added, decoded, encoded))
            case [str(kind), bytes(key), int(position), b""] if kind == _START:
                if key not in self._preparations:
                    preparation = self._preparations[key] = _MemberPreparation(
                        node_id, position, Builds(self._engine.jobs)
                    )
                    preparation.builds.is_busy = True
                    self._engine.online_builds[key] = preparation.builds
                    try:
                        self._engine.supervisor.start("build", self._run, key, preparation)
                    except RuntimeError:  # The entry builds what was not prepared.
                        self._end(key, preparation)
                return self._state(key)
            case [str(kind), bytes(key), int(start)] if kind == _FETCH:
                builds = self._engine.online_builds.get(key)
                return builds.plan[start : start + SLICE_BYTES] if builds is not None and builds.plan else None
            case [str(kind), bytes(key)] if kind == _POLL:
                return self._state(key)
            case [str(kind), bytes(key), int(position)] if kind == _END:
                if (ending := self._preparations.get(key)) is not None:
                    ending.ends_at = position
                return None
        return self._fallback.answer(node_id, arguments)

    def members_have_room(self, table_ids: list[int], demand: Demand) -> bool:
        """Ask all other members. One that is absent, confined or silent may have no room."""
        node, end = self._node(), monotonic() + SILENCE_S
        status = node.status()
        others = {member.node_id for member in status.members} - {status.node_id}
        if not others <= status.awaited:
            return False
        requests = [node.send_to_peer(one, [_ROOM, table_ids, *demand]) for one in others]
        with blocking():
            for request in requests:
                while not request.wait(POLL_S) and monotonic() < end:
                    give_way()
                if request.result is not True:
                    return False
        return True

    def _has_room(self, table_ids: list[int], demand: Demand) -> bool:
        engine = self._engine
        stores = list(map(engine.tables_by_id.get, table_ids))
        if engine.memory.allowed_growth is not None or any(one and one.is_on_disk for one in stores):
            return False
        tables = [None if one is None else one.definition for one in stores]
        return engine.placement.fits_entry(demand) and not engine.placement.wants_any_on_disk(tables, demand.added)

    def _state(self, key: bytes) -> list[object] | None:
        preparation = self._preparations.get(key)
        if preparation is None:
            return None
        preparation.polled = monotonic()
        builds = preparation.builds
        return [
            not (builds.is_busy or builds.is_behind or preparation.awaits_relay),
            *(builds.job.progress or ("", 0, 0))[1:],
        ]

    def peer_lost(self, node_id: int) -> None:
        """Stop the node's unfinished preparations. The entry of a finished one may be on its way."""
        for preparation in list(self._preparations.values()):
            if preparation.origin == node_id and preparation.builds.is_busy and not preparation.builds.is_awaited:
                preparation.ends_at = 0
                preparation.builds.close()
        self._fallback.peer_lost(node_id)

    def close(self) -> None:
        """Stop all preparations."""
        for preparation in list(self._preparations.values()):
            preparation.builds.close()

    def _run(self, key: bytes, preparation: _MemberPreparation) -> None:
        engine = self._engine

        def check_wanted() -> None:
            if monotonic() > preparation.polled + KEPT_S and not preparation.builds.is_awaited:
                preparation.ends_at = 0
            if (
                preparation.ends_at is not None and self._applied.position >= preparation.ends_at
            ) or preparation.builds.is_closed:
                raise AbandonedError
            if preparation.relay is not None:
                preparation.relay.keep_alive()

        try:
            while self._applied.position < preparation.starts_at and not preparation.builds.is_awaited:
                check_wanted()
                sleep(POLL_S)
            plan = self._fetch(key, preparation, check_wanted)
            self._relay(key, preparation, plan)
            builder = OnlineBuilder(preparation.builds, engine.commit_lock, check_wanted)
            self._applied.prepare_bulk(plan, builder)
            sites_s = 2 * preparation.builds.elapsed_s
            while True:
                builder.catch_up()
                preparation.awaits_relay = preparation.relay is not None and bool(preparation.relay.awaited(sites_s))
                preparation.builds.is_busy = False
                sleep(POLL_S)
                check_wanted()
        except AbandonedError:
            pass
        except FAILURES as error:
            log.debug("a build for node %d failed: %s", preparation.origin, type(error).__name__)
        finally:
            self._end(key, preparation)

    def _fetch(self, key: bytes, preparation: _MemberPreparation, check_wanted: Callable[[], None]) -> bytes:
        """Return the plan. Raises AbandonedError, also if the entry would have to wait for the origin."""
        preparation.builds.job.report("receiving the plan", 0, 1)
        plan = bytearray()
        while True:
            request = self._node().send_to_peer(preparation.origin, [_FETCH, key, len(plan)])
            end = monotonic() + KEPT_S
            while not request.wait(POLL_S):
                check_wanted()
                if preparation.builds.is_awaited or monotonic() > end:
                    raise AbandonedError
            if preparation.builds.is_awaited or not isinstance(request.result, bytes):
                raise AbandonedError
            plan += request.result
            if len(request.result) < SLICE_BYTES:
                return bytes(plan)

    def _relay(self, key: bytes, preparation: _MemberPreparation, plan: bytes) -> None:
        node = self._node()
        status = node.status()
        if status.leader == status.node_id and preparation.origin in status.learners:
            preparation.builds.plan = plan
            preparation.relay = Announcement(node, key, preparation.starts_at, status.learners - {preparation.origin})
            preparation.relay.poll()

    def _end(self, key: bytes, preparation: _MemberPreparation) -> None:
        self._engine.online_builds.pop(key, None)
        try:
            if preparation.relay is not None and preparation.ends_at is not None:
                preparation.relay.end(preparation.ends_at)
            preparation.builds.close()
        finally:
            del self._preparations[key]
            preparation.builds.is_busy = False  # The entry may be waiting for this.


@dataclass(slots=True)
class _Member:
    """What the origin knows of one member's preparation. `state` is its last answer."""

    request: Any = None
    asked: float = 0.0
    attempts: int = 0
    state: Any = None


class Announcement:
    """The origin's side of one preparation. One thread at a time may use it.

    Args:
        node: the cluster node.
        key: identifies the builds, also in the entry. The members fetch the plan from these.
        position: the log position that a member must have applied.
        among: if given, only these members take part.
    """

    def __init__(self, node: Any, key: bytes, position: int, among: frozenset[int] | None = None) -> None:
        self._node, self._key, self._among = node, key, among
        self._start: list[object] = [_START, key, position, b""]
        self._members: dict[int, _Member] = {}
        self._began, self._polled = monotonic(), 0.0

    def keep_alive(self) -> None:
        """Poll now and then, so that the members keep their builds and a member that returns begins."""
        if monotonic() > self._polled + SILENCE_S / 10:
            self.poll()

    def awaited(self, sites_s: float) -> list[tuple[int, int, int]]:
        """Like `poll`, but a site counts only until `sites_s` after the announcement, and only if it has begun."""
        busy, sites, elapsed_s = self.poll(), self._node.status().sites, monotonic() - self._began
        start_s = SITE_START_S + _site_poll_s(sites)
        return [
            (node_id, done, total)
            for node_id, done, total in busy
            if node_id not in sites or (elapsed_s < sites_s and (total or elapsed_s < start_s))
        ]

    def poll(self) -> list[tuple[int, int, int]]:
        """Ask the members without waiting. Return the node id, rows done and total of each that is still busy."""
        busy, self._polled = [], monotonic()
        status = self._node.status()
        members = (status.awaited if self._among is None else status.awaited & self._among) - {status.node_id}
        site_poll_s = _site_poll_s(status.sites)
        for node_id in sorted(members):
            member = self._members.setdefault(node_id, _Member())
            if self._is_busy(node_id, member, site_poll_s if node_id in status.sites else 0):
                busy.append((node_id, *(member.state or (False, 0, 0))[1:]))
        return busy

    def _is_busy(self, node_id: int, member: _Member, interval_s: float) -> bool:
        if member.request is not None:
            if not member.request.wait(0):
                return monotonic() < member.asked + SILENCE_S and not (member.state and member.state[0])
            member.state, member.request = member.request.result, None
            if isinstance(member.state, Exception):  # it starts afresh when it is connected again
                del self._members[node_id]
                return False
        if member.state is None and member.attempts == ATTEMPTS:
            return False
        if monotonic() >= member.asked + interval_s:
            member.attempts += member.state is None
            arguments = self._start if member.state is None else [_POLL, self._key]
            member.request, member.asked = self._node.send_to_peer(node_id, arguments), monotonic()
        return not (member.state and member.state[0])

    def end(self, position: int) -> None:
        """Tell the members that no entry after `position` needs the builds."""
        for node_id in self._members:
            self._node.send_to_peer(node_id, [_END, self._key, position])


def _site_poll_s(sites: frozenset[int]) -> float:
    return SITE_POLL_S * max(1, len(sites) / SITES_PER_POLL)
