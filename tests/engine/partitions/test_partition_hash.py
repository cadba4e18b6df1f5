"""Hash partitions place rows as PostgreSQL does. With EXDBSQL_POSTGRESQL set, the expectations also run there."""

import os
from contextlib import closing

import psycopg
import pytest

import exdbsql

POSTGRESQL = os.environ.get("EXDBSQL_POSTGRESQL")
MODULUS = 2**31 - 1
REMAINDERS = [
    ("smallint", "-3", 1889197201),
    ("integer", "1", 2059423560),
    ("integer", "-2147483648", 2121428970),
    ("bigint", "-9876543210123", 1800021683),
    ("bigint", "9876543210123", 1052794888),
    ("oid", "4000000000", 323360630),
    ("boolean", "t", 2059423560),
    ("real", "0.1", 1637205157),
    ("float8", "-0", 920136627),
    ("float8", "NaN", 66252426),
    ("numeric", "0", 928525277),
    ("numeric", "-12345.6700", 159197491),
    ("numeric", "0.00001", 1840682527),
    ("numeric", "NaN", 920136627),
    ("text", "", 265745181),
    ("text", "größer als zwölf Bytes", 302582377),
    ("varchar(9)", "a ", 1776179587),
    ("char(4)", "a", 779071948),
    ("name", "a", 779071948),
    ("bytea", "abc", 581591943),
    ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", 1931448020),
    ("date", "1999-01-01", 238953067),
    ("date", "infinity", 289532783),
    ("timestamp", "2024-05-06 07:08:09.5", 77371114),
    ("timestamptz", "1970-01-01 00:00+02", 369654257),
    ("time", "12:34:56.7", 645474995),
    ("interval", "-1 month 2 days 3 s", 1733473268),
    ("integer[]", "{1,NULL,3}", 619759011),
]


@pytest.fixture(params=["exdbsql", *["postgresql"] * bool(POSTGRESQL)])
def connection(request):
    with closing(exdbsql.connect() if request.param == "exdbsql" else psycopg.connect(POSTGRESQL)) as connection:
        yield connection


def satisfies(connection, arguments):
    return connection.execute(f"SELECT satisfies_hash_partition('hashed'::regclass, {arguments})").fetchone()[0]


def test_remainders_of_each_type(connection):
    for kind, text, remainder in REMAINDERS:
        connection.execute(f"CREATE TABLE hashed (a {kind}, n integer, b {kind}) PARTITION BY HASH (a, n, b)")
        key = f"'{text}'::{kind}, NULL::integer, '{text}'::{kind}"
        assert satisfies(connection, f"{MODULUS}, {remainder}, {key}"), key
        connection.rollback()


def test_single_column(connection):
    connection.execute("CREATE TABLE hashed (a integer) PARTITION BY HASH (a)")
    assert satisfies(connection, f"{MODULUS}, 1896904088, 42")
    assert satisfies(connection, f"{MODULUS}, 0, NULL::integer")
    assert satisfies(connection, f"{MODULUS}, 0, 42") is satisfies(connection, "NULL, 0, 42") is False


@pytest.mark.parametrize("arguments", ["0, 0, 1", "2, 2, 1", "2, -1, 1", "2, 0, 1, 1", "2, 0, now()"])
def test_invalid_arguments(connection, arguments):
    connection.execute("CREATE TABLE hashed (a integer) PARTITION BY HASH (a)")
    with pytest.raises((exdbsql.Error, psycopg.Error)) as caught:
        satisfies(connection, arguments)
    assert caught.value.sqlstate == "22023"


@pytest.mark.parametrize("bounds", [[(2, 0), (4, 1), (4, 3)], [(4, 0), (2, 1), (4, 2)], [(3, 0), (3, 1), (3, 2)]])
def test_mixed_moduli_route_by_the_hash(connection, bounds):
    connection.execute("CREATE TABLE hashed (a bigint) PARTITION BY HASH (a)")
    for modulus, remainder in bounds:
        bound = f"FOR VALUES WITH (MODULUS {modulus}, REMAINDER {remainder})"
        connection.execute(f"CREATE TABLE hashed_{remainder} PARTITION OF hashed {bound}")
    keys = f"SELECT base + n FROM unnest(ARRAY[0, 5000, {2**21}, NULL]) base, generate_series(-20, 20) n"
    connection.execute(f"INSERT INTO hashed {keys} UNION ALL {keys}")
    for modulus, remainder in bounds:
        fits = f"satisfies_hash_partition('hashed'::regclass, {modulus}, {remainder}, a)"
        assert connection.execute(f"SELECT bool_and({fits}) FROM hashed_{remainder}").fetchone() == (True,)
    for key in ("-1", "7", "7.0", 2**21 - 1, 2**21):
        assert connection.execute(f"SELECT count(*) FROM hashed WHERE a = {key}").fetchone() == (2,)
