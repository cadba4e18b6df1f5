"""Connections to exdbsql and, to confirm the expected values, to the PostgreSQL in EXDBSQL_POSTGRESQL."""

import os

import psycopg
import pytest


@pytest.fixture
def conninfo(service):
    return f"host=127.0.0.1 port={service.address.port} user=exdb dbname=test"


@pytest.fixture(params=["exdbsql", "postgresql"])
def pg(request):
    """A psycopg connection in autocommit mode, with an empty temporary table w."""
    target = request.getfixturevalue("conninfo") if request.param == "exdbsql" else os.environ.get("EXDBSQL_POSTGRESQL")
    if target is None:
        pytest.skip("EXDBSQL_POSTGRESQL is not set")
    connection = psycopg.connect(target, autocommit=True, sslmode="disable", options="-c timezone=UTC")
    connection.execute("CREATE TEMP TABLE w (a integer PRIMARY KEY, b varchar(5))")
    yield connection
    connection.close()
