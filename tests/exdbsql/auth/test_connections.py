"""Passwords, TLS and the limits of the connection phase, over sockets."""

import asyncio
import socket
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from unittest.mock import Mock
from urllib.parse import quote

import pytest

import exdbsql
from exdbsql.auth.tls import TlsStream, client_context
from exdbsql.protocol import login_messages, messages
from exdbsql.protocol.wire_socket import WireSocket
from exdbsql.schema.errors import InterfaceError, OperationalError
from exdbsql.server.login import TLS_BYTE_LIMIT
from waiting import DEADLINE_S, eventually

ENDLESS = "SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b WHERE a + b < 0"
TLS_HELLO = login_messages.hello("test", None, None, tls=True, has_password=False)


def url(*services, login="ann:sesame", options=""):
    return f"exdb://{login}@{','.join(str(service.address) for service in services)}/?{options}"


def connect(*services, **parts):
    return closing(exdbsql.connect(url(*services, **parts)))


def user_of(*services, **parts):
    with connect(*services, **parts) as connection:
        return connection.execute("SELECT current_user").fetchone()[0]


def raw(service):
    return socket.create_connection((service.address.host, service.address.port), DEADLINE_S)


@pytest.mark.parametrize("mode", ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"])
def test_sslmode(serve, certificates, mode):
    options = f"sslmode={mode}" + (f"&sslrootcert={certificates.ca}" if "verify" in mode else "")
    with connect(serve(), options=options) as connection:
        assert (connection.session._wire._tls is not None) == (mode != "disable")
        text = "é" * 300_000
        assert connection.execute("SELECT current_user, ?", [text]).fetchone() == ("ann", text)
        assert "sesame" not in repr((connection, vars(connection.session)))
    if mode in ("disable", "allow", "prefer"):
        assert user_of(serve(tls=False), options=options) == "ann"
    else:
        with pytest.raises(OperationalError, match="does not offer TLS"):
            connect(serve(tls=False), options=options)


def test_the_settings_of_a_login_need_their_privileges(serve):
    service = serve()
    for setting in ("role=exdb", "ROLE=exdb", "session_authorization=exdb", "log_min_duration_statement=1"):
        with pytest.raises(exdbsql.Error) as caught:
            connect(service, options=f"options=-c{setting}")
        assert caught.value.sqlstate == "42501"


def test_certificate_verification(serve, certificates):
    certificates.renew("db.example")
    service, root = serve(), f"sslrootcert={certificates.ca}"
    assert user_of(service, options=f"sslmode=verify-ca&{root}") == "ann"
    with pytest.raises(OperationalError, match="mismatch"):
        connect(service, options=root)
    certificates.renew()
    with pytest.raises(OperationalError, match="certificate verification failed"):
        connect(service, options="sslmode=verify-full")
    with pytest.raises(InterfaceError, match="cannot load sslrootcert"):
        connect(service, options=f"{root}.missing")


@pytest.mark.parametrize(
    "options", ["sslmode=on", "sslmode=verify-ca", "sslrootcert=", "sslmode=require&sslrootcert=system"]
)
def test_invalid_tls_options(service, options):
    with pytest.raises(InterfaceError, match="ssl"):
        connect(service, options=options)


def test_certificates_are_reloaded(serve, certificates, caplog):
    service, root = serve(), f"sslrootcert={certificates.ca}"
    with connect(service, options=root) as earlier:
        certificates.cert.write_text("half a file")
        assert user_of(service, options=root) == user_of(service, options=root) == "ann"
        assert caplog.text.count("previous certificate stays") == 1
        old_root = certificates.ca.rename(certificates.ca.with_name("old.crt"))
        certificates.renew()
        assert user_of(service, options=root) == "ann"
        with pytest.raises(OperationalError, match="certificate verification failed"):
            connect(service, options=f"sslmode=require&sslrootcert={old_root}")
        assert earlier.execute("SELECT 1").fetchone() == (1,)


@pytest.mark.parametrize("password", ["p@/?#[:]%,= ", "pässwört\u00a0Ⅸ", "🔑 key", "tab\t", "\u00ad"])
def test_unusual_passwords(serve, admin, password):
    admin.execute(f"CREATE USER \"A b,=🙂\" PASSWORD '{password}'")
    assert user_of(serve(), login=f"{quote('A b,=🙂')}:{quote(password, safe='')}") == "A b,=🙂"


def test_missing_and_wrong_passwords(serve, database, monkeypatch):
    services, sessions = (serve(), serve()), database.n_sessions
    for login, message in (("ann", "requires a password"), ("ann:wrong", "authentication failed")):
        with pytest.raises(OperationalError, match=message) as caught:
            connect(*services, login=login)
        assert (caught.value.sqlstate, caught.value.retryable) == ("28P01", False)
    assert database.n_sessions == sessions
    monkeypatch.setenv("EXDB_PASSWORD", "sesame")
    assert user_of(*services, login="ann") == "ann"


def test_the_database_name_is_checked_after_the_password(serve):
    service = serve()
    for password, sqlstate in (("wrong", "28P01"), ("sesame", "3D000")):
        with pytest.raises(OperationalError) as caught:
            exdbsql.connect(f"exdb://ann:{password}@{service.address}/other")
        assert caught.value.sqlstate == sqlstate


@pytest.mark.parametrize("password", ["sesame/x", "sesame?x", "sesame#x", "[sesame]", "sesame[", "sesame℀", "sesame"])
def test_errors_do_not_quote_the_password(service, password):
    with pytest.raises(InterfaceError) as caught:
        connect(service, login=f"ann:{password}", options="unknown=1")
    assert "sesame" not in "".join(traceback.format_exception(caught.value))


def test_the_client_checks_the_signature_of_the_server(serve, monkeypatch):
    monkeypatch.setattr("exdbsql.auth.scram.ServerExchange.verify", Mock(return_value="v=AAAA"))
    with pytest.raises(OperationalError, match="signature"):
        connect(serve())


@pytest.mark.threads
def test_cancel_and_heartbeats_with_tls(serve):
    with connect(serve(), options="heartbeat=0.001") as connection, ThreadPoolExecutor(1) as pool:
        connection.autocommit = True
        for _ in range(5):
            running = pool.submit(connection.execute, ENDLESS)
            eventually(lambda running=running: connection.cancel() or running.done())
            assert running.exception().sqlstate == "57014"
        assert connection.execute("SELECT 1").fetchone() == (1,)


def test_an_interrupted_decryption_closes_the_connection(serve):
    with connect(serve()) as connection:
        tls = connection.session._wire._tls

        def interrupted():
            del tls.decrypt
            tls.decrypt()
            raise KeyboardInterrupt

        tls.decrypt = interrupted
        with pytest.raises(KeyboardInterrupt):
            connection.execute("SELECT 1")
        assert connection.transaction_state == "disconnected"


def test_failover_logs_in_again(serve, certificates):
    first, second = serve(), serve()
    with connect(first, second, options=f"sslrootcert={certificates.ca}") as connection:

        def work(con):
            row = con.execute("INSERT INTO t (id, name) VALUES (1, current_user) RETURNING name").fetchone()
            first.stop()  # the client must see the end of the TLS stream before it sends the commit
            return row

        assert connection.run_transaction(work) == ("ann",)
        assert len(second.links) == 1


def test_asyncio_with_cancellation_and_failover(serve, certificates):
    first, second = serve(), serve()

    async def work(con):
        return await (await con.execute("SELECT current_user")).fetchone()

    async def main():
        connection = await exdbsql.connect_async(url(first, second, options=f"sslrootcert={certificates.ca}"))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(connection.execute(ENDLESS), 0.05)
        await connection.rollback()
        first.stop()
        assert await connection.run_transaction(work) == ("ann",)
        await connection.close()

    asyncio.run(main())


def test_plaintext_after_the_request_for_tls_is_refused(serve):
    with raw(serve("trust")) as client:
        client.sendall(messages.encode(TLS_HELLO) * 2)
        assert "unencrypted data" in WireSocket(client).take()[1][1]


def test_a_request_may_follow_the_hello_immediately(service):
    with raw(service) as client:
        client.sendall(messages.encode(login_messages.hello("test", None, None)) + messages.encode([1, "rollback"]))
        wire = WireSocket(client)
        assert (wire.take()[0], wire.take()[:2]) == ("welcome", [1, messages.OK])


@pytest.mark.parametrize("data", [b"", b"\0\0", messages.encode(TLS_HELLO)])
def test_a_login_is_bounded_in_time(serve, data):
    service = serve(timeout_s=0.05)
    with raw(service) as client, client.makefile("rb") as stream:
        client.sendall(data)
        with suppress(ConnectionResetError):
            assert stream.read() in (b"", messages.encode(login_messages.START_TLS))
    eventually(lambda: not service.logins and not service.authenticator.pending)


def test_a_login_is_bounded_in_bytes(serve):
    service = serve(timeout_s=1000)
    with raw(service) as client:
        wire, tls = WireSocket(client), TlsStream(client_context("require", None), "localhost")
        wire.send(TLS_HELLO)
        assert wire.take() == login_messages.START_TLS
        wire.start_tls(tls)
        records = tls.encrypt(messages.LENGTH.pack(60_000)) + b"".join(tls.encrypt(b"x") for _ in range(7000))
        assert len(records) > TLS_BYTE_LIMIT
        with suppress(ConnectionError):
            client.sendall(records)
        eventually(lambda: not service.logins)


def test_silent_connections_do_not_exclude_a_client(serve):
    service = serve(max_pending=2, timeout_s=1000)
    service.max_connections = 1
    with raw(service) as oldest, raw(service):
        eventually(lambda: len(service.logins) == 2)
        assert user_of(service) == "ann"
        assert "too many connections are logging in" in WireSocket(oldest).take()[1][1]


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("statement", ["SELECT 1", "COMMIT"])
def test_idle_in_transaction_session_timeout(serve, admin, tls, statement):
    service = serve(tls=tls, settings={"idle_in_transaction_session_timeout": "20"})
    with connect(service) as idle, connect(service) as exempt, connect(service) as connection:
        idle.autocommit = True
        for other in (exempt, connection):
            other.execute("SET idle_in_transaction_session_timeout = '1h'")
        exempt.execute("SELECT * FROM t")
        connection.execute("INSERT INTO t (id) VALUES (1)")
        connection.execute("RESET idle_in_transaction_session_timeout")
        eventually(lambda: len(service.links) == 2)
        with pytest.raises(OperationalError) as caught:
            connection.execute(statement)
        assert (caught.value.sqlstate, connection.transaction_state) == ("25P03", "disconnected")
        assert idle.execute("SHOW idle_in_transaction_session_timeout").fetchone() == ("20ms",)
        exempt.commit()
    assert admin.execute("SELECT count(*) FROM t").fetchone() == (0,)


def test_a_running_statement_is_not_idle(serve):
    statements = [
        "SET statement_timeout = 100",
        "SET idle_in_transaction_session_timeout = 10",
        "SELECT * FROM t",
        ENDLESS,
    ]
    requests = [[number, "execute", sql, None, 1] for number, sql in enumerate(statements)]
    with raw(serve("trust")) as client:
        client.sendall(b"".join(map(messages.encode, [login_messages.hello("test", None, None), *requests])))
        wire = WireSocket(client)
        *_, cancelled, terminated = (wire.take() for _ in range(6))
    assert "statement timeout" in cancelled[2][1]
    assert "idle-in-transaction" in terminated[1][1]


def test_a_superuser_with_a_password_gets_a_reserved_connection(serve, admin):
    admin.execute("CREATE USER root SUPERUSER PASSWORD 'secret'")
    service = serve()
    service.max_connections = 1
    with connect(service):
        assert user_of(service, login="root:secret", options="sslmode=require") == "root"
        for login, sqlstate in (("ann:sesame", "53300"), ("root:wrong", "28P01")):
            with pytest.raises(OperationalError) as caught:
                connect(service, login=login)
            assert caught.value.sqlstate == sqlstate
