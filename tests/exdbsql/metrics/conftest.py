"""A database with an HTTP port."""

from contextlib import closing

import pytest

from exdbsql.metrics import serve_http


@pytest.fixture
def admin(database):
    with closing(database.connect()) as connection:
        connection.autocommit = True
        connection.execute("CREATE USER ann PASSWORD 'sé:same'")
        connection.execute("CREATE TABLE salary (id integer PRIMARY KEY, amount integer)")
        connection.execute("INSERT INTO salary VALUES (1, 10), (2, 20)")
        yield connection


@pytest.fixture
def http(database):
    with serve_http(database, "127.0.0.1:0") as service:
        yield service
