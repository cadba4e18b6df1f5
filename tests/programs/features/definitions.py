"""Definitions of every kind, and DDL on the objects under them. New names come from a small set, so they collide."""

from contextlib import suppress

from ..generator import Unavailable, feature
from ..servers import ROLES

NAMES = ("a", "b", "c", "k", "m", "n", "x", "r", "lt", "lu", "s", '"Odd name"')
OBJECTS = (
    "CREATE TYPE le AS ENUM ('x', 'y', 'z')",
    "CREATE TYPE lp AS (a integer, n integer)",
    "CREATE SEQUENCE ls",
    "CREATE FUNCTION lf(n numeric) RETURNS integer IMMUTABLE RETURN n + 1",
    "CREATE OPERATOR ### (RIGHTARG = numeric, FUNCTION = lf)",
    "CREATE TABLE lt (id integer UNIQUE, a integer DEFAULT '07', b integer, m le DEFAULT 'y', p lp)",
    "CREATE TABLE lu (id integer, a integer, c integer)",
    "INSERT INTO lt VALUES (1, 10, 20, 'x', '(1,2)'), (2, 30, 10, 'y', '(3,4)'), (3, 5, 6, 'z', NULL)",
    "INSERT INTO lu VALUES (1, 10, 20), (2, 7, 8), (4, 30, 6)",
    "CREATE VIEW lv AS SELECT id, c FROM lu",
    "CREATE FUNCTION lrows() RETURNS SETOF lp LANGUAGE plpgsql AS 'BEGIN END'",
    "CREATE FUNCTION lskip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
)
FIRST_AND_LAST = "SELECT t.oid, p.oid FROM pg_type t, pg_proc p WHERE typname = 'le' AND proname = 'lskip'"
"""The OIDs that enclose those of `OBJECTS`. There is no row if an earlier release has refused one of the two."""
QUERIES = (
    "SELECT * FROM lt",
    "TABLE lv",
    "SELECT * FROM lt NATURAL JOIN lu",
    "SELECT a, b, c FROM lt FULL JOIN lu USING (a)",
    "SELECT j.b, c FROM (lt JOIN lv USING (id)) j",
    "SELECT to_json(j)::text, j.* FROM (lt JOIN lv USING (id)) j",
    "SELECT (a).lf, 'lf'::regproc::text AS x, 'lf(numeric)'::regprocedure::text AS k FROM lt",
    "SELECT x, b FROM lt s (k, x)",
    "SELECT lt.a, c FROM lt, lu WHERE b = c",
    "SELECT b FROM lt WHERE EXISTS (SELECT * FROM lu WHERE c = b)",
    "SELECT (SELECT max(c + b) FROM lu lt) FROM lt",
    "SELECT b % 4 AS x, count(*) FROM lt GROUP BY x",
    "SELECT -a AS k FROM lt WHERE id < 3 ORDER BY b, k LIMIT 1",
    "WITH s AS (SELECT a, b FROM lt) SELECT s.*, c FROM s, lv",
    "SELECT a FROM lt UNION SELECT c FROM lu ORDER BY a",
    "SELECT a::amount, b::amount FROM lt UNION SELECT c::amount, c FROM lu EXCEPT SELECT 5::amount, 6",
    "SELECT lu, (lu).c, ROW(lu.*)::text FROM lu",
    "SELECT (s.lu).c FROM (SELECT lu FROM lu) s",
    "SELECT (p).*, n(p) AS x FROM lt",
    "SELECT n, b FROM lt, unnest(ARRAY[p]) WITH ORDINALITY s",
    "SELECT n, b FROM lt LEFT JOIN lrows() ON true",
    "SELECT m, 'x' AS x, 'y'::le FROM lt WHERE m IN ('x', 'z') OR m = ANY ('{y}')",
    "SELECT CASE m WHEN 'x' THEN 'x' END, ARRAY['y', 'z']::le[] FROM lt",
    "SELECT lf(a), lf(n => (b + 1) * 2) AS x, ### a AS k, abs(b) FROM lt",
    "SELECT lf, c FROM lf(1), lu",
    "SELECT x + c AS k FROM generate_series(1, 2) x, lu",
    "SELECT 'ls'::regclass, pg_typeof(NULL::le), '2024-03-04 05:06'::timestamptz",
)
CHANGES = (
    "UPDATE lu SET c = c + k WHERE id >= k",
    "UPDATE lv SET c = b + k FROM lt WHERE lt.id = lv.id RETURNING b",
    "UPDATE lt SET p.n = k, m = 'z' WHERE id = k",
    "INSERT INTO lu VALUES (9, k)",
    "INSERT INTO lv SELECT * FROM lv WHERE id = k",
    # In PostgreSQL, DO UPDATE depends on all columns. Here RETURNING does.
    "INSERT INTO lt (id, b) VALUES (1, k) ON CONFLICT (id) DO UPDATE SET b = lt.b + excluded.b RETURNING *",
    "DELETE FROM lu USING lt WHERE c = b + k AND lu IS NOT NULL",
    # PostgreSQL 15 records no dependency on a column that MERGE only assigns.
    "MERGE INTO lu USING lt s ON s.id = lu.id WHEN MATCHED THEN UPDATE SET c = c + b + k",
)
OTHERS = (
    "CREATE POLICY d ON lt USING (m = 'x' OR EXISTS (SELECT FROM lu s WHERE c = b AND s.id <> lt.id))",
    "CREATE POLICY d ON lu USING (lf(c) > 8 AND lu.id IN (SELECT x FROM generate_series(1, 4) x))",
    "CREATE TRIGGER d BEFORE INSERT ON lt FOR EACH ROW WHEN (NEW.m = 'y' AND lf(NEW.a) > 7) EXECUTE FUNCTION lskip()",
    "ALTER TABLE lt ADD CHECK (m <> 'x' OR lf((p).a) = 2)",
    "ALTER TABLE lu ADD CHECK (lf(a) > 0)",
    "ALTER TABLE lu ALTER c SET DEFAULT lf(2) + 0 * nextval('ls')",
    "ALTER TABLE lt ADD g integer GENERATED ALWAYS AS (lf(b)) STORED",
    "CREATE INDEX ON lt (((p).n)) WHERE m > 'x'",
)


def _define(g, name):
    """Return a definition, and a statement that uses it."""
    query, shown = g.choice(QUERIES), f"SELECT row_to_json(q.*)::text FROM {name} q"
    rows = f"SELECT row_to_json(q.*)::text || $1 FROM ({query}) q"
    is_storable = "(lu)" not in query and "regclass" not in query
    function, call = f"CREATE FUNCTION {name}", f"SELECT {name}"
    options = {
        (
            "CREATE TABLE IF NOT EXISTS pg_temp.lw (a bigint DEFAULT lf(1) + 0 * nextval('ls') CHECK (lf(a) > 0), m le DEFAULT 'y')",
            "INSERT INTO lw DEFAULT VALUES RETURNING *",
        ): 1,
        (f"CREATE VIEW {name} AS {query}", shown): 5,
        (f"CREATE MATERIALIZED VIEW {name} AS {query}", f"REFRESH MATERIALIZED VIEW {name}"): is_storable,
        (f"{function}(k integer) RETURNS SETOF text BEGIN ATOMIC {rows}; END", f"{call}(1)"): 3,
        (f"{function}(k integer) RETURNS integer BEGIN ATOMIC {g.choice(CHANGES)}; SELECT k; END", f"{call}(2)"): 4,
        (
            f"{function}(r lu DEFAULT NULL, m le DEFAULT 'z') RETURNS text RETURN concat(r.c, m, (SELECT max(c) FROM lu WHERE m > 'y'))",
            f"{call}()",
        ): 1,
        (f"CREATE DOMAIN {name} AS le DEFAULT 'y' CHECK (VALUE <> 'x' AND lf(1) = 2)", f"SELECT 'x'::{name}::text"): 1,
    }
    return g.choices(list(options), options.values())[0]


def _alter(g, own):
    """One change of an object for whose OID the condition `own` holds."""
    name = g.choice(NAMES)

    def relation(kinds):
        return g.lookup(
            f"SELECT oid::regclass::text FROM pg_class WHERE {own} AND strpos('{kinds}', relkind::text) > 0"
        )[0]

    def column(kinds, condition="true"):
        owner = relation(kinds)
        found = f"attrelid = '{owner}'::regclass AND attnum > 0 AND NOT attisdropped AND {condition}"
        return owner, g.lookup(f"SELECT quote_ident(attname) FROM pg_attribute WHERE {found}")[0]

    def routine():
        return g.lookup(f"SELECT oid::regprocedure::text FROM pg_proc WHERE {own} AND pronargs = 1")[0]

    def label():
        return g.lookup(f"SELECT enumtypid::regtype::text, enumlabel FROM pg_enum WHERE {own}")

    plain, cascade = "atttypid = 23 AND attnum > 1 AND attgenerated = ''", g.maybe(" CASCADE")
    move = g.choice([f"RENAME TO {name}", f"RENAME TO {name}", "SET SCHEMA annex"])
    options = {
        lambda: f"ALTER TABLE {relation('r')} ADD {name} integer": 6,
        lambda: "ALTER TABLE {} RENAME {} TO {}".format(*column("rv"), name): 8,
        lambda: "ALTER TABLE {} DROP {}{}".format(*column("r", plain), cascade): 2,
        lambda: "ALTER TABLE {} ALTER {} TYPE bigint".format(*column("r", plain)): 1,
        lambda: f"ALTER TABLE {relation('rvS')} {move}": 4,
        lambda: "ALTER TYPE {} RENAME ATTRIBUTE {} TO {}".format(*column("c"), name): 2,
        lambda: f"ALTER TYPE {relation('c')} ADD ATTRIBUTE {name} integer": 1,
        lambda: "ALTER TYPE {} RENAME VALUE '{}' TO '{}'".format(*label(), g.choice("vwxyz")): 3,
        lambda: f"ALTER TYPE {label()[0]} RENAME TO {g.name('le')}": 1,
        lambda: f"ALTER FUNCTION {routine()} {move}": 2,
        lambda: f"CREATE FUNCTION {routine().partition('(')[0]}(n integer) RETURNS integer IMMUTABLE RETURN -n": 2,
        lambda: f"CREATE FUNCTION {routine().partition('(')[0]}(n numeric, k lp = NULL) RETURNS integer RETURN 0": 1,
        lambda: "CREATE OPERATOR ### (RIGHTARG = integer, FUNCTION = abs)": 1,
        lambda: (
            f"DROP {g.choice([f'FUNCTION {routine()}', f'TYPE {label()[0]}', 'SEQUENCE ls', 'VIEW lv'])}{cascade}"
        ): 1,
        lambda: f"SET TIME ZONE '{g.choice(['UTC', 'Asia/Tokyo'])}'": 1,
    }
    return g.choices(list(options), options.values())[0]()


@feature(0.1, in_transaction=False)
def change_objects_under_definitions(g):
    """It has schemas of its own, because other features do not know these types."""
    yield from (f"CREATE SCHEMA {name}" for name in ("lab", "annex", "defined"))
    yield from ("GRANT ALL ON SCHEMA lab, annex TO PUBLIC", "SET search_path = lab, public", *OBJECTS)
    with suppress(Unavailable):
        yield from _changes(g)
    yield from ("RESET search_path", "DROP SCHEMA lab, annex, defined CASCADE", "DROP TABLE IF EXISTS lw")


def _changes(g):
    own = "oid BETWEEN {} AND {}".format(*g.lookup(FIRST_AND_LAST))
    definitions = dict(_define(g, g.name("defined.d")) for _ in range(4))
    yield from [*definitions, *g.some(OTHERS, 3)]
    yield from (f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY" for table in ("lt", "lu"))
    for _ in range(4):
        yield from (_alter(g, own) for _ in range(3))
        [table] = g.lookup(f"SELECT oid::regclass::text FROM pg_class WHERE {own} AND relkind = 'r'")
        yield from (*definitions.values(), f"INSERT INTO {table} DEFAULT VALUES")
        yield from (f"SET ROLE {ROLES[0]}", f"TABLE {table}", "RESET ROLE")
