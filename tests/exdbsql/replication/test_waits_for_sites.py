"""A large commit waits for the sites that keep up, and only for a limited time for the others."""

import threading
from random import Random
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.engine.builds import builder
from exdbsql.engine.builds.builder import Builds, OnlineBuilder
from exdbsql.engine.placement import settings
from exdbsql.replication.large import peer_builds, preparations, site_lag, stage_sender
from exdbsql.replication.large.peer_builds import SITE_POLL_S, SITE_START_S, SITES_PER_POLL, Announcement
from exdbsql.replication.large.site_lag import LAG_S, SITE_GRACE_S, LagService, SiteLag
from exdbsql.replication.large.stage_sender import LAG_PARTS
from exdbsql.schema.errors import ClusterError
from exdbsql.schema.threads.jobs import Job
from job_patches import replace_bulk_pause
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

NEVER = float("inf")


class Hub:
    """Stands for the leader and its clock. By node id, a site has a round trip and a time for each part."""

    def __init__(self, monkeypatch, sites, voters=()):
        self.now, self.sites, self.voters = 100.0, sites, frozenset({0, *voters})
        self.applied_at, self.place = dict.fromkeys(sites, self.now), (1, 0)
        self.states, self.calls, self.lost, self.confined = {}, [], frozenset(), frozenset()
        self.service = LagService(lambda: self, Mock())
        for module in site_lag, peer_builds:
            monkeypatch.setattr(module, "monotonic", lambda: self.now)
        monkeypatch.setattr(site_lag, "sleep", lambda seconds: self.reply(seconds).wait(seconds))

    def status(self):
        sites = frozenset(self.sites)
        status = SimpleNamespace(node_id=0, leader=0, sites=sites, learners=sites)
        status.present, status.lost, status.confined = sites | self.voters, self.lost, self.confined
        status.awaited = ReplicaStatus.awaited.fget(status)
        return status

    def send_part(self, took_s):
        self.now, self.place = self.now + took_s, (1, self.place[1] + 1)
        for site, (trip_s, part_s) in self.sites.items():
            self.applied_at[site] = max(self.applied_at[site], self.now + trip_s / 2) + part_s

    def reply(self, after_s, result=None):
        at = self.now + after_s

        def wait(timeout_s):
            self.now = max(self.now, min(at, self.now + timeout_s))
            return self.now >= at

        return SimpleNamespace(wait=wait, result=result)

    def ask_applied(self, site):
        self.calls.append(site)
        trip_s = self.sites[site][0]
        return self.reply(max(self.applied_at[site] + trip_s / 2 - self.now, trip_s))

    def send_to_peer(self, node_id, arguments):
        if node_id == 0:
            return self.reply(0.0001, self.service.answer(0, arguments))
        self.calls.append(node_id)
        return self.reply(0, self.states.get(node_id, [False, 0, 0]))


class Site:
    """Stands for an origin that is linked only to the hub."""

    place = property(lambda self: self.hub.place)

    def __init__(self, hub, trip_s):
        self.hub, self.trip_s = hub, trip_s

    def status(self):
        return SimpleNamespace(node_id=99, leader=0, learners={99, *self.hub.sites}, confined=set())

    def send_to_peer(self, node_id, arguments):
        assert node_id == 0
        return self.hub.reply(self.trip_s, self.hub.service.answer(99, arguments))


@pytest.mark.parametrize("seed", range(100))
def test_slow_sites_cost_a_stage_a_limited_time_and_the_others_keep_up(monkeypatch, seed):
    rng = Random(seed)
    part_s = rng.choice((0.01, 0.03, 0.1))
    others = [(rng.choice((0, 0.05, 0.6)), rng.choice((0, part_s, 10 * part_s, 1, NEVER))) for _ in range(seed % 4)]
    hub = Hub(monkeypatch, dict(enumerate([(part_s / 4, 0.7 * part_s), *others], 1)))
    lag, began, worked_s = SiteLag(rng.choice((hub, Site(hub, part_s / 8)))), hub.now, 0.0
    for _ in range(600):
        hub.send_part(took_s := part_s * rng.uniform(0.9, 1.1))
        worked_s, before = worked_s + took_s, hub.now
        lag.wait()
        assert hub.now - before <= LAG_S + 1e-6
        assert hub.now - began <= 2 * worked_s + SITE_GRACE_S + 1e-6
        assert hub.applied_at[1] <= hub.now + 3 * part_s
    assert lag._given_up == {site for site, (_, one_s) in hub.sites.items() if one_s > 2 * part_s}


@pytest.mark.parametrize("count", [1, 100])
@pytest.mark.parametrize("trip_s", [None, 0.01])
def test_a_stage_follows_the_pace_of_slower_sites(monkeypatch, count, trip_s):
    hub = Hub(monkeypatch, dict.fromkeys(range(100, 100 + count), (0.01, 0.05)))
    lag = SiteLag(hub if trip_s is None else Site(hub, trip_s))
    for _ in range(20):
        hub.send_part(0.04)
        lag.wait()
        assert max(hub.applied_at.values()) <= hub.now + 0.1
    assert len(hub.calls) <= 20 * count


def test_a_hung_site_delays_a_stage_once_and_gets_one_question(monkeypatch):
    hub = Hub(monkeypatch, {1: (0, NEVER)})
    lag, began = SiteLag(hub), hub.now
    for _ in range(1000):
        hub.send_part(0.1)
        lag.wait()
    assert hub.now - began <= 101 + LAG_S and hub.calls == [1]


@pytest.mark.parametrize(("after_s", "result"), [(0, ClusterError("node 0 is not reachable")), (NEVER, None)])
def test_a_leader_that_does_not_answer_delays_a_stage_for_a_limited_time(monkeypatch, after_s, result):
    hub = Hub(monkeypatch, {1: (0, 0)})
    hub.send_to_peer = lambda *_: hub.reply(after_s, result)
    lag, began = SiteLag(hub), hub.now
    for _ in range(100):
        hub.send_part(0.1)
        lag.wait()
    assert hub.now - began <= 10 + min(after_s, 10 + SITE_GRACE_S) + 1e-6 and not lag._given_up


def test_a_site_that_catches_up_between_two_waits_is_still_awaited(monkeypatch):
    hub = Hub(monkeypatch, {1: (0, 1.5)})
    lag = SiteLag(hub)
    for took_s in 0.1, 2 * LAG_S, 0.1:
        hub.send_part(took_s)
        lag.wait()
    assert not lag._given_up


def test_a_late_answer_to_an_older_question_does_not_make_a_site_overdue(monkeypatch):
    hub = Hub(monkeypatch, {1: (0, 0.1)})
    for position in 1, 2:
        hub.send_part(2 * LAG_S)
        assert hub.service.answer(0, [site_lag._LAGGING, position]) == [[1], []]


def test_the_sites_get_even_a_short_stage_before_its_plan(monkeypatch):
    hub, sender = Hub(monkeypatch, {1: (0, 0.1)}), stage_sender.StageSender(Mock())
    sender.node, sender._send = hub, lambda *_: hub.send_part(0.1)
    sender.send_rows(b"token", Mock(own_builds=Builds), MagicMock(tables={}))
    assert hub.now >= hub.applied_at[1]


def test_the_waits_follow_a_new_leader(monkeypatch):
    hub = Hub(monkeypatch, {1: (0, 0.1)})
    lag, status, send = SiteLag(hub), hub.status(), hub.send_to_peer
    hub.status, hub.send_to_peer = lambda: status, lambda to, call: send(to, call) if to == 0 else hub.reply(NEVER)
    for status.leader in 7, 0:
        hub.send_part(2 * LAG_S)
        lag.wait()
    assert hub.calls == [1] and not lag._given_up


def test_a_site_that_returns_is_asked_again(monkeypatch):
    hub = Hub(monkeypatch, {1: (0, 0)})
    hub.send_part(0.1)
    lagging = [site_lag._LAGGING, 1]
    assert [hub.service.answer(0, lagging) for _ in range(2)] == [[[1], []], [[], []]]
    hub.service.peer_lost(1)
    assert hub.service.answer(0, lagging) == [[1], []]


@pytest.mark.parametrize(("others_commit", "waits"), [(False, 2), (True, 2 * LAG_PARTS)])
def test_a_stage_waits_after_each_part_only_beside_other_commits(others_commit, waits):
    sender, sites = stage_sender.StageSender(log := MagicMock(position=0)), Mock()
    sender.node, sender._wait = MagicMock(), Mock(return_value=None)
    sender._send(b"token", [b"part"] * 2 * LAG_PARTS, lambda: setattr(log, "position", int(others_commit)), sites)
    assert sites.wait.call_count == waits


def test_a_preparation_waits_for_working_sites_for_a_limited_time(monkeypatch):
    hub = Hub(monkeypatch, dict.fromkeys((2, 3, 4)), voters=(1,))
    hub.states = {2: [False, 5, 10], 4: [True, 10, 10]}
    announcement, began = Announcement(hub, b"key", 0), hub.now
    announcement.poll()

    def awaited_after(seconds):
        hub.now = began + seconds
        return [node_id for node_id, _, _ in announcement.awaited(20)]

    assert awaited_after(SITE_START_S / 2) == [1, 2, 3]
    assert awaited_after(SITE_START_S + 2 * SITE_POLL_S) == awaited_after(19) == [1, 2]
    assert awaited_after(20) == [1]


def test_both_waits_together_take_twice_the_own_time(monkeypatch):
    hub, builds = Hub(monkeypatch, {1: (0.3, 0)}), Builds()
    hub.states, began = {1: [False, 5, 10]}, hub.now
    monkeypatch.setattr(preparations, "sleep", hub.send_part)
    monkeypatch.setattr(preparations, "monotonic", lambda: hub.now)
    monkeypatch.setattr(stage_sender, "check_rows", lambda _: None)
    monkeypatch.setattr(stage_sender, "in_pieces", iter)
    sender = stage_sender.StageSender(Mock())
    sender.node = hub

    def send(token, parts, check, sites):
        for _ in range(100):
            hub.send_part(0.1)
            sites.wait()

    sender._send = send
    sender.send_rows(b"token", Mock(own_builds=lambda: builds), MagicMock(tables={}))
    assert hub.now - began > 19
    preparations._wait_for_members(Announcement(hub, b"key", 0), Mock(), builds)
    assert hub.now - began == pytest.approx(30, abs=0.1)


@pytest.mark.parametrize("count", [1, SITES_PER_POLL, 10 * SITES_PER_POLL])
def test_all_sites_are_polled_at_a_limited_total_rate(monkeypatch, count):
    hub = Hub(monkeypatch, dict.fromkeys(range(1, count + 1)))
    announcement = Announcement(hub, b"key", 0)
    for _ in range(200):
        announcement.poll()
        hub.now += SITE_POLL_S / 10
    assert set(hub.calls) == set(hub.sites)
    assert len(hub.calls) <= 20 * min(count, SITES_PER_POLL)


def test_confined_and_lost_sites_are_neither_asked_nor_awaited(monkeypatch):
    hub = Hub(monkeypatch, dict.fromkeys((1, 2, 3), (0, 0)))
    hub.lost, hub.confined = {2}, {3}
    hub.send_part(0.1)
    SiteLag(hub).wait()
    Announcement(hub, b"key", 0).poll()
    assert hub.calls == [1, 1]


def test_the_own_time_includes_earlier_preparations_but_not_the_time_between(monkeypatch):
    builds, clock = Builds(), iter((0, 1, 3, 100, 104))
    monkeypatch.setattr(builder, "monotonic", lambda: next(clock))
    OnlineBuilder(builds, threading.Lock()).run("statement", 2, (1, 1))
    OnlineBuilder(builds, threading.Lock()).run("commit", 1, (1,))
    assert builds.elapsed_s == 7


@pytest.fixture
def linked(tmp_path, monkeypatch):
    """Two voters, the sites 2 and 3, and node 4, which has no rank and is no site. `t` has rows."""
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=10_000))
    monkeypatch.setattr(peer_builds, "SILENCE_S", DEADLINE_S)
    monkeypatch.setattr(peer_builds, "SITE_START_S", DEADLINE_S)
    monkeypatch.setattr(peer_builds, "SLICE_BYTES", 20)
    monkeypatch.setattr(site_lag, "SITE_GRACE_S", DEADLINE_S)
    monkeypatch.setattr(site_lag, "LAG_S", DEADLINE_S)
    with nodes(tmp_path, ranks=(1, 1, 0, 0, 0), is_disk=True, start=False) as made:
        for node_id in range(5):
            made.start(node_id, hub_only=node_id in (2, 3))
        eventually(lambda: all(made.node(node_id).status().ready for node_id in range(5)))
        eventually(lambda: all(len(made.node(voter).status().present) == 5 for voter in (0, 1)))
        con = made.connect(0)
        con.execute("SET synchronous_commit = 'all'")
        con.execute("CREATE TABLE sale (id serial PRIMARY KEY)")
        con.execute("INSERT INTO t SELECT i, 'name ' || i FROM generate_series(1, 1500) AS i")
        yield made


def await_sites_for(monkeypatch, seconds):
    awaited = Announcement.awaited
    monkeypatch.setattr(Announcement, "awaited", lambda own, sites_s: awaited(own, seconds))


def is_building(job, database):
    return job.scheduler is database.engine.jobs and threading.current_thread().name == "exdbsql-build"


def have_equal_rows(made):
    return len(set(made.on_all(lambda one: one.execute("SELECT table_digest('t')").fetchone()).values())) == 1


@pytest.mark.slow
@pytest.mark.parametrize("text", ["UPDATE t SET name = id", "CREATE INDEX ON t (upper(name))"])
@pytest.mark.parametrize("origin", ["leader", "follower", "site", "learner"])
def test_a_site_commits_replicated_rows_while_it_prepares_a_large_commit(linked, monkeypatch, text, origin):
    leader, pause, sales, late = linked.node(0).status().leader, Job.pause, [], []
    con = linked.connect({"leader": leader, "follower": 1 - leader, "site": 3, "learner": 4}[origin])
    shop = linked.connect(2)

    def sell(job, *cost):
        if is_building(job, linked.databases[2]):
            sales.append(shop.execute("INSERT INTO sale DEFAULT VALUES").rowcount)
        pause(job, *cost)

    await_sites_for(monkeypatch, DEADLINE_S)
    monkeypatch.setattr(preparations, "_prepare_now", lambda *given: late.append(given))
    replace_bulk_pause(monkeypatch, sell)
    con.execute(text)
    eventually(lambda: have_equal_rows(linked))
    assert sales and not late
    assert con.execute("SELECT count(*) FROM sale").fetchone() == (len(sales),)
    eventually(lambda: not any(one.engine.online_builds for one in linked.databases.values()))


@pytest.mark.slow
@pytest.mark.parametrize("text", ["UPDATE t SET name = id", "CREATE INDEX ON t (upper(name))"])
def test_the_leader_waits_for_a_hung_site_for_a_limited_time(linked, monkeypatch, text):
    pause, hangs, goes_on = Job.pause, threading.Event(), threading.Event()

    def hang(job, *cost):
        if is_building(job, linked.databases[2]):
            hangs.set()
            goes_on.wait()
        elif is_building(job, linked.databases[linked.node(0).status().leader]):
            hangs.wait(DEADLINE_S)
        pause(job, *cost)

    replace_bulk_pause(monkeypatch, hang)
    try:
        linked.connect(3).execute(text)
        assert hangs.is_set()
    finally:
        goes_on.set()
    eventually(lambda: have_equal_rows(linked))


@pytest.mark.slow
@pytest.mark.parametrize("is_silent", [False, True])
def test_the_leader_ends_the_relayed_preparations_of_a_failed_commit(linked, monkeypatch, is_silent):
    def fail(announcement, *_):
        eventually(lambda: all(one.engine.online_builds for one in linked.databases.values()))
        if is_silent:
            eventually(lambda: not announcement.poll())
            eventually(lambda: all(member.request.done for member in announcement._members.values()))
            announcement._members.clear()
            for voter in 0, 1:
                for preparation in list(linked.databases[voter].replication._builds._preparations.values()):
                    preparation.polled = -NEVER
        raise ClusterError("given up")

    monkeypatch.setattr(peer_builds, "KEPT_S", 10 * DEADLINE_S)
    monkeypatch.setattr(preparations, "_wait_for_members", fail)
    with pytest.raises(ClusterError, match="given up"):
        linked.connect(3).execute("CREATE INDEX ON t (upper(name))")
    eventually(lambda: not any(one.engine.online_builds for one in linked.databases.values()))


@pytest.mark.slow
def test_an_entry_does_not_wait_for_a_plan_that_never_arrives(linked, monkeypatch):
    node, asked = linked.node(2), threading.Event()
    monkeypatch.setattr(node, "send_to_peer", lambda *_: asked.set() or Call())
    monkeypatch.setattr(preparations, "_wait_for_members", lambda *_: asked.wait(DEADLINE_S))
    con = linked.connect(0)
    con.execute("SET synchronous_commit = 'all'")
    con.execute("CREATE INDEX made ON t (upper(name))")
    assert asked.is_set()
    assert linked.connect(2).execute("SELECT 1 FROM pg_indexes WHERE indexname = 'made'").fetchall() == [(1,)]


@pytest.mark.slow
def test_a_commit_does_not_wait_for_a_voter_that_gets_no_plan(linked, monkeypatch):
    monkeypatch.setattr(peer_builds, "KEPT_S", 0.2)
    monkeypatch.setattr(linked.node(1), "send_to_peer", lambda *_: Call())
    linked.connect(0).execute("CREATE INDEX made ON t (upper(name))")
    eventually(lambda: linked.connect(1).execute("SELECT 1 FROM pg_indexes WHERE indexname = 'made'").fetchall())
