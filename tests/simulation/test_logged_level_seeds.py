"""`Replica.logged_level` is the highest level among a node's state and its unapplied entries.

A node disconnects the peers of the previous release by it, before they can get the activation of a newer level.
"""

from collections import Counter, defaultdict

import pytest

from exdbsim.checks import Violation
from exdbsim.long_snapshots import Cramped
from exdbsim.repairs import Repairs
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.entries import MEETING
from exdbsql.cluster.core.phases import ENDED, LEADER, NORMAL
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.replica.agreements import Agreements, activation_of, level_activated_by
from exdbsql.cluster.replica.replica import Replica

LEVELS = {activation_of(level): level for level in range(1, SUPPORTED_LEVEL + 1)}


class LoggedLevels(World):
    """Nodes activate one level after another. Some leaders are cut off just then, so their entry is truncated.

    Attributes:
        seen: how often a level came from an unapplied entry or from a snapshot, and how often it was truncated.
    """

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.seen, self._reported, self._active_from = Counter(), {}, defaultdict(dict)

    def client(self):
        super().client()
        node = self.rng.choice(self.nodes)
        if not (self.faults and node.up and node.replica.core.phase == NORMAL and not node.replica.is_leaving):
            return
        if node.replica.feature_level < SUPPORTED_LEVEL and self.rng.random() < 0.25:
            if node.replica.core.role == LEADER and self.rng.random() < 0.5:
                links = {pair for other in self.nodes for pair in ((node.id, other.id), (other.id, node.id))}
                self.cut |= links
                self.at(700, lambda: self.reconnect(links))
            node.replica.submit_feature_level(node.replica.feature_level + 1)
            self.turn(node)

    def reconnect(self, links):
        self.cut -= links
        self.relink_all()

    def turn(self, node):
        """A handshake can ask between a message and the turn that follows it."""
        self.check_level(node)
        super().turn(node)
        self.check_level(node)

    def check_level(self, node):
        if not node.up or node.replica.core.phase in ENDED:
            return
        replica, core, log = node.replica, node.replica.core, node.replica.core.log
        position, active_from = max(core.applied, log.base_index), self._active_from[core.cluster]
        active_from[replica.feature_level] = min(core.applied, active_from.get(replica.feature_level, position))
        of_state = max(level for level, first in active_from.items() if first <= position)
        unapplied = map(log.entry, range(position + 1, log.last_index + 1))
        held = max([of_state, *(LEVELS.get(entry.data, 0) for entry in unapplied if entry.kind == MEETING)])
        if (reported := replica.logged_level) != held:
            word = "low" if reported < held else "high"
            raise Violation(f"node {node.id} holds level {held}, so its logged level {reported} is too {word}")
        before, last_index = self._reported.get(node.incarnation, (0, position))
        self._reported[node.incarnation] = held, log.last_index
        self.seen["unapplied"] += held > of_state
        self.seen["truncated"] += held < before
        self.seen["snapshot"] += of_state > before and log.base_index > last_index


class WithRepairs(LoggedLevels, Repairs):
    """A damaged node applies nothing until it has a snapshot."""


class WithLongSnapshots(LoggedLevels, Cramped):
    """Snapshots take many turns."""


@pytest.mark.parametrize("kind", [LoggedLevels, WithRepairs, WithLongSnapshots])
@pytest.mark.parametrize(
    "seeds", [range(12), pytest.param(range(12, 300), marks=pytest.mark.soak)], ids=["few", "many"]
)
def test_a_node_reports_the_level_that_it_holds(seeds, kind):
    seen = sum((run_seed(seed, kind=kind, disks=seed % 2 == 1).seen for seed in seeds), Counter())
    assert seen["unapplied"] and seen["truncated"] and seen["snapshot"]


def among(replica, entries):
    return max([replica.feature_level, *map(level_activated_by, entries)])


def ignores_unapplied_entries(replica):
    return replica.feature_level


def skips_the_first_unapplied_entry(replica):
    return among(replica, replica.core.log.entries_from(replica.core.applied + 1)[1:])


def ignores_its_state(replica):
    log = replica.core.log
    return max(map(level_activated_by, log.entries_from(log.base_index + 1)), default=0)


def remembers_truncated_entries(replica, logged_level=Replica.logged_level.fget):
    replica.highest_level = max(getattr(replica, "highest_level", 0), logged_level(replica))
    return replica.highest_level


def finds(says):
    return first_failure(range(30), lambda replica: None, kind=LoggedLevels, says=says) is not None


@pytest.mark.parametrize(
    ("broken", "says"),
    [
        (ignores_unapplied_entries, "too low"),
        (skips_the_first_unapplied_entry, "too low"),
        (ignores_its_state, "too low"),
        (remembers_truncated_entries, "too high"),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, broken, says):
    monkeypatch.setattr(Replica, "logged_level", property(broken))
    assert finds(says)


def test_a_snapshot_without_the_level_is_found(monkeypatch):
    to_wire = Agreements.to_wire
    monkeypatch.setattr(Agreements, "to_wire", lambda self: to_wire(self)[-4:])
    assert finds("too low")
