"""The files of `exdbsql init --sites` and `exdbsql confine`."""

import ssl

import pytest

import exdbsql
from exdbsql.daemon.config import load_config, read_config
from exdbsql.daemon.node import open_configured
from exdbsql.schema.credentials.site_keys import site_of

from .test_deployment import contents, parameters, run

CHAIN = ("--hosts", "a,b", "--sites", "north,south")
SECRETS = ("ca.key", "cluster.secret", "admin.password")


def identity(site):
    return site_of(ssl.PEM_cert_to_DER_cert((site / "node.crt").read_text()))


def check_site(site, node_id, script):
    assert parameters(site).confined and parameters(site).secret is None
    assert identity(site)[0] == node_id and identity(site)[1] in script.read_text()
    assert not {(site.parent / name).read_bytes() for name in SECRETS} & set(contents(site).values())


def test_sites_have_no_secret_of_the_hub(tmp_path):
    assert "fully trusted" not in run("init", tmp_path, *CHAIN)
    assert "admit.sql" in run("init", tmp_path, "--add-site", "east")
    run("certs", tmp_path)
    check_site(tmp_path / "south", 3, tmp_path / "b/schema.sql")
    check_site(tmp_path / "east", 4, tmp_path / "east/admit.sql")
    assert len({path.read_text() for path in tmp_path.rglob("admin.password")}) == 4
    (tmp_path / "north/node.key").unlink()
    assert "new key" in run("certs", tmp_path, "--host", "north")
    check_site(tmp_path / "north", 2, tmp_path / "north/admit.sql")


def test_init_says_that_other_sites_are_trusted(tmp_path):
    assert "need --sites" in run("init", tmp_path, "--trusted", code=2)
    assert "fully trusted" in run("init", tmp_path, *CHAIN, "--trusted")
    assert "exdbsql confine" in run("init", tmp_path, "--add-site", "east", code=1)
    assert "fully trusted" in run("init", tmp_path, "--add-site", "east", "--trusted")
    assert parameters(tmp_path / "east").secret == parameters(tmp_path / "a").secret


def test_the_first_site_of_a_cluster_is_confined(tmp_path):
    run("init", tmp_path, "--hosts", "a")
    (schedules := tmp_path / "site-schedules.toml").write_text("[[scatter]]\nnodes = [0]")
    for node_id, site in enumerate(["north", "south"], 1):
        run("init", tmp_path, "--add-site", site, "--schedules", schedules, *["--confined"] * (site == "south"))
        check_site(tmp_path / site, node_id, script := tmp_path / site / "admit.sql")
        assert ("CREATE ROLE sites;" in script.read_text()) == (site == "north")
    assert "Omit --trusted" in run("init", tmp_path, "--add-site", "east", "--trusted", code=1)


def test_a_start_up_schema_cannot_admit_a_voter(tmp_path):
    run("init", tmp_path, "--nodes", 2, "--sites", "north")
    schema = tmp_path / "hub0/schema.sql"
    schema.write_text(schema.read_text().replace("ADMIT SITE 2", "ADMIT SITE 1"))
    with pytest.raises(exdbsql.Error, match="it is a voter"):
        open_configured(load_config(tmp_path / "hub0/node.toml")).close()


@pytest.mark.sampled
@pytest.mark.parametrize(("encoding", "newline"), [("utf-8-sig", "\r"), ("utf-16", "\r\n")])
def test_confine_replaces_the_secrets_and_keeps_the_settings(tmp_path, encoding, newline):
    run("init", tmp_path, *CHAIN, "--trusted")
    config = tmp_path / "a/node.toml"
    config.write_text(config.read_text().replace('"100%"', '"2GB" # Größe'), encoding=encoding, newline=newline)
    settings, held = read_config(config), contents(tmp_path / "north")
    assert "next step" in run("confine", tmp_path, "--step", 2, code=1)
    for step in (1, 2):
        run("confine", tmp_path, "--step", step)
        written = contents(tmp_path)
        run("confine", tmp_path, "--step", step)
        assert "being confined" in run("certs", tmp_path, code=1)
        assert contents(tmp_path) == written
    run("confine", tmp_path, "--step", 3)
    assert "already confined" in run("confine", tmp_path, "--step", 1, code=1)
    assert read_config(config) == settings and "Größe".encode() in config.read_bytes()
    everything = b"".join(data for name, data in contents(tmp_path).items() if name != "former.secret")
    assert [name for name, data in held.items() if data in everything] == ["schema.sql"]
    run("certs", tmp_path)
    check_site(tmp_path / "north", 2, tmp_path / "north/admit.sql")


@pytest.mark.parametrize("line", ['secret = "written into the configuration"', 'secret_file = """\nx"""', ""])
def test_a_configuration_that_cannot_be_edited_stops_the_step(tmp_path, line):
    run("init", tmp_path, *CHAIN, "--trusted")
    config = tmp_path / "south/node.toml"
    config.write_text(config.read_text().replace('secret_file = "cluster.secret"', line))
    before = contents(tmp_path)
    assert "cannot edit" in run("confine", tmp_path, "--step", 1, code=1)
    assert contents(tmp_path) == before
