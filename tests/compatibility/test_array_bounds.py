"""Arrays get lower bounds with feature level 5. Until then, release 0.4.0 can read all that a node stores or sends."""

import struct

import psycopg
import pytest
import released

import exdbsql
from exdbsql.schema.values.array import Array

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, a int[]);
CREATE FUNCTION spot(i int) RETURNS int[] IMMUTABLE LANGUAGE plpgsql AS 'DECLARE a int[]; BEGIN a[i] := i; RETURN a; END';
CREATE DISTRIBUTED TABLE spread (a int[] PRIMARY KEY);
CREATE TABLE keyed (id int PRIMARY KEY);
CREATE UNIQUE INDEX ON keyed (spot(id));
"""
BINARY = struct.pack("!7i", 1, 0, 23, 1, 0, 4, 7)
"""[0:0]={7}"""
PADDING = {
    "INSERT INTO t (id, a[2]) VALUES (1, 5), (2, 5)": "{NULL,5}",
    "INSERT INTO t (id, a[2:3]) VALUES (1, '{5,6}')": "{NULL,5,6}",
    "INSERT INTO t (id, a[1], a[-1:1]) VALUES (1, 4, '{5,6,7}')": "{5}",
    "INSERT INTO t VALUES (1, spot(2))": "{NULL,2}",
    "DO 'DECLARE v int[]; BEGIN v[2] := 5; INSERT INTO t VALUES (1, v); END'": "{NULL,5}",
}
REFUSED = [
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


def check_level_4(new, old, client):
    for statement, stored in PADDING.items():
        for con in (old, new):
            con.execute("DELETE FROM t")
            con.execute(statement)
            assert texts(old) == [stored]
        assert ["below feature level 5" in one for one in new.take_notices()] == [True]
    new.execute("INSERT INTO t VALUES (8, '{1}')")
    for statement in REFUSED:
        with pytest.raises(exdbsql.NotSupportedError, match="level 5"):
            new.execute(statement)
        with pytest.raises(psycopg.NotSupportedError, match="level 5"):
            client.execute(statement)
    for value in ("[0:0]={1}", Array([1]).with_bounds(0)):
        with pytest.raises(exdbsql.NotSupportedError, match="level 5"):
            new.execute("UPDATE t SET a = ?", [value])
        with pytest.raises(exdbsql.NotSupportedError, match="level 5"):
            new.executemany("INSERT INTO t VALUES (20, ?)", [[value]])
    with pytest.raises(psycopg.NotSupportedError), client.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("20\t[0:0]={1}\n")
    warnings = []
    client.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    assert send(client, b"[0:0]={7}", 0) == b"0A000"
    send(client, BINARY, 1)
    assert texts(old) == ["{7}"]
    assert ["binary value" in one for one in warnings] == [True]
    new.execute("UPDATE t SET a = (SELECT indkey::int[] FROM pg_index WHERE indrelid = 't'::regclass)")
    assert texts(old) == ["{1}"]
    client.execute("INSERT INTO keyed VALUES (2), (3)")
    new.execute("UPDATE keyed SET id = 4 WHERE id = 3")
    assert texts(old, "SELECT id FROM keyed WHERE spot(id) = spot(4)") == [4]


@pytest.mark.slow
def test_bounds_begin_with_the_activation(tmp_path):
    with released.running(tmp_path, SCHEMA, is_disk=True, upgraded={0}, commit=released.LEVEL_4_COMMIT) as cluster:
        cluster.pin_leader(1)
        with (
            cluster.connect_consistent(0) as new,
            psycopg.connect(f"postgresql://exdb@{cluster.address(0)}/exdb", autocommit=True) as client,
        ):
            with cluster.connect_consistent(1) as old:
                check_level_4(new, old, client)
            cluster.upgrade(2)
            cluster.upgrade(1)
            new.execute("ALTER CLUSTER UPGRADE")
            for statement in REFUSED:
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
        program = "print(exdbsql.connect(sys.argv[1]).execute('SELECT DISTINCT a FROM t').fetchall() == [([7],)])"
        assert released.run(program, f"exdb://{cluster.address(2)}", commit=released.LEVEL_4_COMMIT) == "True\n"
