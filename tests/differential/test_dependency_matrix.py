"""Each kind of dependent object on each kind of used object, against the server that EXDBSQL_POSTGRESQL names.

A case compares ``pg_depend``, the objects that prevent each DROP, and those that remain after its CASCADE.
"""

import os
from contextlib import closing

import pytest

import exdbsql
from exdbsql.schema.bound.dump_script import DumpScript
from exdbsql.schema.lexer.statements import split_statements

COMMON = """
CREATE SCHEMA s; CREATE TABLE host (id int PRIMARY KEY, n int); INSERT INTO host VALUES (1, 1);
CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'
"""
QUERIES = """
CREATE VIEW a_view AS SELECT {0} AS x; CREATE VIEW a_reader AS SELECT x FROM a_view;
CREATE MATERIALIZED VIEW a_copy AS SELECT {0} AS x; CREATE INDEX ON a_copy (x);
CREATE FUNCTION a_body() RETURNS int RETURN {0}; CREATE TABLE a_caller (x int DEFAULT a_body());
CREATE PROCEDURE an_atomic() BEGIN ATOMIC SELECT {0}; END; CREATE POLICY a_policy ON host USING (n > {0})
"""
VALUES = f"""{QUERIES};
CREATE TABLE a_table (x int DEFAULT {{0}}, y int CHECK (y > {{0}}));
CREATE VIEW a_default AS SELECT n FROM host; ALTER VIEW a_default ALTER n SET DEFAULT {{0}};
CREATE FUNCTION an_argument(x int DEFAULT {{0}}) RETURNS int RETURN x;
CREATE TRIGGER a_trigger BEFORE UPDATE ON host FOR EACH ROW WHEN (new.n > {{0}}) EXECUTE FUNCTION fire()
"""
IMMUTABLES = f"""{VALUES};
ALTER TABLE host ADD g int GENERATED ALWAYS AS (n + {{0}}) STORED UNIQUE; CREATE TABLE a_child (g int REFERENCES host (g));
CREATE INDEX an_index ON host ((n + {{0}})); CREATE INDEX a_predicate ON host (id) WHERE n > {{0}};
ALTER TABLE host ADD CONSTRAINT an_exclusion EXCLUDE (id WITH =) WHERE (n > {{0}})
"""
DOMAINS = f"""{IMMUTABLES};
CREATE DOMAIN a_check AS int CHECK (VALUE > {{0}}); CREATE DOMAIN a_preset AS int DEFAULT {{0}};
CREATE TABLE a_holder (x a_check, y a_preset)
"""
SIGNATURES = """
CREATE FUNCTION an_input(int, {0}) RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION a_result() RETURNS {0}[] LANGUAGE plpgsql AS 'BEGIN END';
CREATE AGGREGATE an_aggregate({0}) (sfunc = an_input, stype = int, initcond = 0);
CREATE OPERATOR ### (leftarg = int, rightarg = {0}, function = an_input)
"""
COLUMNS = """
ALTER TABLE host ADD c {0}, ADD last int DEFAULT 7; CREATE VIEW a_column AS SELECT c FROM host;
CREATE VIEW another_column AS SELECT last FROM host; CREATE MATERIALIZED VIEW a_stored AS SELECT id, c FROM host;
CREATE INDEX ON host (c); CREATE STATISTICS a_statistic ON n, c FROM host;
CREATE TRIGGER a_list BEFORE UPDATE OF c ON host EXECUTE FUNCTION fire();
CREATE PUBLICATION a_publication FOR TABLE host (id, c); CREATE DOMAIN a_domain AS {0};
CREATE TABLE a_tree (k int, c {0}, d a_domain) PARTITION BY LIST (k); CREATE TABLE a_leaf PARTITION OF a_tree DEFAULT
"""
TYPES = f"""{SIGNATURES}; {COLUMNS};
CREATE TABLE an_array (k int, c {{0}}[]); CREATE TYPE a_field AS (k int, c {{0}});
CREATE FUNCTION a_selection(x a_field) RETURNS bool RETURN (x).c IS NULL
"""
KEYS = "; CREATE TABLE a_key (k {0}, n int) PARTITION BY LIST (k); CREATE TABLE a_part PARTITION OF a_key DEFAULT"
TABLE = "CREATE TABLE s.t (id int PRIMARY KEY, a int, b serial)"
FUNCTION = "CREATE FUNCTION s.f(a int, b int) RETURNS int IMMUTABLE RETURN a + b"
ENUM, PAIR = "CREATE TYPE s.t AS ENUM ('a')", "CREATE TYPE s.t AS (a int, b int)"
COLLATION, VIEW = "CREATE COLLATION s.c (locale = 'C')", "CREATE VIEW s.t AS SELECT 1 AS a"
CAST = "(NULL::s.t IS NULL)::int"

# The used object, its dependents, and the statements that drop it.
CASES = {
    "table": (TABLE, QUERIES.format("(SELECT 1 FROM s.t)"), "DROP TABLE s.t", "ALTER TABLE s.t DROP a"),
    "column": (TABLE, QUERIES.format("(SELECT a FROM s.t)"), "DROP TABLE s.t", "ALTER TABLE s.t ADD z int, DROP a"),
    "key": (TABLE, QUERIES.format("(SELECT a FROM s.t GROUP BY id)"), "ALTER TABLE s.t DROP CONSTRAINT t_pkey"),
    "view": (VIEW, QUERIES.format("(SELECT a FROM s.t)"), "DROP VIEW s.t", "DROP VIEW s.t, a_view"),
    "materialized view": (
        "CREATE MATERIALIZED VIEW s.t AS SELECT 1 AS a; CREATE FUNCTION f() RETURNS int RETURN (SELECT a FROM s.t)",
        QUERIES.format("f()"), "DROP MATERIALIZED VIEW s.t",
    ),
    "sequence": (TABLE, VALUES.format("nextval('s.t_b_seq')::int"), "DROP SEQUENCE s.t_b_seq", "ALTER TABLE s.t DROP b"),
    "regclass": (TABLE, VALUES.format("'s.t'::regclass::int"), "DROP TABLE s.t"),
    "index": (f"{TABLE}; CREATE INDEX i ON s.t (a)", VALUES.format("'s.i'::regclass::int"), "DROP INDEX s.i", "ALTER TABLE s.t DROP a"),
    "regnamespace": ("", VALUES.format("'s'::regnamespace::int")),
    "regproc": (FUNCTION, VALUES.format("'s.f'::regproc::int"), "DROP FUNCTION s.f"),
    "function": (FUNCTION, DOMAINS.format("s.f(1, 2)"), "DROP FUNCTION s.f", "DROP FUNCTION fire, a_body"),
    "operator": (
        f"{FUNCTION}; CREATE OPERATOR ## (leftarg = int, rightarg = int, function = s.f)",
        DOMAINS.format("(1 ## 2)"), "DROP OPERATOR ## (int, int)",
    ),
    "aggregate": (f"{FUNCTION}; CREATE AGGREGATE g(int) (sfunc = s.f, stype = int)", QUERIES.format("(SELECT g(1))"), "DROP AGGREGATE g(int)"),
    "enum cast": (ENUM, DOMAINS.format(CAST), "DROP TYPE s.t"),
    "array cast": (ENUM, IMMUTABLES.format("cardinality('{a}'::s.t[])"), "DROP TYPE s.t"),
    "row cast": (TABLE, IMMUTABLES.format(CAST), "DROP TABLE s.t"),
    "field": (PAIR, IMMUTABLES.format("(NULL::s.t).a"), "ALTER TYPE s.t DROP ATTRIBUTE a", "ALTER TYPE s.t DROP ATTRIBUTE b"),
    "collate": (COLLATION, DOMAINS.format("length('a' COLLATE s.c)"), "DROP COLLATION s.c"),
    "extension call": ("CREATE EXTENSION pg_trgm SCHEMA s", DOMAINS.format("s.similarity('a', 'b')::int"), "DROP EXTENSION pg_trgm"),
    "enum": (ENUM, (TYPES + KEYS).format("s.t"), "DROP TYPE s.t", "ALTER TABLE host DROP c", "DROP PUBLICATION a_publication"),
    "domain": ("CREATE DOMAIN s.t AS int CHECK (VALUE > 0)", (TYPES + KEYS).format("s.t"), "DROP DOMAIN s.t"),
    "composite": (PAIR, TYPES.format("s.t"), "DROP TYPE s.t", "DROP TYPE a_field, a_domain"),
    "row type": (TABLE, TYPES.format("s.t"), "DROP TABLE s.t", "DROP TYPE s.t", "DROP TABLE host"),
    "view type": (VIEW, f"{SIGNATURES.format('s.t')}; {VALUES.format(CAST)}", "DROP VIEW s.t"),
    "range": (
        ("CREATE FUNCTION d(a int, b int) RETURNS float8 IMMUTABLE RETURN a - b;"
        "CREATE TYPE s.t AS RANGE (subtype = int, subtype_diff = d); CREATE VIEW v AS SELECT isempty(s.t(1, 2))"),
        TYPES.format("s.t_multirange"), "DROP TYPE s.t", "DROP TYPE s.t_multirange", "DROP FUNCTION d", "DROP FUNCTION s.t(int, int)",
    ),
    "collation": (COLLATION, COLUMNS.format("text COLLATE s.c"), "DROP COLLATION s.c"),
    "extension type": ("CREATE EXTENSION hstore SCHEMA s", TYPES.format("s.hstore"), "DROP EXTENSION hstore"),
    "constraints": (
        ("CREATE TABLE s.t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, a int, b int, up int REFERENCES s.t,"
        " g int GENERATED ALWAYS AS (b + 1) STORED, CHECK (a < b), EXCLUDE (a WITH =) WHERE (up > 0));"
        "CREATE UNIQUE INDEX i ON s.t (a) INCLUDE (b)"),
        "CREATE TABLE child (id int REFERENCES s.t, a int REFERENCES s.t (a))",
        "DROP TABLE s.t", "DROP TABLE s.t, child", "DROP INDEX s.i", "DROP INDEX s.t_pkey", "DROP SEQUENCE s.t_id_seq",
        *(f"ALTER TABLE s.t DROP {one}" for one in ("id", "a", "b", "up", "g", "CONSTRAINT t_pkey", "CONSTRAINT t_a_excl")),
    ),
    "redundant keys": (
        ("CREATE TABLE s.t (id int PRIMARY KEY, a int CONSTRAINT late UNIQUE DEFERRABLE);"
        "ALTER TABLE s.t ADD CONSTRAINT older UNIQUE (a); ALTER TABLE s.t ADD CONSTRAINT newer UNIQUE (a), ADD UNIQUE (id)"),
        "CREATE TABLE child (id int REFERENCES s.t, a int REFERENCES s.t (a))",
        *(f"ALTER TABLE s.t DROP CONSTRAINT {one}" for one in ("newer", "late", "older", "t_id_key", "t_pkey")),
    ),
    "partitions": (
        "CREATE TABLE s.t (id int PRIMARY KEY, a int) PARTITION BY LIST (id); CREATE INDEX i ON s.t (a)",
        "CREATE TABLE leaf PARTITION OF s.t DEFAULT; CREATE VIEW v AS SELECT a FROM leaf",
        "DROP TABLE s.t", "DROP TABLE leaf", "DROP INDEX s.i", "DROP INDEX leaf_a_idx", "ALTER TABLE s.t DROP a",
    ),
    "owner": (
        f"CREATE ROLE matrix_owner SUPERUSER; SET ROLE matrix_owner; {ENUM}; {COLLATION}; RESET ROLE",
        "ALTER TABLE host ADD c s.t, ADD d text COLLATE s.c, ADD e int DEFAULT 5", "DROP OWNED BY matrix_owner",
    ),
    "only owner": (
        f"CREATE ROLE matrix_owner SUPERUSER; SET ROLE matrix_owner; {TABLE}; CREATE VIEW v AS SELECT a FROM s.t",
        "CREATE MATERIALIZED VIEW m AS SELECT a FROM v; CREATE VIEW w AS SELECT a FROM m; RESET ROLE", "DROP OWNED BY matrix_owner",
    ),
}  # fmt: skip

# The objects whose rows in pg_depend differ. Each depends on the same object indirectly, which orders a dump.
OTHER_ROWS = {
    "collation": ["index host_c_idx", "type a_domain[]"],
    "extension type": [
        "column c of table an_array",
        "column c of view a_column",
        "function a_result()",
        "index host_c_idx",
    ],
}

# The members of an extension stand for it. exdbsql has no TOAST tables, and numbers the triggers of keys differently.
EDGES = """
WITH members AS (SELECT * FROM pg_depend WHERE deptype = 'e' AND objid >= 16384)
SELECT * FROM (
    SELECT pg_describe_object(d.classid, d.objid, d.objsubid) AS dependent, d.deptype::text,
        pg_describe_object(coalesce(m.refclassid, d.refclassid), coalesce(m.refobjid, d.refobjid), d.refobjsubid)
    FROM pg_depend d LEFT JOIN members m ON (m.classid, m.objid) = (d.refclassid, d.refobjid)
    WHERE d.objid >= 16384 AND d.objid NOT IN (SELECT objid FROM members)
) edges WHERE dependent !~ 'pg_toast|(RI|Unique)_Constraint|^(operator|function) [0-9]|^cast |gtrgm|ghstore|^type s.hstore'
"""


@pytest.fixture(scope="module")
def postgresql():
    if not (target := os.environ.get("EXDBSQL_POSTGRESQL")):
        pytest.skip("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL database")
    import psycopg

    name = f"dependencies_{os.getpid()}"
    with psycopg.connect(target, autocommit=True) as server:
        server.execute(f"CREATE DATABASE {name}")
        with closing(psycopg.connect(target, dbname=name, prepare_threshold=None)) as con:
            yield con
        server.execute(f"DROP DATABASE {name}")


def run(con, script):
    for statement, _ in split_statements(script):
        con.execute(statement)


def outcome(con, statement):
    """The SQLSTATE and the dependents in the error's detail, or the remaining objects and the width of a stored row."""
    try:
        con.execute(statement)
    except con.Error as error:
        lines = ((error.detail if isinstance(error, exdbsql.Error) else error.diag.message_detail) or "").splitlines()
        return {error.sqlstate, *(line.partition(" depends on ")[0].replace("s.", "") for line in lines)}
    remaining = {row[0] for row in con.execute(EDGES)}
    rows = con.execute("SELECT host::text FROM host") if "table host" in remaining else ()
    return remaining | {row[0] for row in rows}


def observed(con, case):
    used, dependents, *drops = CASES[case]
    try:
        run(con, f"{COMMON}; {used}; {dependents}; SAVEPOINT created")
        found = {("pg_depend", *row) for row in con.execute(EDGES)}
        for statement in (drop + option for drop in (*drops, "DROP SCHEMA s") for option in ("", " CASCADE")):
            found |= {(statement, one) for one in outcome(con, statement)}
            con.execute("ROLLBACK TO created")
        return found
    finally:
        con.rollback()


@pytest.mark.sampled
@pytest.mark.parametrize("case", CASES)
def test_dependencies_equal_those_of_postgresql(postgresql, case):
    with closing(exdbsql.connect()) as con:
        different = observed(con, case) ^ observed(postgresql, case)
    assert {one[:2] for one in different} == {("pg_depend", one) for one in OTHER_ROWS.get(case, ())}


@pytest.mark.sampled
@pytest.mark.parametrize("case", CASES)
def test_a_dump_creates_the_used_object_first(case):
    script = ";".join([COMMON, *CASES[case][:2]]).replace("s.t", "z").replace("s.i", "i")  # Its name sorts last.
    with closing(exdbsql.connect()) as con, closing(exdbsql.connect()) as copy:
        con.autocommit = copy.autocommit = True
        run(con, script)
        dump = DumpScript(con._session.dictionary, "")
        copy.execute("CREATE ROLE matrix_owner")
        run(copy, "\n".join([*dump.before_rows(), *dump.after_rows({})]))
        assert copy._session.dictionary.difference(con._session.dictionary) == []


KEYS = {
    "primary": ("ALTER TABLE p ADD CONSTRAINT {} PRIMARY KEY (a)", "ALTER TABLE p DROP CONSTRAINT {}"),
    "unique": ("ALTER TABLE p ADD CONSTRAINT {} UNIQUE (a)", "ALTER TABLE p DROP CONSTRAINT {}"),
    "index": ("CREATE UNIQUE INDEX {} ON p (a)", "DROP INDEX {}"),
}


@pytest.fixture(params=["exdbsql", "postgresql"])
def con(request):
    with closing(exdbsql.connect()) as own:
        chosen = own if request.param == "exdbsql" else request.getfixturevalue("postgresql")
        yield chosen
        chosen.rollback()


@pytest.mark.sampled
@pytest.mark.parametrize(("older", "later"), [(a, b) for a in KEYS for b in KEYS if {a, b} != {"primary"}])
@pytest.mark.parametrize("layout", ["", "PARTITION BY LIST (a)"])
def test_a_foreign_key_outlives_a_later_key(con, older, later, layout):
    used = "SELECT conindid::regclass::text FROM pg_constraint WHERE contype = 'f'"
    run(con, f"CREATE TABLE p (a int) {layout}; {KEYS[older][0].format('older')}")
    run(con, "CREATE TABLE c (a int REFERENCES p (a))")
    for option in (" CASCADE", ""):
        run(con, f"{KEYS[later][0].format('added')}; ALTER INDEX added RENAME TO later")
        shown = con.execute(used).fetchall()
        con.execute(KEYS[later][1].format("later") + option)
        assert con.execute(used).fetchall() == [("older",)] == shown
    con.execute(KEYS[older][1].format("older") + " CASCADE")
    assert con.execute(used).fetchall() == []


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("x AS merged, a.x FROM a JOIN wide USING (x)", [None, "d"]),
        ("* FROM a NATURAL LEFT JOIN plain", [None]),
        ("j.*, j.x AS y, (j).x AS z FROM (below JOIN other USING (x)) j", [None, None, None]),
        ("* FROM (SELECT x FROM plain RIGHT JOIN a USING (x)) s", [None]),
        ("j.*, j.x AS y, (j).x AS z FROM (a JOIN below USING (x)) j", ["d", "d", "d"]),
        ("x FROM a FULL JOIN below USING (x)", ["d"]),
        ("x FROM a JOIN plain USING (x) JOIN below USING (x)", [None]),
        ("* FROM (WITH w AS (SELECT x::int, 1::d FROM a GROUP BY x ORDER BY x) TABLE w) s", [None, "d"]),
        ("s.* FROM a, LATERAL (SELECT x, x + 1 AS y) s", ["d", None]),
        ("x, NULL::unknown FROM a", ["d", None]),
        ("x, x AS y, x AS z FROM a UNION SELECT x, 1::e, NULL FROM below", ["d", None, None]),
        ("x FROM a INTERSECT SELECT 1::d EXCEPT ALL TABLE a ORDER BY 1", ["d"]),
        ("* FROM (WITH RECURSIVE w AS (TABLE a UNION TABLE w) TABLE w) s", ["d"]),
        pytest.param("x FROM a" + "".join(f" LEFT JOIN a a{i} USING (x)" for i in range(550)), ["d"], id="long chain"),
    ],
)
def test_the_domains_of_the_columns_of_a_view(con, query, expected):
    run(con, "CREATE DOMAIN d AS int; CREATE DOMAIN e AS int; CREATE TABLE a (x d); CREATE TABLE other (x e)")
    run(con, "CREATE TABLE wide (x bigint); CREATE TABLE plain (x int); CREATE VIEW below (x) AS TABLE a")
    run(con, f"CREATE VIEW v AS SELECT {query}")
    shown = "SELECT domain_name FROM information_schema.columns WHERE table_name = 'v' ORDER BY ordinal_position"
    assert [name for (name,) in con.execute(shown)] == expected


def test_statistics_objects_and_operators_depend_on_their_owner(con):
    run(con, "CREATE TABLE t (a int, b int); CREATE FUNCTION f(a int) RETURNS int RETURN a")
    run(con, "CREATE ROLE matrix_owner SUPERUSER; SET ROLE matrix_owner")
    run(con, "CREATE STATISTICS s ON a, b FROM t; CREATE OPERATOR !# (RIGHTARG = int, FUNCTION = f)")
    owned = "SELECT pg_describe_object(classid, objid, 0) FROM pg_shdepend WHERE refobjid = 'matrix_owner'::regrole"
    assert sorted(con.execute(owned)) == [("operator !#(NONE,integer)",), ("statistics object s",)]


def test_an_attached_key_is_dropped_only_with_that_of_its_parent():
    with exdbsql.connect() as con:
        run(con, "CREATE TABLE p (a int, b int, c int, PRIMARY KEY (a) INCLUDE (b)) PARTITION BY LIST (a)")
        run(con, "CREATE TABLE q (LIKE p, PRIMARY KEY (a) INCLUDE (c)); ALTER TABLE p ATTACH PARTITION q DEFAULT")
        for column, expected in (("c", [("p_pkey",), ("q_pkey",)]), ("b", [])):
            con.execute(f"ALTER TABLE p DROP {column}")
            assert sorted(con.execute("SELECT conname FROM pg_constraint WHERE contype = 'p'")) == expected
