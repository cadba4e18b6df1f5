"""Connections in autocommit mode: embedded, and over both protocols."""

import psycopg
import pytest

import exdbsql


@pytest.fixture
def admin(database):
    """An embedded superuser's connection, and the table w with the keys 1 to 3."""
    connection = database.connect()
    connection.autocommit = True
    connection.execute("CREATE TABLE w (k integer PRIMARY KEY, v integer)")
    connection.execute("INSERT INTO w SELECT i, 0 FROM generate_series(1, 3) i")
    return connection


@pytest.fixture(params=["embedded", "native", "postgresql"])
def client(request, database, admin):
    """Opens a connection of the parameter's kind, and returns it with its pid."""
    opened = []

    def open_one():
        if request.param == "embedded":
            connection = database.connect()
        elif request.param == "native":
            connection = exdbsql.connect(f"exdb://{request.getfixturevalue('service').address}/")
        else:
            address = request.getfixturevalue("service").address
            connection = psycopg.connect(f"postgresql://exdb@{address}/test?sslmode=disable")
        connection.autocommit = True
        opened.append(connection)
        return connection, connection.execute("SELECT pg_backend_pid()").fetchone()[0]

    open_one.kind = request.param
    yield open_one
    for connection in opened:
        connection.close()
