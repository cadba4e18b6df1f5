"""DDL on partitions beside other transactions, in a cluster, and in scripts. The transcripts cover its rules."""

import pytest

import exdbsql
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.schema.ddl.files import canonical

TREE = (
    "CREATE TABLE p (k int, v text) PARTITION BY LIST (k)",
    "CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)",
    "CREATE TABLE loose (v text, k int)",
)
DEFAULT = "CREATE TABLE rest PARTITION OF p DEFAULT"
CREATE = "CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2)"
ATTACH = "ALTER TABLE p ATTACH PARTITION loose FOR VALUES IN (2)"
DETACH = "ALTER TABLE p DETACH PARTITION p1"


def run(con, *statements):
    """The SQLSTATE of the first statement that fails, or None."""
    try:
        for statement in statements:
            con.execute(statement)
    except exdbsql.Error as error:
        con.rollback()
        return error.sqlstate
    return None


@pytest.fixture(params=["standalone", "cluster"])
def pair(request):
    is_cluster = request.param == "cluster"
    one, other = request.getfixturevalue("nodes")[:2] if is_cluster else [request.getfixturevalue("database")] * 2
    first, second = one.connect(), other.connect()
    assert run(first, *TREE, "COMMIT") is None
    return first, second


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("write", "ddl"),
    [
        ("INSERT INTO p VALUES (2)", CREATE),
        ("INSERT INTO rest VALUES (2)", ATTACH),
        ("INSERT INTO loose (k) VALUES (3)", ATTACH),
        ("INSERT INTO p VALUES (1)", DETACH),
        ("INSERT INTO p VALUES (1)", "DROP TABLE p1"),
    ],
)
def test_an_earlier_optimistic_writer_aborts(pair, write, ddl):
    first, second = pair
    assert run(first, DEFAULT, "COMMIT", "BEGIN ISOLATION LEVEL REPEATABLE READ", write) is None
    assert run(second, ddl, "COMMIT") is None
    assert run(first, "SELECT 1", "COMMIT") == "40001"


@pytest.mark.parametrize(
    ("write", "ddl"), [("INSERT INTO p VALUES (2)", CREATE), ("INSERT INTO loose VALUES ('', 3)", ATTACH)]
)
def test_a_row_that_commits_first_is_validated(pair, write, ddl):
    first, second = pair
    assert run(first, DEFAULT, "COMMIT", ddl) is None
    assert run(second, write, "COMMIT") is None
    assert run(first, "COMMIT") == "23514"


@pytest.mark.parametrize("start", ["SELECT 1", "CREATE TABLE unrelated ()"])
@pytest.mark.parametrize(("key", "ddl", "former"), [(1, DETACH, "p1"), (2, CREATE, "rest")])
def test_a_later_write_does_not_use_the_former_bounds(pair, start, key, ddl, former):
    first, second = pair
    write = f"INSERT INTO p VALUES ({key})"
    assert run(first, DEFAULT, "COMMIT", write, "ROLLBACK", "BEGIN ISOLATION LEVEL READ COMMITTED", start) is None
    assert run(second, ddl, "COMMIT") is None
    assert run(first, write, "COMMIT") in (None, "40001")
    assert first.execute(f"SELECT * FROM {former}").fetchall() == []


@pytest.mark.sampled
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    "rivals",
    [
        ([CREATE], [ATTACH]),
        ([CREATE], [DEFAULT, "INSERT INTO p VALUES (2)"]),
        ([ATTACH], ["ALTER TABLE p ADD w int"]),
        ([ATTACH], ["ALTER TABLE loose ADD w int"]),
    ],
)
def test_one_of_two_incompatible_changes_fails(pair, rivals, order):
    (first, second), (early, late) = pair, rivals[::order]
    assert run(first, *early) is None
    assert run(second, *late, "COMMIT") is None
    if run(first, "SELECT 1", "COMMIT") is None:  # A replay may add the column to the new partition too.
        assert run(first, "SELECT p.w, loose.w FROM p, loose") is None


@pytest.mark.parametrize(
    ("ddl", "expected"),
    [
        (CREATE, {"p": "AccessExclusive", "rest": "AccessExclusive"}),
        (ATTACH, {"p": "ShareUpdateExclusive", "rest": "AccessExclusive", "loose": "AccessExclusive"}),
        (DETACH, dict.fromkeys(["p", "p1", "rest"], "AccessExclusive")),
        ("CREATE INDEX ON p (k)", dict.fromkeys(["p", "p1", "rest"], "Share")),
        ("LOCK p IN SHARE MODE", dict.fromkeys(["p", "p1", "rest"], "Share")),
        ("LOCK ONLY p IN SHARE MODE", {"p": "Share"}),
    ],
)
def test_locks(database, ddl, expected):
    con = database.connect()
    assert run(con, *TREE, DEFAULT, "SET row_locks = wait", "COMMIT", ddl) is None
    held = database.connect().execute("SELECT relname, mode FROM pg_locks JOIN pg_class ON oid = relation")
    assert {name: mode.removesuffix("Lock") for name, mode in held} == expected | {"pg_locks": "AccessShare"}


def test_the_function_of_a_key_stays(pair):
    first, second = pair
    define = "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE RETURN $1 + {}".format
    assert run(first, define(1), "COMMIT", define(2)) is None
    assert run(second, "CREATE TABLE q (k int) PARTITION BY LIST (f(k))", "COMMIT", define(3)) == "0A000"
    assert run(first, "COMMIT") in ("0A000", "40001")


def test_a_distributed_tree(nodes):
    con = nodes[0].connect()
    parent = "CREATE DISTRIBUTED TABLE p (k int PRIMARY KEY, v text) PARTITION BY LIST (k)"
    assert run(con, parent, "COMMIT", TREE[1], "COMMIT", DEFAULT, "COMMIT") is None
    assert run(con, "ALTER TABLE p ADD w int DEFAULT 1 CHECK (w > 0)", "CREATE INDEX ON p (w)", "COMMIT") is None
    assert ExchangeTables(con.session, ["p"], {"p": "k > 0"}).filters().keys() == {"p1", "rest"}
    assert run(con, CREATE) == "0A000"
    assert run(con, CREATE.replace("TABLE", "REPLICATED TABLE")) == "42809"
    assert run(con, "DROP TABLE rest", DETACH, "COMMIT") is None
    assert run(con, "ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1)") == "0A000"


def test_a_role_must_own_both_tables(database):
    con = database.connect()
    assert run(con, *TREE, "CREATE ROLE ann", "GRANT CREATE ON SCHEMA public TO ann", "COMMIT") is None
    assert run(con, "SET ROLE ann", CREATE) == "42501"
    for owned in ("p", "loose"):
        assert run(con, f"ALTER TABLE {owned} OWNER TO ann", "SET ROLE ann", ATTACH) == "42501"
    assert run(con, "ALTER TABLE p OWNER TO ann", "SET ROLE ann", CREATE, "TRUNCATE p", "DROP TABLE p") is None


def test_the_script_of_a_dictionary_recreates_the_tree(database):
    statements = (
        "CREATE FUNCTION noop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
        "CREATE TRIGGER each_row BEFORE UPDATE ON p FOR EACH ROW EXECUTE FUNCTION noop()",
        f"{DEFAULT} PARTITION BY RANGE (v)",
        "CREATE TABLE a PARTITION OF rest FOR VALUES FROM ('it''s') TO (MAXVALUE)",
        "ALTER TABLE ONLY rest DISABLE TRIGGER each_row",
        "ALTER TABLE p ADD PRIMARY KEY (k, v), ADD CHECK (k > 0) NOT VALID, ADD FOREIGN KEY (k, v) REFERENCES p",
        "CREATE INDEX ON p (lower(v))",
    )
    assert run(database.connect(), *TREE, ATTACH, *statements, "COMMIT") is None
    assert canonical(database.dictionary).difference(database.dictionary) == []


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("removal", [DETACH, "DROP TABLE p1"])
def test_a_new_foreign_key_and_the_removal_of_its_rows_do_not_both_commit(pair, removal, order):
    first, second = pair
    rows = "INSERT INTO p VALUES (1)", "INSERT INTO loose (k) VALUES (1)"
    assert run(first, "ALTER TABLE p ADD UNIQUE (k)", *rows, "COMMIT") is None
    slow, fast = ("ALTER TABLE loose ADD FOREIGN KEY (k) REFERENCES p (k)", removal)[::order]
    assert run(first, slow) is None
    assert run(second, fast, "COMMIT") is None
    assert run(first, "COMMIT") == "23503"


def test_a_converted_value_cannot_reference_a_detached_partition(pair):
    first, second = pair
    keys = "ALTER TABLE p ADD UNIQUE (k)", "ALTER TABLE loose ADD FOREIGN KEY (k) REFERENCES p (k)"
    assert run(first, *keys, "INSERT INTO p VALUES (1)", "INSERT INTO loose DEFAULT VALUES", "COMMIT") is None
    assert run(first, "ALTER TABLE loose ALTER k TYPE int USING 1") is None
    assert run(second, DETACH, "COMMIT") is None
    assert run(first, "COMMIT") == "23503"


def test_detach_does_not_break_a_view_that_converts_rows(con):
    function = "CREATE FUNCTION key_of(p) RETURNS int RETURN $1.k"
    assert run(con, *TREE, function, "CREATE VIEW keys AS SELECT key_of(p1) FROM p1") is None
    assert run(con, DETACH) == "0A000"
