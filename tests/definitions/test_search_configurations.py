"""The limits that keep indexes on text search configurations right. The transcript of this name has the results."""

from contextlib import closing, suppress

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.database.startup_schema import load_startup_schema
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.files import canonical

SETUP = "CREATE TEXT SEARCH CONFIGURATION own (COPY = english); CREATE TABLE t (body text, c regconfig)"
ALTER = "ALTER TEXT SEARCH CONFIGURATION own ALTER MAPPING FOR asciiword WITH simple"
INDEX = "CREATE INDEX ON t USING gin (to_tsvector('own', body))"
FUNCTION = "CREATE FUNCTION f(text) RETURNS tsvector IMMUTABLE LANGUAGE sql AS $$SELECT to_tsvector('own', $1)$$;"


def run(con, script):
    for statement in script.split(";"):
        cursor = con.execute(statement)
    return cursor.fetchall() if cursor.description else None


@pytest.fixture
def database():
    with Database("test", Engine(Dictionary(), debug=True)) as made:
        yield made


@pytest.fixture
def con(database):
    made = database.connect()
    made.autocommit = True
    run(made, SETUP)
    return made


@pytest.mark.parametrize(
    "script",
    [
        f"{INDEX}; {ALTER}",
        f"ALTER TABLE t ADD g tsvector GENERATED ALWAYS AS (to_tsvector('own', body)) STORED; {ALTER}",
        f"CREATE TEMP TABLE s (a text CHECK (to_tsvector('own', a) <> '')); {ALTER}",
        f"{FUNCTION} ALTER TABLE t ADD g tsvector GENERATED ALWAYS AS (f(body)) STORED; {ALTER}",
        f"{FUNCTION} CREATE INDEX ON t USING gin (f(body)); {ALTER}",
        f"{FUNCTION} CREATE INDEX ON t USING gin (f(body)); DROP TEXT SEARCH CONFIGURATION own",
        f"{FUNCTION} CREATE INDEX ON t USING gin (f(body)); ALTER TEXT SEARCH CONFIGURATION own RENAME TO other",
        "CREATE INDEX ON t USING gin (to_tsvector(c, body)); INSERT INTO t VALUES ('a', 'own')",
        "CREATE INDEX ON t ((body::regconfig))",
        "CREATE INDEX ON t ((c::text))",
        "DROP TEXT SEARCH CONFIGURATION own; CREATE INDEX ON t ((c::text)); CREATE TEXT SEARCH CONFIGURATION o (COPY = simple)",
        ALTER.replace("own", "english"),
        "CREATE TEXT SEARCH DICTIONARY d (template = ispell, DictFile = en_us, AffFile = en_us)",
        "CREATE TEXT SEARCH DICTIONARY d (template = simple, StopWords = zulip_english)",
        "CREATE TEXT SEARCH DICTIONARY d (template = simple); ALTER TEXT SEARCH DICTIONARY d (accept = false)",
    ],
)
def test_refusals(con, script):
    *setup, last = script.split(";")
    for statement in setup:
        con.execute(statement)
    with pytest.raises(exdbsql.NotSupportedError):
        con.execute(last)


def test_queries_follow_a_change_and_use_an_index(con):
    query = "SELECT to_tsvector('own', body)::text, to_tsvector(c, body)::text, to_tsquery('own', 'cats')::text FROM t"
    assert run(con, f"INSERT INTO t VALUES ('cats', 'own'); {query}") == [("'cat':1", "'cat':1", "'cat'")]
    assert run(con, f"BEGIN; {ALTER}; {query}") == [("'cats':1", "'cats':1", "'cats'")]
    assert run(con, f"ROLLBACK; {query}") == [("'cat':1", "'cat':1", "'cat'")]
    assert con.execute("SELECT to_tsvector(?, 'cats')::text", ["own"]).fetchall() == [("'cat':1",)]
    run(con, f"INSERT INTO t SELECT 'w' || g FROM generate_series(1, 2000) g; {INDEX}")
    assert "t_to_tsvector_idx" in str(run(con, "EXPLAIN SELECT * FROM t WHERE to_tsvector('own', body) @@ 'cat'"))


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("change", [ALTER, "DROP TEXT SEARCH CONFIGURATION own"])
@pytest.mark.parametrize("key", ["to_tsvector('own', body)", "f(body)"])
def test_a_concurrent_index_gives_the_rows_of_a_scan(database, con, key, change, order):
    run(con, f"{FUNCTION} INSERT INTO t SELECT 'cats' UNION ALL SELECT 'w' || g FROM generate_series(1, 500) g")
    sessions = database.connect(), database.connect()
    for own, statement in zip(sessions, (f"CREATE INDEX i ON t USING gin ({key})", change)[::order], strict=True):
        own.execute(statement)
    for own in sessions:
        with suppress(exdbsql.Error):
            own.commit()
    if "i" in database.dictionary.indexes:
        assert run(con, f"SELECT body FROM t WHERE {key} @@ to_tsquery('own', 'cats')") == [("cats",)]


def test_they_belong_to_a_database(database, con):
    before = database.dictionary
    run(con, "CREATE DATABASE one")
    with closing(database.open_session(database="one")) as other:
        other.autocommit = True
        for (
            statement
        ) in f"CREATE EXTENSION unaccent; {SETUP}; {ALTER.replace('simple', 'unaccent, simple')}; {INDEX}".split(";"):
            other.execute(statement)
    run(con, "ALTER DATABASE one RENAME TO two; ALTER DATABASE two SET default_text_search_config = 'public.own'")
    with closing(database.open_session(database="two")) as other:
        other.execute("INSERT INTO t VALUES ('cats')")
        assert other.execute("SELECT body FROM t WHERE to_tsvector('own', body) @@ to_tsquery('cats')").rows == [
            ("cats",)
        ]
    assert canonical(database.dictionary).difference(database.dictionary) == []
    run(con, "DROP DATABASE two")
    assert database.dictionary.difference(before) == []


def test_only_owners_change_them(con):
    run(
        con,
        "CREATE ROLE ann; CREATE SCHEMA hidden; CREATE TEXT SEARCH CONFIGURATION hidden.c (COPY = own); SET ROLE ann",
    )
    for statement in (ALTER, "DROP TEXT SEARCH CONFIGURATION own", "SELECT 'hidden.c'::regconfig", SETUP.split(";")[0]):
        with pytest.raises(exdbsql.Error) as raised:
            con.execute(statement.replace("own (", "mine ("))
        assert raised.value.sqlstate == "42501"
    run(con, f"RESET ROLE; ALTER TEXT SEARCH CONFIGURATION own OWNER TO ann; SET ROLE ann; {ALTER}")


@pytest.mark.parametrize("language", ["sql", "plpgsql"])
def test_a_new_index_has_the_new_mappings(con, language):
    body = "SELECT to_tsvector('own', $1)" if language == "sql" else "BEGIN RETURN to_tsvector('own', $1); END"
    con.execute(f"CREATE FUNCTION f(text) RETURNS tsvector IMMUTABLE LANGUAGE {language} AS $${body}$$")
    run(con, "INSERT INTO t SELECT 'cats' UNION ALL SELECT 'w' || g FROM generate_series(1, 500) g")
    create = (
        "CREATE INDEX i ON t USING gin (f(body)); ALTER TABLE t ADD g text GENERATED ALWAYS AS (f(body)::text) STORED"
    )
    run(con, f"{create}; DROP INDEX i; ALTER TABLE t DROP g; {ALTER}; {create}")
    assert run(con, "SELECT g FROM t WHERE f(body) @@ 'cats'") == [("'cats':1",)]


def test_a_start_up_schema_has_them():
    watch = "CREATE FUNCTION w() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'"
    known = load_startup_schema(
        f"{watch}; CREATE EVENT TRIGGER e ON ddl_command_end EXECUTE FUNCTION w(); {SETUP}; {ALTER}; {INDEX}"
    )
    assert (len(known.event_triggers), list(known.search_configurations)) == (1, ["own"])
    assert canonical(known).difference(known) == []


def test_a_part_of_a_word_does_not_name_a_configuration():
    with exdbsql.connect() as con:
        con.execute("CREATE FUNCTION tagged(text) RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT 'accent' || $1$$")
        con.execute("CREATE TABLE word (a text)")
        con.execute("CREATE INDEX ON word (tagged(a))")
        con.execute("CREATE TEXT SEARCH CONFIGURATION en (COPY = english)")
        assert con.execute("SELECT to_tsvector('en', 'pears')::text").fetchone() == ("'pear':1",)
