"""The lower bounds of arrays reach other nodes, their logs and the driver of the latest release."""

import struct

import psycopg
import pytest
import released

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, a int[]);
CREATE FUNCTION spot(i int) RETURNS int[] IMMUTABLE LANGUAGE plpgsql AS 'DECLARE a int[]; BEGIN a[i] := i; RETURN a; END';
CREATE DISTRIBUTED TABLE spread (a int[] PRIMARY KEY);
CREATE TABLE keyed (id int PRIMARY KEY);
CREATE UNIQUE INDEX ON keyed (spot(id));
"""
BINARY = struct.pack("!7i", 1, 0, 23, 1, 0, 4, 7)
"""[0:0]={7}"""
STATEMENTS = [
    "INSERT INTO t VALUES (9, '[0:0]={1}')",
    "INSERT INTO t VALUES (10, '{1}'), (11, '[0:0]={1}')",
    "INSERT INTO t (id, a[2][2]) VALUES (12, 1)",
    "UPDATE t SET a[0] = 1 WHERE id = 1",
    "UPDATE t SET a = array_fill(1, '{1}', '{0}')",
    "UPDATE t SET a = ('[0:0]={' || id || '}')::int[]",
    "CREATE VIEW v AS SELECT '[0:0]={1}'::int[]",
    "CREATE TABLE d (a int[] DEFAULT '[0:0]={1}')",
    "CREATE TABLE e (a int[] CHECK (a <> '[0:0]={1}'))",
    "CREATE TABLE c AS SELECT array_fill(1, '{1}', '{0}')",
    "ALTER TABLE t ADD b int[] DEFAULT array_fill(1, '{1}', '{0}')",
    "ALTER TABLE t ALTER a TYPE int[] USING array_fill(id, '{1}', '{0}')",
]


def texts(con, query="SELECT DISTINCT a::text FROM t ORDER BY 1"):
    return [text for (text,) in con.execute(query)]


def send(client, data, is_binary):
    """Set all arrays to a parameter, and return the first in the same format, or the SQLSTATE."""
    result = client.pgconn.exec_params(b"UPDATE t SET a = $1 RETURNING a", [data], None, [is_binary], is_binary)
    return result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) or result.get_value(0, 0)


@pytest.mark.slow
def test_bounds_are_stored_and_sent(tmp_path):
    with released.running(tmp_path, SCHEMA, is_disk=True, upgraded=range(3)) as cluster:
        with cluster.connect_consistent(0) as new, psycopg.connect(cluster.url(0), autocommit=True) as client:
            new.execute("INSERT INTO t VALUES (1, '{1}')")
            new.execute("INSERT INTO keyed VALUES (2), (4)")
            for statement in STATEMENTS:
                new.execute(statement)
            assert texts(new, "SELECT id FROM keyed WHERE spot(id) = '[4:4]={4}'") == [4]
            assert send(client, BINARY, 1) == BINARY
            assert repr(texts(new, "SELECT DISTINCT a FROM t")) == "[Array([7]).with_bounds(0)]"
            new.execute("INSERT INTO spread VALUES ('{7}'), ('[0:0]={7}')")
            new.execute("SCATTER spread TO 2")
        cluster.kill(2)
        cluster.start(2)
        cluster.wait_ready(2)
        with cluster.connect_consistent(2) as con:
            assert texts(con) == ["[0:0]={7}"]
            assert texts(con, "SELECT a::text FROM spread ORDER BY 1") == ["[0:0]={7}", "{7}"]
        program = "print(exdbsql.connect(sys.argv[1]).execute('SELECT DISTINCT a FROM t').fetchone()[0].lower)"
        assert released.run(program, f"exdb://{cluster.address(2)}", commit=released.LATEST_COMMIT) == "0\n"
