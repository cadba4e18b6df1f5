"""An import commits a loss only if --accept names its kind. It translates collations and roles where it can."""

import re
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main
from exdbsql.shell.importing.mysql.collations import full_name, translated

PG = "SET client_encoding = 'UTF8';\nCREATE TABLE t (id int, v text);\nINSERT INTO t VALUES (1, 'a');\n"
MY = "-- MySQL dump\nCREATE TABLE t (id int PRIMARY KEY, v varchar(9)) CHARSET=utf8mb4;\n"
LITE = "PRAGMA foreign_keys=OFF;\nCREATE TABLE t (id integer, v text);\n"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(content, *options, name="t.sql", code=0, target="db"):
    Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())
    result = CliRunner().invoke(main, ["import", name, target, *options], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


def query(*statements):
    with closing(exdbsql.connect("./db")) as connection:
        connection.autocommit = True
        return [list(connection.session.execute(sql).rows or ()) for sql in statements][-1]


LOSSES = [
    ("sql", PG + "ALTER TABLE t ADD CHECK (missing(id));", "rules"),
    ("sql", PG + "ALTER TABLE t ADD CHECK (id > 1);", "rules"),
    ("sql", PG + "CREATE UNIQUE INDEX ON t (missing(id));", "rules"),
    ("sql", PG + "CREATE TRIGGER g AFTER DELETE ON t EXECUTE FUNCTION missing();", "triggers"),
    ("sql", PG + "CREATE VIEW w AS SELECT missing();", "definitions"),
    ("sql", PG + "ALTER DATABASE d SET timezone = 'Asia/Tokyo';", "definitions"),
    ("sql", PG + "SET SESSION AUTHORIZATION absent;", "owners"),
    ("sql", "\\connect shop ann\n" + PG, "owners"),
    ("sql", PG + "CREATE ROLE ann LOGIN; GRANT exdb TO ann;", "privileges"),
    ("sql", PG + "CREATE POLICY p ON t AS RESTRICTIVE TO guests USING (id > 1);", "privileges"),
    ("sql", PG + "SELECT setval('absent', 5);", "values"),
    ("sql", PG + "\\i more.sql\n", "statements"),
    ("sql", PG + "SET no_such_setting = on;", "statements"),
    ("sql", "CREATE DATABASE d LOCALE 'de_DE';\n" + PG + "CREATE TABLE u (v text CHECK (v > 'a'));", "collations"),
    ("sql", MY + "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.id = 2;", "triggers"),
    ("sql", MY + "CREATE PROCEDURE p() SELECT 1; CALL p();", "definitions,statements"),
    ("sql", MY + "GRANT SELECT ON t TO ann;", "privileges"),
    ("sql", MY + "ALTER TABLE t ADD e enum('low', 'high');", "collations"),
    ("sql", MY + "ALTER TABLE t ADD w text COLLATE gbk_chinese_ci;", "collations"),
    ("sql", MY + "ALTER TABLE t ADD w text COLLATE utf8mb4_bin; INSERT INTO t VALUES (1, '', 'a ');", "collations"),
    ("sql", MY + "ALTER TABLE t ADD CHECK (v BETWEEN 'a' AND 'f');", "rules"),
    ("sql", MY + "ALTER TABLE t ADD d date; INSERT INTO t VALUES (1, '', '0000-00-00');", "values"),
    ("sql", MY + "ALTER TABLE t ADD d timestamp; INSERT INTO t VALUES (1, '', '2024-01-01');", "guesses"),
    ("sql", MY + "CREATE TABLE T (id int);", "definitions"),
    ("sql", MY + "CREATE VIEW w AS SELECT DISTINCT replace(v, 'a', 'b') AS r FROM t;", "definitions,collations"),
    ("sql", LITE + "CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END;", "triggers"),
    ("sql", LITE + "CREATE TABLE u (v text COLLATE RTRIM UNIQUE ON CONFLICT IGNORE);", "rules,collations"),
    ("sql", LITE + "CREATE VIRTUAL TABLE f USING fts5(v);", "rows"),
    ("sql", LITE + "INSERT INTO t VALUES (1, ''), ('x', '');", "values"),
    ("csv", "id,v\n1,1.234\n", "guesses"),
    ("csv", "id,v\n1,31/12/99\n", "guesses"),
    ("csv", "Ann,Rome\nBob,Oslo\n", "guesses"),
    ("csv", "1,2\n3,4\n", "guesses"),
    ("csv", "id,v\n1,2\n3,4\nTotal,6\n", "rows"),
    ("csv", "id,v,w\n1,2,3\n# 5,6\n7,8,9\n", "rows"),
    ("json", '{"owner": "ann", "rows": [{"id": 1}]}', "rows"),
    ("json", '[{"v": "a"}, {"v": NaN}]', "values"),
]


@pytest.mark.parametrize(("suffix", "content", "kinds"), LOSSES, ids=range(len(LOSSES)))
def test_a_loss_needs_its_flag(suffix, content, kinds):
    assert re.search("adding --accept (.*)", run(content, name=f"t.{suffix}", code=1))[1] == kinds
    assert query("SELECT to_regclass('t')") == [(None,)]
    assert f"(--accept {kinds.partition(',')[0]}):" in run(content, "--accept", kinds, name=f"t.{suffix}")
    assert query("SELECT to_regclass('t') IS NOT NULL") == [(True,)]


HARMLESS = [
    ("sql", PG + "CREATE INDEX ON t (missing(id)); COMMENT ON EXTENSION missing IS ''; VACUUM;\n\\echo done\n"),
    ("sql", PG + "SET log_no_such_thing = 'all'; ALTER DATABASE d OWNER TO ann; ALTER DATABASE d SET work_mem = 64;"),
    ("sql", MY + "ALTER TABLE t ADD FULLTEXT (v), ADD e enum('a', 'b'), ADD y year; SELECT 'done'; ANALYZE TABLE t;"),
    ("sql", MY + "ALTER TABLE t ADD d datetime; INSERT INTO t VALUES (1, 'a ', now());"),
    ("sql", LITE + "CREATE TABLE u (v varchar(1) COLLATE NOCASE); INSERT INTO u VALUES ('long');"),
    ("csv", "Sales of May\n\nid,v\n1,2\n3,4\n\nSource: the shop\n"),
    ("csv", "# exported\nid,v,v\n1,2,3\n# a remark\n4,n/a,6\n,,\n"),
]


@pytest.mark.parametrize(("suffix", "content"), HARMLESS, ids=range(len(HARMLESS)))
def test_a_harmless_note_stops_only_strict(suffix, content):
    assert "because of --strict" in run(content, "--strict", name=f"t.{suffix}", code=1)
    assert "Harmless notes:" in run(content, name=f"t.{suffix}")


def test_all_losses_are_listed_at_once_and_each_kind_must_be_accepted():
    script = PG + "GRANT SELECT ON t TO ann; CREATE VIEW w AS SELECT missing(); ALTER TABLE t ADD CHECK (id > 1);"
    output = run(script, code=1)
    assert "view w" in output and "NOT VALID" in output
    output = run(script, "--accept", "rules", code=1)
    assert "view w" in output and "NOT VALID" not in output and "adding --accept rules,definitions" in output
    assert query("SELECT FROM pg_roles WHERE rolname = 'ann'") == []
    assert "the kinds are" in run(script, "--accept", "views", code=2)
    run(script, "--accept", "rules", "--accept", "definitions")


def test_a_refused_append_moves_no_sequence():
    query("CREATE TABLE t (id serial, v numeric(3, 1))")
    for name, content in (("t.csv", "id,v\n7,0.25\n"), ("t.sql", "COPY t (id, v) FROM stdin;\n7\t0.25\n\\.\n")):
        assert "values are rounded" in run(content, "--append", name=name, code=1)
    assert query("SELECT count(*), nextval('t_id_seq') FROM t") == [(0, 1)]


def test_existing_tables_lose_no_definitions():
    query("CREATE TABLE t (id int, v text)")
    run(LITE + "INSERT INTO t VALUES (1, 'a'); CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END;", "--data-only")
    assert query("TABLE t") == [(1, "a")]


def test_missing_roles_are_created():
    script = f"""{PG}INSERT INTO t VALUES (2, 'ann'); CREATE VIEW w AS TABLE t; ALTER TABLE w OWNER TO "API views";
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t TO "API views", bo USING (v = CURRENT_USER);
        GRANT SELECT ON t TO "API views"; GRANT SELECT ON w TO ann, cy;"""
    output = run(script, "--accept=owners")
    assert 'role "API views": created without LOGIN' in output
    assert query("SET ROLE ann", "SELECT id FROM w") == [(2,)]
    assert query("SELECT count(*) FROM pg_roles WHERE NOT rolcanlogin AND rolname !~ '^pg_'") == [(4,)]


@pytest.mark.parametrize(
    ("definition", "is_lost"),
    [
        ("CREATE VIEW w AS TABLE t; ALTER VIEW w", True),
        ("CREATE FUNCTION f() RETURNS int SECURITY DEFINER RETURN (SELECT id FROM t); ALTER FUNCTION f", True),
        ("CREATE FUNCTION f() RETURNS int RETURN (SELECT id FROM t); ALTER FUNCTION f", False),
        ("CREATE VIEW w WITH (security_invoker) AS TABLE t; ALTER VIEW w", False),
        ("CREATE VIEW w AS TABLE t; ALTER TABLE t OWNER TO boss; ALTER VIEW w", False),
        (
            "ALTER TABLE t FORCE ROW LEVEL SECURITY; ALTER TABLE t OWNER TO boss; CREATE VIEW w AS TABLE t; ALTER VIEW w",
            True,
        ),
    ],
)
def test_a_created_owner_may_have_bypassed_row_security(definition, is_lost):
    output = run(f"{PG}ALTER TABLE t ENABLE ROW LEVEL SECURITY; {definition} OWNER TO boss;", code=int(is_lost))
    assert ("may bypass it" in output and "adding --accept owners" in output) == is_lost


def test_the_computed_text_of_a_mysql_view_loses_its_collation():
    script = f"""{MY}CREATE TABLE u (b varchar(9) BINARY);
        CREATE VIEW kept AS SELECT id, v, concat(v, 'x') AS longer, b FROM t JOIN u;
        CREATE VIEW w AS SELECT v, (CASE WHEN v = 'a' THEN 'Yes' ELSE 'No' END) AS s FROM t;"""
    output = run(script, code=1)
    assert re.findall(r"view (\w+): case and accents now count .* sorts (.*)", output) == [("w", "s")]
    run(script, "--accept=collations")


def test_a_role_that_cannot_create_roles_loses_owners_and_grants():
    query("CREATE ROLE shop", "GRANT CREATE ON SCHEMA public TO shop")
    script = f"SET ROLE shop; {PG} ALTER TABLE t OWNER TO ann; GRANT SELECT ON t TO bo;"
    assert "adding --accept owners,privileges" in run(script, code=1)


def test_mysql_text_keeps_its_collation():
    run("""-- MySQL dump
        CREATE TABLE t (k varchar(9) PRIMARY KEY, v text, exact varchar(9) BINARY UNIQUE, tags set('a', 'b'),
            loud text AS (upper(replace(v, 'a', 'b'))), at datetime ON UPDATE CURRENT_TIMESTAMP, CHECK (k <> 'root'))
            CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_ci;
        INSERT INTO t (k, v, exact, tags) VALUES ('Zoë', 'Ann', 'x', 'a,b'), ('al', 'ANN ', 'X', '');
        CREATE SQL SECURITY INVOKER VIEW w AS SELECT count(*) AS n FROM t JOIN t AS other GROUP BY t.v;""")
    assert query("SELECT k FROM t WHERE k = 'ZOE ' AND k LIKE 'z_e%' AND v = 'ann' AND exact <> 'X'") == [("Zoë",)]
    assert query("SELECT k FROM t ORDER BY k") == [("al",), ("Zoë",)]
    assert query("TABLE w") == [(4,)]
    assert query("UPDATE t SET v = 'Ann' RETURNING k, at IS NULL", "SELECT k FROM t WHERE at IS NULL") == [("Zoë",)]
    for row in ("'zoe', 'y'", "'AL ', 'y'", "'ROOT', 'y'", "'new', 'x '"):
        with pytest.raises(exdbsql.IntegrityError):
            query(f"INSERT INTO t (k, exact) VALUES ({row})")
    with pytest.raises(exdbsql.Error, match="permission denied for table t"):
        query("CREATE ROLE ann", "GRANT SELECT ON w TO ann", "SET ROLE ann", "TABLE w")


def test_the_columns_of_a_foreign_key_keep_their_collation_in_unique_keys():
    script = "-- MySQL dump\nCREATE TABLE t (k char(3) PRIMARY KEY); INSERT INTO t VALUES ('abc');"
    script += "CREATE TABLE u (k char(3), FOREIGN KEY (k) REFERENCES t (k));"
    assert 'columns "t.k", "u.k": a foreign key cannot have' in run(script, code=1)
    run(script, "--accept", "collations")
    for refused in ("INSERT INTO t VALUES ('ABC')", "INSERT INTO u VALUES ('xyz')"):
        with pytest.raises(exdbsql.IntegrityError):
            query(refused)


def test_a_table_has_the_collation_of_its_database():
    head = "CREATE DATABASE d /*!40100 DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin */;\nUSE d;"
    run(f"{head} CREATE TABLE t (v varchar(9) UNIQUE); INSERT INTO t VALUES ('a'), ('A');")
    assert query("SELECT v FROM t WHERE v = 'a'") == [("a",)]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("", "mysql_ai_ci"),
        ("utf8mb3", "mysql_ai_ci_pad"),
        ("latin1", "mysql_sv_ai_ci_pad"),
        ("latin1_general_ci", "mysql_as_ci_pad"),
        ("latin1_german2_ci", "mysql_de_phonebk_ai_ci_pad"),
        ("utf8mb4_de_pb_0900_as_cs", "mysql_de_phonebk_as_cs"),
        ("utf8mb4_0900_as_ci", "mysql_as_ci"),
        ("utf8mb4_uca1400_polish_nopad_ai_cs", "mysql_pl_ai_cs"),
        ("utf8mb4_unicode_520_ci", "mysql_ai_ci_pad"),
        ("utf8mb4_roman_ci", None),
        ("cp1251", None),
        ("utf8mb4_0900_bin", None),
    ],
)
def test_the_names_of_collations(name, expected):
    collation = translated(full_name(name))
    assert (collation and collation.sql) == expected


def test_a_join_of_sqlite_needs_no_condition():
    joins = "t JOIN t a LEFT JOIN t b CROSS JOIN t c ON c.id = 1 INNER JOIN t d, t e"
    script = f"{LITE}INSERT INTO t VALUES (1, ''), (2, ''); CREATE VIEW w AS SELECT count(*) AS n FROM {joins};"
    run(script, "--strict")
    with closing(sqlite3.connect(":memory:")) as source:
        assert query("TABLE w") == source.executescript(script).execute("SELECT * FROM w").fetchall()
