"""New databases in exdbsql and in the PostgreSQL 15 of EXDBSQL_POSTGRESQL, both reached through psycopg."""

import os
import uuid

import psycopg
import pytest


@pytest.fixture
def ours(service):
    with psycopg.connect(
        host="127.0.0.1", port=service.address.port, user="exdb", dbname="test", autocommit=True
    ) as con:
        yield con


@pytest.fixture(scope="module")
def theirs():
    if not (server := os.environ.get("EXDBSQL_POSTGRESQL")):
        pytest.skip("EXDBSQL_POSTGRESQL is not set")
    name = f"catalogs_{uuid.uuid4().hex}"
    with psycopg.connect(server, autocommit=True) as admin:
        if admin.info.server_version // 10000 != 15 or admin.info.parameter_status("is_superuser") != "on":
            pytest.skip("this test needs a superuser of PostgreSQL 15")
        admin.execute(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C'")
        try:
            # PostgreSQL would spend many seconds on compiling the views of information_schema.
            with psycopg.connect(server, dbname=name, autocommit=True, options="-c jit=off") as con:
                yield con
        finally:
            admin.execute(f"DROP DATABASE {name} WITH (FORCE)")
