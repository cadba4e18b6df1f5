"""Metrics, probes, limits and the life cycle of an embedded HTTP port."""

import errno
import socket
import tomllib
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from http_client import get, metric, readiness

import exdbsql
from exdbsql import Dictionary
from exdbsql.api import open_durable
from exdbsql.backup.information import ScheduleStatus
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.log import wal
from exdbsql.metrics import serve_http
from exdbsql.metrics.prometheus import exposition
from exdbsql.metrics.routes import PAGE_FILES
from exdbsql.metrics.service import MAX_CONNECTIONS
from exdbsql.monitoring.status import database_status

ROOT = Path(__file__).parents[3]


def connect(http):
    return socket.create_connection((http.address.host, http.address.port), timeout=20)


def test_metrics_follow_commits_and_conflicts(http, admin, database):
    (before,) = metric(http.url, "commits_total")
    with closing(database.connect()) as loser:
        loser.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        loser.execute("SELECT * FROM salary")
        assert metric(http.url, "connections", state="idle_in_transaction") == [1]
        admin.execute("UPDATE salary SET amount = 0")
        with pytest.raises(exdbsql.ConflictError):
            loser.execute("UPDATE salary SET amount = 1")
            loser.commit()
    assert metric(http.url, "commits_total") == [before + 1]
    assert metric(http.url, "conflicts_total") == metric(http.url, "table_conflicts_total", table="salary") == [1]


def test_a_name_stays_one_label_value(http, admin):
    admin.execute('CREATE LOCAL TABLE "é\\""} 1\nexdbsql_ready 0" (id integer)')
    assert metric(http.url, "table_rows", table='é\\"} 1\nexdbsql_ready 0', kind="local") == [0]
    assert metric(http.url, "ready") == [1]


def test_a_name_that_is_not_unicode_is_escaped(http, database):
    database.name = "a\udc80"
    assert metric(http.url, "info", database=r"a\udc80") == [1]


def test_backup_metrics_exist_only_with_a_schedule(http, database):
    for schedule, expected in ((None, []), (ScheduleStatus(), [0]), (ScheduleStatus(last_success=5.5), [5.5])):
        database.backups.schedule = schedule
        assert metric(http.url, "backup_last_success_timestamp_seconds") == expected


def test_a_closed_database_is_not_ready(http, database):
    database.close()
    assert readiness(http.url) == "not ready: stopped"
    assert metric(http.url, "ready") == [0]


@pytest.mark.parametrize(("call", "later"), [("_sync_file", "not ready: disk failure"), ("write_at", "ready")])
def test_a_disk_failure_ends_readiness(tmp_path, monkeypatch, call, later):
    def fail(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    dictionary = exdbsql.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY)")
    monkeypatch.setattr(wal, "monotonic", lambda: 1.0)
    with open_durable("d", dictionary, None, tmp_path, None, False) as db, serve_http(db, "127.0.0.1:0") as http:
        assert readiness(http.url) == "ready"
        with monkeypatch.context() as patch, pytest.raises(exdbsql.OperationalError), db.connect() as writer:
            patch.setattr(wal, call, fail)
            writer.execute("INSERT INTO t VALUES (1)")
        assert readiness(http.url) == "not ready: disk failure"
        assert get(http.url + "health").status == 200
        monkeypatch.setattr(wal, "monotonic", lambda: 1.0 + wal.REFUSED_WRITE_S)
        assert readiness(http.url) == later


def test_other_methods_and_paths_are_refused(http):
    assert get(http.url, method="HEAD")[:2] == (200, "")
    assert get(http.url + "metrics", method="POST").status == 405
    reply = get(http.url + "../routes.py")
    assert reply.status == 404
    assert reply.headers["Content-Security-Policy"].startswith("default-src 'none'")


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"GET /ready HTTP/1.0\r\n\r\n", b"200"),
        (b"\x16\x03\x01\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\r\nAuthorization: Basic \0\r\n\r\n", b"400"),
    ],
)
def test_unusual_requests_are_answered_and_not_logged(http, caplog, sent, status):
    with connect(http) as client:
        client.sendall(sent)
        assert client.recv(100).split()[1] == status
    assert not caplog.records


def test_idle_connections_exclude_nobody_and_end_with_the_service(http):
    with ExitStack() as stack:
        clients = [stack.enter_context(connect(http)) for _ in range(MAX_CONNECTIONS)]
        clients[-1].sendall(b"GET /")
        assert readiness(http.url) == "ready"
        assert clients[0].recv(1) == b""
        http.close()
        assert {client.recv(1) for client in clients} == {b""}


def test_a_silent_connection_times_out(http, monkeypatch):
    monkeypatch.setattr("exdbsql.metrics.service.LIFETIME_S", 0.01)
    with connect(http) as client:
        assert client.recv(1) == b""


def test_the_port_is_in_use_until_close(http, database):
    with pytest.raises(exdbsql.OperationalError, match="cannot serve HTTP at .*: the port is in use"):
        serve_http(database, str(http.address))
    http.close()
    with serve_http(database, str(http.address)):
        assert readiness(http.url) == "ready"


def test_invalid_arguments_are_named(database):
    for name, value in (
        ("database", "shop"),
        ("listen", 5700),
        ("auth", "passwrod"),
        ("allowed_hosts", "db"),
        ("allowed_hosts", ["*"]),
        ("ssl_key_file", "node.key"),
    ):
        with pytest.raises(exdbsql.Error, match=name):
            serve_http(**{"database": database, "listen": "127.0.0.1:0", name: value})


def test_the_page_files_are_package_data():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    (pattern,) = project["tool"]["setuptools"]["package-data"]["exdbsql.metrics"]
    assert {path.name for path in (ROOT / "exdbsql/metrics").glob(pattern)} == {name for name, _ in PAGE_FILES.values()}


@pytest.mark.parametrize(
    ("state", "causes"), [("healthy", []), ("full", ["shortage"]), ("damaged", ["shortage", "damage"])]
)
def test_exactly_one_state_of_health_is_set(state, causes):
    with Database("sick", Engine(Dictionary())) as database:
        vars(database.engine.disk).update(dict.fromkeys(causes, "a fault"))
        lines = exposition(database_status(database)).decode().splitlines()
    assert {line for line in lines if line.startswith("exdbsql_health{")} == {
        f'exdbsql_health{{state="{one}"}} {float(one == state)}'
        for one in ("healthy", "full", "slow", "catching up", "damaged", "stalled")
    }
