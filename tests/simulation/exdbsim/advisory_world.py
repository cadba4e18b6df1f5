"""Sessions that hold advisory locks through stalls, partitions, crashes and changes of leader that last for seconds.

A holder *acts* whenever its node is certain of its locks, as a server runs its statements. Once another session has
acted under the same lock, the holder may act only while its node still trusts a replaced leader, and it must be ended.
Faults that cost no lock must end no session.
"""

from functools import partial

from exdbsim.checks import Violation
from exdbsim.lock_world import LockWorld, SimulatedHost
from exdbsim.world import TIMING
from exdbsql.cluster.locks.table import GRANTED, LockRequest
from exdbsql.schema.isolation.lock_modes import ADVISORY, EXCLUSIVE_LOCK

ELECTION_MS = 300
STALE_MS = 3 * ELECTION_MS
"""How long a node can trust a leader that has been replaced."""
ENDED_WITHIN_MS = 7000
ROUNDS = 4


class Holder:
    """Takes one lock and keeps it until the end of the round."""

    def __init__(self, world, node, number, key):
        self.world, self.node, self.key, self.owner = world, node, key, (node.id, number)
        self.host = world.hosts[node.id]
        self.has_lock = self.has_acted = self.is_over = False
        self.replaced_at = None
        self.host.advisory.holders[self.owner] = self.ended
        request = LockRequest(self.owner, (ADVISORY, ""), {key}, EXCLUSIVE_LOCK, for_session=True)
        request.notify = self.granted
        self.host.service.client.acquire(request)
        self.host.service.flush()
        self.leaves_at_once = world.rng.random() < 0.5

    @property
    def is_alive(self):
        return not self.is_over and self.node.up and self.world.hosts[self.node.id] is self.host

    def granted(self, outcome):
        assert outcome == GRANTED
        self.has_lock = True

    def ended(self, cause):
        self.world.say(f"session {self.owner} is ended: {cause}")
        if self.world.is_harmless:
            raise Violation(f"session {self.owner} was ended without need: {cause}")
        self.world.endings += 1
        self.close()

    def close(self):
        self.is_over = True
        self.world.at(1, partial(self.world.when_awake, self.node, self.release))

    def release(self):
        if self.node.up:
            self.host.advisory.holders.pop(self.owner, None)
            self.host.service.client.release(self.owner, session_ends=True)
            self.host.service.flush()

    def act(self):
        world = self.world
        if self.replaced_at is not None:
            if self.host.advisory.is_certain and world.now > self.replaced_at + STALE_MS:
                raise Violation(f"session {self.owner} acts without its lock")
            if world.now > max(self.replaced_at, world.wakes_at[self.node.id]) + ENDED_WITHIN_MS:
                raise Violation(f"session {self.owner} lost its lock and was not ended")
        elif self.has_lock and self.host.advisory.is_certain and not self.has_acted:
            self.has_acted = True
            world.say(f"session {self.owner} has lock {self.key}")
            for other in world.holders:
                if other is not self and other.key == self.key and other.has_acted and other.replaced_at is None:
                    other.replaced_at = world.now
            if world.is_disturbed and self.leaves_at_once:  # the former holder then finds the lock free
                self.close()


class AdvisoryWatchWorld(LockWorld):
    timing = TIMING | {"election_ms": ELECTION_MS, "heartbeat_ms": 50}

    def __init__(self, seed, trace=False, only_fault=None, ranks=(1, 1, 1)):
        super().__init__(seed, trace, ranks=ranks)
        self.only_fault = only_fault
        self.holders, self.endings = [], 0
        self.wakes_at = dict.fromkeys(range(len(ranks)), 0)
        self.is_harmless = self.is_disturbed = False

    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)

    def when_awake(self, node, action):
        if self.now < self.wakes_at[node.id]:
            self.at(self.wakes_at[node.id] - self.now + self.rng.randrange(30), partial(self.when_awake, node, action))
        else:
            action()

    def tick(self, node, incarnation):
        self.when_awake(node, partial(super().tick, node, incarnation))

    def deliver(self, sender, to, message):
        self.when_awake(self.nodes[to], partial(super().deliver, sender, to, message))

    def deliver_lock_frame(self, sender, target, ends, frame):
        self.when_awake(target, partial(super().deliver_lock_frame, sender, target, ends, frame))

    def relink(self, a, b):
        self.when_awake(a, partial(self.when_awake, b, partial(super().relink, a, b)))

    def run(self):
        self.heal()
        for node in self.nodes:
            self.start(node)
        self.act_repeatedly()
        for number in range(ROUNDS):
            self.play_round(10 * number)

    def let_holders_act(self):
        for holder in self.holders:
            if holder.is_alive and self.now >= self.wakes_at[holder.node.id]:
                holder.act()

    def act_repeatedly(self):
        self.let_holders_act()
        self.at(20, self.act_repeatedly)

    def require(self, condition, what):
        if not self.run_until(self.now + 20_000, condition):
            raise Violation(f"{what}: {self.locks()} {self.why()}")

    def play_round(self, number):
        """Each node has one lock and waits for that of the next node."""
        self.require(self.all_ready, "the cluster does not recover")
        self.holders = [Holder(self, node, number + 1, node.id) for node in self.nodes]
        self.require(lambda: all(one.has_acted for one in self.holders), "a free lock is not granted")
        step = self.rng.choice((1, 2))
        self.holders += [Holder(self, node, number + 2, (node.id + step) % 3) for node in self.nodes]
        self.run_until(self.now + 200)
        leader = next(node for node in self.nodes if node.replica.core.leader == node.id)
        follower = self.rng.choice([node for node in self.nodes if node is not leader])
        harmless = [self.hand_over, self.stall_follower, self.stall_briefly, self.stall_all]
        harmful = [self.stall_leader, self.stall_through_terms, self.isolate, self.cut_link, self.crash_leader]
        fault = getattr(self, self.only_fault) if self.only_fault else self.rng.choice(harmless + 2 * harmful)
        self.say(f"{fault.__name__}: leader {leader.id}, follower {follower.id}")
        self.is_harmless, self.is_disturbed = fault in harmless, True
        fault(leader, follower)
        self.heal()
        self.run_until(self.now + 3000)
        self.require(lambda: all(self.hosts[node.id].advisory.is_certain for node in self.nodes), "the doubt lasts")
        self.run_until(self.now + 100)
        self.is_harmless = self.is_disturbed = False
        for holder in self.holders:
            holder.close()
        self.require(lambda: not self.locks(), "locks remain")

    # Faults

    def stall(self, node, duration_ms):
        """After it, the node may serve its clients and run its timers before it reads the messages of its peers."""
        self.wakes_at[node.id] = self.now + duration_ms
        if self.rng.random() < 0.5:
            self.at(duration_ms, self.let_holders_act)
            self.at(duration_ms, self.hosts[node.id].follow)
            self.at(duration_ms, self.let_holders_act)

    def hand_over(self, leader, follower):
        self.change_leader()

    def stall_follower(self, leader, follower):
        self.stall(follower, 4000)
        self.run_until(self.now + 4000)

    def stall_briefly(self, leader, follower):
        self.stall(leader, self.rng.randrange(100, 1200))

    def stall_all(self, leader, follower):
        for node in self.nodes:
            self.stall(node, 3000)
        self.run_until(self.now + 3000)

    def stall_leader(self, leader, follower):
        self.stall(leader, self.rng.randrange(1500, 6000))
        self.run_until(self.wakes_at[leader.id])

    def stall_through_terms(self, leader, follower):
        """One leader gives the locks away, and the node wakes up in the grace period of the next."""
        self.stall(self.rng.choice((leader, follower)), 5000)
        for _ in range(2):
            self.change_leader()
            self.run_until(self.now + 4000)

    def change_leader(self):
        for node in self.alive():
            awake = [one.id for one in self.nodes if one is not node and self.now >= self.wakes_at[one.id]]
            if node.replica.core.leader == node.id and self.now >= self.wakes_at[node.id]:
                node.replica.transfer_leadership(self.rng.choice(awake))
                self.turn(node)
                return

    def separate(self, node, others):
        self.cut |= {pair for other in others for pair in ((node.id, other.id), (other.id, node.id))}

    def isolate(self, leader, follower):
        """The connections close, or fall silent."""
        node = self.rng.choice((leader, follower))
        self.separate(node, [other for other in self.nodes if other is not node])
        if self.rng.random() < 0.5:
            self.relink_all()
        self.run_until(self.now + self.rng.choice((200, 1500, 4000, 11_000)))

    def cut_link(self, leader, follower):
        """The leader loses a follower, and hands over to the node that reaches both."""
        self.separate(leader, [follower])
        self.relink_all()
        self.run_until(self.now + self.rng.choice((300, 1000, 3000)))
        leader.replica.transfer_leadership(3 - leader.id - follower.id)
        self.run_until(self.now + 1000)

    def crash_leader(self, leader, follower):
        self.crash(leader)
        self.run_until(self.now + self.rng.choice((100, 3000)))
        self.start(leader)


class SiteAdvisoryWorld(AdvisoryWatchWorld):
    """Node 3 is a site. Its link falls silent while the leader changes."""

    def __init__(self, seed):
        super().__init__(seed, ranks=(1, 1, 1, 0))

    def settings(self, node):
        return self.timing | {"hub_only": not node.rank}

    def play_round(self, number):
        *voters, site = self.nodes
        self.require(self.all_ready, "the cluster does not recover")
        self.holders = [Holder(self, site, number + 1, 0)]
        self.require(lambda: self.holders[0].has_acted, "a free lock is not granted")
        leader, successor, _ = sorted(voters, key=lambda node: node.replica.core.leader != node.id)
        self.holders.append(Holder(self, successor, number + 2, 0))
        self.run_until(self.now + self.rng.randrange(1000))
        self.separate(site, voters)
        self.relink(site, successor)
        leader.replica.transfer_leadership(successor.id)
        self.require(lambda: self.holders[0].is_over and self.holders[1].has_acted, "the site keeps its lock")
        self.heal()
        self.holders[1].close()
        self.require(lambda: not self.locks(), "locks remain")
