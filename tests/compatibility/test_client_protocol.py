"""The released and the current client get the same results from a node of the other version."""

import subprocess
import sys

import psycopg
import pytest
import released
import sample_database as sample

import exdbsql
from loopback import free_ports

CLIENT = """
import sys, exdbsql
with exdbsql.connect(*sys.argv[1:]) as con:
    con.autocommit = True
    con.execute("CREATE TABLE sample (id integer PRIMARY KEY, name text, price numeric(8, 2), made timestamp)")
    for ending in ("ROLLBACK", "ROLLBACK", "COMMIT"):
        con.execute("BEGIN")
        rows = "SELECT i, 'n' || i, i * 0.25, timestamp '2020-01-01' FROM generate_series(1, 7000) AS g(i)"
        print(con.execute("INSERT INTO sample " + rows).rowcount, con.transaction_state)
        con.execute(ending)
    for last in (0, 1, 5, 7000):
        cursor = con.execute("SELECT * FROM sample WHERE id <= ? ORDER BY id", [last])
        print(cursor.description, cursor.fetchall())
    con.execute("DROP TABLE sample")
"""
RECORDS = """
import sys, exdbsql
with exdbsql.connect(*sys.argv[1:]) as con:
    con.execute("CREATE TEMP TABLE pair AS SELECT 1 AS a, 'b c' AS b")
    for count in (1, 500):
        print({(p, tuple(a)) for p, a in con.execute("SELECT pair, ARRAY[ROW(a)] FROM pair, generate_series(1, ?)", [count])})
"""


def run_current(*arguments):
    return subprocess.run([sys.executable, "-c", CLIENT, *arguments], capture_output=True, text=True, check=True).stdout


@pytest.mark.slow
def test_clients_of_both_versions(tmp_path):
    port, cluster = free_ports(6).start, released.MixedCluster(tmp_path)
    cluster.commit = released.COMMIT
    cluster.initialize(port, "", is_disk=False)
    try:
        cluster.start_all()
        embedded = run_current()
        assert run_current(f"exdb://127.0.0.1:{port}") == embedded
        with pytest.raises(exdbsql.OperationalError, match="too old for the URL options"):
            exdbsql.connect(f"exdb://127.0.0.1:{port}/?options=-csearch_path=a")
        cluster.upgrade_together()
        assert released.run(CLIENT, f"exdb://127.0.0.1:{port}") == embedded
        assert released.run(RECORDS, f"exdb://127.0.0.1:{port}") == "{('(1,\"b c\")', ('(1)',))}\n" * 2
    finally:
        cluster.stop()


def postgresql_answers(address):
    """What a client of PostgreSQL's protocol receives: fields in text and in binary, COPY data and an error."""
    with psycopg.connect(f"postgresql://exdb@{address}/exdb", autocommit=True) as con:
        yield [con.info.parameter_status(name) for name in ("server_version", "DateStyle", "client_encoding")]
        for is_binary in (False, True):
            result = con.execute("SELECT * FROM item WHERE id = %s", [1], binary=is_binary, prepare=True).pgresult
            yield result.command_status
            yield [
                (result.fname(i), result.ftype(i), result.fmod(i), result.get_value(0, i))
                for i in range(result.nfields)
            ]
        with con.cursor().copy("COPY item TO STDOUT") as copy:
            yield sorted(map(bytes, copy))
        with pytest.raises(psycopg.errors.UniqueViolation) as raised:
            con.execute("INSERT INTO part VALUES (1, 1)")
        yield raised.value.diag.constraint_name, raised.value.diag.message_detail


@pytest.mark.slow
def test_both_protocols_beside_the_latest_release(tmp_path):
    with released.running(tmp_path, sample.SCHEMA, upgraded={1, 2}) as cluster:
        old, new = cluster.address(0), cluster.address(1)
        expected = run_current(f"exdb://{old}")
        with cluster.connect_consistent(0) as connection:
            sample.execute(connection, sample.FIRST)
        assert released.run(CLIENT, f"exdb://{new}", commit=cluster.commit) == expected
        assert list(postgresql_answers(new)) == list(postgresql_answers(old))


SEARCHABLE = """
CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION vector; CREATE EXTENSION pg_trgm;
CREATE DOMAIN mail AS citext; CREATE TYPE pair AS (a int, h hstore); CREATE TABLE u (m mail, p pair);
CREATE TABLE t (
    c citext PRIMARY KEY, h hstore, v vector(2), w tsvector, r int4range, b bit(2), z timetz, a citext[], s text,
    EXCLUDE USING gist (r WITH &&)
);
CREATE INDEX ON t USING gin (s gin_trgm_ops); CREATE INDEX ON t USING hnsw (v vector_l2_ops);
CREATE INDEX ON t (s) WITH (fillfactor = 70);
INSERT INTO t VALUES ('Ann', 'a=>1', '[1,2]', 'a:1', '[1,3)', '01', '10:00+02', '{Bo}', 's')
"""
SEARCH = """
import sys, exdbsql
with exdbsql.connect(sys.argv[1]) as con:
    dictionary = con._session.dictionary()
    print(*dictionary.tables["t"].column_names, len(dictionary.indexes))
    print(*con.execute("SELECT * FROM t WHERE c = ? AND w @@ ?", ["ann", "a"]).fetchone(), sep="|")
"""


@pytest.mark.slow
@pytest.mark.parametrize("commit", [released.COMMIT, released.LEVEL_1_COMMIT])
def test_a_released_client_reads_the_types_of_extensions(tmp_path, commit):
    with released.running(tmp_path, "", upgraded={0, 1, 2}) as cluster, cluster.connect_consistent(0) as connection:
        for statement in SEARCHABLE.split(";"):
            connection.execute(statement)
        assert released.run(SEARCH, f"exdb://{cluster.address(0)}/", commit=commit).splitlines() == [
            "c h v w r b z a s 4",
            """Ann|"a"=>"1"|[1,2]|'a':1|[1,3)|01|10:00:00+02|Array(['Bo'])|s""",
        ]
