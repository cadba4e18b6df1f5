"""Beside a node of level 4, DDL fails if that node cannot use its result."""

import pytest
import released
from test_level_2_gate import KNOWN, NEWER, SCHEMA, create

import exdbsql
from exdbsql.engine.compat.inventories.gate import newer_forms
from exdbsql.engine.compat.inventories.inventory import OF_LEVEL_4

LEVEL_4 = [
    "CREATE DATABASE other",
    *("CREATE DATABASE model IS_TEMPLATE true", "ALTER DATABASE model IS_TEMPLATE false ALLOW_CONNECTIONS true"),
    "CREATE TABLE shapes (id int PRIMARY KEY, b box, p point, data bytea)",
    "CREATE VIEW typed_array AS SELECT j ? ANY (ARRAY['a']) a, j @> ANY ('{1}') b FROM t",
    "CREATE VIEW ruled AS SELECT pg_relation_is_publishable('t'), hours('1:00', '2:00') @> time '1:30' a",
    *("CREATE TABLE route (path text)", "CREATE VIEW paths AS SELECT path(r) FROM route r"),
    "CREATE FUNCTION quiet() RETURNS int SET log_statement = none RETURN 1",
    "CREATE VIEW untyped AS SELECT 'a'::unknown = 'a' a",
]
LEVEL_5 = [
    "ALTER TABLE t ADD CHECK (j ? ANY ('{a}') OR true)",
    "CREATE VIEW patterns AS SELECT data LIKE ANY (ARRAY[data]) a FROM shapes",
    "CREATE VIEW areas AS SELECT b < ALL (SELECT b FROM shapes) a FROM shapes",
    "ALTER ROLE exdb IN DATABASE other SET work_mem = '8MB'",
    "ALTER ROLE ALL SET work_mem = '8MB'",
    *("ALTER DATABASE other IS_TEMPLATE true", "CREATE DATABASE closed ALLOW_CONNECTIONS false"),
    "CREATE VIEW same_areas AS SELECT b IN (SELECT b FROM shapes) a FROM shapes",
    *(f"CREATE TABLE of_{kind} (a {kind})" for kind in ("macaddr", "money", "xml", "polygon")),
    "CREATE TYPE ports AS (a macaddr8[])",
    "CREATE VIEW priced AS SELECT 1::money::text a",
    "CREATE VIEW encircled AS SELECT circle(b) IS NULL a FROM shapes",
    "CREATE VIEW crossing AS SELECT b ?# b a FROM shapes WHERE lseg(b) ?# b",
    "CREATE EXTENSION fuzzystrmatch",
    "CREATE FUNCTION has(j jsonb) RETURNS boolean LANGUAGE sql AS $$SELECT j ? ANY ('{a}')$$",
    "CREATE FUNCTION price(n int) RETURNS text LANGUAGE sql AS 'SELECT money(n)::text'",
    "CREATE TABLE kinds (a regtype CHECK (a <> 'money'::regtype))",
    "CREATE VIEW defined AS SELECT x::text FROM json_to_record('{}') r (x money)",
    "CREATE VIEW jobs AS TABLE exdb_jobs",
    "CREATE FUNCTION stop() RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN exdb_cancel_job(0); END'",
    "CREATE FUNCTION watch() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'",
    "CREATE EVENT TRIGGER watching ON sql_drop EXECUTE FUNCTION watch()",
    "CREATE TEXT SEARCH CONFIGURATION own (COPY = english)",
    "CREATE TEXT SEARCH DICTIONARY own (TEMPLATE = simple)",
]


def test_the_forms_that_level_4_lacks():
    with exdbsql.connect() as con:
        con.session.engine.features.has_level_5 = lambda: False
        create(con, *SCHEMA)
        refused = []
        for text in KNOWN + NEWER + LEVEL_4 + LEVEL_5:
            before = con.session.dictionary
            con.execute(text)
            refused += [text] * any(newer_forms(before, con.session.dictionary, OF_LEVEL_4))
        assert refused == LEVEL_5


@pytest.mark.slow
def test_beside_the_release(tmp_path):
    with released.running(tmp_path, "", upgraded={0}) as cluster:
        with cluster.connect_consistent(0) as con:
            create(con, *SCHEMA, *KNOWN, *NEWER, *LEVEL_4)
            for text in (one for one in LEVEL_5 if "EVENT TRIGGER" not in one):  # Its function cannot exist.
                with pytest.raises(exdbsql.NotSupportedError, match="requires feature level 5"):
                    con.execute(text)
            with pytest.raises(exdbsql.NotSupportedError, match="requires feature level 5"):
                con.execute("ALTER FUNCTION quiet SET tcp_keepalives_count = 7")
        with cluster.connect_consistent(1) as con:
            assert con.execute("SELECT * FROM ruled, untyped").fetchall() == [(True, True, True)]
            assert con.execute("TABLE typed_array").fetchall() == []
