"""`exdbsql init --sites` and `--add-site`."""

import ipaddress
import shutil
from pathlib import Path

import pytest
from cryptography import x509

from exdbsql.daemon.config import load_config, read_config
from exdbsql.daemon.site_schedules import sample_schedules

from .test_deployment import contents, parameters, run, verify

OWN = '# Ventes à expédier\n[[scatter]]\ntables = ["sale"]\nnodes = [0]'


def members(folder):
    return [(node.addr, node.qrank) for node in load_config(folder / "node.toml").cluster.nodes]


def schedules(folder):
    values = read_config(folder / "node.toml")
    return {kind: values[kind][0]["nodes"] for kind in ("scatter", "gather", "evict") if kind in values}


@pytest.mark.sampled
def test_a_folder_is_complete_and_names_no_other_site(tmp_path):
    run("init", tmp_path / "all", "--hosts", "a,b,c", "--sites", "north, South")
    hub, site = ((tmp_path / "all" / host).rename(tmp_path / host) for host in ("b", "south"))
    shutil.rmtree(tmp_path / "all")
    assert not list(tmp_path.rglob("ca.key"))
    assert parameters(site).hub_only and not parameters(hub).hub_only
    assert members(hub) == [("a:5600", 1), ("b:5600", 1), ("c:5600", 1)]
    assert members(site) == [*members(hub), ("", 0), ("south:5600", 0)]
    assert schedules(hub) == {"gather": [0, 1, 2]}
    assert schedules(site) == {"scatter": [0, 1, 2], "gather": [0, 1, 2], "evict": [0, 1, 2]}


@pytest.mark.slow
def test_nodes_on_loopback_have_their_own_ports(tmp_path):
    output = run("init", tmp_path, "--nodes", 3, "--sites", "north", "--http-port", 5700)
    run("certs", tmp_path)
    for node, name in enumerate(["hub0", "hub1", "hub2", "north"]):
        config = load_config(tmp_path / name / "node.toml")
        assert f"exdbsql serve -c {config.path}" in output
        listeners = [config.sql.listen, config.cluster.listen, config.http.listen]
        assert listeners == [f"127.0.0.1:{port + node}" for port in (5500, 5600, 5700)]
        assert config.database.memory == "25%"
        verify(tmp_path / name, x509.IPAddress(ipaddress.ip_address("127.0.0.1")))


def test_a_later_site_equals_one_that_was_written_with_the_hub(tmp_path):
    early, late = tmp_path / "early", tmp_path / "late"
    run("init", early, "--hosts", "hub", "--sites", "north,south")
    run("init", late, "--hosts", "hub", "--sites", "north")
    before = contents(late)
    assert "node 2, SQL at south:5500" in run("init", late, "--add-site", "south")
    assert {name for name in before if contents(late)[name] != before[name]} == {"deployment.json"}
    for host in ("hub", "north", "south"):
        assert read_config(early / host / "node.toml") == read_config(late / host / "node.toml")


@pytest.mark.parametrize(("encoding", "newline"), [("utf-8-sig", "\r"), ("utf-16", "\r\n")])
def test_own_schedules_replace_the_sample(tmp_path, encoding, newline):
    (tmp_path / "own.toml").write_text(OWN, encoding=encoding, newline=newline)
    run("init", tmp_path, "--sites", "north", "--schedules", tmp_path / "own.toml")
    run("init", tmp_path, "--add-site", "south")
    for site in (tmp_path / "north", tmp_path / "south"):
        assert schedules(site) == {"scatter": [0]}
        assert OWN.encode() in (site / "node.toml").read_bytes()
        assert "CREATE" not in (site / "schema.sql").read_text()


def test_voters_gather_in_all_databases(tmp_path):
    run("init", tmp_path, "--hosts", "a,b,c", "--sites", "north")
    assert [one.all_databases for one in load_config(tmp_path / "b" / "node.toml").gather] == [True]


def test_a_cluster_without_sites_can_become_a_hub(tmp_path):
    run("init", tmp_path, "--hosts", "a")
    assert "--schedules" in run("init", tmp_path, "--add-site", "north", code=1)
    (tmp_path / "own.toml").write_text(OWN, encoding="utf-8")
    run("init", tmp_path, "--add-site", "north", "--schedules", tmp_path / "own.toml")
    assert members(tmp_path / "north") == [("a:5600", 1), ("north:5600", 0)]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no schedule"),
        ("[[scatter", "not TOML"),
        ("[sql]", "can only have"),
        ("# [a]\nscatter = [{ nodes = [0] }]", "can only have"),
        ("[scatter]", "double brackets"),
        ("[[gather]]\nnode = [0]", "did you mean nodes"),
        ("[[gather]]", "write nodes = [0]"),
        ("[[gather]]\nnodes = [0, 1]", "write nodes = [0]"),
    ],
)
def test_wrong_schedules_write_nothing(tmp_path, text, message):
    (tmp_path / "own.toml").write_text(text)
    output = run("init", tmp_path, "--sites", "north", "--schedules", tmp_path / "own.toml", code=1)
    assert "own.toml" in output and message in output
    assert list(contents(tmp_path)) == ["own.toml"]


@pytest.mark.parametrize(
    ("options", "code", "message"),
    [
        ("--sites=south", 1, "already exists"),
        ("--sites=hub", 1, "already in the cluster"),
        ("--sites=a,,b", 1, "not the name"),
        ("--sites=a --nodes=0", 1, "between 1 and 64"),
        ("--sites=3", 2, "north,south"),
        ("--add-site=north", 1, "already in the cluster"),
        ("--add-site=../south", 1, "not the name"),
        ("--add-site=south", 1, "overlap for 3 nodes"),
        ("--add-site=south --sql-port=1", 2, "--sql-port cannot be combined"),
    ],
)
def test_a_refused_command_changes_nothing(tmp_path, options, code, message):
    run("init", tmp_path, "--sites", "north", "--cluster-port", 5502)
    before = contents(tmp_path)
    assert message in run("init", tmp_path, *options.split(), code=code)
    assert contents(tmp_path) == before


def test_the_guide_shows_the_generated_schedules():
    assert sample_schedules([0]) in (Path(__file__).parents[3] / "docs/guide/sites.md").read_text(encoding="utf-8")
