"""Nodes fall sick and recover, while each has a writer, a reader, a locking session and advisory locks (R19).

Liveness: the work of the healthy nodes ends within the bounds of the fault, which lasts longer than these. The number of
elections is bounded, no healthy node is excluded, and healed nodes return.

Safety: a lost node has neither a lease nor a lock that the log honours. No two sessions trust one advisory lock.
"""

from functools import partial

from exdbsim.advisory_world import Holder
from exdbsim.checks import Violation
from exdbsim.fence_world import FenceSession
from exdbsim.timed_hosts import FOREVER_MS, Condition, TimedWorld
from exdbsql.cluster.core.entries import REVOKE
from exdbsql.cluster.core.health_states import DAMAGED, FULL
from exdbsql.cluster.core.phases import LEADER
from exdbsql.cluster.core.ready import HealthChanged
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.cluster.replica.lock_epochs import EPOCH, NO_EPOCH

COMMIT_MS = 5000
LOCK_MS = 12_000
SILENCE_MS = 13_000
"""After so long, the transport has closed the connections of a stalled node. Only that ends the waits for a site."""
RETURN_MS = 12_000

SHAPES = {
    "three": (1, 1, 1),
    "five": (1, 1, 1, 1, 1),
    "learner": (1, 1, 1, 0),
    "site": (1, 1, 1, 0),
    "one voter": (1, 0, 0),
}
SICKNESSES = {
    "hung disk": {"sync_ms": FOREVER_MS},
    "slow disk": {"sync_ms": 700},
    "very slow disk": {"sync_ms": 4000},
    "hung apply": {"apply_ms": FOREVER_MS, "apply_progresses": False},
    "full": {"storage": FULL},
    "damaged": {"storage": DAMAGED},
    "silent link": {"link_ms": FOREVER_MS},
    "slow link": {"link_ms": 20_000},
    "congested link": {"link_ms": 20_000, "builds_up": True},
    "slow bulk": {"bulk_ms": 20_000},
}
COMMON = {
    "slow disk": {"sync_ms": 700},
    "very slow disk": {"sync_ms": 4000},
    "long apply": {"apply_ms": 8000},
    "full": {"storage": FULL},
    "damaged": {"storage": DAMAGED},
}
"""What strikes all nodes at once."""
FAULTS = [
    *((who, what) for who in ("leader", "follower") for what in SICKNESSES),
    *(("all", what) for what in COMMON),
    ("all", "hiccups"),
    ("all", "large row"),
    ("all", "slow checkpoints"),
    ("all", "slow bulk"),
]


class WaitingSession(FenceSession):
    """Never stops waiting. After some commits it waits for all nodes, as DDL does."""

    finished_at, epoch = 0, NO_EPOCH

    def later(self, action, longest_ms=15):
        self.world.at(self.world.rng.randrange(min(longest_ms, 300)), partial(self.world.when_awake, self.node, action))

    def request(self, requests, then):
        super().request([LockRequest(one.owner, one.space, one.keys, one.mode) for one in requests], then)

    def time_out(self, requests):
        pass

    def abandon(self, locks):
        pass

    def decided(self, result):
        self.world.say(f"session {self.owner} has its outcome: {result}")
        if result is not None:
            if self.world.is_harmless:
                raise Violation(f"session {self.owner} lost its locks without need")
            self.later(self.end)
        elif self.world.rng.random() < 0.3:
            self.world.hosts[self.node.id].wait_applied_everywhere(self.finish)
        else:
            self.finish()

    def finish(self, _=None):
        self.finished_at = self.world.now
        self.world.at(self.world.rng.randrange(1000), partial(self.later, self.end))


class SickWorld(TimedWorld):
    """Consecutive seeds begin with each fault in each shape. A random second fault follows the recovery."""

    def __init__(self, seed, trace=False, shape=None, faults=None):
        self.shape = shape or list(SHAPES)[seed // len(FAULTS) % len(SHAPES)]
        super().__init__(seed, trace, SHAPES[self.shape])
        self.plan = faults or [FAULTS[seed % len(FAULTS)], self.rng.choice(FAULTS)]
        self.holders, self.endings, self.is_harmless = [], 0, False
        self.spared = set()
        """The nodes that must not be excluded."""

    def settings(self, node):
        return self.timing | {"hub_only": self.shape == "site" and node is self.nodes[-1]}

    def run(self):
        try:
            self.play()
        finally:
            for host in self.hosts.values():
                host.fiber.throw()  # the collector cannot free a suspended fiber

    def play(self):
        for node in self.nodes:
            self.start(node)
        self.require(self.all_ready, "no cluster forms")
        self.sessions = [WaitingSession(self, node, 0) for node in self.nodes]
        self.start_sessions()
        for node in self.nodes:
            self.when_awake(node, partial(self.write_and_read, node))
        self.check_holders()
        for number, (who, what) in enumerate(self.plan, 1):
            self.take_advisory_locks(10 * number)
            self.run_until(self.now + self.rng.randrange(500, 1500))
            self.say(f"FAULT {self.shape}, {who}: {what}; node {self.leader().id} leads")
            if what == "hiccups":
                self.hiccups()
            elif what == "slow spells":
                self.slow_spells()
            elif what == "large row":
                self.freeze_in_turn({"has_large_commit": True}, rest_ms=1000)
            elif what == "slow checkpoints":
                self.strike_all(COMMON["slow disk"])
                self.freeze_in_turn(COMMON["slow disk"], rest_ms=5000)
            elif (who, what) == ("all", "slow bulk"):
                self.slow_network()
            elif who == "all":
                self.strike_all(COMMON[what])
            else:
                self.strike_some(who, SICKNESSES[what])
            self.recover()
        self.faults = False
        self.finish_sessions()
        self.require(self.at_rest, "the cluster does not come to rest")
        self.compare(forced=False)

    def require(self, condition, what, within_ms=RETURN_MS):
        if not self.run_until(self.now + within_ms, condition):
            raise Violation(f"{what}: {self.why()}")

    def leader(self):
        """The node that has won the latest election."""
        incarnation = self.checks.leaders[max(self.checks.leaders)]
        return next(node for node in self.nodes if node.incarnation == incarnation)

    # Workload

    def write_and_read(self, node):
        if not self.faults:
            return
        if not node.waiting:
            node.waiting[node.replica.submit(node.machine.command(self.rng))] = self.now
        if not self._waiting[node.id]:
            cluster = node.replica.core.cluster
            self._waiting[node.id].add(token := (self.now, cluster, self._newest[cluster]))
            node.replica.begin_read(token, self.clock(node))
        self.at(self.rng.randrange(100, 900), partial(self.when_awake, node, partial(self.write_and_read, node)))

    def take_advisory_locks(self, number):
        """Each node has one lock and waits for that of the next node."""

        def ask(node, step):
            self.holders.append(Holder(self, node, number + step, (node.id + step) % len(self.nodes)))

        self.holders = []
        for step in (0, 1):
            for node in self.nodes:
                self.when_awake(node, partial(ask, node, step))
            self.require(lambda: sum(one.has_lock for one in self.holders) >= len(self.nodes), "no advisory lock")

    # Faults

    def strike(self, host, sickness):
        last_index = self.leader().replica.core.log.last_index
        host.condition = Condition(**sickness, since=self.now, after_index=last_index)
        return host.condition

    def strike_some(self, who, sickness):
        """Strike as many nodes as the quorum can spare, or fewer."""
        leader, rng = self.leader(), self.rng
        others = [node for node in self.nodes if node is not leader]
        is_needed = self.shape == "one voter" and "storage" not in sickness
        victims = [leader if who == "leader" and not is_needed else rng.choice(others)]
        if who == "last":
            victims = self.nodes[-1:]
        elif len(self.nodes) > 3 and rng.random() < 0.7:
            victims.append(rng.choice([node for node in others if self.shape == "five" or not node.rank]))
        victims = [node for node in dict.fromkeys(victims) if node.replica.config.stall_ms]
        lock_ms = LOCK_MS
        for node in victims:
            condition = self.strike(self.hosts[node.id], sickness)
            if node.replica.config.hub_only:
                lock_ms = SILENCE_MS + COMMIT_MS
            if node.replica.config.hub_only or (FOREVER_MS in sickness.values() and rng.random() < 0.3):
                self.at(SILENCE_MS, partial(self.disconnect, node))
            self.say(f"FAULT {node.id} has {condition}")
            sickness = rng.choice(list(SICKNESSES.values()))
        healthy = [node for node in self.nodes if node not in victims]
        self.spared = {node.id for node in healthy}
        own = self.hosts[leader.id].condition
        has_resigned = leader.replica.core.health._deliveries._factor > 1  # it now allows more than the fault's delay
        if own.builds_up or (own.bulk_ms and has_resigned):
            self.observe_slow_leader(own, healthy)
            return
        self.observe(healthy, COMMIT_MS, lock_ms, elections=len(victims) * (leader in victims))
        if self.leader() in victims and self.shape != "one voter":
            raise Violation(f"the sick node {self.leader().id} still leads")

    def observe_slow_leader(self, condition, healthy):
        """A leader whose entries arrive in time is not replaced, so work proceeds at the speed of its link."""
        delay_ms = self.rng.choice((300, 1000))
        condition.link_ms, condition.bulk_ms = min(condition.link_ms, delay_ms), delay_ms
        self.observe_slow_work(healthy, 8 * delay_ms, elections=1)

    def observe_slow_work(self, nodes, extra_ms, elections):
        """Each transaction may take `extra_ms` longer. A session may wait for all others at the table and at a row."""
        self.observe(nodes, COMMIT_MS + extra_ms, LOCK_MS + (2 * len(self.nodes) - 1) * extra_ms, elections)

    def disconnect(self, node):
        self.cut |= {pair for other in self.nodes for pair in ((node.id, other.id), (other.id, node.id))}
        self.relink_all()

    def strike_all(self, sickness):
        for host in self.hosts.values():
            condition = self.strike(host, sickness)
        sync_ms = condition.sync_ms
        if sync_ms > 100:
            if self.rng.random() < 0.5 and self.shape != "one voter":
                self.say("FAULT the leader reconnects")
                self.disconnect(self.leader())
                self.run_until(self.now + 200)
                self.cut.clear()
                self.relink_all()
            self.run_until(self.now + 25 * sync_ms)
            self.require(
                lambda: not any(one.service.client.has_ended(one.epoch) for one in self.sessions),
                "a transaction that lost its locks at the onset takes too long",
                8 * len(self.nodes) * sync_ms,
            )
        elif condition.storage in (FULL, DAMAGED):
            self.run_until(self.now + 1000)  # the leader may hand over before it has the others' reports
        is_excluded = self.leader().replica.core.health.is_excluded
        working = [node for node in self.nodes if not (condition.storage == DAMAGED and is_excluded(node.id))]
        self.spared = {node.id for node in working}
        self.observe_slow_work(working, condition.apply_ms * 2 // 3 + 8 * sync_ms, elections=0)

    def hiccups(self):
        """Single saves and applies take up to 2 s, as on a busy machine. That must cost nothing but time."""
        self.is_harmless, self.spared = True, set(self.hosts)
        for _ in range(4):
            host = self.rng.choice(self.hosts)
            self.strike(host, SICKNESSES[self.rng.choice(("hung disk", "hung apply"))])
            self.observe([], 0, 0, elections=0, duration_ms=self.rng.randrange(2000))
            host.condition = Condition()
            self.observe([], 0, 0, elections=0, duration_ms=1000)

    def slow_spells(self):
        """All disks are slow for a while and recover together, like shared storage. No node may be blamed for that."""
        self.spared = set(self.hosts)
        for _ in range(4):
            for sync_ms, duration_ms in (self.rng.randrange(260, 700), 6000), (2, 3000):
                for host in self.hosts.values():
                    host.condition.sync_ms = sync_ms  # a new condition would end the running saves
                self.run_until(self.now + duration_ms + self.rng.randrange(500))

    def freeze_in_turn(self, sickness, rest_ms):
        """One node after another falls silent for longer than the usual timeouts."""
        if self.shape == "site":  # a site has fixed timeouts
            return
        self.is_harmless, self.spared = True, set(self.hosts)
        for host in self.hosts.values():
            vars(host.condition).update(sickness)  # a new condition would end the running saves
        for host in self.hosts.values():
            self.observe([], 0, 0, elections=0, duration_ms=rest_ms)
            host.run(partial(host.freeze, 3500))
            self.observe([], 0, 0, elections=0, duration_ms=3500)
        for host in self.hosts.values():
            host.condition.has_large_commit = False
        self.observe([], 0, 0, elections=0, duration_ms=7000)

    def slow_network(self):
        """Each leader may blame its own link once. Then commits proceed at the speed of the network."""
        for host in self.hosts.values():
            self.strike(host, {"bulk_ms": 4000})
        self.run_until(self.now + 13_000 * len(self.nodes))
        committed = len(self.checks.committed)
        self.observe([], 0, 0, elections=0, duration_ms=15_000)
        self.require(lambda: len(self.checks.committed) > committed, "a commit takes too long")

    def recover(self):
        self.say("FAULT ends")
        self.heal()
        self.faults, self.is_harmless, self.spared, healed_at = True, False, set(), self.now

        def all_are_back():
            has_diagnosis = any(node.replica.core.health.diagnoses for node in self.nodes)
            return (
                not has_diagnosis
                and self.all_ready()
                and all(one.finished_at > healed_at + 1000 for one in self.sessions)
            )

        self.require(all_are_back, "a healed node does not return")
        for holder in self.holders:
            holder.close()

    # Checks

    def observe(self, healthy, commit_ms, lock_ms, elections, duration_ms=None):
        began, terms = self.now, len(self.checks.leaders)
        end = began + (lock_ms + 4000 if duration_ms is None else duration_ms)
        locks_from = began
        election_ms = 20 * self.distance_ms * min(elections, 1)  # an election takes several round trips
        commit_ms, lock_ms = commit_ms + election_ms, lock_ms + election_ms
        while self.now < end:
            self.run_until(self.now + 100)
            if len(self.checks.leaders) > terms + elections:
                raise Violation(f"a needless election: {self.why()}")
            if not self.leader().replica.config.stall_ms:  # such a leader excludes no node
                locks_from = self.now
            for node in healthy:
                asked_at = min([self.now, *node.waiting.values(), *(token[0] for token in self._waiting[node.id])])
                if self.now > max(began, asked_at) + commit_ms:
                    raise Violation(f"a commit or read of node {node.id} takes too long: {self.why()}")
                if self.now > max(locks_from, self.sessions[node.id].finished_at) + lock_ms:
                    raise Violation(f"the session of node {node.id} takes too long: {self.why()} {self.locks()}")

    def check_holders(self):
        keys = [one.key for one in self.holders if one.has_lock and one.is_alive and one.host.advisory.is_certain]
        if len(set(keys)) < len(keys):
            raise Violation(f"two sessions trust one advisory lock: {keys}")
        self.at(40, self.check_holders)

    def heard(self, node, event):
        core = node.replica.core
        if isinstance(event, HealthChanged) and core.role == LEADER and node is self.leader():
            self.say(f"{node.id} diagnoses {[tuple(one) for one in core.health.diagnoses.values()]}")
            if node.id in self.spared and (excluded := [*filter(core.health.is_excluded, self.spared)]):
                raise Violation(f"a needless exclusion of {excluded}: {core.health.diagnoses}")
            for node_id in core.health.lost():
                self.check_lost(self.nodes[node_id])
        super().heard(node, event)

    def check_lost(self, node):
        self.counts["lost"] += 1
        if self.clock(node) < node.replica.core.lease.until_ms:
            raise Violation(f"node {node.id} is lost, and has a lease")
        ends = [e.data for e in self.checks.committed.values() if (e.kind, e.node_id) == (REVOKE, node.id)]
        for session in self.sessions:
            if (
                session.node is node
                and session.held
                and session.epoch >= max(map(EPOCH.unpack, ends), default=NO_EPOCH)
            ):
                raise Violation(f"node {node.id} is lost, and the log honours its locks")
