"""A dump reloads to equal definitions, rows, sequence positions and privileges."""

from contextlib import closing

import pytest
from click.testing import CliRunner

import exdbsql
import forked
from exdbsql.shell.cli import main
from exdbsql.shell.execution import dump
from local_cluster import EXDBSQL

ROLES = 'CREATE ROLE owner; CREATE ROLE "it\'s reader";'
SCRIPT = r"""
CREATE SCHEMA "o'dd.""s" AUTHORIZATION owner;
CREATE TYPE "o'dd.""s".zone AS ENUM ('a''b', 'c');
CREATE SEQUENCE "o'dd.""s".tick MAXVALUE 2;
CREATE SEQUENCE down INCREMENT -3;
CREATE DOMAIN amount AS bigint;
CREATE TABLE "o'dd.""s"."line
\q" (id integer PRIMARY KEY DEFAULT nextval('"o''dd.""s".tick'), z "o'dd.""s".zone DEFAULT 'c',
    zs "o'dd.""s".zone[], n amount DEFAULT nextval('down'));
INSERT INTO "o'dd.""s"."line
\q" (zs) VALUES ('{a''b}'), (NULL);
ALTER DOMAIN amount ADD CONSTRAINT positive CHECK (VALUE > 0) NOT VALID;
CREATE TABLE "o'dd.""s".item (
    id integer GENERATED ALWAYS AS IDENTITY (START WITH 5) PRIMARY KEY, parent integer REFERENCES "o'dd.""s".item,
    t text UNIQUE, twice integer GENERATED ALWAYS AS (2 * id) STORED, r real, f float8, d numeric, at timestamptz,
    day date DEFAULT '2024-02-03', span interval, raw bytea, doc jsonb, CONSTRAINT sane CHECK (id > 0));
INSERT INTO "o'dd.""s".item (parent, t, r, f, d, at, span, raw, doc) VALUES
    (7, E'\\.\n.quit\r\t\\N', 0.1, 'NaN', 1.50, '2024-01-01 00:00+05:30', '-1 mon 2 days -3 hours', '\x00ff', '"x"'),
    (NULL, '', '-0', 1e-320, 'NaN', 'infinity', NULL, '', 'null'),
    (5, U&'\FEFFé', NULL, NULL, NULL, NULL, NULL, NULL, NULL);
CREATE INDEX by_text ON "o'dd.""s".item (lower(t)) WHERE r > 0;
ALTER TABLE "o'dd.""s".item ADD CONSTRAINT never CHECK (id < 0) NOT VALID;
CREATE DISTRIBUTED TABLE child (id serial, parent integer);
CREATE DISTRIBUTED TABLE parent (id integer PRIMARY KEY);
ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent;
INSERT INTO parent VALUES (1);
INSERT INTO child (parent) VALUES (1), (1);
CREATE LOCAL TABLE egg (id integer PRIMARY KEY, hen integer);
CREATE LOCAL TABLE hen (id integer PRIMARY KEY, egg integer REFERENCES egg);
INSERT INTO egg VALUES (1, 1);
INSERT INTO hen VALUES (1, 1);
ALTER TABLE egg ADD FOREIGN KEY (hen) REFERENCES hen;
CREATE TYPE "o'dd.""s".spot AS (z "o'dd.""s".zone[], t text COLLATE "C", e hen);
CREATE DOMAIN a_spot AS "o'dd.""s".spot CHECK ((VALUE).t <> '');
CREATE TABLE a_map (s a_spot, p parent[], r regclass[], t regtype DEFAULT 'amount', k "char",
    n information_schema.cardinal_number);
INSERT INTO a_map VALUES (ROW('{a''b}', E'"\\\n', ROW(1, NULL)), '{(1)}', ARRAY['"o''dd.""s".item', 'hen']);
COMMENT ON COLUMN "o'dd.""s".spot.t IS 'attribute';
CREATE TABLE nothing ();
INSERT INTO nothing DEFAULT VALUES;
CREATE VIEW shown WITH (security_barrier) AS SELECT item.id, 'c'::"o'dd.""s".zone FROM "o'dd.""s".item;
CREATE MATERIALIZED VIEW "o'dd.""s".total AS SELECT count(*) FROM shown;
CREATE MATERIALIZED VIEW later AS SELECT 1 AS one WITH NO DATA;
COMMENT ON SCHEMA "o'dd.""s" IS 'it''s';
COMMENT ON INDEX "o'dd.""s".by_text IS 'index';
COMMENT ON CONSTRAINT never ON "o'dd.""s".item IS 'constraint';
COMMENT ON COLUMN "o'dd.""s".item.t IS 'column';
COMMENT ON MATERIALIZED VIEW later IS 'view';
COMMENT ON DOMAIN amount IS 'domain';
ALTER TABLE child OWNER TO owner;
ALTER MATERIALIZED VIEW later OWNER TO owner;
ALTER DOMAIN amount OWNER TO owner;
REVOKE TRUNCATE ON child FROM owner;
REVOKE USAGE ON SCHEMA public FROM PUBLIC;
GRANT SELECT ON shown, child TO "it's reader" WITH GRANT OPTION;
GRANT UPDATE (t, at), REFERENCES (id) ON "o'dd.""s".item TO "it's reader", pg_monitor WITH GRANT OPTION;
GRANT USAGE ON SEQUENCE child_id_seq TO PUBLIC;
ALTER DEFAULT PRIVILEGES FOR ROLE owner GRANT SELECT ON TABLES TO "it's reader";
ALTER DEFAULT PRIVILEGES IN SCHEMA "o'dd.""s" GRANT USAGE ON SEQUENCES TO owner;
"""


def run(folder, *arguments):
    done = forked.run([EXDBSQL, *arguments], cwd=folder)
    assert done.returncode == 0, done.stderr
    return done


def state(folder):
    with closing(exdbsql.connect(folder)) as con:
        con.autocommit = True
        dictionary = con.session.dictionary
        tables = (
            "SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('r', 'm') AND relispopulated AND oid >= 16384"
        )
        own = " AND relnamespace IN (SELECT oid FROM pg_namespace WHERE nspname ~ '^(public|o)')"
        names = sorted(name for (name,) in con.execute(tables + own))
        rows = {name: sorted(map(repr, con.execute(f"SELECT * FROM {name}"))) for name in names}
        values = con.execute("""SELECT nextval('down'), nextval('child_id_seq'), nextval('"o''dd.""s".item_id_seq')""")
        with pytest.raises(exdbsql.DataError, match="maximum"):
            con.execute("""SELECT nextval('"o''dd.""s".tick')""")
        access = dictionary.access
        return dictionary.to_sql(), rows, values.fetchall(), access.objects, access.defaults, access.view_options


@pytest.mark.slow
def test_everything_reloads(tmp_path):
    (tmp_path / "script.sql").write_text(ROLES + SCRIPT, encoding="utf-8")
    run(tmp_path, "shell", "./source", "-f", "script.sql")
    run(tmp_path, "dump", "./source", "-f", "dump.sql")
    run(tmp_path, "shell", "./copy", "-c", ROLES)
    run(tmp_path, "shell", "./copy", "-f", "dump.sql")
    text = (tmp_path / "dump.sql").read_text(encoding="utf-8")
    assert "\x01" not in text and "CREATE DISTRIBUTED TABLE child" in text and "CREATE LOCAL TABLE egg" in text
    assert run(tmp_path, "shell", "./source", "-c", ".dump").stdout == text
    original = state(tmp_path / "source")
    assert state(tmp_path / "copy") == original and len(original[1]) == 9


def test_a_named_database_loads_into_another(tmp_path):
    made = ["CREATE DATABASE shop", "CREATE TABLE other (a int)", '\\c "shop"', "CREATE TABLE t AS SELECT 7 AS n"]
    done = run(
        tmp_path, "shell", "memory", *(part for command in [*made, "\\dump shop.sql"] for part in ("-c", command))
    )
    assert "other databases are not included: memory" in done.stderr
    run(tmp_path, "shell", "./copy", "-f", "shop.sql")
    with closing(exdbsql.connect(tmp_path / "copy")) as con:
        assert list(con.session.dictionary.tables) == ["t"] and con.execute("TABLE t").fetchall() == [(7,)]


def test_a_large_table_is_split_and_may_reference_later_rows(tmp_path, monkeypatch):
    monkeypatch.setattr(dump, "COPY_BYTES", 1000)
    with closing(exdbsql.connect()) as con, (tmp_path / "dump.sql").open("wb") as file:
        con.execute("CREATE TABLE t (id integer PRIMARY KEY, next integer REFERENCES t)")
        con.execute("INSERT INTO t SELECT n, n % 5000 + 1 FROM generate_series(1, 5000) n")
        con.commit()
        assert dump.write_dump(con, file.write, lambda done, total: None) == []
        (digest,) = con.execute("SELECT table_digest('t')").fetchone()
    assert (tmp_path / "dump.sql").read_text().count("COPY ") > 2
    run(tmp_path, "shell", "./copy", "-f", "dump.sql")
    assert run(tmp_path, "shell", "./copy", "-t", "-c", "SELECT table_digest('t')").stdout.strip() == digest


def test_a_failed_dump_keeps_the_earlier_file(tmp_path):
    (tmp_path / "dump.sql").write_text("earlier")
    commands = ["CREATE ROLE guest", "SET ROLE guest", "\\dump dump.sql"]
    done = forked.run([EXDBSQL, "shell", "memory", *(part for one in commands for part in ("-c", one))], cwd=tmp_path)
    assert done.returncode == 1 and "superuser" in done.stderr
    assert forked.run([EXDBSQL, "dump", "./missing", "-f", "dump.sql"], cwd=tmp_path).returncode == 2
    assert [path.name for path in tmp_path.iterdir()] == ["dump.sql"]
    assert (tmp_path / "dump.sql").read_text() == "earlier"


def test_dbname_chooses_a_database_of_a_folder(tmp_path):
    def output(command, *options, code=0):
        result = CliRunner().invoke(main, [command, str(tmp_path), *options], catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result.output

    output("shell", "-c", "CREATE DATABASE lib")
    output("shell", "-d", "lib", "-c", "CREATE TABLE book AS SELECT 'Emma' AS title")
    assert "25006" in output("shell", "-d", "lib", "--readonly", "-c", "DELETE FROM book", code=1)
    assert "Emma" in output("dump", "-d", "lib")
    assert "Emma" not in output("dump")
    for command in ("shell", "dump"):
        assert '"other" does not exist' in output(command, "-d", "other", code=2)
        assert "only to a server" in output(command, "-d", "lib", "-U", "ann", code=2)


@pytest.mark.parametrize("existing", [[], ["a"], ["a", "a/new"], ["a", "a/new", "a/new/lost+found"]])
def test_a_wrong_dbname_creates_nothing(tmp_path, existing):
    def shell(name):
        return CliRunner().invoke(main, ["shell", str(tmp_path / "a/new"), "-d", name, "-c", "SELECT 1"])

    for name in existing:
        (tmp_path / name).mkdir()
    refused = shell("x")
    assert (refused.exit_code, 'database "x" does not exist' in refused.output) == (2, True)
    assert sorted(tmp_path.rglob("*")) == [tmp_path / name for name in existing]
    assert shell("postgres" if existing else "new").exit_code == 0
