"""A configuration or target that would lose or expose data is refused, and the error names the remedy."""

import shutil

import pytest
from click.testing import CliRunner

import exdbsql
import forked
from exdbsql.daemon.config import check_config, load_config
from exdbsql.shell.cli import main
from local_cluster import LocalCluster
from waiting import eventually

SECRET = "a secret of the cluster"
VERIFIED = {"ssl_params": {"cert_file_pem": "node.crt", "ca_file": "ca.crt"}}
UNVERIFIED = {"ssl_params": {"cert_file_pem": "node.crt"}}


def command(*arguments, stdin=None):
    return CliRunner().invoke(main, list(map(str, arguments)), input=stdin)


def check(tmp_path, database, *addresses, **cluster):
    nodes = [{"addr": addr} for addr in addresses]
    values = {"database": {"name": "d", "schema": "s", **database}, "cluster": {"nodeId": 0, "nodes": nodes, **cluster}}
    return check_config(values, tmp_path / "node.toml")


@pytest.mark.parametrize(("options", "is_disk"), [([], True), (["--disk"], True), (["--memory"], False)])
def test_init_writes_durable_nodes_unless_asked(tmp_path, options, is_disk):
    assert command("init", tmp_path, *options).exit_code == 0
    assert {load_config(path).database.is_disk for path in tmp_path.glob("node*.toml")} == {is_disk}


def test_a_deployment_is_never_in_memory(tmp_path):
    assert "cannot be combined" in command("init", tmp_path, "--memory", "--hosts", "a").output


def test_one_error_names_all_keys_that_keep_an_existing_node(tmp_path):
    with pytest.raises(exdbsql.InterfaceError) as raised:
        check(tmp_path, {}, "db1:5600")
    message, detail = raised.value.message, raised.value.detail
    assert message.index("is_disk = false") < message.index("is_disk = true")
    assert detail.index("secret_required = false and tls_required = false") < detail.index("secret_file")
    check(tmp_path, {"is_disk": False}, "db1:5600", secret_required=False, tls_required=False)


def test_a_state_directory_needs_is_disk(tmp_path):
    exdbsql.init_runtime(is_disk=True)
    with pytest.raises(exdbsql.InvalidParameterError, match="is_disk: must be given"):
        exdbsql.open_database("d", exdbsql.load_dictionary(""), state_dir=tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("addresses", "keys", "missing"),
    [
        (["127.0.0.1:1", "localhost:2", "[::1]:3"], {}, None),
        (["a:1"], {}, "a cluster secret and TLS"),
        (["127.0.0.1:1"], {"listen": "0.0.0.0:1"}, "a cluster secret and TLS"),
        (["127.0.0.1:1", "b:1"], {}, "a cluster secret and TLS"),
        (["a:1"], {"secret_file": "secret"}, "requires TLS"),
        (["a:1"], {"secret": SECRET, "nwparams": UNVERIFIED}, "requires TLS"),
        (["a:1"], {"secret_required": False}, "requires TLS"),
        (["a:1"], {"nwparams": VERIFIED}, r"requires a cluster secret \("),
        (["a:1"], {"tls_required": False}, r"requires a cluster secret \("),
        (["a:1"], {"secret_file": "secret", "nwparams": VERIFIED}, None),
        (["a:1"], {"secret": SECRET, "tls_required": False}, None),
        (["a:1"], {"secret_required": False, "nwparams": VERIFIED}, None),
    ],
)
def test_a_file_needs_protection_beyond_loopback(tmp_path, addresses, keys, missing):
    if missing is None:
        assert check(tmp_path, {"is_disk": True}, *addresses, **keys).cluster.nodes[0].addr == addresses[0]
    else:
        with pytest.raises(exdbsql.InterfaceError, match=missing):
            check(tmp_path, {"is_disk": True}, *addresses, **keys)


def test_an_embedded_node_needs_protection_also_to_attach(tmp_path):
    def params(**more):
        return exdbsql.ClusterParams(0, "TCP", [exdbsql.ClusterNodeParams("127.0.0.1:1")], mode_mask=8, **more)

    exdbsql.init_runtime(is_disk=True, cluster=True)
    schema, exposed = exdbsql.load_dictionary(""), params(listen="0.0.0.0:1")
    with pytest.raises(exdbsql.InvalidParameterError, match="a cluster secret and TLS"):
        exdbsql.open_database("d", schema, exposed, True, state_dir=tmp_path)
    assert not list(tmp_path.iterdir())
    with (
        exdbsql.open_database("d", schema, params(), True, state_dir=tmp_path) as database,
        database.connect() as con,
        pytest.raises(exdbsql.InvalidParameterError, match="a cluster secret and TLS"),
    ):
        con.attach(exposed)


def test_only_a_quorum_callback_changes_the_default_of_founding():
    nodes = [exdbsql.ClusterNodeParams("127.0.0.1:1")]
    assert exdbsql.ClusterParams(0, "TCP", nodes).founds_with_all
    assert not exdbsql.ClusterParams(0, "TCP", nodes, quorumCallback=bool).founds_with_all
    assert exdbsql.ClusterParams(0, "TCP", nodes, quorumCallback=bool, founding="all").founds_with_all


@pytest.mark.slow
def test_two_emptied_nodes_found_no_second_cluster(tmp_path):
    cluster = LocalCluster.create(tmp_path, schema="CREATE TABLE t (k int);")
    cluster.popen = forked.Popen
    with cluster:
        with cluster.connect(2) as con:
            con.execute("INSERT INTO t VALUES (1)")
        for node in range(3):
            cluster.kill(node)
        earlier = len(cluster.log(0))  # The first start may have waited for node 2 as well.
        for node in (0, 1):
            shutil.rmtree(tmp_path / f"state{node}")
            cluster.start(node)
        eventually(lambda: "not heard of: node 2; every listed node" in cluster.log(0)[earlier:])
        with cluster.connect(0) as con, pytest.raises(exdbsql.NoQuorumError):
            con.execute("SELECT count(*) FROM t")


@pytest.mark.parametrize(
    "target",
    [
        "",
        " ",
        "host=db1 password=sesame",
        "dbname=shop",
        "User ID=a;Password=sesame",
        "ann:sesame@db1/shop",
        " host = /run/db password=sesame",
    ],
)
def test_a_mistaken_target_creates_nothing(tmp_path, monkeypatch, target):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(exdbsql.InterfaceError, match=r"is empty|connection string") as raised:
        exdbsql.connect(target)
    assert "sesame" not in str(raised.value) and not list(tmp_path.iterdir())


def test_the_shell_prints_no_password_of_a_connection_string():
    refused = command("shell", "host=db1 password=sesame", "-c", "SELECT 1")
    assert "connection string" in refused.output and "sesame" not in refused.output


def test_a_folder_can_have_an_equals_sign(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    exdbsql.connect("./year=2026").close()
    assert [path.name for path in tmp_path.iterdir()] == ["year=2026"]


@pytest.mark.parametrize("arguments", [["-c", "SELECT 47"], ["-f", "-"], []])
def test_commands_and_scripts_need_a_target(arguments):
    refused = command("shell", *arguments, stdin="SELECT 47;")
    assert refused.exit_code == 2 and "exdbsql shell memory" in refused.output
    assert "47" in command("shell", "memory", *arguments, stdin="SELECT 47;").output


def test_an_empty_path_is_not_the_current_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert "the path is empty" in command("init", "").output and not list(tmp_path.iterdir())


def test_the_word_memory_creates_no_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(exdbsql.InterfaceError, match=r"\./memory"):
        exdbsql.connect("memory")
    assert not any(tmp_path.iterdir())
    for target in ("./memory", "memory"):
        exdbsql.connect(target).close()
