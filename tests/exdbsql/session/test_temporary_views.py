"""Temporary views under the DDL of another session. The results are PostgreSQL's."""

import pytest

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.log.features import EntryRules
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.errors import ProgrammingError

SETUP = """
CREATE SCHEMA s; CREATE TYPE s.e AS ENUM ('x'); CREATE SEQUENCE s.q;
CREATE TABLE s.one (unused int, a int, b int); INSERT INTO s.one VALUES (0, 1, 2);
CREATE TABLE s.two (a int); INSERT INTO s.two VALUES (3); CREATE VIEW s.p AS SELECT b AS c FROM s.one;
CREATE TEMP VIEW v AS SELECT one.a, b, two.a AS d, c, 'x'::s.e, nextval('s.q') > 0 AS n FROM s.one, s.two, s.p;
CREATE TEMP VIEW w AS SELECT * FROM v"""
ROWS = [(1, 2, 3, 2, "x", True)]
LISTED = "SELECT relname, relnatts FROM pg_class WHERE relpersistence = 't' ORDER BY 1"
SWAP = "ALTER TABLE s.one RENAME a TO z; ALTER TABLE s.one RENAME b TO a; ALTER TABLE s.one RENAME z TO b"
KEEPING = [
    "ALTER TABLE s.one RENAME a TO z",
    SWAP,
    f"BEGIN; {SWAP}; COMMIT",
    f"BEGIN; {SWAP}; ALTER TABLE s.one ALTER unused TYPE text; COMMIT",
    f"BEGIN; TRUNCATE s.one; {SWAP}; INSERT INTO s.one VALUES (0, 1, 2); COMMIT",
    "ALTER TABLE s.one DROP unused; ALTER TABLE s.one RENAME a TO z; ALTER TABLE s.one ADD a int",
    "ALTER TABLE s.one RENAME TO z; ALTER TABLE s.two RENAME TO one; ALTER TABLE s.z RENAME TO two",
    "ALTER TABLE s.one SET SCHEMA public; CREATE TABLE s.one (a int, b int)",
    "ALTER SCHEMA s RENAME TO z",
    "ALTER VIEW s.p RENAME c TO z; ALTER VIEW s.p RENAME TO z",
    "ALTER TYPE s.e RENAME TO z; ALTER SEQUENCE s.q RENAME TO y",
    "CREATE OR REPLACE VIEW s.p AS SELECT 2 AS c, 5 AS b",
]
DROPPING = [
    "DROP TABLE s.two CASCADE; CREATE TABLE s.two (a int)",
    "ALTER TABLE s.one DROP a CASCADE, ADD a int",
    "BEGIN; ALTER TABLE s.two DROP a CASCADE; ALTER TABLE s.two ADD z int; COMMIT",
    *(f"DROP {what} CASCADE" for what in ("VIEW s.p", "TYPE s.e", "SEQUENCE s.q", "SCHEMA s")),
]


def run(con, script):
    con.autocommit = True
    for statement in script.split(";"):
        con.execute(statement)


@pytest.fixture
def owner(connect, query):
    con = connect()
    run(con, f"BEGIN; {SETUP}; COMMIT")
    assert query(con, "TABLE w") == ROWS
    return con


@pytest.mark.sampled
@pytest.mark.parametrize("script", KEEPING)
def test_a_view_keeps_its_result(owner, connect, query, script):
    run(connect(), script)
    assert query(owner, "TABLE w") == ROWS
    assert query(owner, LISTED) == [("v", 6), ("w", 6)]
    run(owner, "ALTER VIEW v RENAME TO renamed")
    assert query(owner, "TABLE w") == ROWS


@pytest.mark.sampled
@pytest.mark.parametrize("script", DROPPING)
def test_cascade_drops_a_view(owner, connect, query, script):
    run(connect(), script)
    assert query(owner, LISTED) == []
    with pytest.raises(ProgrammingError, match='relation "w" does not exist'):
        owner.execute("TABLE w")
    run(owner, "CREATE TEMP VIEW w AS SELECT 1")
    assert query(owner, "TABLE w") == [(1,)]


def test_both_sessions_rename(owner, connect, query):
    run(owner, f"BEGIN; {SWAP}")
    run(connect(), "ALTER TABLE s.two RENAME a TO z")
    run(owner, "COMMIT")
    assert query(owner, "TABLE w") == ROWS


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("script", "has_ids", "is_kept"),
    [
        *((script, True, True) for script in KEEPING[:6]),
        (DROPPING[1], True, False),
        (SWAP, False, False),
        ("ALTER TABLE s.one ADD z int", False, True),
    ],
)
def test_ddl_that_arrives_in_a_snapshot(script, has_ids, is_kept):
    permanent, _, temporary = SETUP.partition("CREATE TEMP")
    with Database("db", Engine(Dictionary())) as source, Database("db", Engine(Dictionary())) as target:
        for database in (source, target):
            database.engine.features.rules = EntryRules(records_layouts=has_ids)
            run(database.connect(), f"{permanent} ALTER TABLE s.two DROP a, ADD a int DEFAULT 3")
        con = target.connect()
        run(con, f"CREATE TEMP {temporary}")
        run(source.connect(), script)
        target.engine.import_replicated(source.engine.export_replicated())
        if is_kept:
            assert con.execute("SELECT * FROM w").fetchall() == ROWS
        else:
            assert con.execute(LISTED).fetchall() == []


def test_a_view_follows_functions_and_labels(owner, connect, query):
    run(owner, "CREATE FUNCTION f(bigint) RETURNS int RETURN 1; CREATE TEMP VIEW called AS SELECT f(0), 'x'::s.e")
    other = connect()
    run(other, "ALTER FUNCTION f RENAME TO g; CREATE FUNCTION g(int) RETURNS int RETURN 2")
    run(other, "ALTER TYPE s.e RENAME VALUE 'x' TO 'y'; ALTER TYPE s.e ADD VALUE 'x'")
    assert query(owner, "SELECT f, e FROM called") == [(1, "y")]


def test_a_view_does_not_read_the_field_that_takes_over_a_name(owner, connect):
    run(owner, "CREATE TYPE point2 AS (x int, y int); CREATE TEMP VIEW xs AS SELECT (NULL::point2).x")
    run(connect(), "ALTER TYPE point2 RENAME ATTRIBUTE x TO z; ALTER TYPE point2 RENAME ATTRIBUTE y TO x")
    with pytest.raises(ProgrammingError, match='relation "xs" does not exist'):
        owner.execute("TABLE xs")


DEFAULT = "CREATE TEMP TABLE t (a int DEFAULT s.f(0) * nextval('s.n') CHECK (s.f(a) = 1))"
INSERT = "INSERT INTO t DEFAULT VALUES RETURNING a"
BODY = "CREATE FUNCTION pg_temp.g(k s.e) RETURNS int RETURN (SELECT a FROM s.one WHERE k = 'x')"


@pytest.mark.sampled
@pytest.mark.parametrize("is_own", [True, False])
@pytest.mark.parametrize(
    ("definition", "script", "use"),
    [
        (DEFAULT, "CREATE FUNCTION s.f(int) RETURNS int RETURN 2", INSERT),
        (DEFAULT, "ALTER SEQUENCE s.n RENAME TO z; CREATE SEQUENCE s.n START 5", INSERT),
        (DEFAULT, "ALTER SCHEMA s RENAME TO z", INSERT),
        (BODY, f"{SWAP}; ALTER TABLE s.one ADD k s.e; ALTER TYPE s.e RENAME TO z", "SELECT pg_temp.g('x')"),
        ("SELECT", "ALTER VIEW s.p RENAME TO z; CREATE VIEW s.p AS SELECT 0 AS c", "SELECT c - 1 FROM w"),
        ("SELECT", "ALTER TYPE s.e RENAME TO z; CREATE TYPE s.e AS ENUM ('y')", "SELECT a FROM w"),
    ],
)
def test_definitions_keep_their_objects(owner, connect, query, definition, script, use, is_own):
    run(owner, f"CREATE FUNCTION s.f(numeric) RETURNS int RETURN 1; CREATE SEQUENCE s.n; {definition}")
    run(owner if is_own else connect(), script)
    assert query(owner, use) == [(1,)]
