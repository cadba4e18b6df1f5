"""Definitions of release 0.5.0 keep the reading of text that is now refused or parsed otherwise."""

import json

import pytest
import released
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

pytestmark = pytest.mark.slow
DEFINITIONS = [
    "CREATE DOMAIN word AS text CHECK (VALUE ~ '^' || '[a-z]')",
    """CREATE TABLE t (id int PRIMARY KEY, a word CHECK (a !~ 'z' || 'z'), d text DEFAULT ('ab' ~ 'b' || 'c'),
       g text GENERATED ALWAYS AS (a ~ 'b' || 'c') STORED, n int[])""",
    "CREATE UNIQUE INDEX i ON t ((a ~ 'x' || id)) WHERE a ~ 'x' || '.'",
    "CREATE VIEW pairs AS SELECT count(*) FROM t JOIN t u",
    "CREATE VIEW ends AS SELECT id FROM t ORDER BY id DESC LIMIT 1 UNION ALL SELECT 0",
    "CREATE VIEW matches AS SELECT id, a ~ 'b' || 'c' AS m FROM t",
    "CREATE MATERIALIZED VIEW kept AS SELECT t.a ~ 'b' || 'c' AS m FROM t JOIN pairs",
    "CREATE FUNCTION plain(s text, m text DEFAULT 'ab' ~ 'b' || 'c') RETURNS text LANGUAGE sql AS $$SELECT (s ~ 'b' || 'c') || m$$",
    "CREATE FUNCTION standard(s text) RETURNS text RETURN (s ~ 'b' || 'c')::text",
    "CREATE FUNCTION atomic_pairs() RETURNS bigint BEGIN ATOMIC SELECT count(*) FROM t JOIN t u; END",
    """CREATE FUNCTION steps(s text) RETURNS text LANGUAGE plpgsql AS $$DECLARE m text := s ~ 'b' || 'c'; k int; BEGIN
       UPDATE t SET n = '{1}', n = '{2}' WHERE id = 1;
       SELECT count(*) INTO k FROM t JOIN t u;
       CREATE TEMP VIEW own AS SELECT 'ab' ~ 'b' || 'c' AS m FROM t JOIN pairs;
       m := m || k || (SELECT min(own.m::text) FROM own) || (SELECT n[1] FROM t WHERE id = 1);
       DROP VIEW own;
       RETURN m; END$$""",
    """CREATE FUNCTION nested() RETURNS text LANGUAGE plpgsql AS $$BEGIN
       DO $d$ BEGIN PERFORM set_config('x.y', ('ab' ~ 'a' || 'z')::text, false); END $d$;
       RETURN current_setting('x.y'); END$$""",
    "CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.d := 'marked'; RETURN NEW; END$$",
    "CREATE TRIGGER mark BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.a ~ 'b' || 'c') EXECUTE FUNCTION mark()",
    "CREATE POLICY p ON t USING (a ~ 'b' || 'c' AND EXISTS (SELECT FROM (SELECT) x JOIN (SELECT) y))",
    """CREATE VIEW lenient AS WITH w (SELECT id FROM t WHERE id IN [1, 2,] FETCH 5)
       SELECT count(*) FILTER (id = ANY ARRAY[1]) AS 'N', abs(SELECT -1) FROM w JOIN VALUES (1), 2 AS 'v'(id) USING id""",
    "CREATE MATERIALIZED VIEW lenient_kept AS SELECT count(*) FILTER (id > 1) AS 'n' FROM 't'",
    "ALTER TABLE t ADD CHECK (id IN [1, 2, 3, 4] AND a COLLATE 'C' NOT ~ 'y')",
    """CREATE FUNCTION lenient_steps() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN
       CREATE TEMP TABLE k AS SELECT 1 AS 'k'; INSERT INTO TABLE k VALUES 2, 3; CREATE TEMP VIEW uv AS SELECT * FROM 'k';
       PERFORM 1 FROM uv FETCH 1; DROP VIEW uv; ALTER TABLE k ADD CHECK (k IN [1, 2, 3]);
       RETURN (SELECT count(*) FILTER (k > 1) FROM k); END$$""",
    "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
    "CREATE ROLE reader",
    "GRANT SELECT ON t TO reader",
]
ANSWERS = {
    "INSERT INTO t (id, a) VALUES (1, 'ab'), (2, 'bc') RETURNING d, g": [("false", "false"), ("marked", "true")],
    "INSERT INTO t (id, a) VALUES (3, 'x3'), (4, 'x4') ON CONFLICT DO NOTHING RETURNING id": [(3,)],
    "TABLE pairs": [(9,)],
    "TABLE ends": [(3,), (0,)],
    "SELECT m FROM matches ORDER BY id": [(False,), (True,), (False,)],
    "REFRESH MATERIALIZED VIEW kept": None,
    "SELECT m FROM kept ORDER BY 1": [(False,), (False,), (True,)],
    "SELECT plain('ab'), standard('ab'), atomic_pairs(), steps('ab')": [("falsefalse", "false", 9, "false9false2")],
    'SELECT "N", abs FROM lenient': [(1, 1)],
    "REFRESH MATERIALIZED VIEW lenient_kept": None,
    "SELECT n, lenient_steps() FROM lenient_kept": [(2, 2)],
    "DROP TABLE pg_temp.k": None,
    "SELECT nested()": [("false",)],
    "SET ROLE reader": None,
    "SELECT id FROM t": [(2,)],
    "RESET ROLE": None,
    "DELETE FROM t": None,
}
STORE = """
import json
connection = exdbsql.connect(sys.argv[1])
connection.autocommit = True
for statement in json.loads(sys.argv[2]):
    connection.execute(statement)
connection.backup(sys.argv[3])
connection.close()
"""


def check(con):
    con.autocommit = True
    for statement, rows in ANSWERS.items():
        cursor = con.execute(statement)
        assert rows is None or cursor.fetchall() == rows, statement


@pytest.fixture
def folder(tmp_path):
    released.run(STORE, tmp_path / "data", json.dumps(DEFINITIONS), tmp_path / "backup", commit=released.LEVEL_5_COMMIT)
    return tmp_path


def test_a_directory_keeps_its_readings_through_ddl(folder):
    with exdbsql.connect(str(folder / "data")) as con:
        check(con)
        for change in ("RENAME a TO b", "ADD extra int", "RENAME TO u"):
            con.execute(f"ALTER TABLE t {change}")
        con.execute("ALTER TABLE u RENAME b TO a")
        con.execute("ALTER TABLE u RENAME TO t")
        con.execute("CREATE TABLE copied (LIKE t INCLUDING ALL)")
        assert con.execute("INSERT INTO copied (id, a) VALUES (1, 'ab') RETURNING d, g").fetchall() == [("false",) * 2]
    with exdbsql.connect(str(folder / "data")) as con:
        check(con)


def test_a_backup_keeps_its_readings(folder):
    exdbsql.restore(folder / "backup", folder / "restored")
    with exdbsql.connect(str(folder / "restored")) as con:
        check(con)


def test_printed_definitions_have_the_stored_meaning(folder):
    with exdbsql.connect(str(folder / "data")) as con, exdbsql.connect() as loaded:
        con.autocommit = loaded.autocommit = True
        parts = []
        write_dump(con, parts.append, lambda done, total: None)
        loaded.execute("CREATE ROLE reader")
        for statement in filter(None, b"".join(parts).decode().split(";\n\n")):
            run_script(loaded, statement)
        check(loaded)
        printed = con.execute(
            """SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = 'public'::regnamespace
            UNION ALL SELECT format('CREATE OR REPLACE VIEW %s AS %s', viewname, definition)
              FROM pg_views WHERE schemaname = 'public'
            UNION ALL SELECT 'DROP INDEX i' UNION ALL SELECT pg_get_indexdef('i'::regclass, 0, true)
            UNION ALL SELECT 'DROP TRIGGER mark ON t'
            UNION ALL SELECT pg_get_triggerdef(oid, true) FROM pg_trigger WHERE tgname = 'mark'
            UNION ALL SELECT format('ALTER POLICY p ON t USING (%s)', qual) FROM pg_policies
            UNION ALL SELECT format('ALTER TABLE t ADD %s', pg_get_constraintdef(oid, true))
              FROM pg_constraint WHERE conname = 't_a_check'"""
        )
        for (statement,) in printed.fetchall():
            con.execute(statement)
        check(con)


def test_an_upgraded_node_keeps_the_readings_of_the_release_s_ddl(tmp_path):
    with (
        released.running(tmp_path, "", upgraded={0}, commit=released.LEVEL_5_COMMIT) as cluster,
        cluster.connect_consistent(0) as con,
        cluster.connect_consistent(2) as former,
    ):
        for statement in DEFINITIONS:
            former.execute(statement)
        check(con)
