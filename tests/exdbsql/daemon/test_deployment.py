"""`exdbsql init --hosts` and `exdbsql certs`."""

import ipaddress
import shutil

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

from exdbsql.cluster.transport.exposure import exposure_warnings
from exdbsql.cluster.transport.tls import TlsContexts
from exdbsql.daemon.config import load_config
from exdbsql.shell.cli import main


def run(*arguments, code=0):
    result = CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


@pytest.fixture
def folder(tmp_path):
    run("init", "--hosts", "A.example, 192.0.2.1,[2001:db8::1]", tmp_path)
    return tmp_path


def contents(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def parameters(host_folder):
    config = load_config(host_folder / "node.toml")
    assert config.database.is_disk and config.sql.require_ssl and config.sql.auth == "password"
    params = config.cluster.parameters(resolve=config.resolve)
    TlsContexts(params.tcp.ssl_params)
    assert params.tcp.ssl_params.check_hostname and exposure_warnings(params) == []
    return params


def certified_names(host_folder):
    extensions = x509.load_pem_x509_certificate((host_folder / "node.crt").read_bytes()).extensions
    return extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)


def verify(host_folder, name):
    ca, own = (x509.load_pem_x509_certificate((host_folder / file).read_bytes()) for file in ("ca.crt", "node.crt"))
    PolicyBuilder().store(Store([ca])).build_server_verifier(name).verify(own, [])


def test_each_host_gets_a_complete_folder(folder):
    nodes = [parameters(folder / host) for host in ("a.example", "192.0.2.1", "2001:db8::1")]
    assert [node.nodeId for node in nodes] == [0, 1, 2]
    assert [node.listen for node in nodes] == ["0.0.0.0:5600", "192.0.2.1:5600", "[2001:db8::1]:5600"]
    assert len({(node.secret, node.nodes) for node in nodes}) == 1
    verify(folder / "a.example", x509.DNSName("a.example"))
    verify(folder / "2001:db8::1", x509.IPAddress(ipaddress.ip_address("2001:db8::1")))
    with pytest.raises(VerificationError):
        verify(folder / "192.0.2.1", x509.DNSName("a.example"))


def test_secrets_are_private_and_differ_between_clusters(folder):
    run("init", folder / "loopback")
    for name in ("ca.key", "node.key", "cluster.secret", "admin.password"):
        assert {path.stat().st_mode & 0o777 for path in folder.rglob(name)} == {0o600}
    assert list(folder.rglob("ca.key")) == [folder / "ca.key"]
    assert len({path.read_text() for path in folder.rglob("cluster.secret")}) == 2


@pytest.mark.parametrize("hosts", ["", "a,,b", "a,A", "../a", 'a"', "a:1", "0.0.0.0", "1.2.3.456", "::1%/a", "ca.key"])
def test_invalid_hosts_write_nothing(tmp_path, hosts):
    assert run("init", "--hosts", hosts, tmp_path, code=1).startswith("exdbsql: ")
    assert contents(tmp_path) == {}


def test_renewal_changes_only_certificates_and_keeps_alternative_names(folder):
    run("certs", folder, "--host", "a.example", "--alt-name", "sql.example")
    before = contents(folder)
    run("certs", folder)
    changed = {name for name, data in contents(folder).items() if before[name] != data}
    assert changed == {"a.example/node.crt", "192.0.2.1/node.crt", "2001:db8::1/node.crt"}
    verify(folder / "a.example", x509.DNSName("sql.example"))


def test_a_new_node_gets_the_names_that_all_others_have(folder):
    run("certs", folder, "--alt-name", "sql.example")
    run("certs", folder, "--host", "a.example", "--alt-name", "sql.example", "--alt-name", "own.example")
    run("add-node", folder, "--host", "d.example", "--alt-name", "new.example")
    run("add-node", folder, "--host", "e.example")
    assert certified_names(folder / "d.example") == ["d.example", "sql.example", "new.example"]
    assert certified_names(folder / "e.example") == ["e.example", "sql.example"]


def test_a_name_of_a_single_hub_goes_neither_to_confined_sites_nor_to_a_new_voter(tmp_path):
    run("init", "--hosts", "hub", "--sites", "north", tmp_path)
    run("certs", tmp_path, "--alt-name", "sql.example")
    run("add-node", tmp_path, "--host", "second")
    assert [host for host in ("hub", "north", "second") if "sql.example" in certified_names(tmp_path / host)] == ["hub"]


def test_renewal_replaces_a_missing_key(folder):
    (folder / "a.example/node.key").unlink()
    assert "a.example/node.key" in run("certs", folder)
    assert (folder / "a.example/node.key").stat().st_mode & 0o777 == 0o600
    parameters(folder / "a.example")


def test_a_new_host_gets_the_next_id(folder):
    first = parameters(folder / "a.example")
    shutil.rmtree(folder / "a.example")
    for node_id, host in ((3, "d"), (4, "e")):
        run("certs", folder, "--add", host)
        added = parameters(folder / host)
        assert (added.nodeId, added.secret, added.nodes[:3]) == (node_id, first.secret, first.nodes)


def test_a_failed_command_changes_nothing(folder):
    (folder / "192.0.2.1/node.key").write_text("damaged")
    before = contents(folder)
    assert "already exists" in run("init", "--hosts", "x", folder, code=1)
    assert "already in the cluster" in run("certs", folder, "--add", "a.example", code=1)
    assert "not one of" in run("certs", folder, "--host", "x", code=1)
    assert "192.0.2.1/node.key" in run("certs", folder, code=1)
    assert "init --hosts" in run("certs", folder / "a.example", code=1)
    assert contents(folder) == before


def test_the_files_may_have_a_byte_order_mark(folder):
    for name in ("deployment.json", "cluster.secret", "ca.crt", "ca.key"):
        (folder / name).write_text((folder / name).read_text(), encoding="utf-8-sig")
    run("certs", folder, "--add", "d")
    assert parameters(folder / "d").secret == parameters(folder / "a.example").secret


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [("cluster.secret", "", "empty"), ("cluster.secret", "abc", "too short"), ("admin.password", "\n", "empty")],
)
def test_a_new_host_gets_no_damaged_secret(folder, name, text, problem):
    (folder / name).write_text(text)
    assert f"{name} is {problem}" in run("certs", folder, "--add", "d", code=1)
    assert not (folder / "d").exists()
