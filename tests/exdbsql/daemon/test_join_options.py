"""The configuration that `serve --join` derives, and what it refuses. No name is resolved outside the test."""

import socket

import pytest
from click.testing import CliRunner

from exdbsql.cluster.core.configuration import Member
from exdbsql.common.address import Address
from exdbsql.daemon import join as addresses
from exdbsql.daemon.certificates import names_of
from exdbsql.daemon.folder_options import FolderOptions
from exdbsql.daemon.identity import Identity
from exdbsql.daemon.join import JoiningNode, UnresolvedError, cluster_address, founders_in, own_address
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.shell.cli import main

HOSTS = {"db1": "192.0.2.1", "db2": "192.0.2.2", "db3": "192.0.2.3", "db4": "192.0.2.4", "v6": "2001:db8::1"}
SECRET = {"EXDBSQL_CLUSTER_SECRET": "0123456789abcdef"}
PASSWORD = {"EXDBSQL_SQL_ADMIN_PASSWORD": "sesame"}


@pytest.fixture(autouse=True)
def interfaces(monkeypatch):
    def resolve(host, *_, **__):
        if host not in HOSTS and not host[0].isdigit():
            raise socket.gaierror
        return [(0, 0, 0, "", (HOSTS.get(host, host), 0))]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setattr(addresses, "_is_local", (local := {"192.0.2.2"}).__contains__)
    return local


def run(*arguments, env=None):
    return CliRunner().invoke(main, list(map(str, arguments)), env=env)


def test_the_list_is_sorted_by_number():
    assert list(map(str, founders_in("DB10, db9:5601,db9"))) == ["db9:5600", "db9:5601", "db10:5600"]


@pytest.mark.parametrize(
    ("founders", "advertised", "recorded", "expected"),
    [
        ("db1,db2,db3", None, None, "db2"),
        ("db1,db2,unknown", None, None, "db2"),
        ("db1,db2,db3", None, "db1", "db2"),
        ("db1,db3,unknown", None, "unknown", "unknown"),
        ("db2,db2:5601", None, "db2:5601", "db2:5601"),
        ("db1,db2,db3", None, "db2:5601", "db2:5601"),
        ("db1,db2,db3", "192.0.2.3:5601", None, "192.0.2.3:5601"),
        ("db1,db2,db3", "db4", "db2", "db4"),
    ],
)
def test_a_node_finds_its_address(founders, advertised, recorded, expected):
    given = (one and cluster_address(one) for one in (advertised, recorded))
    assert own_address(founders_in(founders), *given) == cluster_address(expected)


def test_a_name_that_may_be_this_machine_is_awaited():
    with pytest.raises(UnresolvedError, match="unknown"):
        own_address(founders_in("db1,unknown"), None, None)


def test_a_moved_cluster_dials_the_new_addresses():
    members = tuple(Member(i, f"old{i}:5600", rank) for i, rank in [(0, 1), (1, 2), (3, 1), (4, 0)])
    nodes = Identity(1, members).nodes(Address("db2", 5600), founders_in("db1,db2,db3"))
    assert [tuple(node.values()) for node in nodes] == [("db1:5600", 1), ("db2:5600", 2), ("", 0), ("old3:5600", 1)]


@pytest.mark.parametrize(
    ("options", "variables", "message"),
    [
        ("--join db1,db2,db3 --no-tls", PASSWORD, "requires a cluster secret"),
        ("--join db1,db2,db3 --no-tls", SECRET, "requires a password"),
        ("--join db1,db2,db3 --no-tls", SECRET | PASSWORD | {"EXDBSQL_SQL_AUTH": "trust"}, "requires a password"),
        ("--join db1,db2,db3", SECRET | PASSWORD, "requires TLS"),
        (
            "",
            SECRET | PASSWORD | {"EXDBSQL_CLUSTER_JOIN": "db1,db2", "EXDBSQL_CLUSTER_NO_TLS": "false"},
            "requires TLS",
        ),
        ("--join 127.0.0.1 --advertise 127.0.0.1 --listen 0.0.0.0", PASSWORD, "requires TLS"),
        ("--join 127.0.0.1 --advertise 127.0.0.1 --listen *", PASSWORD, "requires TLS"),
        ("--join 127.0.0.1 --advertise 127.0.0.1", {"EXDBSQL_CLUSTER_LISTEN": "*"}, "requires a cluster secret"),
        ("--join 127.0.0.1 --advertise 127.0.0.1", {"EXDBSQL_CLUSTER_LISTEN": "0.0.0.0"}, "requires a cluster secret"),
        ("--join 127.0.0.1 --advertise 127.0.0.1", {"EXDBSQL_HTTP_LISTEN": "0.0.0.0"}, "requires a password"),
        ("--join db1,db3 --no-tls", SECRET | PASSWORD, "no address of --join belongs to this machine"),
        ("--join db2,db2:5601 --no-tls", SECRET | PASSWORD, "several addresses"),
        ("--join db1,db3 --advertise 192.0.2.3 --no-tls", SECRET | PASSWORD, "is listed in --join as db3:5600"),
        ("--join db2 --no-tls", SECRET | PASSWORD | {"EXDBSQL_CLUSTER_SECRET_REQUIRED": "false"}, "a cluster secret"),
        ("--join db1,DB1:5600", {}, "lists db1:5600 twice"),
        ("--join db1,,db2", {}, "the host is missing"),
        ("--join db2 --advertise 0.0.0.0", {}, "not the name or IP address of a host"),
        ("--join db2 --certs nowhere", {}, "lacks ca.crt, node.crt, node.key"),
        ("--join db2 --certs nowhere --no-tls", {}, "cannot be combined"),
        ("--join db2", {"EXDBSQL_CLUSTER_NO_TLS": "yes"}, "expected true or false"),
        ("--advertise db2", {}, "need --join"),
    ],
)
def test_a_refused_start_creates_nothing(tmp_path, options, variables, message):
    result = run("serve", tmp_path / "data", *options.split(), env=variables)
    assert (result.exit_code, message in result.output) == (1, True), result.output
    assert not any(tmp_path.iterdir())


def test_the_certificate_folder_protects_all_ports(tmp_path):
    assert run("certs", tmp_path, "--create", "db1,*.example.net", "--create", "192.0.2.2").exit_code == 0
    key = (tmp_path / "node.key").read_text()
    assert run("certs", tmp_path, "--add", "db2").exit_code == 0
    assert names_of((tmp_path / "node.crt").read_text()) == ["db1", "*.example.net", "192.0.2.2", "db2"]
    assert (tmp_path / "node.key").read_text() == key
    assert "already exists" in run("certs", tmp_path, "--create", "db1").output
    for name in "crt", "key":
        (tmp_path / f"node.{name}").rename(tmp_path / f"tls.{name}")
    options = FolderSettings(join="db3,db2:6600", certs=str(tmp_path))
    config = JoiningNode(FolderOptions(tmp_path / "data"), options).first_node_config()
    params = config.cluster.parameters()
    listening = [section.listen for section in (config.sql, config.cluster, config.http)]
    assert listening == ["0.0.0.0:6500", "0.0.0.0:6600", "0.0.0.0:6700"]
    assert (config.sql.auth, config.sql.require_ssl, config.sql.activity_scope) == ("password", True, "cluster")
    assert params.founds_with_all and params.tcp.ssl_params.check_hostname and config.database.is_disk
    assert params.secret == (tmp_path / "cluster.secret").read_text().strip()
    assert config.http.allowed_hosts == ["db2"]
    wildcard = FolderSettings(join="a.example.net", advertise="a.example.net", certs=str(tmp_path))
    assert JoiningNode(FolderOptions(tmp_path / "data"), wildcard).first_node_config().cluster.nodeId == 0
    refused = run("serve", tmp_path / "data", "--join", "db1", "--advertise", "db4", "--certs", tmp_path)
    assert "is not valid for this node's address db4" in refused.output


def test_an_ipv6_node_listens_on_ipv6(tmp_path, monkeypatch):
    for name, value in (SECRET | PASSWORD).items():
        monkeypatch.setenv(name, value)
    config = JoiningNode(
        FolderOptions(tmp_path), FolderSettings(join="v6", advertise="v6", no_tls=True)
    ).first_node_config()
    assert (config.sql.listen, config.cluster.listen) == ("[::]:5500", "[::]:5600")


@pytest.mark.parametrize(("own", "host"), [("v6", "*"), ("db2", "*"), ("127.0.0.1", "127.0.0.1")])
def test_the_other_ports_follow_sql_to_both_families(tmp_path, own, host):
    options = FolderOptions(tmp_path, environment=SECRET | PASSWORD | {"EXDBSQL_SQL_LISTEN": "*"})
    config = JoiningNode(options, FolderSettings(join=own, advertise=own, no_tls=True)).first_node_config()
    assert (config.sql.listen, config.cluster.listen, config.http.listen) == ("*:5500", f"{host}:5600", f"{host}:5700")


def test_a_directory_of_several_nodes_is_refused(tmp_path):
    for node_id in 0, 2:
        (tmp_path / f"node-{node_id}.marker.json").touch()
    assert "belongs to the nodes [0, 2]" in run("serve", tmp_path, "--join", "127.0.0.1").output
