"""A world whose nodes are damaged, and crash while they are repaired."""

from exdbsim.checks import Violation
from exdbsim.machine import Model
from exdbsim.world import TIMING, World
from exdbsql.cluster.core.health_states import DAMAGED, HEALTHY
from exdbsql.cluster.core.phases import NOBODY, NORMAL
from exdbsql.cluster.core.repair import DamagedStateError
from exdbsql.engine.disk.errors import damaged


class Damageable(Model):
    """With `damage`, its snapshots fail, and so does each command whose index is a multiple of that number."""

    damage = 0

    def apply(self, index, origin, command):
        if self.damage and index % self.damage == 0:
            raise DamagedStateError(damaged("000009.sst"))
        return super().apply(index, origin, command)

    def local_snapshot(self):
        return super().snapshot()

    def snapshot(self):
        return map(self._read, super().snapshot())

    def _read(self, piece):
        if self.damage:
            raise damaged("000009.sst")
        return piece

    def restore(self, chunks):
        super().restore(chunks)
        self.damage = 0


class Repairs(World):
    """Damages one node at a time. A crash during the repair may leave a damaged checkpoint or log."""

    timing = TIMING | {"stall_ms": 3000, "resume_ms": 2000}

    def __init__(self, seed, breaker=None, trace=False, **_):
        ranks = ((1, 1, 1), (1, 1, 1), (1, 1), (1, 1, 1, 1, 0))[seed % 4]
        super().__init__(seed, breaker, trace, True, Damageable, ranks, disks=True)
        self.victim, self.events, self.votes = None, [], {}
        faults = self.mischief
        faults._acts = [faults.hit, faults.split, faults.mend, faults.mend, faults.hand_over, *[self.strike] * 4]
        faults.lose_all_but_one = lambda: None

    def strike(self):
        node = self.victim or self.rng.choice(self.nodes)
        if not node.up:
            return
        if self.victim is None:
            self.damage(node, self.rng.choice((1, 3, 1000)))
        elif self.rng.random() < 0.3 and self.mischief.may_forget(node) and len(node.disk._records) > 2:
            self.damage_log(node)

    def damage(self, node, period):
        self.say(f"{node.id} is damaged")
        self.victim, node.machine.damage = node, period

    def damage_log(self, node):
        """Each start reads only the earlier saves, until a snapshot has replaced the log."""
        disk = node.disk
        records, disk._records = disk._records, disk._records[: self.rng.randrange(1, len(disk._records))]
        saved, disk._records = disk.read(), records
        if saved.entries or saved.snapshot:
            self.say(f"{node.id} has a damaged log")
            self.crash(node)
            disk.read = lambda: saved._replace(has_lost_saves=True)
            self.start(node)
            if node.replica.core.phase == NORMAL and node.replica.core.log.last_index < disk.last_index:
                raise Violation(f"node {node.id} votes without the entries that it has acknowledged")

    def start(self, node):
        if node is self.victim and not node.up and "read" not in vars(node.disk) and self.rng.random() < 0.5:
            node.disk.read = lambda read=node.disk.read: read()._replace(has_lost_state=True)
        super().start(node)

    def equip(self, node):
        if node is self.victim:
            node.machine.damage = 3
            if "read" in vars(node.disk):
                node.replica.applier.block(max(node.replica.core.commit, 1), "a damaged file")

        def save(save, write=node.keeper.save):
            write(save)
            if save.snapshot is not None and node is self.victim and not node.machine.damage:
                self.victim = None
                vars(node.disk).pop("read", None)

        node.keeper.save = save

    def deliver(self, sender, to, message):
        node = self.nodes[to]
        if node is self.victim and node.up and self.faults and getattr(message, "last", 0) and self.rng.random() < 0.3:
            node.doom = self.rng.randrange(4)
            self.at(100, lambda: self.start(node))
        super().deliver(sender, to, message)

    def settle(self, forced=False):
        for node in self.nodes:
            node.doom = None
        super().settle()

    def turn(self, node):
        core = node.replica.core
        core.health.storage = DAMAGED if node.machine.damage else HEALTHY
        super().turn(node)
        if node.up and core.phase == NORMAL:
            self.check_promises(node, core)

    def check_promises(self, node, core):
        if core.voted_for != NOBODY:
            self.votes[node.id] = core.term
        elif self.votes.get(node.id) == core.term:
            raise Violation(f"node {node.id} has forgotten its vote")
        for leader in (other.replica.core for other in self.alive()):
            p = leader.leading.progress.get(node.id)
            if p and (leader.term, p.incarnation) == (core.term, core.incarnation) and p.match > core.log.last_index:
                raise Violation(f"node {node.id} has dropped acknowledged entries")

    def heard(self, node, event):
        self.events.append(type(event))

    def at_rest(self):
        return self.victim is None and super().at_rest()

    def write(self, node, commits):
        for _ in range(commits):
            node.waiting[node.replica.submit(node.machine.command(self.rng))] = self.now
            self.turn(node)
            self.run_until(self.now + 30)
