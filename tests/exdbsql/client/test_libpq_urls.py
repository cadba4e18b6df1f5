"""``postgresql://`` URLs as targets of the native driver."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.client.options import read_options
from exdbsql.common.address import parse_target


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("postgres://ann:secret@a:1,[::1]/shop", "postgres://ann@a:1,[::1]:5432/shop"),
        ("exdb://[::1]:1,[::2]:2/shop", "exdb://[::1]:1,[::2]:2/shop"),
        ("postgresql://x/y?host=a,b&port=7&user=ann&password=s%40&dbname=d&keepalives=1", "postgresql://ann@a:7,b:7/d"),
    ],
)
def test_the_parts_of_a_url(url, shown):
    target = parse_target(url)
    assert str(target) == shown
    assert parse_target(target.url) == target


@pytest.mark.parametrize(
    "rest",
    [
        *("a:secret@h/?channel_binding=require", "h/?gssencmode=require", "h/?sslcrl=x", "h/?sslpassword=secret"),
        *("h:x/?password=a@secret", "a:1/secret@h/", "a:secret#@h/", "h/?password=secret#&sslmode=require"),
        *("a:12?secret@h/db", "a:secret&password=x#@h/db"),
    ],
)
def test_a_refusal_does_not_show_the_password(rest):
    with pytest.raises(exdbsql.InterfaceError) as caught:
        read_options(parse_target(f"postgresql://{rest}"))
    assert "secret" not in str(caught.value)


def test_a_bracket_in_a_password_is_not_taken_for_a_host():
    with pytest.raises(exdbsql.InterfaceError, match="invalid URL 'exdb://u@h/db'"):
        parse_target("exdb://u:p@se[c/ret@h/db")


def test_a_refusal_names_the_variable_that_set_the_option(monkeypatch):
    monkeypatch.setenv("PGSSLCRL", "revoked.pem")
    with pytest.raises(exdbsql.InterfaceError, match="'sslcrl' in PGSSLCRL"):
        read_options(parse_target("postgresql://127.0.0.1/"))


def test_a_postgresql_server_is_named():
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(60)
        attempt = pool.submit(exdbsql.connect, f"postgresql://127.0.0.1:{listener.getsockname()[1]}")
        with listener.accept()[0] as peer:
            peer.sendall(b"E\0\0\0\x13SFATAL\0C0A000\0\0")
            assert "is PostgreSQL" in str(attempt.exception())
