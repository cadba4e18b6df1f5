"""CREATE DATABASE ... TEMPLATE copies definitions, rows, sequences and large objects."""

import json
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.shell.execution.dump import write_dump
from tests.exdbsql.real_nodes import nodes

TRANSCRIPTS = sorted((Path(__file__).parent.parent / "differential" / "transcripts").glob("*.jsonl"))
RESPELLED = {"collations_in_routines", "dependencies", "long_names"}
"""Their dumps spell some expressions differently in the default database."""


def dump(connection):
    parts = []
    write_dump(connection, parts.append, lambda done, total: None)
    return Counter(b"".join(parts).decode().replace("public.", "").splitlines())  # The default database omits it.


def connect(database, name):
    connection = database.connect(name)
    connection.autocommit = True
    return closing(connection)


def run(connection, script):
    for statement in split_statements(script):
        connection.execute(statement.text)


def state_of(connection, statement):
    with pytest.raises(exdbsql.Error) as caught:
        connection.execute(statement)
    return caught.value.sqlstate


@pytest.mark.sampled
@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_a_copy_has_the_dump_of_its_template(path):
    template = "other" if len(path.stem) % 2 or path.stem in RESPELLED else "main"
    with Database("main", Engine(exdbsql.Dictionary(), debug=True)) as database, connect(database, None) as admin:
        admin.execute("CREATE DATABASE other")
        with connect(database, template) as con:
            for statement, _ in map(json.loads, path.read_text().splitlines()):
                with suppress(exdbsql.Error):
                    con.execute(statement)
        with connect(database, template) as con:
            before = dump(con)
            try:
                admin.execute(f"CREATE DATABASE copy TEMPLATE {template}")
            except exdbsql.NotSupportedError as error:
                assert "which has type reg" in error.message
                return
            with connect(database, "copy") as copy:
                assert dump(copy) == before
            admin.execute("DROP DATABASE copy")
            assert dump(con) == before


SHOP = """
CREATE TYPE size AS ENUM ('s', 'l');
CREATE TABLE item (id serial PRIMARY KEY, size size, picture oid);
CREATE TABLE sale (id int GENERATED ALWAYS AS IDENTITY, item int) WITH (storage = disk);
CREATE DISTRIBUTED TABLE visit (id int PRIMARY KEY, first int REFERENCES visit);
INSERT INTO item (size, picture) VALUES ('l', lo_from_bytea(0, 'photo')), ('s', NULL);
INSERT INTO sale (item) SELECT 1 + g % 3 FROM generate_series(1, 3000) g;
INSERT INTO visit VALUES (1, 1);
ALTER TABLE sale ADD FOREIGN KEY (item) REFERENCES item NOT VALID;
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE assert_failure; END';
CREATE TRIGGER closed BEFORE INSERT ON sale FOR EACH ROW EXECUTE FUNCTION refuse();
ALTER DATABASE shop SET app.owner = 'shop'
"""
CONTENTS = """
    SELECT (SELECT count(*) FROM sale), string_agg(size::text, '' ORDER BY size), lo_get(max(picture)),
        current_setting('app.owner', true) FROM item"""


@pytest.mark.parametrize("locks", ["wait", "optimistic"])
def test_a_copy_reaches_all_nodes_and_is_independent(tmp_path, locks):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as cluster, cluster.connect(1) as admin:
        run(admin, f"SET synchronous_commit = all; SET row_locks = {locks}")
        admin.execute("CREATE DATABASE shop")
        with connect(cluster.databases[1], "shop") as shop:
            run(shop, SHOP)
            run(shop, "BEGIN; DELETE FROM sale")
            admin.execute("CREATE DATABASE copy TEMPLATE shop")
            run(shop, "COMMIT; SELECT lo_unlink(picture) FROM item")
        admin.execute("DROP DATABASE shop")
        cluster.crash(2)
        cluster.start(2)
        cluster.ready()
        for node in range(3):
            with connect(cluster.databases[node], "copy") as copy:
                assert copy.execute(CONTENTS).fetchall() == [(3000, "sl", b"photo", None)]
                assert copy.execute("TABLE visit").fetchall() == [(1, 1)] * (node == 1)
                assert copy.execute("SELECT nextval('item_id_seq') > 2").fetchone() == (True,)
                assert state_of(copy, "INSERT INTO sale (item) VALUES (1)") == "P0004"
                assert state_of(copy, "DELETE FROM item") == "23503"


def test_only_the_owner_copies_a_database_and_privileges_stay():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, "CREATE ROLE ann CREATEDB; CREATE ROLE bob CREATEDB")
        admin.execute("CREATE DATABASE shop OWNER ann")
        with connect(database, "shop") as shop:
            shop.execute("CREATE TABLE secret AS SELECT 1 AS a")
        admin.execute("SET ROLE bob")
        states = [state_of(admin, f"CREATE DATABASE copy TEMPLATE {name}") for name in ("shop", "main", "absent")]
        assert states == ["42501", "42501", "3D000"]
        admin.execute("SET ROLE ann")
        admin.execute("CREATE DATABASE copy TEMPLATE 'shop'")
        admin.execute("RESET ROLE")
        admin.execute("CREATE DATABASE gift OWNER bob TEMPLATE shop")
        for name, role in ("copy", "ann"), ("gift", "bob"):
            with connect(database, name) as copy:
                run(copy, f"SET ROLE {role}; CREATE TABLE own (a int)")
                assert state_of(copy, "TABLE secret") == "42501"


def test_rows_with_the_oids_of_copied_objects_are_refused():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        admin.execute("CREATE TABLE page AS SELECT 'french'::regconfig AS language, 'exdb'::regrole AS author")
        admin.execute("CREATE DATABASE built_in TEMPLATE main")
        admin.execute("CREATE TEXT SEARCH CONFIGURATION own (COPY = french)")
        assert state_of(admin, "CREATE DATABASE copy TEMPLATE main") == "0A000"
        run(admin, "DROP TABLE page; CREATE TABLE link (target regtype); INSERT INTO link VALUES ('link')")
        assert state_of(admin, "CREATE DATABASE copy TEMPLATE main") == "0A000"


def test_values_of_regclass_name_the_copies():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, "CREATE TABLE old (id serial, target regclass PRIMARY KEY, others regclass[], n oid)")
        run(admin, "ALTER TABLE old RENAME TO link; CREATE TABLE note (target regclass REFERENCES link)")
        run(
            admin,
            "INSERT INTO link VALUES (1, 'link', '{{old_pkey,NULL},{old_id_seq,pg_class}}', 7), (2, 'note', NULL, 8)",
        )
        run(admin, "INSERT INTO note VALUES ('link'); CREATE DATABASE copy TEMPLATE main")
        query = (
            "SELECT target::text, others::text, n FROM link JOIN note USING (target) WHERE target = 'link'::regclass"
        )
        with connect(database, "copy") as copy:
            assert copy.execute(query).fetchall() == [("link", "{{old_pkey,NULL},{old_id_seq,pg_class}}", 7)]


@pytest.mark.parametrize("more", ["o oid GENERATED ALWAYS AS (target::oid) STORED", "CHECK (target::oid > 0)"])
def test_values_of_regclass_that_an_expression_reads_are_refused(more):
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, f"CREATE TABLE link (target regclass, {more}); INSERT INTO link VALUES ('link')")
        assert state_of(admin, "CREATE DATABASE copy TEMPLATE main") == "0A000"
