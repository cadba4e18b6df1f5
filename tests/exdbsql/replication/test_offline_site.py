"""A durable node of rank 0 works without its hub, also after a restart."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.cluster.core.persistence import Persistence
from exdbsql.cluster.host import current_reads, proposal_timeout
from exdbsql.cluster.replica.disk import DiskWriter
from exdbsql.database.login_roles import has_roles
from exdbsql.replication import notification_relay
from waiting import DEADLINE_S, eventually

from ..auth.test_login_in_cluster import native, postgresql, serving
from ..real_nodes import nodes

HUB, SITE = 0, 1


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(current_reads, "NO_QUORUM_MS", 50)
    monkeypatch.setattr(proposal_timeout, "GRACE_S", 0.05)
    with nodes(tmp_path, (1, 0), is_disk=True) as made:
        yield made


def run(con, script):
    for sql in script.split("; "):
        con.execute(sql)


def restart_alone(cluster):
    for node in sorted(cluster.databases):
        cluster.crash(node)
    database = cluster.start(SITE)
    eventually(lambda: cluster.node(SITE).reads.is_cut_off)
    return database


def payloads(con, count):
    return [one.payload for one in con.notifies(timeout=DEADLINE_S, stop_after=count)]


def test_stored_roles_include_the_last_change_before_a_crash(cluster, monkeypatch):
    take = Persistence.take

    def take_only_entries(self, *arguments, **options):
        return None if self.core.unsaved_from is None else take(self, *arguments, **options)

    run(cluster.connect(SITE), "CREATE USER ann PASSWORD 'sesame'; CREATE USER bob")
    monkeypatch.setattr(Persistence, "take", take_only_entries)
    monkeypatch.setattr(DiskWriter, "end", lambda self: None)
    cluster.connect(SITE).execute("ALTER USER bob NOLOGIN")
    database = restart_alone(cluster)
    with serving(database) as service:
        assert [native(service, "ann"), postgresql(service, "ann")] == ["ann", "ann"]
        with pytest.raises(exdbsql.OperationalError, match="not permitted to log in"):
            native(service, "bob")
    assert not has_roles(database, "ann", allows_stored=False)


@pytest.mark.parametrize("is_wiped", [False, True])
def test_a_node_without_stored_roles_admits_only_the_superuser(cluster, is_wiped):
    cluster.crash(SITE)
    if is_wiped:
        shutil.rmtree(cluster.folder / str(SITE))
    database = restart_alone(cluster)
    assert [has_roles(database, user, allows_stored=True) for user in ("ann", "exdb")] == [False, True]


def test_every_listener_gets_a_node_local_notification_once(cluster):
    listeners = [cluster.connect(node) for node in (HUB, SITE)]
    for con in listeners:
        con.execute("LISTEN a")
    run(cluster.connect(SITE), "BEGIN; INSERT INTO l VALUES (1); NOTIFY a, 'local'; COMMIT; NOTIFY a, 'logged'")
    assert [payloads(con, 2) for con in listeners] == [["local", "logged"]] * 2


def test_a_silent_hub_does_not_delay_a_notifying_commit(cluster, monkeypatch, caplog):
    monkeypatch.setattr(notification_relay, "MOST_PENDING", 2)
    monkeypatch.setattr(notification_relay, "WAIT_S", 0)
    monkeypatch.setattr(cluster.node(HUB)._runtime.replica, "_on_propose", lambda *_: None)
    con = cluster.connect(SITE)
    con.execute("LISTEN a")
    for number in "1234":
        run(con, f"BEGIN; INSERT INTO l VALUES ({number}); NOTIFY a, '{number}'; COMMIT")
    assert payloads(con, 4) == [*"1234"]
    assert caplog.text.count("other nodes miss notifications") == 1


@pytest.mark.parametrize("cause", ["no quorum", "too many", "many channels", "lost entry"])
def test_listeners_on_other_nodes_learn_of_lost_notifications(cluster, monkeypatch, cause):
    listener, bystander, con = cluster.connect(HUB), cluster.connect(HUB), cluster.connect(SITE)
    listener.execute("LISTEN a")
    bystander.execute("LISTEN b")
    con.execute("LISTEN a")
    with monkeypatch.context() as patch:
        if cause == "no quorum":
            patch.setattr(cluster.node(SITE), "can_commit", lambda: False)
        elif cause == "lost entry":
            patch.setattr(cluster.node(SITE), "send_ahead", lambda _: Mock(result=exdbsql.NoQuorumError("lost")))
        else:
            patch.setattr(notification_relay, "MOST_PENDING", 0)
        if cause == "many channels":
            monkeypatch.setattr(notification_relay, "_MOST_CHANNELS", 0)
        run(con, "BEGIN; INSERT INTO l VALUES (1); NOTIFY a, 'lost'; COMMIT")
    with pytest.raises(exdbsql.OperationalError, match="may have been lost"):
        payloads(listener, 1)
    run(con, "NOTIFY a, 'next'; NOTIFY b, 'other'")
    assert (payloads(listener, 1), payloads(con, 2)) == (["next"], ["lost", "next"])
    if cause != "many channels":
        assert payloads(bystander, 1) == ["other"]


def test_the_notice_of_lost_notifications_awaits_level_6(cluster, monkeypatch):
    listener, con = cluster.connect(HUB), cluster.connect(SITE)
    listener.execute("LISTEN a")
    with monkeypatch.context() as below:
        below.setattr(cluster.databases[SITE].engine.features, "has_level_6", lambda: False)
        with monkeypatch.context() as patch:
            patch.setattr(notification_relay, "MOST_PENDING", 0)
            run(con, "BEGIN; INSERT INTO l VALUES (1); NOTIFY a, 'lost'; COMMIT")
        run(con, "BEGIN; INSERT INTO l VALUES (2); NOTIFY a, 'next'; COMMIT")
        assert payloads(listener, 1) == ["next"]
    with pytest.raises(exdbsql.OperationalError, match="may have been lost"):
        payloads(listener, 1)


def test_a_notification_survives_the_loss_of_the_hub_during_its_commit(cluster, monkeypatch):
    proposed, con = [], cluster.connect(SITE)
    con.execute("LISTEN a")
    monkeypatch.setattr(cluster.node(HUB)._runtime.replica, "_on_propose", lambda *message: proposed.append(message))
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(con.execute, "NOTIFY a, 'cut'")
        eventually(lambda: proposed)
        cluster.crash(HUB)
        sending.result(DEADLINE_S)
    assert payloads(con, 1) == ["cut"]


def test_notifications_after_a_restart(cluster):
    restart_alone(cluster)
    listener, con = cluster.connect(SITE), cluster.connect(SITE)
    listener.execute("LISTEN a")
    run(con, "BEGIN; INSERT INTO x VALUES ('a', 1); NOTIFY a, 'lost'")
    run(listener, "BEGIN; INSERT INTO x VALUES ('a', 2); SELECT pg_notify('a', 'row'); COMMIT")
    with pytest.raises(exdbsql.ConflictError):
        con.execute("COMMIT")
    con.execute("NOTIFY a, 'bare'")
    assert payloads(listener, 2) == ["row", "bare"]


def test_a_replicated_write_waits_for_the_hub_only_during_the_start(cluster):
    replication = restart_alone(cluster).replication
    replication._start_deadline, replication._start_timeout_s = 0, 100 * DEADLINE_S
    with pytest.raises(exdbsql.NoQuorumError):
        cluster.connect(SITE).execute("INSERT INTO t VALUES (1)")


@pytest.mark.parametrize("change", ["INSERT INTO t VALUES (1)", "CREATE TABLE u AS SELECT 1"])
@pytest.mark.parametrize("commits", [False, True])
def test_an_in_doubt_serializable_commit_protects_only_its_reads(cluster, monkeypatch, change, commits):
    begin, hub = "BEGIN ISOLATION LEVEL SERIALIZABLE", cluster.databases[HUB].engine

    def submit_and_end(command, **_):
        if commits:
            monkeypatch.setattr(cluster.node(SITE)._runtime.replica, "step", lambda *_: None)
            version = hub.head[0]
            cluster.node(SITE).send_ahead(command)
            eventually(lambda: hub.head[0] > version, "the hub commits")
        raise exdbsql.CommitOutcomeUnknownError("no answer", transaction_id="1-1-1")

    cluster.connect(SITE).execute("INSERT INTO t VALUES (0)")
    monkeypatch.setattr(cluster.node(SITE), "submit", submit_and_end)
    with pytest.raises(exdbsql.CommitOutcomeUnknownError):
        run(cluster.connect(SITE), f"{begin}; SELECT FROM l WHERE id = 1; SELECT count(*) FROM x; {change}; COMMIT")
    restart_alone(cluster)
    con = cluster.connect(SITE)
    run(con, f"{begin}; INSERT INTO l VALUES (2); COMMIT")
    protected = [f"{begin}; INSERT INTO {rows}; COMMIT" for rows in ("l VALUES (1)", "x VALUES ('a')")]
    for script in protected:
        with pytest.raises(exdbsql.ConflictError, match="outcome is not known"):
            run(con, script)
    cluster.start(HUB)
    cluster.ready()
    for script in protected:
        run(con, script)
    assert con.execute("SELECT count(*) FROM l, x").fetchone() == (2,)


def test_a_large_exchange_in_doubt_does_not_stop_checkpoints(cluster, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.distributed.pieces.PIECE_ROWS", 5)
    cluster.connect(HUB).execute("INSERT INTO x SELECT n::text FROM generate_series(1, 50) n")
    source, target = (cluster.databases[node].engine.exchange for node in (HUB, SITE))
    list(target.prepare("incoming", [(HUB, list(source.read_changes(target.vectors(["x"]))))]))
    list(target.keep("incoming"))
    with monkeypatch.context() as connected:  # While the outcome is near, the checkpoint waits and causes no flushes.
        storage = cluster.databases[SITE].replication.storage
        connected.setattr(storage, "is_cut_off", lambda: False)
        connected.setattr(storage.engine.disk, "flush_ahead", flush := Mock())
        connected.setattr(storage._checkpoints, "_due_at_s", -1)
        assert not storage.wants_checkpoint
        flush.assert_not_called()
    cluster.crash(HUB)
    assert target.delays_checkpoint
    logs = list((cluster.folder / str(SITE)).rglob("*.wal"))
    monkeypatch.setattr("exdbsql.engine.durability.checkpoints.SMALL_LOG", 0)
    cluster.connect(SITE).execute("INSERT INTO l SELECT generate_series(1, 5000)")
    eventually(lambda: not logs[0].exists(), "the log is truncated")
    cluster.crash(SITE)
    with cluster.open(SITE) as database:
        del cluster.databases[SITE]
        list(database.engine.exchange.finish("incoming", True))
        assert [database.engine.tables[name].count() for name in "xl"] == [50, 5000]
