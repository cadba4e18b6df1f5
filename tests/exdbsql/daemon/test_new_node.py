"""`exdbsql add-node` writes a working configuration and changes no other file."""

import socket
import stat

import pytest
from click.testing import CliRunner

from exdbsql.daemon import deployment
from exdbsql.daemon.config import load_config, read_config
from exdbsql.shell.cli import main
from forked import Popen
from local_cluster import LocalCluster
from loopback import free_ports


def command(*arguments, code=0):
    result = CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


def init(folder, *options):
    """Two nodes whose SQL and cluster ports are adjacent, so the next ports are taken."""
    first = free_ports(12).start
    command("init", folder, "--nodes", 2, "--sql-port", first, "--cluster-port", first + 2, *options)
    return first


def test_the_new_node_has_the_edited_settings_and_unused_ports(tmp_path):
    first = init(tmp_path, "--disk", "--name", 'a "b" \\ côte \U0001f600')
    model = tmp_path / "node1.toml"
    text = model.read_text().replace("workers = 32", 'admin_password = "x\\u007f\\n"\nauthentication_timeout = 1e-5')
    model.write_text(text + "\n[[gather]]\nnodes = [2]\n", encoding="utf-16", newline="\r\n")
    model.chmod(0o600)
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    with socket.create_server(("127.0.0.1", first + 4)):
        assert f"exdbsql serve -c {tmp_path}/node2.toml" in command("add-node", tmp_path)
    expected = read_config(model)
    assert (expected["database"]["is_disk"], expected["database"]["memory"]) == (True, "50%")
    del expected["gather"]
    expected["database"]["state_dir"] = "state2"
    expected["sql"]["listen"] = f"127.0.0.1:{first + 5}"
    expected["cluster"]["nodeId"] = 2
    expected["cluster"]["nodes"].append({"addr": f"127.0.0.1:{first + 7}", "qrank": 1})
    assert read_config(tmp_path / "node2.toml") == expected
    assert stat.S_IMODE((tmp_path / "node2.toml").stat().st_mode) == 0o600
    assert {path: path.read_bytes() for path in before} == before


def test_refusals_write_nothing(tmp_path):
    assert "holds no configuration" in command("add-node", tmp_path, code=1)
    init(tmp_path)
    assert "init --hosts" in command("add-node", tmp_path, "--host", "db4", code=1)
    (tmp_path / "state2" / "node-2").mkdir(parents=True)
    assert "state2 is not empty" in command("add-node", tmp_path, code=1)
    (tmp_path / "node0.toml").write_text("[database")
    assert "node0.toml: not TOML" in command("add-node", tmp_path, code=1)
    assert not (tmp_path / "node2.toml").exists()


def test_adding_a_host_can_be_repeated_after_a_failure(tmp_path, monkeypatch):
    def full_disk(path, text):
        raise OSError(28, "No space left on device", str(path))

    command("init", tmp_path, "--hosts", "a,b", "--disk")
    assert "--host" in command("add-node", tmp_path, code=2)
    with monkeypatch.context() as patch:
        patch.setattr(deployment, "replace_file", full_disk)
        assert "No space left" in command("add-node", tmp_path, "--host", "c", code=1)
    (tmp_path / "c" / "node.key").unlink()
    command("add-node", tmp_path, "--host", "c")
    config = load_config(tmp_path / "c" / "node.toml")
    assert (config.cluster.nodeId, config.database.memory) == (2, "100%")
    assert {path.name for path in (tmp_path / "c").iterdir()} == {path.name for path in (tmp_path / "a").iterdir()}
    assert "already in the cluster" in command("add-node", tmp_path, "--host", "c", code=1)


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--memory"]], ids=["durable", "in memory"])
def test_the_node_joins_and_the_others_restart_without_edits(tmp_path, options):
    init(tmp_path, *options)
    cluster = LocalCluster(tmp_path, popen=Popen)
    with cluster:
        with cluster.connect(0) as connection:
            connection.execute("CREATE TABLE later AS SELECT 7 AS n")
        command("add-node", tmp_path)
        cluster.start(2)
        cluster.wait_ready(2)
        with cluster.connect(2) as connection:
            assert connection.execute("SELECT n FROM later").fetchall() == [(7,)]
        for node in cluster.nodes:
            cluster.wait_for(node, lambda node=node: members(cluster, node) == [0, 1, 2])
        for node in cluster.nodes:
            cluster.kill(node)
    with cluster:
        assert [members(cluster, node) for node in cluster.nodes] == [[0, 1, 2]] * 3


def members(cluster, node):
    with cluster.connect(node) as connection:
        return [int(row[0]) for row in connection.execute("SHOW QUORUM").fetchall()[:-1]]


@pytest.mark.sampled
@pytest.mark.parametrize("options", [[], ["--trusted"]])
def test_a_host_gets_the_last_voters_settings_and_a_site_gets_none(tmp_path, options):
    plain, edited = tmp_path / "plain", tmp_path / "edited"
    for folder in (plain, edited):
        command("init", folder, "--hosts", "127.0.0.1,127.0.0.2", "--sites", "north", "--http-port", 8000, *options)
    model = edited / "127.0.0.2" / "node.toml"
    text = model.read_text().replace("\n[sql]", '\n[sql]\nadmin_password = "x"').replace("node.key", "2.key")
    model.write_text(text + "[archive]\n")
    assert "archive.url: missing" in command("add-node", edited, "--host", "127.0.0.4", code=1)
    model.write_text(text + '[archive]\nurl = "../archive"\n[[gather]]\nnodes = [2]\n')
    model.chmod(0o600)
    for folder in (plain, edited):
        command("add-node", folder, "--host", "127.0.0.4")
        command("init", folder, "--add-site", "south", *options)
    expected = read_config(plain / "127.0.0.4" / "node.toml") | {"archive": {"url": "../archive"}}
    expected["sql"]["admin_password"] = "x"
    new = edited / "127.0.0.4" / "node.toml"
    assert read_config(new) == expected
    assert "127.0.0.2" not in str([expected["sql"], expected["http"], expected["cluster"]["listen"]])
    assert (load_config(new).cluster.nodeId, stat.S_IMODE(new.stat().st_mode)) == (3, 0o600)
    assert (edited / "south" / "node.toml").read_text() == (plain / "south" / "node.toml").read_text()
