"""ALTER CLUSTER ADMIT SITE, and who can connect as a confined site."""

import pytest

import exdbsql
from exdbsql.cluster.transport.discover import _connected, ask_who_is_there
from exdbsql.daemon.certificates import new_key, public_key_of
from waiting import DEADLINE_S, eventually

from ..confined_chain import SECRET, confined_chain
from ..real_nodes import nodes

pytestmark = pytest.mark.slow

SCHEMA = "CREATE DISTRIBUTED TABLE sale (id bigserial PRIMARY KEY, v int)"
SETUP = ["GRANT ALL ON sale TO sites"]
SELL, SHIP = "INSERT INTO sale (v) VALUES (1)", "SCATTER sale TO 0"
KEY = public_key_of(new_key())


@pytest.fixture
def chain(tmp_path):
    with confined_chain(tmp_path, SCHEMA, sites=2, setup=SETUP) as made:
        yield made


def admission(chain, site):
    return chain.made.databases[0].engine.dictionary.access.admissions[site]


def test_an_admission_follows_its_roles_and_survives_a_restart(chain):
    chain.run(0, "CREATE ROLE till LOGIN", "ALTER CLUSTER ADMIT SITE 1 AS site1 LOGINS (till)")
    chain.run(0, "ALTER CLUSTER ADMIT SITE 1 AS site1 RELAY")
    chain.run(0, "ALTER ROLE site1 RENAME TO north", "ALTER ROLE till RENAME TO cash")
    chain.restart(0)
    chain.made.ready(0)
    assert admission(chain, 1)[:5] == (1, chain.keys[1], "north", ("cash",), True)
    for role in ("north", "cash"):
        with pytest.raises(exdbsql.Error) as caught:
            chain.run(0, f"DROP ROLE {role}")
        assert caught.value.detail == "admission of site 1"
        with pytest.raises(exdbsql.Error, match="cannot be a superuser"):
            chain.run(0, f"ALTER ROLE {role} SUPERUSER")
    chain.run(0, "ALTER CLUSTER ADMIT SITE 1 AS north LOGINS ()", "DROP ROLE cash")
    chain.run(0, "ALTER CLUSTER REMOVE NODE 1", "DROP ROLE north")


def test_wrong_admissions_are_refused(chain):
    chain.run(0, "CREATE ROLE till LOGIN", "ALTER CLUSTER ADMIT SITE 1 AS site1 LOGINS (till)")
    for rest, message in {
        f"0 AS site1 KEY '{KEY}'": "voter",
        f"70000 AS site1 KEY '{KEY}'": "node id",
        f"3 AS site1 KEY '{chain.keys[1]}'": "belongs to site 1",
        "3 AS site1": "needs KEY",
        "3 AS site1 KEY 'é'": "P-256",
        "3 AS site1 KEY ''": "syntax error",
        "1 AS nobody": "does not exist",
        "1 AS exdb": "superuser",
        "1 AS site1 LOGINS (exdb)": "superuser",
        "2 AS site2 LOGINS (till)": "login of site 1",
    }.items():
        with pytest.raises(exdbsql.Error, match=message):
            chain.run(0, f"ALTER CLUSTER ADMIT SITE {rest}")
    with pytest.raises(exdbsql.Error, match="admit a site"):
        chain.run(0, "SET ROLE site1", "ALTER CLUSTER ADMIT SITE 1 AS site2")


@pytest.mark.parametrize(("is_disk", "message"), [(False, "durable"), (True, "does not verify")])
def test_a_hub_needs_a_disk_and_verified_peers(tmp_path, is_disk, message):
    with nodes(tmp_path, (1,), is_disk=is_disk) as made, made.connect(0) as con:
        con.execute("CREATE ROLE north")
        with pytest.raises(exdbsql.Error, match=message):
            con.execute(f"ALTER CLUSTER ADMIT SITE 1 AS north KEY '{KEY}'")


def test_a_site_needs_its_own_certificate(chain):
    chain.restart(2, nwparams=chain.settings(1)["nwparams"])
    chain.await_refusal(2, "valid only for node 1")
    chain.issue(2, site=None)
    chain.restart(2, confined=False, secret=SECRET)
    chain.await_refusal(2, "its admitted key")
    chain.issue(2, site=7)
    chain.restart(2)
    chain.await_refusal(2, "site 7 has not been admitted")
    chain.issue(2, site=2)
    chain.await_refusal(2, "its admitted key")
    chain.admit(2)
    chain.made.ready(2)
    with pytest.raises(exdbsql.Error, match="certificate of a confined site"):
        ask_who_is_there(chain.made.addresses[1], ssl_params=chain.node(2).params.tcp.ssl_params)


def test_a_removal_shuts_out_a_connected_site_for_good(chain, caplog):
    chain.run(0, "ALTER CLUSTER REMOVE NODE 1")
    assert [member.node_id for member in chain.node(0).members()] == [0, 2]
    eventually(lambda: "refuses this node: site 1 has been removed" in caplog.text, "the site logs its removal")
    chain.restart(1)
    chain.await_refusal(1, "has been removed")
    with _connected(chain.made.addresses[0], DEADLINE_S, chain.node(1).params.tcp.ssl_params) as sock:
        sock.sendall(b"no frame, because the hub decodes nothing")
        assert b"has been removed" in sock.recv(1000)
    with pytest.raises(exdbsql.Error, match="key was removed"):
        chain.admit(1)


def test_a_restored_hub_takes_only_the_sites_that_it_admits_again(chain):
    chain.run(2, SELL, SHIP)
    chain.back_up_hub()
    chain.run(0, "ALTER CLUSTER REMOVE NODE 1")
    chain.run(2, SELL, SHIP)
    join = chain.restore_hub()
    chain.run(0, "ALTER CLUSTER ADMIT SITE 2 AS site2")
    for site in chain.sites:
        chain.await_refusal(site, "cluster")
    with pytest.raises(exdbsql.Error) as caught:
        chain.run(1, join)
    assert "suspended" in caught.value.detail
    chain.run(2, join, SELL, SHIP)
    assert chain.run(0, "SELECT count(*) FROM sale") == [(3,)]
