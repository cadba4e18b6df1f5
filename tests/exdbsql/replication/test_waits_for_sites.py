"""A large commit waits for the sites that keep up, and only for a limited time for the others."""

import threading
from random import Random
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from exdbsql.cluster.replica.status import MOST_AWAITED_SITES, ReplicaStatus
from exdbsql.engine.builds import builder
from exdbsql.engine.builds.builder import Builds, Rehearsal
from exdbsql.engine.builds.pacing import Pacing
from exdbsql.engine.placement import settings
from exdbsql.replication import peer_builds, rehearsals, stage_sender
from exdbsql.replication.peer_builds import SITE_POLL_S, SITE_START_S, Announcement
from exdbsql.replication.stage_sender import LAG_PARTS, LAG_S, SITE_GRACE_S, _SiteLag
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

NEVER = float("inf")


class Hub:
    """Stands for a cluster node and its clock. By node id, a site has a round trip and a time for each part."""

    def __init__(self, monkeypatch, sites, voters=()):
        self.now, self.sites, self.voters = 100.0, sites, voters
        self.applied_at = dict.fromkeys(sites, self.now)
        self.states, self.calls = {}, []
        monkeypatch.setattr(stage_sender, "monotonic", lambda: self.now)
        monkeypatch.setattr(peer_builds, "monotonic", lambda: self.now)

    def status(self):
        sites = frozenset(self.sites)
        status = SimpleNamespace(node_id=0, leader=0, sites=sites, confined=set(), awaited=sites | {0, *self.voters})
        status.awaited_sites = ReplicaStatus.awaited_sites.fget(status)
        return status

    def send_part(self, took_s):
        self.now += took_s
        for site, (trip_s, part_s) in self.sites.items():
            self.applied_at[site] = max(self.applied_at[site], self.now + trip_s / 2) + part_s

    def ask_applied(self, site):
        self.calls.append(site)
        if site not in self.sites:
            return None
        at = max(self.applied_at[site] + self.sites[site][0] / 2, self.now + self.sites[site][0])

        def wait(timeout_s):
            self.now = max(self.now, min(at, self.now + timeout_s))
            return self.now >= at

        return SimpleNamespace(wait=wait)

    def send_to_peer(self, node_id, arguments):
        self.calls.append(node_id)
        return SimpleNamespace(wait=lambda _: True, result=self.states.get(node_id, [False, 0, 0]))


@pytest.mark.parametrize("seed", range(100))
def test_slow_sites_cost_a_stage_a_limited_time_and_the_others_keep_up(monkeypatch, seed):
    rng = Random(seed)
    part_s = rng.choice((0.005, 0.03, 0.1))
    others = [(rng.choice((0, 0.05, 0.6)), rng.choice((0, part_s, 10 * part_s, 1, NEVER))) for _ in range(seed % 4)]
    hub = Hub(monkeypatch, dict(enumerate([(part_s / 4, 0.7 * part_s), *others], 1)))
    lag, began, worked_s = _SiteLag(hub), hub.now, 0.0
    for _ in range(2000):
        hub.send_part(took_s := part_s * rng.uniform(0.9, 1.1))
        worked_s, before = worked_s + took_s, hub.now
        lag.wait()
        assert hub.now - before <= LAG_S + 1e-6
        assert hub.now - began <= 2 * worked_s + SITE_GRACE_S + 1e-6
        assert hub.applied_at[1] <= hub.now + 3 * part_s
    assert lag._behind == {site for site, (_, one_s) in hub.sites.items() if one_s > 2 * part_s}
    assert 0 in hub.calls  # The leader sends the parts at once.


def test_a_hung_site_delays_a_stage_once(monkeypatch):
    hub = Hub(monkeypatch, {1: (0, NEVER)})
    lag, began = _SiteLag(hub), hub.now
    for _ in range(1000):
        hub.send_part(0.1)
        lag.wait()
    assert hub.now - began <= 100 + LAG_S


@pytest.mark.parametrize(("others_commit", "waits"), [(False, 2), (True, 2 * LAG_PARTS)])
def test_a_stage_waits_after_each_part_only_beside_other_commits(others_commit, waits):
    sender, sites = stage_sender.StageSender(log := MagicMock(position=0)), Mock()
    sender.node, sender._wait = MagicMock(), Mock()
    sender._send(b"token", [b"part"] * 2 * LAG_PARTS, lambda: setattr(log, "position", int(others_commit)), sites)
    assert sites.wait.call_count == waits


def test_a_rehearsal_waits_for_working_sites_for_a_limited_time(monkeypatch):
    hub = Hub(monkeypatch, dict.fromkeys((2, 3, 4)), voters=(1,))
    hub.states = {2: [False, 5, 10], 4: [True, 10, 10]}
    announcement, began = Announcement(hub, b"key", 0, b"plan"), hub.now
    announcement.poll()

    def awaited_after(seconds):
        hub.now = began + seconds
        return [node_id for node_id, _, _ in announcement.awaited(20)]

    assert awaited_after(SITE_START_S / 2) == [1, 2, 3]
    assert awaited_after(SITE_START_S) == awaited_after(19) == [1, 2]
    assert awaited_after(20) == [1]


def test_both_waits_together_take_twice_the_own_time(monkeypatch):
    hub, builds = Hub(monkeypatch, {1: (0.3, 0)}), Builds()
    hub.states, began = {1: [False, 5, 10]}, hub.now
    monkeypatch.setattr(rehearsals, "sleep", hub.send_part)
    monkeypatch.setattr(rehearsals, "monotonic", lambda: hub.now)
    monkeypatch.setattr(stage_sender, "check_rows", lambda _: None)
    hub.feature_level, sender = 0, stage_sender.StageSender(Mock())
    sender.node = hub

    def send(token, parts, check, sites):
        for _ in range(100):
            hub.send_part(0.1)
            sites.wait()

    sender._send = send
    sender.send_rows(b"token", Mock(own_builds=lambda: builds), Mock(tables={}))
    assert hub.now - began > 19
    rehearsals._wait_for_members(Announcement(hub, b"key", 0, b"plan"), Mock(), builds)
    assert hub.now - began == pytest.approx(30, abs=0.1)


@pytest.mark.parametrize("count", [MOST_AWAITED_SITES, MOST_AWAITED_SITES + 1])
def test_sites_are_polled_seldom_and_only_if_they_are_few(monkeypatch, count):
    hub = Hub(monkeypatch, dict.fromkeys(range(1, count + 1)))
    announcement = Announcement(hub, b"key", 0, b"plan")
    for _ in range(100):
        announcement.poll()
        hub.now += SITE_POLL_S / 10
    assert set(hub.calls) == (set(hub.sites) if count == MOST_AWAITED_SITES else set())
    assert hub.calls.count(1) <= 10


def test_confined_and_lost_sites_are_not_awaited():
    confined = frozenset(range(3, 500))
    status = SimpleNamespace(node_id=0, sites={0, 1, 2} | confined, confined=confined, lost={2})
    status.present = frozenset(status.sites)
    status.awaited = ReplicaStatus.awaited.fget(status)
    assert ReplicaStatus.awaited_sites.fget(status) == {1}


def test_the_own_time_includes_earlier_rehearsals_but_not_the_time_between(monkeypatch):
    builds, clock = Builds(), iter((0, 1, 3, 100, 104))
    monkeypatch.setattr(builder, "monotonic", lambda: next(clock))
    Rehearsal(builds, threading.Lock()).run("statement", 2, (1, 1))
    Rehearsal(builds, threading.Lock()).run("commit", 1, (1,))
    assert builds.elapsed_s == 7


def test_a_long_plan_goes_only_to_the_other_members(monkeypatch):
    hub = Hub(monkeypatch, {2: None}, voters=(1,))
    Announcement(hub, b"key", 0, bytes(peer_builds.SITE_PLAN_BYTES + 1)).poll()
    assert hub.calls == [1]


@pytest.mark.slow
@pytest.mark.parametrize("text", ["UPDATE t SET name = id", "CREATE INDEX ON t (upper(name))"])
@pytest.mark.parametrize("on_leader", [True, False])
def test_a_site_commits_replicated_rows_while_it_prepares_a_large_commit(tmp_path, monkeypatch, text, on_leader):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=10_000))
    monkeypatch.setattr(peer_builds, "SILENCE_S", DEADLINE_S)
    monkeypatch.setattr(peer_builds, "SITE_START_S", DEADLINE_S)
    awaited, pause, sales, late = Announcement.awaited, Pacing.pause, [], []
    monkeypatch.setattr(Announcement, "awaited", lambda own, sites_s: awaited(own, DEADLINE_S))
    monkeypatch.setattr(rehearsals, "_rehearse_now", lambda *given: late.append(given))
    with nodes(tmp_path, ranks=(1, 1, 0), is_disk=True, start=False) as made:
        made.start(0), made.start(1)
        site = made.start(2, hub_only=True)
        made.ready()
        eventually(lambda: all(made.node(voter).status().sites for voter in (0, 1)))
        leader = made.node(0).status().leader
        con, shop = made.connect(leader if on_leader else 1 - leader), made.connect(2)
        con.execute("SET synchronous_commit = 'all'")
        con.execute("CREATE TABLE sale (id serial PRIMARY KEY)")
        con.execute("INSERT INTO t SELECT i, 'name ' || i FROM generate_series(1, 1500) AS i")
        late.clear()

        def sell(pacing):
            if pacing._database is site.engine and threading.current_thread().name == "exdbsql-build":
                sales.append(shop.execute("INSERT INTO sale DEFAULT VALUES").rowcount)
            pause(pacing)

        monkeypatch.setattr(Pacing, "pause", sell)
        con.execute(text)
        assert sales and not late
        assert len(set(made.on_all(lambda one: one.execute("SELECT table_digest('t')").fetchone()).values())) == 1
        assert con.execute("SELECT count(*) FROM sale").fetchone() == (len(sales),)
