"""Who needs a password, and how failed logins are answered, logged and limited."""

import base64
import hashlib
import hmac
from unittest.mock import Mock

import pytest

from exdbsql.auth.authenticator import (
    FAILURES_PER_SOURCE,
    FAILURES_PER_USER,
    USER_INTERVAL_S,
    Authenticator,
    AuthPolicy,
)
from exdbsql.auth.limits import MAX_KEYS, PendingConnections, RateLimit
from exdbsql.auth.peer import Peer
from exdbsql.auth.scram import ClientExchange
from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.schema.errors import OperationalError

LOCAL = Peer("127.0.0.1", "account 0", is_local=True, is_own=True)
REMOTE, OTHER = (Peer.of((host, 1)) for host in ("192.0.2.1", "192.0.2.2"))


def authenticator(database, clock=lambda: 0.0, **policy):
    return Authenticator(AuthPolicy(**policy), lambda: database.engine.dictionary.access, clock)


def failure(function, *arguments, **keywords):
    with pytest.raises(OperationalError) as caught:
        function(*arguments, **keywords)
    return caught.value


@pytest.mark.parametrize(
    ("peername", "source", "is_local"),
    [
        (("127.0.0.9", 1), "127.0.0.9", True),
        (("::1", 1, 0, 0), "::/64", True),
        (("::ffff:127.0.0.1", 1, 0, 0), "127.0.0.1", True),
        (("::ffff:192.0.2.1", 1, 0, 0), "192.0.2.1", False),
        (("2001:db8::7", 1, 0, 0), "2001:db8::/64", False),
        (("fe80::1%eth0", 1, 0, 2), "fe80::/64", False),
        ("", "[local]", True),
        (None, "[unknown]", False),
    ],
)
def test_peers(peername, source, is_local):
    peer = Peer.of(peername)
    assert (peer.source, peer.is_local) == (source, is_local)


@pytest.mark.parametrize(
    ("method", "roles"), [("auto", ["exdb", None]), ("password", [None, None]), ("trust", ["exdb", "exdb"])]
)
@pytest.mark.parametrize("user", [None, "exdb", "anybody"])
def test_who_needs_a_password(database, method, roles, user):
    auth = authenticator(database, method=method)
    assert [auth.trusted_role(peer, user, has_password=True) for peer in (LOCAL, REMOTE)] == roles


def test_trusted_clients_in_a_database_with_roles(database, admin):
    admin.execute("CREATE ROLE staff")
    assert authenticator(database).trusted_role(LOCAL, "ann") is None
    auth = authenticator(database, method="trust")
    assert auth.trusted_role(LOCAL, "ann") == "ann"
    assert auth.trusted_role(LOCAL, "ann", has_password=True) is None
    assert failure(auth.trusted_role, LOCAL, "anne").message == 'role "anne" does not exist'
    assert "not permitted" in failure(auth.trusted_role, LOCAL, "staff").message


def test_require_ssl_exempts_only_local_clients(database):
    auth = authenticator(database, require_ssl=True)
    auth.check_encryption(LOCAL, None, is_encrypted=False)
    auth.check_encryption(REMOTE, None, is_encrypted=True)
    assert "only TLS" in failure(auth.check_encryption, REMOTE, None, is_encrypted=False).message


def test_the_initial_password_holds_until_one_is_stored(database, admin):
    auth = authenticator(database, initial_verifier=make_verifier("first"))
    assert "SCRAM" not in repr(auth.policy)
    assert auth.check_password(REMOTE, None, "first") == "exdb"
    assert failure(auth.check_password, REMOTE, "nobody", "first").sqlstate == "28P01"
    admin.execute("ALTER ROLE exdb PASSWORD 'second'")
    assert auth.check_password(REMOTE, "exdb", "second") == "exdb"
    assert failure(auth.check_password, REMOTE, "exdb", "first").sqlstate == "28P01"


@pytest.mark.parametrize(
    ("statement", "cause"),
    [
        ("CREATE USER bob PASSWORD 'other'", "is wrong"),
        ("CREATE USER eve", "does not exist"),
        ("CREATE USER bob", "has no password"),
        ("CREATE ROLE bob PASSWORD 'sesame'", "not permitted"),
        ("CREATE USER bob PASSWORD 'sesame' VALID UNTIL '2001-01-01'", "expired"),
    ],
)
def test_only_the_log_tells_failures_apart(database, admin, caplog, statement, cause):
    admin.execute(statement)
    auth, other_node = (authenticator(database, mock_key=b"key") for _ in range(2))
    error = failure(auth.check_password, REMOTE, "bob", "sesame")
    assert (error.sqlstate, error.detail, error.hint) == ("28P01", None, None)
    assert error.message == 'password authentication failed for user "bob"'
    assert cause in caplog.text and REMOTE.host in caplog.text and "sesame" not in caplog.text
    bob, again, ann = (
        node.begin(REMOTE, user).challenge("n,,n=,r=x").split(",")[1:]
        for node, user in ((auth, "bob"), (other_node, "bob"), (auth, "ann"))
    )
    assert bob == again
    assert (len(bob[0]), bob[1]) == (len(ann[0]), ann[1])


def test_a_user_name_cannot_forge_log_lines(database, caplog):
    failure(authenticator(database).check_password, REMOTE, "x\nforged\ud800" * 1000, "x")
    (line,) = caplog.messages
    assert line.isprintable() and len(line) < 300


def proved(auth):
    attempt, client = auth.begin(REMOTE, "ann"), ClientExchange("sesame")
    return attempt, client.prove(attempt.challenge(client.first()))


def test_failures_are_limited_by_source_and_user(database, admin):
    clock = Mock(return_value=0.0)
    auth = authenticator(database, clock)
    parallel, proof = proved(auth)
    for user in ("nobody", "ann"):
        for _ in range(FAILURES_PER_USER):
            assert failure(auth.check_password, REMOTE, user, "wrong").sqlstate == "28P01"
        assert "too many" in failure(auth.check_password, REMOTE, user, "sesame").message
    assert "too many" in failure(parallel.verify, proof).message
    assert auth.check_password(OTHER, "ann", "sesame") == "ann"
    clock.return_value = USER_INTERVAL_S
    assert auth.check_password(REMOTE, "ann", "sesame") == "ann"


def test_failures_are_limited_by_source(database):
    auth = authenticator(database)
    for number in range(FAILURES_PER_SOURCE):
        assert failure(auth.begin(REMOTE, f"user{number}").verify, "").sqlstate == "28P01"
    assert "too many" in failure(auth.begin, REMOTE, "another").message


def test_a_proof_is_valid_only_for_its_exchange_and_the_current_password(database, admin):
    auth = authenticator(database)
    (first, proof), (second, _) = proved(auth), proved(auth)
    assert failure(second.verify, proof).sqlstate == "28P01"
    admin.execute("ALTER USER ann PASSWORD 'new'")
    assert failure(first.verify, proof).sqlstate == "28P01"


def test_a_client_that_sends_an_empty_user_name_as_libpq_does(database, admin):
    attempt = authenticator(database).begin(REMOTE, "ann")
    challenge = attempt.challenge("y,,n=,r=abc")
    nonce, salt, iterations = (part[2:] for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac("sha256", b"sesame", base64.b64decode(salt), int(iterations))
    key = hmac.digest(salted, b"Client Key", "sha256")
    final = f"c=eSws,r={nonce}"
    signature = hmac.digest(hashlib.sha256(key).digest(), f"n=,r=abc,{challenge},{final}".encode(), "sha256")
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
    assert attempt.verify(f"{final},p={proof}").startswith("v=")


def test_a_rate_limit_forgets_its_oldest_keys():
    limit = RateLimit(1, 1.0, lambda: 0.0)
    for key in range(MAX_KEYS + 1):
        limit.record(key)
    assert (limit.wait_s(0), limit.wait_s(1)) == (0, 1)


def test_the_busiest_source_loses_its_oldest_pending_connection():
    pending, connections = PendingConnections(3), [Mock() for _ in range(5)]
    for connection, source in zip(connections, "abbbc", strict=True):
        pending.add(connection, source)
    assert [connection.refuse.called for connection in connections] == [False, True, True, False, False]
    assert len(pending) == 3


@pytest.mark.parametrize(
    ("statements", "is_refused"),
    [
        (["CREATE ROLE exdbsql_initdb SUPERUSER"], True),
        (["CREATE ROLE first", "DROP ROLE first", "CREATE ROLE exdbsql_initdb SUPERUSER"], False),
        (["CREATE ROLE first", "ALTER ROLE first RENAME TO exdbsql_initdb"], False),
    ],
)
def test_only_the_role_of_an_initialization_keeps_remote_clients_out(database, statements, is_refused):
    auth = authenticator(database)
    with database.connect() as connection:
        for statement in statements:
            connection.execute(statement)
            connection.commit()
    auth.check_initialized(LOCAL)
    if is_refused:
        assert failure(auth.check_initialized, REMOTE).sqlstate == "57P03"
    else:
        auth.check_initialized(REMOTE)


def test_an_open_server_still_asks_for_a_stored_password(database):
    logins = authenticator(database, is_open=True)
    assert logins.trusted_role(REMOTE, "exdb") == "exdb"
    with database.connect() as con:
        con.execute("ALTER ROLE exdb PASSWORD 'sesame'")
    assert logins.trusted_role(REMOTE, "exdb") is None
