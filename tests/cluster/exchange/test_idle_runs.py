"""Which operations of a confined site and its voter send nothing."""

from contextlib import closing
from types import SimpleNamespace

import pytest
from confined_network import ConfinedNetwork

from exdbsql.cluster.exchange import frames, idle_runs
from exdbsql.cluster.host.apply_wait import ApplyWait
from exdbsql.cluster.host.member_progress import SUCCESS_S, MemberProgress
from exdbsql.cluster.host.site_reports import SiteReport
from exdbsql.cluster.transport.frames import APPLIED
from exdbsql.replication.table_versions import table_versions


@pytest.fixture
def net():
    table = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, due timestamptz)"
    policy = "ALTER TABLE empty ENABLE ROW LEVEL SECURITY", "CREATE POLICY dated ON empty USING (due IS NOT NULL)"
    setup = table, table.replace(" t ", " empty "), "GRANT ALL ON t, empty TO sites", *policy
    with closing(ConfinedNetwork(*setup)) as net:
        for host in net.hosts.values():
            host.coordinator._idle_runs._host = SimpleNamespace(
                can_watch=lambda peer: True, data_version=lambda host=host: table_versions(host.engine)
            )
        net.run(0, "INSERT INTO t VALUES (1, now()), (2, now())")
        yield net


def pass_time(net):
    for node in net.hosts:
        net.tick(node, 1)
    net.settle()


def idle_commands(net, **options):
    pass_time(net)
    return [one for one in ("scatter", "gather") if net.hosts[1].coordinator.is_idle(one, None, [0], **options)]


def exchange(net):
    for _ in range(3):
        net.scatter(1, 0)
        net.gather(1, 0)
        pass_time(net)


@pytest.mark.parametrize("writer", [0, 1])
def test_exchanges_are_idle_until_either_side_writes(net, writer):
    assert idle_commands(net) == []
    exchange(net)
    assert idle_commands(net) == ["scatter", "gather"] and idle_commands(net, filters={"t": "false"}) == []
    net.run(writer, "INSERT INTO t VALUES (3, now())")
    assert idle_commands(net) == []


def test_an_idle_exchange_is_repeated_after_a_while(net, monkeypatch):
    monkeypatch.setattr(idle_runs, "IDLE_TICKS", 10)
    exchange(net)
    assert idle_commands(net)
    net.tick(1, 10)
    assert idle_commands(net) == []


def test_a_gather_is_never_idle_under_a_policy_that_reads_the_clock(net):
    net.everywhere("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON t USING (due < now())")
    exchange(net)
    exchange(net)
    assert "gather" not in idle_commands(net)


def test_a_repaired_voter_tells_its_connected_sites(net):
    exchange(net)
    net.hosts[0].coordinator.peer_lost(1)
    assert idle_commands(net) == []


def test_a_sweep_asks_a_site_again_only_after_a_change(net):
    def questions():
        net.heard[1].clear()
        pass_time(net)
        net.hosts[0].coordinator.sweep()
        net.settle()
        return sum(frame[1] == frames.ASK_VECTORS for frame in net.heard[1])

    exchange(net)
    net.run(0, "DELETE FROM t WHERE id = 1")
    assert [questions(), questions(), questions(), net.hosts[0].engine.exchange.tombstones("t")] == [1, 1, 0, 1]
    net.gather(1, 0)
    assert [questions(), net.hosts[0].engine.exchange.tombstones("t")] == [1, 0]


def test_a_site_reports_a_later_success_rarely_and_other_news_at_once():
    sent = []
    progress = MemberProgress(1, lambda node_id, frame: sent.append(frame) or True)
    reports = [(None, 0), (1000, 0), (1010, 0), (1000 + SUCCESS_S, 0), (1001 + SUCCESS_S, 5)]
    counts = []
    for now, (success, backlog) in enumerate(reports):
        progress.own_reports = {0: SiteReport(success, backlog, 0, "")}
        progress.tick(now, 7, 7, [0, 1], [0])
        counts.append(len(sent))
    assert counts == [1, 2, 2, 3, 4]


def test_a_site_asks_for_a_position_once_on_each_connection():
    sent, settled = [], []
    host = SimpleNamespace(send_control=lambda node_id, frame: sent.append(frame) or True, applied=lambda: 7)
    waits = ApplyWait(host, 0, remembers=True)
    waits.wait([0], settled.append)
    waits.received(0, [APPLIED, 1])
    waits.wait([0], settled.append)
    assert (len(sent), len(settled)) == (1, 2)
    waits.peer_lost(0)
    waits.wait([0], settled.append)
    assert (len(sent), len(settled)) == (2, 2)
