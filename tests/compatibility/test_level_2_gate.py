"""Beside a node of level 2, DDL fails if that node cannot use its result. Its clients work with any definitions."""

import pytest
import released
from long_runs import soak

import exdbsql
import forked
from exdbsql.engine.compat.clients import dictionary_for_client
from exdbsql.engine.compat.inventories.gate import newer_forms
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.dictionary_wire import dictionary_from_wire

SCHEMA = [
    *("CREATE TABLE t (id int PRIMARY KEY, j jsonb)", "CREATE VIEW v AS SELECT id FROM t", "CREATE DOMAIN qty AS int"),
    "CREATE FUNCTION same(int, int) RETURNS boolean RETURN $1 = $2",
    "CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
]
VALUES = {
    "xid8": "7",
    "pg_lsn": "1/A",
    "pg_snapshot": "1:2:",
    "jsonpath": '$."a"',
    "regclass": "t",
    '"char"': "c",
    "aclitem": "exdb=r/exdb",
    "information_schema.yes_or_no": "NO",
}
QUERIES = [
    *("j @? '$.bigint()' FROM t", "json_agg_strict(1)", "jsonb_strip_nulls('1', true)", "lo_get(1)"),
    *("txid_current()", "1 FROM pg_partition_tree('t')", "age('1'::xid)", "'1'::xid8::text", "uuidv7()"),
    *("json_value(j, '$') FROM t", "json_object('a': 1)", "id FROM t TABLESAMPLE SYSTEM (5)"),
    *("1 FROM pg_shdepend", "sessions FROM pg_stat_database", "'NO'::information_schema.yes_or_no"),
]
NEWER = [
    *(f"CREATE TABLE typed{at} (a {kind})" for at, kind in enumerate((*VALUES, "qty[]", "regtype[]"))),
    *(f"CREATE VIEW view{at} AS SELECT {query}" for at, query in enumerate(QUERIES)),
    "CREATE EXTENSION ltree",
    "CREATE TABLE parent (a int PRIMARY KEY) PARTITION BY LIST (a)",
    "CREATE TABLE kept (a int) WITH (storage = memory)",
    "CREATE TABLE stamped (a bigint DEFAULT txid_current())",
    "CREATE POLICY p ON t USING (id > 0)",
    "ALTER VIEW v SET (check_option = local)",
    "ALTER TABLE t ADD CHECK (json_exists(j, '$'))",
    "CREATE INDEX ON t (uuid_extract_version((j ->> 'u')::uuid))",
    "CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
    "CREATE STATISTICS s ON id, j FROM t",
    "CREATE DOMAIN few AS qty",
    "CREATE TYPE pair AS (a xid8)",
    "CREATE TYPE amounts AS (a qty[])",
    "CREATE TYPE hours AS RANGE (subtype = time)",
    "CREATE OPERATOR === (leftarg = int, rightarg = int, function = same)",
    "CREATE FUNCTION f(xid8) RETURNS int RETURN 1",
    "CREATE FUNCTION g() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN txid_current(); END'",
    "CREATE FUNCTION h() RETURNS json LANGUAGE plpgsql AS $$BEGIN RETURN json_object('a': 1); END$$",
    "CREATE PROCEDURE i() LANGUAGE plpgsql AS 'DECLARE x xid8; BEGIN x := NULL; END'",
    "CREATE PROCEDURE k() BEGIN ATOMIC MERGE INTO t USING v ON true WHEN NOT MATCHED BY SOURCE THEN DELETE; END",
    "CREATE TRIGGER tr BEFORE DELETE ON t FOR EACH ROW WHEN (txid_current() > 0) EXECUTE FUNCTION fire()",
]
KNOWN = [
    "CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int)",
    'CREATE TABLE plain (id serial PRIMARY KEY, q qty REFERENCES t, r int4range, s text COLLATE "C" UNIQUE)',
    "CREATE FUNCTION txid_status(bigint) RETURNS text RETURN 'own'",
    "CREATE FUNCTION named(r regclass) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN txid_status(1) || r; END'",
    "CREATE VIEW known AS SELECT public.txid_status(1), named('t'), '1'::jsonb @? '$'::jsonpath, 1 OPERATOR(pg_catalog.+) 1 n",
    "ALTER TABLE t ADD CHECK (jsonb_path_exists(j, '$') AND setweight('a', 'A') <> '')",
]
CATALOG_QUERY = "SELECT oid::regclass AS r, relkind, pg_typeof(1), relacl FROM pg_class WHERE relname = 't'"


def create(connection, *statements):
    connection.autocommit = True
    for text in statements:
        connection.execute(text)


def test_the_forms_that_level_2_lacks():
    with exdbsql.connect() as con:
        con.session.engine.features.has_level_5 = lambda: False
        create(con, *SCHEMA)
        refused = []
        for text in KNOWN + NEWER:
            before = con.session.dictionary
            con.execute(text)
            refused += [text] * any(newer_forms(before, con.session.dictionary))
        assert refused == NEWER
        made = con.session.dictionary
    read = dictionary_from_wire(Dictionary, dictionary_for_client(made))
    for part in ("types", "tables", "indexes", "views", "routines", "triggers"):
        assert getattr(read, part) == getattr(made, part)


@pytest.mark.slow
def test_beside_the_release(tmp_path):
    with released.running(tmp_path / "cluster", "", upgraded={0}, commit=released.LEVEL_2_COMMIT) as cluster:
        with cluster.connect_consistent(0) as con:
            create(con, *SCHEMA, *KNOWN, "INSERT INTO t VALUES (1, '1')")
            for text in (*NEWER, "SELECT txid_current()", "SELECT lo_create(0)"):
                with pytest.raises(exdbsql.NotSupportedError, match="requires feature level 3"):
                    con.execute(text)
            create(con, f"CREATE TABLE a AS {CATALOG_QUERY}", f"CREATE MATERIALIZED VIEW b AS {CATALOG_QUERY}")
            (version,) = con.execute("SELECT xmin FROM t").fetchone()
            counts = [con.execute("UPDATE t SET j = '2' WHERE xmin = ?", [version]).rowcount for _ in range(2)]
            assert counts == [1, 0]
            row = con.execute("SELECT xmin::text, j::text FROM t").fetchone()
            con.backup(tmp_path / "backup")
        with cluster.connect_consistent(1) as con:
            assert con.execute("SELECT xmin::text, j::text FROM t").fetchone() == row
            assert con.execute("SELECT * FROM known").fetchall() == [("own", "ownt", True, 2)]
            assert con.execute("TABLE a UNION ALL TABLE b").fetchall() == [("t", "r", "integer", None)] * 2
    released.run("exdbsql.restore(*sys.argv[1:])", tmp_path / "backup", tmp_path / "to", commit=released.LEVEL_2_COMMIT)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with released.running(tmp_path_factory.mktemp("cluster"), "", upgraded={0, 1, 2}) as cluster:
        with cluster.connect(0) as con:
            create(con, *SCHEMA, *NEWER, "CREATE TABLE leaf PARTITION OF parent DEFAULT")
            create(con, "CREATE TABLE words (w text COLLATE folded UNIQUE, n few)", "CREATE INDEX ON words (w)")
            for at, (kind, text) in enumerate(SENT.items()):
                con.execute(f"CREATE TABLE sent{at} (a {kind}, b {kind}[])")
                con.execute(f"INSERT INTO sent{at} VALUES ('{text}', ARRAY['{text}'::{kind}])")
        yield f"exdb://{cluster.address(0)}/"


SENT = VALUES | {"ltree": "a.b", "lquery": "a.*", "hours": "empty", "few": "1"}
SENT |= {"macaddr": "02:00:00:00:00:01", "money": "$1.50", "xml": "<a/>", "circle": "<(1,1),2>"}
CLIENT = """
with exdbsql.connect(sys.argv[1]) as con:
    for at in range(int(sys.argv[2])):
        for count in (1, 500):
            a, b = con.execute(f"SELECT a, b FROM sent{at}, generate_series(1, {count})").fetchall()[-1]
            print(a, *b)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "commit",
    [
        released.COMMIT,
        released.LEVEL_1_COMMIT,
        released.LEVEL_2_COMMIT,
        soak(released.LEVEL_3_COMMIT),
        released.LEVEL_4_COMMIT,
    ],
)
def test_released_clients_and_shells(server, commit):
    lines = released.run(CLIENT, server, len(SENT), commit=commit).splitlines()
    assert lines == [f"{text} {text}" for text in SENT.values() for _ in range(2)]
    script = "\\dt\n\\dv\n\\di\n\\d parent\n\\d words\n\\d typed0\n"
    script += "".join(f"SELECT * FROM sent{at};\n" for at in range(len(SENT)))
    command = [*released.python(released.CLI, commit), "shell", server]
    done = forked.run(command, input=script)
    assert (done.returncode, done.stderr) == (0, "")
    assert all(text in done.stdout for text in ("leaf", "view0", "words_w_idx", *SENT.values()))


@pytest.mark.slow
@pytest.mark.parametrize("commit", [released.LEVEL_2_COMMIT, soak(released.LEVEL_3_COMMIT), released.LEVEL_4_COMMIT])
def test_a_release_takes_a_backup_of_a_later_level_but_refuses_to_restore_it(server, tmp_path, commit):
    code = """
exdbsql.connect(sys.argv[1]).backup(sys.argv[2])
try:
    exdbsql.restore(*sys.argv[2:])
except exdbsql.NotSupportedError as error:
    print(error)
"""
    paths = tmp_path / "backup", tmp_path / "to"
    assert "has format 5" in released.run(code, server, *paths, commit=commit)
    exdbsql.restore(*paths)
