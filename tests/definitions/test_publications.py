"""What a consumer gets of publications, and their life in databases, start-up schemas and concurrent transactions.

The transcript ``publications`` compares the statements and the catalogs with PostgreSQL.
"""

from contextlib import closing, suppress
from datetime import UTC, datetime

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.database.startup_schema import load_startup_schema
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.definitions.row_functions import condition_function
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.files import canonical
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.model.published import published, replica_identity

TABLES = """
CREATE TABLE root (k int NOT NULL, v text, g int GENERATED ALWAYS AS (k) STORED) PARTITION BY LIST (k);
CREATE TABLE leaf (g int GENERATED ALWAYS AS (k) STORED, v text, k int NOT NULL);
ALTER TABLE root ATTACH PARTITION leaf DEFAULT;
"""
PUBLICATIONS = """
CREATE PUBLICATION empty;
CREATE PUBLICATION low FOR TABLE leaf WHERE (k < 3) WITH (publish = 'insert, update');
CREATE PUBLICATION high FOR TABLE leaf (k, v) WHERE (k > 7) WITH (publish = 'insert');
CREATE PUBLICATION narrow FOR TABLE leaf (k);
CREATE PUBLICATION whole FOR TABLE root WITH (publish = 'insert');
CREATE PUBLICATION top FOR TABLE root WHERE (k = 5) WITH (publish = 'delete', publish_via_partition_root);
"""
FULL = "ALTER TABLE leaf REPLICA IDENTITY FULL;"


@pytest.fixture
def database():
    with Database("test", Engine(Dictionary(), debug=True)) as made:
        yield made


def run(con, script):
    for statement in filter(str.strip, script.split(";")):
        con.execute(statement)


def test_several_publications_combine():
    known = load_startup_schema(TABLES + PUBLICATIONS)

    def sent(*names):
        found = published(known, "", names, known.tables["leaf"])
        return found and (found.relation.name, found.positions, sorted(found.actions), found.filters)

    assert sent("empty") is None
    either = {"insert": "(k < 3) OR (k > 7)", "update": "(k < 3)"}
    assert sent("low", "high", "empty") == ("leaf", (1, 2), ["insert", "update"], either)
    assert sent("low", "whole") == ("leaf", (1, 2), ["insert", "update"], {"update": "(k < 3)"})
    assert sent("high", "top") == ("root", (2, 1), ["delete", "insert"], {"delete": "(k = 5)"})
    with pytest.raises(exdbsql.NotSupportedError, match="different column lists"):
        sent("low", "narrow")
    with pytest.raises(exdbsql.ProgrammingError, match='publication "absent" does not exist'):
        sent("absent")


def test_a_row_filter_does_not_depend_on_a_time_zone(database):
    con = database.connect()
    run(con, "SET TIME ZONE 'Asia/Tokyo'; CREATE TABLE t (at timestamptz)")
    con.execute("CREATE PUBLICATION p FOR TABLE t WHERE (at > '2020-01-02 05:00' AND at::date = '2020-01-01')")
    con.commit()
    table = database.dictionary.tables["t"]
    text = published(database.dictionary, "", ["p"], table).filters["insert"]
    passes = condition_function(text, database.engine, table)
    assert [passes((datetime(2020, 1, 1, hour, tzinfo=UTC),)) for hour in (19, 21)] == [False, True]


def test_the_canonical_form_keeps_replica_identities_beside_a_publication():
    for rows in ("", "COPY root (k, v) FROM stdin;\n1\tit's\n\\.\n"):
        known = load_startup_schema(TABLES + FULL + rows + "CREATE /* all */ PUBLICATION p FOR ALL TABLES;")
        assert replica_identity(canonical(known), known.tables["leaf"]) == ("f", ("g", "v", "k"))


def test_a_replica_identity_does_not_make_a_database_differ_from_its_schema_file(database):
    with database.connect() as con:
        run(con, TABLES + FULL)
    file = load_startup_schema(TABLES + FULL)
    assert database.dictionary.replica_identities
    assert (database.dictionary.difference(file), database.dictionary.digest()) == ([], file.digest())


@pytest.mark.parametrize(
    "action", [*(f"REPLICA IDENTITY USING INDEX {one}" for one in ("t_b_key", "plain", "sum")), "ALTER a DROP NOT NULL"]
)
def test_an_unfit_index_is_an_error_only_beside_a_publication(database, action):
    con = database.connect()
    con.autocommit = True
    run(con, "CREATE TABLE t (a int NOT NULL UNIQUE, b int UNIQUE); ALTER TABLE t REPLICA IDENTITY USING INDEX t_a_key")
    run(con, "CREATE INDEX plain ON t (a); CREATE UNIQUE INDEX sum ON t ((a + 1)); CREATE PUBLICATION p")
    with pytest.raises(exdbsql.Error, match="as replica identity"):
        con.execute(f"ALTER TABLE t {action}")
    run(con, "DROP PUBLICATION p; CREATE DATABASE other")
    with closing(database.open_session(database="other")) as other:
        run(other, "CREATE PUBLICATION p; COMMIT")
    con.execute(f"ALTER TABLE t {action}")
    assert con.session.take_notices()[0].startswith('WARNING: table "t" has no replica identity')
    con.execute("CREATE PUBLICATION p FOR TABLE t")
    with pytest.raises(exdbsql.Error, match="does not have a replica identity"):
        con.execute("DELETE FROM t")


def test_they_belong_to_a_database(database):
    con = database.connect()
    con.autocommit = True
    run(con, "CREATE ROLE ann; CREATE PUBLICATION low FOR ALL TABLES")
    before = database.dictionary
    con.execute("CREATE DATABASE one")
    with closing(database.open_session(database="one")) as other:
        other.autocommit = True
        run(other, TABLES + "DELETE FROM leaf;" + FULL + PUBLICATIONS)
        run(other, "ALTER PUBLICATION low ADD TABLES IN SCHEMA public; ALTER PUBLICATION low OWNER TO ann")
        queries = [f"TABLE pg_publication{suffix}" for suffix in ("", "_rel", "_namespace", "_tables")]
        rows = [other.execute(one).rows for one in queries]
    assert con.execute("SELECT pubname FROM pg_publication").fetchall() == [("low",)]
    con.execute("ALTER DATABASE one RENAME TO two")
    with closing(database.open_session(database="two")) as other:
        assert [other.execute(one).rows for one in queries] == rows
    known = database.dictionary
    assert dictionary_from_wire(Dictionary, dictionary_to_wire(known)) == known
    assert canonical(known).difference(known) == []
    con.execute("DROP DATABASE two")
    assert (database.dictionary.difference(before), database.dictionary.access) == ([], before.access)


@pytest.mark.parametrize(
    "pair",
    [
        ("DROP PUBLICATION p", "ALTER PUBLICATION p ADD TABLE t"),
        ("DROP SCHEMA s", "ALTER PUBLICATION p ADD TABLES IN SCHEMA s"),
        ("ALTER PUBLICATION p ADD TABLE t (a)", "ALTER PUBLICATION p ADD TABLES IN SCHEMA s"),
        ("ALTER TABLE t RENAME a TO b", "ALTER PUBLICATION p ADD TABLE t WHERE (a > 1)"),
        ("DROP INDEX i", "ALTER TABLE t REPLICA IDENTITY USING INDEX i"),
    ],
)
@pytest.mark.parametrize("order", [1, -1])
def test_concurrent_changes_leave_valid_definitions(database, pair, order):
    first, second = database.connect(), database.connect()
    run(first, "CREATE TABLE t (a int NOT NULL); CREATE UNIQUE INDEX i ON t (a); CREATE SCHEMA s; CREATE PUBLICATION p")
    first.commit()
    for con, statement in zip((first, second), pair[::order], strict=True):
        con.execute(statement)
    first.commit()
    with suppress(exdbsql.ProgrammingError):  # After a conflict, the commit runs its DDL again.
        second.commit()
    known = database.dictionary
    again = canonical(known)
    assert (again.published_tables, again.published_schemas) == (known.published_tables, known.published_schemas)


@pytest.mark.parametrize("change", ["UPDATE t SET n = 1 WHERE id = ?", "DELETE FROM t WHERE id = ?"])
def test_a_cached_plan_follows_the_publications(database, change):
    con = database.connect()
    con.autocommit = True
    run(con, "CREATE TABLE t (id int PRIMARY KEY, n int); ALTER TABLE t REPLICA IDENTITY NOTHING")
    for ddl in ("CREATE PUBLICATION p FOR TABLE t", "ALTER PUBLICATION p ADD TABLE t"):
        con.executemany(change, [(1,)] * 50)
        con.execute(change, (1,))
        con.execute(ddl)
        for execute, values in ((con.execute, (1,)), (con.executemany, [(1,)] * 50)):
            with pytest.raises(exdbsql.Error, match="does not have a replica identity"):
                execute(change, values)
        con.execute("ALTER PUBLICATION p DROP TABLE t")


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p",
        "ALTER SUBSCRIPTION s SET PUBLICATION p",
        "ALTER SUBSCRIPTION s OWNER TO exdb",
        "DROP SUBSCRIPTION s",
    ],
)
def test_subscriptions_are_refused_by_name(database, statement):
    with pytest.raises(exdbsql.NotSupportedError, match=" ".join(statement.split()[:2])):
        database.connect().execute(statement)
