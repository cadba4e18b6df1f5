"""Every accepted password and verifier lets libpq, the native client and the release log in."""

import json
import os
from contextlib import closing

import psycopg
import pytest
import released

import exdbsql
from exdbsql.auth.authenticator import FAILURES_PER_USER, Authenticator, AuthPolicy
from exdbsql.auth.peer import Peer
from exdbsql.auth.scram import ClientExchange
from exdbsql.daemon.authentication import auth_policy
from exdbsql.daemon.config import check_config
from exdbsql.schema.credentials.passwords import Verifier, derive_keys, parse_verifier
from exdbsql.schema.errors import OperationalError, ProtocolError

TWO_FORMS = [
    "zero\u200bwidth",
    "\u05d0\u2100\u05d1",  # right-to-left text that gains Latin letters when it is normalized
    "\u05d0\ufe70",  # ends with a right-to-left character only before that
    "a\u0340",  # prohibited only before that
    "\U0002f868",  # Unicode 4 corrected its decomposition
]
ONE_FORM = [
    "\u05d0\u05d1",
    "\u05d01\u00a0",
    "soft\u00adhyphen",
    "\u00ad",
    "\u2168",
    "e\u0301",
    "\U0001f600\u00a0",
    "\t\u00aa",
]


def libpq(service, password, user="ann"):
    return psycopg.connect(f"postgresql://{service.address}/test", user=user, password=password)


def native(service, password, user="ann"):
    escaped = "".join(f"%{byte:02x}" for byte in password.encode())
    return exdbsql.connect(f"exdb://{user}:{escaped}@{service.address}/")


def check_logins(service, password, user="ann", clients=(libpq, native)):
    for connect in clients:
        with closing(connect(service, password, user)) as connection:
            assert connection.execute("SELECT current_user").fetchone() == (user,)


@pytest.mark.sampled
def test_passwords_and_the_verifiers_that_libpq_makes_of_them(serve, admin):
    service = serve(tls=False)
    with libpq(service, "sesame") as connection:
        for password in TWO_FORMS + ONE_FORM:
            verifier = connection.pgconn.encrypt_password(password.encode(), b"ann", b"scram-sha-256").decode()
            for stored in (password, verifier):
                admin.execute(f"ALTER ROLE ann PASSWORD '{stored}'")
                check_logins(service, password)
                keys = parse_verifier(admin.session.dictionary.access.roles["ann"].verifier).keys
                assert len(keys) == 1 + (stored in TWO_FORMS)


def test_a_password_in_the_configuration(tmp_path, serve):
    (tmp_path / "password").write_text(f"{TWO_FORMS[0]}\n", encoding="utf-8")
    for sql in ({"admin_password": TWO_FORMS[0]}, {"admin_password_file": "password"}):
        policy = auth_policy(
            check_config({"database": {"name": "d", "schema": "s", "is_disk": False}, "sql": sql}, tmp_path / "n.toml")
        )
        check_logins(serve(tls=False, initial_verifier=policy.initial_verifier), TWO_FORMS[0], "exdb")


@pytest.mark.parametrize(("salt_bytes", "iterations"), [(16, 1024), (16, 1), (1, 4096), (64, 10_000)])
def test_any_salt_and_iteration_count(serve, admin, salt_bytes, iterations):
    salt, service = os.urandom(salt_bytes), serve(tls=False)
    verifier = Verifier(salt, iterations, (derive_keys(b"open", salt, iterations)[1:],))
    admin.execute(f"ALTER ROLE ann PASSWORD '{verifier}'")
    check_logins(service, "open")
    for connect in (libpq, native):
        with pytest.raises((OperationalError, psycopg.OperationalError), match="authentication failed"):
            connect(service, "shut")


def test_two_wrong_proofs_count_as_two_failures(database, admin):
    authenticator, peer = (
        Authenticator(AuthPolicy(), lambda: database.engine.dictionary.access, lambda: 0),
        Peer.of(("::1", 1)),
    )
    for sqlstate in [*["28P01"] * (FAILURES_PER_USER // 2), "28000"]:
        with pytest.raises(OperationalError) as caught:
            authenticator.check_password(peer, "ann", TWO_FORMS[0])
        assert caught.value.sqlstate == sqlstate


@pytest.mark.parametrize(
    "challenge",
    ["r={},s=AAAA,i=1", "r=x{},s=AAAA,i=1", "r={}x,s=A,i=1", "r={}x,s=AAAA,i=0", "r={}x,s=AAAA,i=10000001", "e=other"],
)
def test_the_client_rejects_an_invalid_challenge(challenge):
    client = ClientExchange("sesame")
    with pytest.raises(ProtocolError, match="invalid SCRAM message"):
        client.prove(challenge.format(client.first().rpartition("=")[2]))


@pytest.mark.slow
def test_released_clients_and_verifiers(serve, admin):
    code = """
import json, urllib.parse
from exdbsql.schema.credentials.passwords import make_verifier
for n, password in enumerate(json.loads(sys.argv[2])):
    exdbsql.connect(f"exdb://u{n}:{urllib.parse.quote(password)}@{sys.argv[1]}/").close()
    print(make_verifier(password))
"""
    service = serve(tls=False)
    for n, password in enumerate(TWO_FORMS):
        admin.execute(f"CREATE USER u{n} PASSWORD '{password}'")
    verifiers = released.run(code, service.address, json.dumps(TWO_FORMS), commit=released.LATEST_COMMIT).split()
    for password, verifier in zip(TWO_FORMS, verifiers, strict=True):
        admin.execute(f"ALTER ROLE ann PASSWORD '{verifier}'")
        check_logins(service, password, clients=[native])
