"""Checks `serve --listen '*'`. test_serve_folder.py runs this script in a network namespace."""

import os
import subprocess
import sys
from http.client import HTTPConnection

import psycopg
import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main

SERVE = ["serve", "./data", "--listen", "*", "--until-eof"]
PASSWORD = {"EXDBSQL_SQL_ADMIN_PASSWORD": "sesame"}


def check_refusals():
    for variables in ({}, {"EXDBSQL_SQL_ALLOW_REMOTE": "true"}, PASSWORD | {"EXDBSQL_SQL_AUTH": "trust"}):
        assert "requires a password" in CliRunner().invoke(main, SERVE, env=variables).output
    assert not os.path.exists("data")


def check_logins(host):
    with psycopg.connect(f"postgresql://exdb:sesame@{host}:5500/shop") as connection:
        connection.execute("DROP USER IF EXISTS ann; CREATE USER ann")
        assert connection.execute("SELECT host(inet_client_addr())").fetchone() == (host.strip("[]"),)
    for driver in (psycopg, exdbsql):
        for user in ("exdb", "ann", "nobody"):
            with pytest.raises(driver.OperationalError, match="password"):
                driver.connect(f"postgresql://{user}@{host}:5500/shop")
    http = HTTPConnection(f"{host}:5700")
    http.request("GET", "/metrics")
    assert http.getresponse().status == 401


if __name__ == "__main__":
    check_refusals()
    env = os.environ | PASSWORD | {"EXDBSQL_HTTP_LISTEN": "*:5700", "EXDBSQL_DATABASE_NAME": "shop"}
    command = [sys.executable, "-m", "exdbsql", *SERVE]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env) as server:
        assert any("postgresql://exdb@127.0.0.1:5500/shop" in line for line in server.stdout)
        check_logins("127.0.0.1")
        check_logins("[::1]")
