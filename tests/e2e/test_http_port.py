"""The HTTP port of `exdbsql init` and `exdbsql serve`."""

import signal
import socket
import threading

import pytest
from click.testing import CliRunner
from http_client import get, metric, readiness

import exdbsql
from exdbsql.daemon.config import load_config
from exdbsql.daemon.deployment import add_host
from exdbsql.daemon.serve import NodeProcess
from exdbsql.shell.cli import main
from forked import Popen
from local_cluster import LocalCluster
from loopback import free_ports
from waiting import eventually


def init(folder, *options):
    ports = free_ports(9)
    defaults = ["--sql-port", ports[0], "--cluster-port", ports[3], "--http-port", ports[6]]
    return CliRunner().invoke(main, [str(word) for word in ("init", folder, *defaults, *options)])


def test_the_port_is_off_by_default(cluster_folder):
    assert load_config(cluster_folder / "node0.toml").http is None


@pytest.mark.parametrize(("port", "message"), [(5502, "HTTP ports from 5502 overlap"), (0, "between 1 and 65535")])
def test_init_refuses_unusable_ports(tmp_path, port, message):
    assert message in init(tmp_path, "--sql-port", 5500, "--http-port", port).output
    assert not list(tmp_path.iterdir())


def test_an_added_host_gets_the_port_and_its_names(tmp_path):
    assert "https://a.example:5700/" in init(tmp_path, "--hosts", "a.example", "--http-port", 5700).output
    http = load_config(add_host(tmp_path, "b.example", ["db.example", "::1"], 1) / "node.toml").http
    assert (http.listen, http.allowed_hosts) == ("0.0.0.0:5700", ["b.example", "db.example"])


def test_a_port_in_use_ends_the_node(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        init(tmp_path, "--nodes", 1, "--http-port", taken.getsockname()[1])
        with pytest.raises(exdbsql.OperationalError, match="cannot serve HTTP"):
            NodeProcess(load_config(tmp_path / "node0.toml"), print).run()


def test_a_deployed_node_needs_its_password_and_answers_while_stopping(tmp_path, monkeypatch):
    init(tmp_path, "--hosts", "127.0.0.1")
    config = load_config(tmp_path / "127.0.0.1/node.toml")
    password = (tmp_path / "admin.password").read_text(encoding="utf-8").strip()
    node = NodeProcess(config, lambda line: "status page" in line and signal.raise_signal(signal.SIGTERM))
    stop, seen = node.service.stop, []

    def look_and_stop(*arguments):
        seen.append(readiness(f"http://{config.http.listen}/"))
        seen.extend(get(node.http.url, login, ca=tmp_path / "ca.crt").status for login in (None, f"exdb:{password}"))
        stop(*arguments)

    monkeypatch.setattr(node.service, "stop", look_and_stop)
    node.run()
    assert seen == ["not ready: stopping", 401, 200]
    assert "exdbsql-http" not in [thread.name for thread in threading.enumerate()]


@pytest.mark.slow
def test_readiness_follows_the_quorum(tmp_path):
    init(tmp_path)
    cluster = LocalCluster(tmp_path, popen=Popen)
    url = cluster.status_page(0)
    try:
        cluster.start(0)
        eventually(lambda: readiness(url) == "not ready: joining")
        assert metric(url, "has_quorum") == [0]
        for node in (1, 2):
            cluster.start(node)
        eventually(lambda: all(readiness(cluster.status_page(node)) == "ready" for node in range(3)))
        with cluster.connect(0) as connection:
            connection.execute("INSERT INTO observations VALUES (1, 0, ''), (2, 0, '')")
            connection.execute("SCATTER observations TO 1")
            eventually(lambda: metric(url, "table_unshipped_rows") == [0, 2])

        for node in (1, 2):
            cluster.pause(node)
        eventually(lambda: readiness(url) != "ready")
        for node in (1, 2):
            cluster.processes[node].send_signal(signal.SIGCONT)
        eventually(lambda: readiness(url) == "ready")

        for node in (1, 2):
            cluster.kill(node)
        eventually(lambda: readiness(url) == "not ready: no quorum")
        eventually(lambda: metric(url, "member_up") == [1, 0, 0])
        assert metric(url, "member_round_trip_seconds") == [0]
        assert get(url + "health").status == 200
        assert cluster.terminate(0) == 0
    finally:
        cluster.stop()
