"""Host names, logins, privileges and TLS on the HTTP port."""

import json

import pytest
import trustme
from aiohttp import web
from http_client import basic, get, metric

from exdbsql.auth.authenticator import FAILURES_PER_USER, Authenticator, AuthPolicy
from exdbsql.auth.peer import Peer
from exdbsql.backup.information import ScheduleStatus
from exdbsql.common.address import Address
from exdbsql.metrics import HttpService, serve_http
from exdbsql.metrics.access import AccessRules
from exdbsql.metrics.routes import PAGE_FILES

ANN = "ann:sé:same"


@pytest.fixture
def url(database, admin):
    """A port that requires passwords. Its clock stands still, so failures never expire."""
    authenticator = Authenticator(AuthPolicy("password"), lambda: database.dictionary.access, lambda: 0.0)
    with HttpService(database, Address("127.0.0.1", 0), authenticator, allowed_hosts=["DB.example"]) as service:
        yield service.url


def test_only_addresses_and_known_names_pass_the_host_check(url):
    for host in ("localhost", "LOCALHOST.:1", "db.example:443", "[::1]:80", "192.0.2.1", "[fd00::1]:5700"):
        assert get(url + "metrics", ANN, Host=host).status == 200, host
    for host in ("other.example", "127.0.0.1.example", "db.example.example", "a@localhost", "localhost:x", "[::1"):
        for path in ("", "metrics", "status.json", "statements.json"):
            assert get(url + path, ANN, Host=host).status in (400, 403), host
    assert "allowed_hosts" in get(url, Host="other.example").text


def test_a_probe_may_name_any_host_but_then_gets_no_reason(http, database):
    for host in ("10.0.0.7:5700", "exdbsql_backend", "balancer.example", ""):
        assert get(http.url + "health", Host=host)[:2] == (200, "ok\n")
        assert get(http.url + "ready", Host=host)[:2] == (200, "ready\n")
    database.is_stopping = True
    assert get(http.url + "ready", Host="10.0.0.7:5700")[:2] == (503, "not ready: stopping\n")
    assert get(http.url + "ready", Host="balancer.example")[:2] == (503, "not ready\n")


def test_only_probes_need_no_login(url):
    for path in ("/metrics", "/status.json", "/statements.json", *PAGE_FILES):
        reply = get(url + path[1:])
        assert reply.status == 401
        assert reply.headers["WWW-Authenticate"].startswith("Basic ")
        assert get(url + path[1:], ANN).status == 200
    assert get(url + "status.json", **{"X-Requested-With": "fetch"}).status == 403
    assert get(url + "health")[:2] == (200, "ok\n")
    assert get(url + "ready")[:2] == (200, "ready\n")


def test_invalid_credentials_are_refused(url):
    for user, password in (("ann", "wrong"), ("ann", ""), ("nobody", "x"), ("exdb", "")):
        assert get(url, f"{user}:{password}")[:2] == (401, f'password authentication failed for user "{user}"\n')
    for header in ("", "Bearer x", "Basic", "Basic é", "Basic /zr/", basic("ann")):
        assert get(url, Authorization=header).status == 401


def test_failures_are_throttled_but_challenges_are_not(url):
    for _ in range(FAILURES_PER_USER):
        assert get(url).status == get(url, "ann:wrong").status == 401
    assert get(url, ANN).status == 429
    assert get(url, "exdb:wrong").status == 401


@pytest.mark.parametrize(
    ("change", "status"),
    [
        ("ALTER ROLE ann PASSWORD 'new'", 401),
        ("ALTER ROLE ann NOLOGIN", 401),
        ("DROP ROLE ann", 401),
        ("REVOKE CONNECT ON DATABASE test FROM PUBLIC", 403),
    ],
)
def test_a_changed_role_applies_to_the_next_request(url, admin, change, status):
    assert get(url + "metrics", ANN).status == 200
    admin.execute(change)
    assert get(url + "metrics", ANN).status == status


def test_a_role_sees_only_what_its_privileges_allow(url, http, admin, database):
    database.backups.schedule = ScheduleStatus(1.0, "/private/a.backup", 2.0, "/private is full", 1, 1)
    admin.execute("SET log_min_duration_statement = 0")
    admin.execute("SELECT amount AS confidential FROM salary")
    for secret in ("confidential", "/private"):
        assert secret in get(http.url + "status.json").text
        assert secret not in get(url + "status.json", ANN).text
    assert {table["rows"] for table in json.loads(get(url + "status.json", ANN).text)["tables"]} == {None}
    assert metric(url, "table_rows", ANN) == []
    admin.execute("GRANT SELECT ON salary TO ann")
    assert metric(url, "table_rows", ANN) == [2]


@pytest.mark.parametrize(
    ("policy", "cleartext", "encrypted", "login", "expected"),
    [
        (AuthPolicy(), False, True, None, 401),
        (AuthPolicy(), False, True, ANN, "ann"),
        (AuthPolicy(), False, False, None, 403),
        (AuthPolicy(), False, False, ANN, 403),
        (AuthPolicy(), True, False, None, 401),
        (AuthPolicy(), True, False, ANN, "ann"),
        (AuthPolicy(require_ssl=True), True, False, ANN, 403),
        (AuthPolicy("trust"), False, False, None, "exdb"),
        (AuthPolicy("trust", require_ssl=True), False, False, None, 403),
    ],
)
def test_rules_for_other_hosts(database, admin, policy, cleartext, encrypted, login, expected):
    rules = AccessRules(database, Authenticator(policy, lambda: database.dictionary.access), [], cleartext)
    try:
        outcome = rules.log_in(Peer.of(("192.0.2.1", 1)), login and basic(login), is_encrypted=encrypted)
    except web.HTTPException as refusal:
        outcome = refusal.status
    assert outcome == expected


def test_one_port_serves_both_schemes_and_reloads_its_certificate(database, admin, tmp_path, monkeypatch):
    ca, pem = tmp_path / "ca.crt", tmp_path / "node.pem"

    def renew():
        authority = trustme.CA()
        authority.cert_pem.write_to_path(ca)
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)

    renew()
    monkeypatch.setattr(Peer, "of", lambda peername: Peer("192.0.2.1", "192.0.2.1", is_local=False))
    with serve_http(database, "127.0.0.1:0", ssl_cert_file=pem, ssl_key_file=pem) as service:
        assert get(service.url, ANN, ca=ca).status == 200
        renew()
        assert get(service.url, ANN, ca=ca).status == 200
        assert get(f"http://{service.address}/", ANN).text.endswith("Use https.\n")
        assert get(f"http://{service.address}/ready").status == 200
