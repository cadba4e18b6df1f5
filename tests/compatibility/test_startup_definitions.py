"""The directories and clusters of release 0.5.0 start with their schema files, which SQL now refuses or reads differently."""

import shutil
import subprocess

import pytest
import released

import exdbsql
import loopback
from exdbsql import api
from exdbsql.database.startup_schema import load_startup_schema, split_seed

from ..exdbsql.real_nodes import eventually, nodes

COMMIT = released.LEVEL_5_COMMIT

TYPES = (
    *("char(2)", "bpchar", "varchar(3)", "numeric(4, 1)", "numeric(4)", "timestamp(0)", "timestamptz(1)", "time(2)"),
    *("timetz(2)", "interval day", "interval(1)", "interval day to second(2)", "bit(2)", "varbit(2)", "vector(2)"),
    *("name", "oid", '"char"', "regclass", "json", "short"),
)
SCHEMA = f"""
    CREATE EXTENSION vector;
    CREATE DOMAIN short AS varchar(2);
    CREATE TABLE t ({", ".join(f"c{at} {kind}, a{at} {kind}[]" for at, kind in enumerate(TYPES))});
    CREATE VIEW v AS
        SELECT *, {", ".join(f"ARRAY[c{at}] b{at}" for at in range(len(TYPES)))}, ARRAY(SELECT c0 FROM t) FROM t;
    SET TIME ZONE 'Europe/Berlin';
    CREATE TABLE copied AS TABLE v;
    CREATE MATERIALIZED VIEW stored AS TABLE v;
    CREATE SCHEMA other;
    CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME other.s));
"""


MIGRATIONS = """
    CREATE TYPE state AS ENUM ('new', 'done');
    CREATE TABLE job (id int, cost int DEFAULT '01', state state, owner text, tries int DEFAULT '03');
    CREATE TABLE run (id int, took int);
    CREATE VIEW open_jobs AS SELECT id, cost FROM job AS j NATURAL JOIN run WHERE state = 'new';
    CREATE VIEW runs AS SELECT run, * FROM run;
    CREATE POLICY own ON job USING (job.owner = user AND EXISTS (SELECT FROM run WHERE took > cost));
    CREATE FUNCTION cheapest(since timestamptz DEFAULT '2024-01-01') RETURNS int
        RETURN (SELECT cost FROM job WHERE EXISTS (SELECT * FROM run WHERE run.id = job.id) ORDER BY cost LIMIT 1);
    CREATE FUNCTION on_host(host text) RETURNS bigint RETURN (SELECT count(host) FROM run NATURAL JOIN job);
    CREATE MATERIALIZED VIEW fresh AS SELECT * FROM (SELECT id FROM job WHERE state = 'new') j;
    CREATE VIEW roots AS SELECT sqrt(n), sqrt(n::float8) AS exact, * FROM generate_series(1, 2) n;
    CREATE FUNCTION sqrt(int) RETURNS int RETURN 0;
    ALTER TABLE run ADD host text;
    ALTER TABLE run ADD owner text;
    ALTER TABLE job RENAME cost TO price;
    ALTER TABLE job ALTER tries TYPE bigint;
    ALTER TABLE run RENAME TO attempt;
    ALTER TYPE state RENAME VALUE 'new' TO 'open';
    CREATE SCHEMA other;
    CREATE TABLE other.stock (id int, amount int);
    CREATE VIEW ids AS SELECT id FROM job;
    CREATE FUNCTION total() RETURNS bigint RETURN (SELECT sum(amount) FROM ids JOIN other.stock USING (id));
    ALTER VIEW ids RENAME TO stock;
"""

INDIRECT = """
    CREATE TYPE size AS (w int, h int);
    CREATE TABLE part (id int PRIMARY KEY, name text, cost int, size size DEFAULT row(1, 2));
    CREATE FUNCTION parts() RETURNS SETOF part LANGUAGE sql AS 'TABLE part';
    CREATE VIEW listed AS SELECT * FROM parts();
    CREATE VIEW grouped AS SELECT id, name FROM part GROUP BY id;
    ALTER TABLE part DROP CONSTRAINT part_pkey, ADD CONSTRAINT by_id PRIMARY KEY (id);
    ALTER TABLE part ALTER cost TYPE bigint, ADD note text;
    ALTER TYPE size ADD ATTRIBUTE d int;
"""

STRINGS = """
    CREATE TABLE t (at timestamptz DEFAULT '2020-01-01' CHECK (at > '2019-01-01'));
    CREATE INDEX ON t (at) WHERE at > '2020-01-01';
    CREATE DOMAIN moment AS timestamptz DEFAULT '2020-01-01' CHECK (VALUE > '2019-01-01');
    CREATE VIEW v AS SELECT at, regclass 't' AS a, ('t')::regclass AS b FROM t;
    SET TIME ZONE 'America/New_York';
    CREATE TABLE u (LIKE t INCLUDING ALL, r regclass DEFAULT 't', d date DEFAULT '01/02/2020');
    ALTER VIEW v ALTER at SET DEFAULT '2020-01-01';
    CREATE DOMAIN child AS moment;
    ALTER DOMAIN moment SET DEFAULT '2020-01-01';
    ALTER DOMAIN moment ADD CHECK (VALUE > '2019-01-01');
"""

CASCADES = """
    CREATE SCHEMA s;
    CREATE TYPE s.e AS ENUM ('a');
    CREATE TABLE s.t (id serial);
    CREATE INDEX i ON s.t (id);
    CREATE FUNCTION s.f() RETURNS int RETURN 1;
    CREATE TYPE pair AS (n int, e s.e);
    CREATE TABLE kept (e s.e, n int DEFAULT s.f() CHECK (n < nextval('s.t_id_seq')), r int DEFAULT 's.t'::regclass::int);
    CREATE VIEW of_index AS SELECT 's.i'::regclass::int AS n;
    CREATE VIEW of_row AS SELECT NULL::s.t IS NULL AS n;
    CREATE FUNCTION of_field(x pair) RETURNS bool RETURN (x).e IS NULL;
    CREATE FUNCTION of_routine() RETURNS int RETURN 'of_field'::regproc::int;
    DROP SCHEMA s CASCADE;
"""

UNNOTICED = """
    CREATE TABLE gone (n int);
    CREATE TABLE t (id int PRIMARY KEY, a serial, b serial, c int GENERATED ALWAYS AS IDENTITY, g gone);
    CREATE VIEW numbers AS SELECT nextval('t_a_seq') + nextval('t_b_seq') + nextval('t_c_seq') AS n;
    CREATE MATERIALIZED VIEW number AS SELECT nextval('t_a_seq') AS n;
    ALTER TABLE t DROP a CASCADE;
    ALTER TABLE t DROP b;
    ALTER TABLE t ALTER c DROP IDENTITY;
    ALTER TABLE t ADD UNIQUE (id);
    CREATE TABLE child (id int REFERENCES t);
    ALTER TABLE t DROP CONSTRAINT t_id_key CASCADE;
    CREATE MATERIALIZED VIEW whole AS SELECT * FROM t;
    CREATE MATERIALIZED VIEW listed AS SELECT id, g FROM t;
    CREATE MATERIALIZED VIEW other AS SELECT id FROM t;
    DROP TABLE gone CASCADE;
"""


TABLE = "CREATE TABLE notes (id int PRIMARY KEY); CREATE DOMAIN positive AS int CHECK (VALUE > 0);"
DIFFERENT = f"{TABLE} CREATE TABLE copied AS SELECT 1::positive AS n;"
REFUSED = f"{DIFFERENT} INSERT INTO copied VALUES (0); ALTER TABLE notes OWNER TO nobody;"
LONG = "a_name_that_is_long_enough_to_be_cut_in_a_key"
FILES = [
    *(TABLE + one for one in (SCHEMA, MIGRATIONS, INDIRECT, STRINGS, CASCADES, UNNOTICED)),
    DIFFERENT,
    REFUSED,
    f"{TABLE} CREATE VIEW v AS SELECT id ?? 7 AS n, missing FROM notes",
    f"{TABLE} CREATE VIEW v AS SELECT a.id FROM notes a JOIN notes b",
    f"{TABLE} INSERT INTO notes SELECT a.id FROM notes a JOIN notes b",
    f"{TABLE} UPDATE notes SET id = 1, id = 2",
    f"{TABLE} CREATE TABLE u AS SELECT 1 AS n LIMIT 1 UNION SELECT 2",
    f"{TABLE} CREATE VIEW v AS SELECT 1 AS a; CREATE OR REPLACE VIEW v AS SELECT 'x' AS a; SELECT 1",
    f"{TABLE} CREATE TABLE u (t timestamptz); CREATE INDEX ON u ((t::date)); SELECT 1",
    f"{TABLE} CREATE TABLE {LONG} ({LONG} int UNIQUE, b int CHECK (b > 0)); SELECT 1",
    f"{TABLE} SET ROLE nobody; GRANT SELECT ON notes TO nobody; SET log_statement = 'all'",
    f"{TABLE} CREATE POLICY p ON notes TO nobody USING (true)",
    f"{TABLE} REVOKE ALL ON FUNCTION pg_catalog.pg_read_file(text), pg_catalog.md5(int) FROM PUBLIC",
    f"{TABLE} CREATE TABLE u AS SELECT 1; SELECT 1 / (ctid::text LIKE '(0,%')::int FROM u",
    f"{TABLE} CREATE TABLE u (a int, b int, UNIQUE (a) INCLUDE (b)); CREATE TABLE u_a_b_key (n int)",
    f"""DROP SCHEMA public; CREATE SCHEMA public; CREATE ROLE r; {TABLE}
        GRANT ALL ON notes TO r; SET ROLE r; DELETE FROM notes""",
    f"{TABLE} CREATE TABLE u (doc jsonb); CREATE INDEX ON u USING gin (doc jsonb_path_ops) WITH (fastupdate = off)",
    f"CREATE DATABASE shop LOCALE 'de_DE.UTF-8'; {TABLE}",
]


@pytest.mark.slow
def test_directories_keep_their_definitions(tmp_path, monkeypatch):
    code = """
exdbsql.init_runtime(is_disk=True)
for at, schema in enumerate(sys.argv[2:]):
    folder = f"{sys.argv[1]}/{at}"
    with exdbsql.open_database("old", exdbsql.load_dictionary(schema), is_disk=True, state_dir=folder) as database:
        con = database.connect()
        con.execute("INSERT INTO notes VALUES (1)")
        con.commit()
        print(database.dictionary.digest())
"""
    digests = released.run(code, tmp_path, *FILES, commit=COMMIT).split()
    monkeypatch.setattr(api, "_runtime", api._runtime)
    exdbsql.init_runtime(is_disk=True)
    for at, (schema, digest) in enumerate(zip(FILES, digests, strict=True)):
        options = {"is_disk": True, "state_dir": tmp_path / str(at)}
        dictionary = exdbsql.load_dictionary(schema)
        assert "notes" in dictionary.tables, schema
        with monkeypatch.context() as patch:
            patch.setattr("exdbsql.engine.upgrade.directories.migrate", lambda _: None)
            with exdbsql.open_database("old", dictionary, **options) as database:
                assert database.dictionary.digest() == digest, schema
        for _ in range(2):  # The first start respells some definitions, and the second compares them with the file.
            with exdbsql.open_database("old", dictionary, **options) as database:
                assert database.connect().execute("TABLE notes").fetchall() == [(1,)], schema


def test_the_files_have_their_properties():
    assert load_startup_schema(DIFFERENT).tables["copied"].columns[0].domain is not None
    assert split_seed(load_startup_schema(REFUSED))[1].refusal is not None


def write(cluster, node):
    """Write on a node, which must have the definitions of the release and all rows."""
    with cluster.connect_consistent(node) as con:
        con.execute("INSERT INTO copied VALUES (-1)")
        return con.execute("SELECT count(*) FROM copied WHERE n = -1").fetchone()[0]


def restart(cluster, node, *, upgraded, is_emptied=False):
    assert cluster.terminate(node) == 0, cluster.log(node)
    for folder in cluster.folder.glob(f"**/node-{node}/") if is_emptied else ():
        shutil.rmtree(folder)
    cluster.upgraded = cluster.upgraded | {node} if upgraded else cluster.upgraded - {node}
    cluster.start(node)
    cluster.wait_ready(node)


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True], ids=["memory", "disk"])
@pytest.mark.parametrize("schema", [DIFFERENT, REFUSED], ids=["different", "refused"])
def test_a_rolling_upgrade(tmp_path, schema, is_disk):
    with released.running(tmp_path, schema, is_disk=is_disk, commit=COMMIT) as cluster:
        steps = [(0, True), (1, True), (2, False), (2, True)]
        for count, (node, upgraded) in enumerate(steps, 1):
            restart(cluster, node, upgraded=upgraded, is_emptied=node == 1)
            assert write(cluster, node) == count
        with cluster.connect_consistent(0) as con:
            con.execute("ALTER CLUSTER UPGRADE")
        restart(cluster, 0, upgraded=True, is_emptied=True)
        assert write(cluster, 0) == 5
        if is_disk:
            cluster.upgrade_together()
            assert write(cluster, 1) == 6


def test_a_node_returns_to_a_cluster_without_a_quorum(tmp_path):
    """The remaining node is not ready, so it does not send its definitions on request."""
    with released.running(tmp_path, REFUSED, commit=COMMIT) as cluster:
        with cluster.connect(0) as con:
            con.execute("ALTER CLUSTER NODE 2 RANK 0")
        cluster.kill(2)
        cluster.kill(0)
        cluster.upgraded = {0}
        cluster.start(0)
        cluster.wait_ready(0)
        assert write(cluster, 0) == 1


@pytest.mark.parametrize(
    ("schema", "difference"),
    [(DIFFERENT, "table copied: column n"), (f"{TABLE} CREATE INDEX ON notes USING hash (id);", "USING hash")],
    ids=["domain", "index method"],
)
def test_no_cluster_is_founded_on_two_readings(tmp_path, schema, difference):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit, cluster.upgraded = COMMIT, {1, 2}
    cluster.initialize(loopback.free_ports(6).start, schema, False)
    try:
        for node in range(3):
            cluster.start(node)
        eventually(lambda: difference in cluster.log(1), "the node tells what differs")
        for node in range(3):
            cluster.wait_for(node, lambda node=node: not cluster.is_ready(node))
    finally:
        for node in range(3):
            cluster.kill(node)


HUB = """
import threading
exdbsql.init_runtime(cluster=True)
nodes = [exdbsql.ClusterNodeParams(sys.argv[2])]
params = exdbsql.ClusterParams(0, "TCP", nodes)
database = exdbsql.open_database("d", exdbsql.load_dictionary(sys.argv[1]), params, is_disk=False, state_dir=sys.argv[3])
threading.Thread(target=database.connect().listen, daemon=True).start()
con = database.connect()
con.autocommit = True
for sql in sys.argv[4:]:
    con.execute(sql)
print("ready", flush=True)
sys.stdin.read()
"""
LATER = [
    "INSERT INTO copied VALUES (-1)",
    "CREATE TABLE checked (b bpchar, t timestamptz CHECK (t::date > '2020-01-01'))",
    "CREATE AGGREGATE total(int) (SFUNC = pg_catalog.int4pl, STYPE = int)",
]


@pytest.mark.slow
@pytest.mark.parametrize("schema", [DIFFERENT, REFUSED], ids=["different", "refused"])
def test_a_site_which_no_node_dials(tmp_path, monkeypatch, schema):
    monkeypatch.setattr(api, "_runtime", api._runtime)
    exdbsql.init_runtime(cluster=True)
    with nodes(tmp_path, (1, 0), schema, start=False, hub_only=True) as cluster:
        command = [*released.python(HUB, COMMIT), schema, cluster.addresses[0], tmp_path / "hub", *LATER]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as hub:
            assert hub.stdout.readline() == "ready\n"
            cluster.start(1)
            cluster.ready(1)
            assert cluster.connect(1).execute("SELECT min(n) FROM copied").fetchone() == (-1,)
