"""A start-up schema gives the definitions that a release has stored for it."""

import pytest
import released

import exdbsql
from exdbsql import api
from exdbsql.database.startup_schema import load_startup_schema
from exdbsql.schema.ddl.files import canonical

pytestmark = pytest.mark.parametrize("commit", [released.LEVEL_3_COMMIT, released.LEVEL_4_COMMIT])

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


def test_data_opens_with_a_schema_that_leaves_broken_views(tmp_path, monkeypatch, commit):
    code = """
exdbsql.init_runtime(is_disk=True)
database = exdbsql.open_database("old", exdbsql.load_dictionary(sys.argv[1]), is_disk=True, state_dir=sys.argv[2])
con = database.connect()
con.execute("INSERT INTO t VALUES (1, 2)")
con.commit()
database.close()
"""
    released.run(code, UNNOTICED, tmp_path, commit=commit)
    monkeypatch.setattr(api, "_runtime", api._runtime)
    exdbsql.init_runtime(is_disk=True)
    with exdbsql.open_database("old", exdbsql.load_dictionary(UNNOTICED), is_disk=True, state_dir=tmp_path) as database:
        assert database.connect().execute("TABLE t").fetchall() == [(1, 2)]


def test_nodes_of_both_releases_start_with_one_version(commit):
    """The script itself may count its versions differently, because a node starts from the canonical definitions."""
    code = "exdbsql.init_runtime(); print(exdbsql.api.canonical(exdbsql.load_dictionary(sys.argv[1])).version)"
    former = released.run(code, CASCADES, commit=commit)
    assert canonical(load_startup_schema(CASCADES)).version == int(former)


def test_nodes_of_both_releases_give_equal_keys_the_same_oids(commit):
    schema = "CREATE TABLE t (id int PRIMARY KEY); CREATE UNIQUE INDEX i ON t (id)"
    code = "exdbsql.init_runtime(); made = exdbsql.api.canonical(exdbsql.load_dictionary(sys.argv[1]))"
    former = released.run(f"{code}; print(made.oid_of.relation('i'))", schema, commit=commit)
    loaded = load_startup_schema(schema)
    assert canonical(loaded).oid_of.relation("i") == loaded.oid_of.relation("i") == int(former)


@pytest.mark.parametrize(
    "schema",
    [SCHEMA, MIGRATIONS, INDIRECT, STRINGS, CASCADES, UNNOTICED],
    ids=["types", "migrations", "indirect", "strings", "cascades", "unnoticed"],
)
def test_later_corrections_change_no_definition(schema, commit):
    code = "exdbsql.init_runtime(); print(exdbsql.load_dictionary(sys.argv[1]).to_sql(), end='')"
    former = released.run(code, schema, commit=commit)
    assert load_startup_schema(schema).to_sql().split(",") == former.split(",")
