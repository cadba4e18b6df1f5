"""A new database has what a session would make of its start-up schema, alone and in a cluster."""

import pytest

import exdbsql as exdb
from exdbsql import api
from exdbsql.schema.lexer.statements import split_statements

from ..real_nodes import eventually, nodes

SCRIPT = """
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN code AS text COLLATE "C";
CREATE TYPE mood AS ENUM ('sad');
ALTER TYPE mood RENAME VALUE 'sad' TO 'calm';
CREATE TABLE z (k serial PRIMARY KEY, a int[], p positive, c char(3), w code, UNIQUE (p) INCLUDE (c));
ALTER TABLE z REPLICA IDENTITY FULL;
CREATE INDEX ON z USING hash (c);
INSERT INTO z (a, p, c) VALUES ('{}', 1, 'x');
UPDATE z SET a[3] = 7;
CREATE TABLE copied AS SELECT p, ARRAY[c] AS cs FROM z;
CREATE MATERIALIZED VIEW kept AS SELECT p, w FROM z;
CREATE TABLE padded (b bpchar);
CREATE LOCAL TABLE own (b bpchar, t timestamptz CHECK (t::date > '2020-01-01'));
INSERT INTO padded VALUES ('a ');
INSERT INTO own VALUES ('a ');
CREATE TABLE dated (t timestamptz CHECK (t::date > '2020-01-01'));
CREATE VIEW guarded WITH (security_barrier) AS SELECT k FROM z;
CREATE TABLE split (n int) PARTITION BY LIST (n);
CREATE TABLE piece PARTITION OF split DEFAULT;
CREATE INDEX ON ONLY split (n);
COMMENT ON SCHEMA public IS 'ours';
"""
PROBES = [
    "SELECT a::text FROM z",
    (
        "SELECT attrelid::regclass::text, attname, format_type(atttypid, atttypmod), attcollation FROM pg_attribute"
        " WHERE attrelid IN ('z'::regclass, 'copied'::regclass, 'kept'::regclass) ORDER BY 1, 2"
    ),
    "SELECT indexdef FROM pg_indexes WHERE tablename IN ('z', 'split', 'piece') ORDER BY 1",
    "SELECT relname, relreplident, reloptions::text FROM pg_class WHERE relname IN ('z', 'guarded') ORDER BY 1",
    "SELECT obj_description('public'::regnamespace, 'pg_namespace')",
    "SELECT * FROM kept",
    "INSERT INTO split VALUES (1) RETURNING n",
    "INSERT INTO copied VALUES (-1)",
    "INSERT INTO padded VALUES ('b  ')",
    "INSERT INTO own VALUES ('b  ')",
    "SELECT octet_length(b) FROM padded UNION ALL SELECT octet_length(b) FROM own ORDER BY 1",
    "SET TIME ZONE 'Asia/Tokyo'",
    "INSERT INTO dated VALUES ('2020-01-01 20:00+00')",
    "INSERT INTO own VALUES ('c', '2020-01-01 20:00+00')",
    "INSERT INTO z (p) VALUES (2) RETURNING k > 1",
]
REFUSED = "CREATE TABLE t (a int);\nGRANT SELECT ON t TO nobody;"


@pytest.fixture(autouse=True)
def runtime(monkeypatch):
    monkeypatch.setattr(api, "_runtime", None)
    exdb.init_runtime(is_disk=True, is_debug=True, cluster=True)


def outcomes(con, statements):
    con.autocommit, found = True, []
    for sql in statements:
        try:
            cursor = con.execute(sql)
            found.append(cursor.description and cursor.fetchall())
        except exdb.Error as error:
            found.append(error.sqlstate)
    return found


@pytest.fixture(scope="module")
def of_session():
    with exdb.connect() as con:
        assert not any(outcomes(con, [text for text, _ in split_statements(SCRIPT)]))
        found = outcomes(con, PROBES)
    assert found[0] == [("[3:3]={7}",)] and [one for one in found if isinstance(one, str)] == ["23514"]
    return found


@pytest.mark.sampled
@pytest.mark.parametrize("is_disk", [False, True])
def test_a_standalone_database(tmp_path, of_session, is_disk):
    options = {"is_disk": is_disk, "state_dir": tmp_path}
    exdb.open_database("shop", exdb.load_dictionary(SCRIPT), **options).close()
    with exdb.open_database("shop", exdb.load_dictionary(SCRIPT), **options) as database, database.connect() as con:
        assert outcomes(con, PROBES) == of_session


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True])
def test_a_cluster(tmp_path, of_session, is_disk):
    with nodes(tmp_path, (1, 1), SCRIPT, is_disk=is_disk) as cluster:
        cluster.crash(1)
        cluster.start(1)
        cluster.ready()
        assert outcomes(cluster.connect(1), PROBES) == of_session


def test_routines_may_call_functions_that_are_registered_later():
    schema = """CREATE TABLE t (a text); INSERT INTO t VALUES ('A');
        CREATE FUNCTION quoted(x text) RETURNS text LANGUAGE sql AS 'SELECT slug(x)';
        CREATE FUNCTION standard(x text) RETURNS text RETURN slug(x);
        CREATE VIEW v AS SELECT quoted(a), standard(a) FROM t;
        CREATE TABLE u (a text DEFAULT standard('B') CHECK (quoted(a) = a));
        CREATE MATERIALIZED VIEW m (a text) AS SELECT slug(a) FROM t;"""
    with exdb.open_database("shop", exdb.load_dictionary(schema)) as database, database.connect() as con:
        con.create_function("slug", ["text"], "text", str.lower)
        probes = "TABLE v", "INSERT INTO u DEFAULT VALUES RETURNING a", "REFRESH MATERIALIZED VIEW m", "TABLE m"
        assert outcomes(con, probes) == [[("a", "a")], [("b",)], None, [("a",)]]


@pytest.mark.sampled
@pytest.mark.parametrize("is_disk", [False, True])
@pytest.mark.parametrize(
    ("text", "sqlstate"),
    [
        ("GRANT SELECT ON t TO nobody", "42704"),
        ("CREATE VIEW v AS SELECT missing FROM t", "42703"),
        ("CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT abs(1, 2)'", "42883"),
        ("ALTER TABLE t ADD CHECK (a ?? 1 > 0)", "42601"),
        ("CREATE TABLE s.u (a int GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME public.q))", "42P01"),
        ("CREATE TABLE u AS SELECT 1::d AS a; INSERT INTO u VALUES (0)", "23514"),
    ],
)
def test_what_earlier_releases_accepted_fails_at_the_creation(tmp_path, text, sqlstate, is_disk):
    path = tmp_path / "schema.sql"
    start = "CREATE SCHEMA s;" if "s.u" in text else "CREATE DOMAIN d AS int CHECK (VALUE > 0);"
    path.write_text(f"{start} CREATE TABLE t (a int);\n{text}")
    dictionary, options = exdb.load_dictionary(path), {"is_disk": is_disk, "state_dir": tmp_path / "data"}
    with pytest.raises(exdb.DatabaseError) as caught:
        exdb.open_database("shop", dictionary, **options)
    assert caught.value.sqlstate == sqlstate and str(caught.value).startswith(f"{path}:2:")
    with exdb.open_database("shop", exdb.load_dictionary(SCRIPT), **options) as database, database.connect() as con:
        assert outcomes(con, ["SELECT p FROM z"]) == [[(1,)]]


def test_a_directory_of_this_version_rejects_a_refused_schema(tmp_path):
    options = {"is_disk": True, "state_dir": tmp_path}
    exdb.open_database("shop", exdb.load_dictionary("CREATE TABLE t (a int)"), **options).close()
    with pytest.raises(exdb.ProgrammingError, match="nobody"):
        exdb.open_database("shop", exdb.load_dictionary(REFUSED), **options)


def test_a_default_keeps_the_time_of_the_creation(tmp_path):
    def default():
        schema = exdb.load_dictionary("CREATE TABLE t (a timestamptz DEFAULT 'now')")
        with (
            exdb.open_database("shop", schema, is_disk=True, state_dir=tmp_path) as database,
            database.connect() as con,
        ):
            return con.execute("INSERT INTO t DEFAULT VALUES RETURNING a").fetchall()

    assert default() == default()


@pytest.mark.slow
@pytest.mark.parametrize(("is_disk", "had_cluster"), [(False, False), (True, False), (False, True)])
@pytest.mark.parametrize("ranks", [(1,), (1, 1, 1)])
def test_no_cluster_is_founded_on_a_refused_schema(tmp_path, ranks, is_disk, had_cluster):
    ids = range(len(ranks))
    with nodes(tmp_path, ranks, "CREATE TABLE t (a int)", start=had_cluster, is_disk=is_disk) as cluster:
        for node in list(cluster.databases):
            cluster.crash(node)
        for node in ids:
            cluster.start(node, REFUSED)
        eventually(lambda: len(cluster.errors) == len(ranks), "all nodes stop")
        assert {error.sqlstate for error in cluster.errors.values()} == {"42704"}
        for node in ids:
            cluster.crash(node)
            cluster.start(node)
        cluster.ready()
        assert outcomes(cluster.connect(0), ["TABLE t"]) == [[]]


def test_a_new_cluster_admits_no_refused_schema(tmp_path):
    with nodes(tmp_path, (1, 1, 1), "CREATE TABLE t (a int)") as cluster:
        cluster.crash(2)
        cluster.start(2, REFUSED)
        eventually(lambda: 2 in cluster.errors, "the node stops")
        assert cluster.errors[2].sqlstate == "42704"
