"""The cost model under simulated clients, which wait for each operation and thus slow down under a far leader."""

from collections import Counter
from itertools import combinations, pairwise
from random import Random

import pytest

from exdbsql.cluster.host import placement_costs
from exdbsql.cluster.host.placement_costs import REST_S, Backoff, CostModel, Load

TICK_S = 0.1
SEEDS = range(8)


def triangle(near_ms, far_ms):
    """Nodes 0 and 1 are near each other, and node 2 is far from both."""
    return {(0, 1): near_ms, (0, 2): far_ms, (1, 2): far_ms}


class World:
    """Nodes with clients whose transactions make `locks` requests and commit. No backoff hides the model's decisions."""

    def __init__(self, links, leader, seed=0, *, locks=1, work_ms=1.0, noise_ms=0.0):
        self.links, self.leader, self.random = links, leader, Random(seed)
        self.locks, self.work_ms, self.noise_ms = locks, work_ms, noise_ms
        self.nodes = sorted({node for pair in links for node in pair})
        self.now, self.transfers, self.model = 0.0, [], CostModel(leader, 0.0)

    def trip_ms(self, a, b):
        return self.links.get((min(a, b), max(a, b)), 0.0)

    def quorum_ms(self, leader):
        return sorted(self.trip_ms(leader, node) for node in self.nodes)[len(self.nodes) // 2]

    def measure(self, node):
        others = [one for one in self.nodes if one != node]
        return {one: self.trip_ms(node, one) + self.random.uniform(0, self.noise_ms) for one in others}

    def commits(self, node, clients):
        wait_ms = (self.locks + 1) * self.trip_ms(node, self.leader) + self.quorum_ms(self.leader)
        expected = clients * 1000 * TICK_S / (wait_ms + self.work_ms) * self.random.uniform(0.5, 1.5)
        return int(expected + self.random.random())

    def run(self, seconds, clients, **options):
        for _ in range(round(seconds / TICK_S)):
            commits = Counter({node: self.commits(node, count) for node, count in clients.items()})
            requests = Counter({node: self.locks * count for node, count in commits.items()})
            self.step(Load(requests, commits, Counter()), **options)
        return self

    def step(self, load, measured=None, **options):
        self.now += TICK_S
        measured = measured or {node: self.measure(node) for node in self.nodes}
        candidates = [node for node in self.nodes if node != self.leader]
        target = self.model.advance(
            self.now, load, measured, candidates, lambda ids: 2 * len(ids) > len(self.nodes), **options
        )
        if target is not None:
            self.leader, self.model = target, CostModel(target, self.now)
            self.transfers.append(target)


def load_of(requests=(), commits=(), reads=()):
    return Load(Counter(requests), Counter(commits), Counter(reads))


@pytest.mark.parametrize("far_ms", [30, 60, 100, 300])
def test_one_near_client_brings_a_far_leader_home_within_seconds(far_ms):
    world = World(triangle(2, far_ms), leader=2).run(far_ms / 30 + 2, {0: 1})
    assert world.leader in (0, 1)
    assert world.run(60, {0: 1}).transfers[-1] == 0
    assert len(world.transfers) <= 2


@pytest.mark.parametrize("seed", SEEDS)
def test_clients_on_all_nodes_end_with_a_leader_near_its_quorum(seed):
    world = World(triangle(2, 60), 2, seed, noise_ms=5).run(15, {0: 1, 1: 1, 2: 1})
    assert world.run(100, {0: 1, 1: 1, 2: 1}).transfers in ([0], [1])


def test_an_idle_leader_moves_only_towards_a_quorum():
    assert World(triangle(2, 100), leader=2).run(30, {0: 0}).run(100, {}).transfers in ([0], [1])
    assert World(triangle(100, 100), leader=2).run(300, {}).transfers == []


def test_readers_without_a_lease_count():
    world = World(triangle(2, 100), leader=2)
    for _ in range(40):
        world.step(load_of(reads={1: 1}))
    assert world.leader in (0, 1)


@pytest.mark.parametrize("links", [triangle(100, 100), triangle(2, 100)])
def test_a_far_client_gets_the_leader_only_by_lasting_work(links):
    world = World(links, leader=0, locks=100)
    assert world.run(15, {2: 1}).transfers == []
    assert world.run(100, {2: 1}).transfers == [2]


def transfers_under_equal_load(seed):
    random = Random(seed)
    delay_ms, clients = random.choice([0.2, 2, 20, 100]), random.choice([1, 4, 30])
    world = World(triangle(delay_ms, delay_ms), 0, seed, locks=random.randrange(4), noise_ms=max(6, delay_ms / 5))
    return world.run(60, dict.fromkeys(range(3), clients)).transfers


@pytest.mark.parametrize("seed", SEEDS)
def test_equal_delays_and_equal_load_never_move_the_leader(seed):
    assert transfers_under_equal_load(seed) == []


def transfers_by_phase(seed):
    """Five nodes on a plane, whose load shifts twice. Return the transfers in each half of each phase."""
    random = Random(seed)
    places = [complex(random.choice([0, 2, 60]), random.choice([0, 2, 90])) for _ in range(5)]
    links = {(a, b): abs(places[a] - places[b]) + 0.2 for a, b in combinations(range(5), 2)}
    world, counts = World(links, random.randrange(5), seed, work_ms=50, noise_ms=8), []
    for _ in range(3):
        clients = {node: random.choice([0, 3, 10]) for node in range(5)}
        for _ in range(2):
            before = len(world.transfers)
            counts.append(world.run(30, clients).transfers[before:])
    return list(zip(counts[::2], counts[1::2], strict=True))


def flaps(seed):
    """Whether a node got the leadership twice under one load, or the leader had not settled in the second half."""
    return any(len({*early, *late}) < len(early + late) or len(late) > 1 for early, late in transfers_by_phase(seed))


@pytest.mark.parametrize("seed", SEEDS)
def test_the_leader_settles_after_each_shift_of_the_load(seed):
    assert not flaps(seed)


def test_the_seeds_detect_a_model_without_hysteresis(monkeypatch):
    for name in ("SHARE", "RIVAL_WEIGHT", "DRAIN_MS_PER_S", "PAUSE_TRIPS", "QUORUM_TRIPS"):
        monkeypatch.setattr(placement_costs, name, 0)
    monkeypatch.setattr(placement_costs, "PAUSE_MS", 1)
    assert any(map(flaps, SEEDS))
    assert any(map(transfers_under_equal_load, SEEDS))


@pytest.mark.parametrize(
    ("requests", "options", "transfers"),
    [
        ({1: 300}, {}, [1]),
        ({1: 900, 0: 100}, {}, [1]),
        ({1: 800, 2: 200}, {}, []),
        ({1: 500, 2: 500}, {}, []),
        ({1: 15}, {}, []),
        ({1: 900}, {"counts_hops": False}, []),
    ],
)
def test_on_a_noisy_loopback_a_node_needs_many_requests_and_nearly_all(requests, options, transfers):
    world = World(triangle(0.1, 0.1), leader=0, noise_ms=9)
    for _ in range(300):
        world.step(load_of(requests), **options)
    assert world.transfers == transfers


def transfers_after_a_delay_of_the_leader():
    """All links become slow, and the followers report their own link a second late."""
    world = World(triangle(0.1, 0.1), leader=2).run(1, {})
    for links in [triangle(0.1, 100)] * 10 + [triangle(100, 100)] * 100:
        world.links = links
        world.step(load_of({0: 10, 1: 10, 2: 10}))
    return world.transfers


def test_a_passing_delay_of_the_leader_moves_nothing(monkeypatch):
    assert transfers_after_a_delay_of_the_leader() == []
    monkeypatch.setattr(placement_costs, "HISTORY_S", 0)
    assert transfers_after_a_delay_of_the_leader() != []


def test_nodes_that_report_nothing_count_as_far_from_each_other():
    far, near = World(triangle(2, 100), leader=2), World(triangle(0.1, 0.1), leader=2)
    for world in (far, near):
        for _ in range(50):
            if world.leader == 2:
                world.step(load_of({0: 1 if world is far else 300}), {0: {}, 1: {}, 2: world.measure(2)})
    assert (far.transfers, near.transfers) == ([], [0])


def test_the_rest_doubles_while_the_leadership_comes_back():
    transfers = list(filter(Backoff().take, [*range(100, 200), *range(1000, 1015)]))
    assert transfers == [100, 100 + REST_S, 100 + 3 * REST_S, 100 + 7 * REST_S, 1000, 1000 + REST_S]


def test_the_rest_has_a_limit():
    transfers = list(filter(Backoff().take, range(1, 5000)))
    assert max(later - earlier for earlier, later in pairwise(transfers)) == placement_costs.LONGEST_REST_S
