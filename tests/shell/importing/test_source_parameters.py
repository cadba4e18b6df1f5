"""libpq's connection parameters of a source, as pg_dump and asyncpg get them. Nothing here connects."""

import os
from urllib.parse import parse_qsl

import pytest
from psycopg import pq
from psycopg.conninfo import conninfo_to_dict

import exdbsql
from exdbsql.shell.importing.following.login import connect_arguments
from exdbsql.shell.importing.postgresql.parameters import VARIABLES, read_parameters
from exdbsql.shell.importing.postgresql.source import open_server
from exdbsql.shell.importing.steps import Options

URL = "postgresql://u:s3cret@h/d"


@pytest.fixture(autouse=True)
def empty_environment(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("APPDATA", str(tmp_path))


def passed(url):
    return dict(parse_qsl(connect_arguments(url)["dsn"].partition("?")[2]))


@pytest.mark.parametrize(
    "url",
    [
        "u%40x:p%26+@h:1/d%20b?options=-c%20a%3Db+c",
        "[::1]:1,b,%2Fsocket:3/d?host=x,y,z&dbname=other",
        "/d?user=a@b&ssl=true",
        "h?requiressl=1&password=a&sslcert=b",
    ],
)
def test_a_url_reads_as_in_libpq(url):
    assert read_parameters(f"postgresql://{url}") == conninfo_to_dict(f"postgresql://{url}")


def test_every_variable_of_libpq_is_read():
    known = {each.keyword.decode(): each.envvar.decode() for each in pq.Conninfo.get_defaults() if each.envvar}
    assert known.items() <= VARIABLES.items()


def test_the_url_overrides_the_service_and_that_the_environment(tmp_path, monkeypatch):
    (tmp_path / "services").write_text("[a]\nuser=a\n[b]\n# x\nhost=b\nport=2\nport=3\nsslpassword=%x\n[c]\nuser=c")
    for name, value in {"SERVICEFILE": tmp_path / "services", "SERVICE": "b", "PORT": 1, "REQUIRESSL": 1}.items():
        monkeypatch.setenv(f"PG{name}", str(value))
    assert read_parameters("postgresql://h") == {"host": "h", "port": "2", "sslmode": "require", "sslpassword": "%x"}
    with pytest.raises(exdbsql.InterfaceError, match='service "other"'):
        connect_arguments(f"{URL}?service=other")


@pytest.mark.parametrize("place", ["url", "environment", "service"])
@pytest.mark.parametrize(
    "option",
    [
        *("channel_binding=require", "gssencmode=require", "require_auth=scram-sha-256", "requirepeer=postgres"),
        *("sslcrldir=lists", "sslcertmode=disable", "sslcertmode=require", "sslsni=0", "min_protocol_version=3.2"),
    ],
)
def test_a_protection_that_asyncpg_lacks_is_refused_by_name(option, place, tmp_path, monkeypatch):
    name, value = option.split("=")
    (tmp_path / "services").write_text(f"[s]\n{option}")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    monkeypatch.setenv(VARIABLES[name], value if place == "environment" else "")
    with pytest.raises(exdbsql.NotSupportedError, match=name) as caught:
        connect_arguments(URL + {"url": f"?{option}", "environment": "", "service": "?service=s"}[place])
    assert (VARIABLES[name] in caught.value.hint) == (place == "environment")


@pytest.mark.parametrize(
    "url",
    [
        *("u:s3cret/d", "u:a/s3cret@h/d", "u:1?a=b&s3cret@h/d", "h?password=a&s3cret", "h?password=a&s3cret=b"),
        *("h?port=s3cret", "h?sslpassword=s3cret", "h?oauth_client_secret=s3cret", "h?scram_client_key=s3cret"),
        *("h?unknown=s3cret", "u:s3cret@h?sslrootcert=system&sslmode=require", "u:s3cret@a,b?hostaddr=::1"),
        *("u:s3cret@h?hostaddr=::1&sslmode=verify-full", "u:s3cret@a,,b"),
    ],
)
def test_no_refusal_shows_a_secret(url):
    with pytest.raises(exdbsql.Error) as caught:
        connect_arguments(f"postgresql://{url}")
    assert "s3cret" not in f"{caught.value} {caught.value.hint}"


def test_options_are_translated(tmp_path, monkeypatch):
    (tmp_path / "roots").touch()
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "roots"))
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "3")
    arguments = connect_arguments("postgresql://a:1,b/d?hostaddr=,::1&keepalives=0&channel_binding=prefer")
    assert (arguments["host"], arguments["port"], arguments["timeout"]) == (["a", "::1"], [1, 5432], 3)
    assert passed(f"{URL}?sslrootcert=system&ssl_min_protocol_version=tlsv1.3&gssencmode=disable") == {
        "user": "u",
        "password": "s3cret",
        "dbname": "d",
        "application_name": "exdbsql import",
        "sslmode": "verify-full",
        "sslrootcert": str(tmp_path / "roots"),
        "ssl_min_protocol_version": "TLSv1.3",
    }


@pytest.mark.skipif(os.name != "posix", reason="needs a shell script")
@pytest.mark.parametrize(("version", "ending"), [("15.4", "/roots"), ("16.0", "sslrootcert=system")])
def test_an_old_pg_dump_gets_the_file_of_the_system_roots(version, ending, tmp_path, monkeypatch):
    program = tmp_path / "pg_dump"
    program.write_text(f'#!/bin/sh\n[ $1 = --version ] && echo "pg_dump {version}" && exit; echo $3 >&2; exit 1')
    program.chmod(0o700)
    (tmp_path / "roots").touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "roots"))
    with pytest.raises(exdbsql.OperationalError) as caught, open_server(f"{URL}?sslrootcert=system", Options()):
        pass
    assert caught.value.detail.endswith(ending)
