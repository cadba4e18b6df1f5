"""Constraints that are added to a DISTRIBUTED table while the rows of another node break them."""

import pytest

import exdbsql as exdb
from exdbsql.engine.ddl.node_local_rows import successors
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.schema.dictionary_wire import dictionary_for_client, dictionary_from_wire
from exdbsql.schema.threads.steps import run_steps
from waiting import eventually

from .absent_node import Cluster

COLUMNS = "id int PRIMARY KEY, n int, code text, qty int, owner int, note text"
ROWS = """(1, NULL, 'a', 1, 1, ''), (2, 2, 'twin', 1, 1, ''), (3, 3, 'twin', 1, NULL, ''), (4, 4, 'd', -1, 1, ''),
    (5, 5, 'e', 1, 9, ''), (6, 6, 'f', 1, 1, '')"""
CONSTRAINTS = (
    "ALTER TABLE v ALTER n SET NOT NULL",
    "ALTER TABLE v ADD CONSTRAINT one_code UNIQUE (code)",
    "ALTER TABLE v ADD CONSTRAINT positive CHECK (qty > 0)",
    "ALTER TABLE v ADD CONSTRAINT owned FOREIGN KEY (owner) REFERENCES p",
)
BROKEN = [(1, "23502"), (2, "23505"), (3, "23505"), (4, "23514"), (5, "23503")]
STORAGE = ["memory", pytest.param("disk", marks=[pytest.mark.slow, pytest.mark.rocksdb])]


def run(con, *statements):
    for text in statements:
        cursor = con.execute(text)
    return cursor.fetchall() if cursor.description else None


def listed(con, view="exdb_violations"):
    return run(con, f"SELECT (key ->> 'id')::int, sqlstate FROM {view} ORDER BY 1")


def error_of(con, *statements):
    with pytest.raises(exdb.Error) as raised:
        run(con, *statements)
    con.execute("ROLLBACK")
    return raised.value


def ship(source, target):
    exchange = target.engine.exchange
    shipments = list(source.engine.exchange.read_changes(exchange.vectors(["p", "v"])))
    run_steps(exchange.prepare("exchange", [(source.node_id, shipments)]))
    run_steps(exchange.finish("exchange", True))


@pytest.fixture
def storage():
    return "memory"


@pytest.fixture
def cluster(nodes, log, tmp_path, storage):
    """The node that can be away has `ROWS` in the table v, and in a table that never gets constraints."""
    made = Cluster(nodes, log, tmp_path)
    made.hub = nodes[0]
    rules = f"WITH (on_error = 'quarantine', on_conflict = 'newest', storage = {storage})"
    run(made.origin, f"CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY) {rules}", "INSERT INTO p VALUES (1)")
    for name in "v", "plain":
        run(made.origin, f"CREATE DISTRIBUTED TABLE {name} ({COLUMNS}) {rules}")
    run(made.origin, "CREATE INDEX ON v (n)", "CREATE INDEX ON v (qty, n)")
    ship(made.hub, made.absent)
    run(made.away, f"INSERT INTO v VALUES {ROWS}", f"INSERT INTO plain VALUES {ROWS}")
    return made


@pytest.fixture
def migrated(cluster):
    run(cluster.origin, *CONSTRAINTS)
    return cluster


QUERIES = """
SELECT id FROM # WHERE n IS NULL
SELECT id, n IS NOT NULL, n + 1, coalesce(n, 0), n > 2 FROM # ORDER BY id
SELECT count(n), sum(n), min(n), max(n), avg(n), count(DISTINCT code) FROM #
SELECT id FROM # WHERE n < 4 ORDER BY id
SELECT id FROM # ORDER BY n LIMIT 9
SELECT id FROM # ORDER BY n DESC LIMIT 2
SELECT id FROM # WHERE qty = 1 AND n > 2 ORDER BY n
SELECT id FROM # WHERE (qty, n) > (1, 2) ORDER BY qty, n LIMIT 9
SELECT id FROM # ORDER BY code, id DESC LIMIT 9
SELECT count(*) FROM (SELECT id FROM # WHERE code = 'twin' LIMIT 1) s
SELECT code FROM # WHERE code = 'twin' LIMIT 1
SELECT code, note FROM # WHERE code = 'twin'
SELECT id FROM # WHERE code IN ('twin', 'a') ORDER BY id
SELECT DISTINCT code FROM # ORDER BY 1
SELECT code, count(*) FROM # GROUP BY code ORDER BY 1
SELECT a.id, b.id FROM # a JOIN # b USING (code) ORDER BY 1, 2
SELECT a.id FROM # a LEFT JOIN # b USING (code) ORDER BY 1
SELECT id FROM plain WHERE code IN (SELECT code FROM #) ORDER BY 1
SELECT id FROM plain WHERE id NOT IN (SELECT n FROM #) ORDER BY 1
SELECT a.id FROM plain a LEFT JOIN # b USING (id) WHERE b.n IS NULL
SELECT a.id FROM # a JOIN p ON p.id = owner ORDER BY 1
SELECT id FROM # WHERE qty <= 0
SELECT id, rank() OVER (ORDER BY n) FROM # ORDER BY 1
""".strip().splitlines()


@pytest.mark.parametrize("storage", STORAGE)
@pytest.mark.parametrize("how", ["online", "snapshot"])
def test_older_rows_stay_and_queries_return_them(cluster, how, caplog):
    if how == "snapshot":
        cluster.leave()
    run(cluster.origin, *CONSTRAINTS)
    if how == "snapshot":
        cluster.come_back()
    assert (listed(cluster.away), listed(cluster.origin)) == (BROKEN, [])
    more = "SELECT i, i, i::text, 1, 1, '' FROM generate_series(10, 400) i"  # so that plans use the indexes
    run(cluster.away, f"INSERT INTO v {more}", f"INSERT INTO plain {more}")
    for query in QUERIES:
        expected = run(cluster.away, query.replace("#", "plain"))
        for _ in range(3):  # A repeated query gets a short form.
            assert run(cluster.away, query.replace("#", "v")) == expected, query
    assert error_of(cluster.away, "SELECT (SELECT id FROM v WHERE code = 'twin')").sqlstate == "21000"
    cluster.absent.engine.table("v").check()
    eventually(lambda: "table v has older rows on this node that break" in caplog.text, "the warning is logged")


@pytest.mark.parametrize("storage", STORAGE)
def test_new_writes_are_bound_and_older_rows_can_be_corrected(migrated):
    con = migrated.away
    for statement, state in (
        ("INSERT INTO v VALUES (7, NULL, 'g', 1, 1)", "23502"),
        ("INSERT INTO v VALUES (7, 7, 'twin', 1, 1)", "23505"),
        ("INSERT INTO v VALUES (7, 7, 'g', 0, 1)", "23514"),
        ("INSERT INTO v VALUES (7, 7, 'g', 1, 9)", "23503"),
        ("INSERT INTO v SELECT 7, n, 'g', 1, 1 FROM v WHERE id = 1", "23502"),
        ("UPDATE v SET note = 'x' WHERE id = 1", "23502"),
        ("UPDATE v SET note = 'x' WHERE id = 4", "23514"),
        ("UPDATE v SET code = 'twin' WHERE id = 6", "23505"),
    ):
        assert error_of(con, statement).sqlstate == state, statement
    run(con, "UPDATE v SET note = 'x', code = code, owner = owner WHERE id IN (2, 3, 5)")
    run(con, "INSERT INTO v VALUES (7, 7, 'twin', 1, 1) ON CONFLICT (code) DO NOTHING")
    run(con, "INSERT INTO v VALUES (7, 7, 'twin', 1, 1) ON CONFLICT (code) DO UPDATE SET note = 'y'")
    assert run(con, "SELECT count(*), count(*) FILTER (WHERE note = 'y') FROM v") == [(6, 1)]
    run(con, "UPDATE v SET n = 1 WHERE n IS NULL", "UPDATE v SET code = 'b' WHERE id = 2")
    run(con, "DELETE FROM v WHERE id = 4", "INSERT INTO p VALUES (9)")
    assert listed(con) == []


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=[pytest.mark.soak, pytest.mark.rocksdb])])
@pytest.mark.parametrize(
    ("statement", "state"),
    [
        *zip(CONSTRAINTS, ("23502", "23505", "23514", "23503"), strict=True),
        ("CREATE UNIQUE INDEX ON v (code)", "23505"),
        ("CREATE UNIQUE INDEX CONCURRENTLY ON v (upper(code)) WHERE qty > 0", "23505"),
        ("CREATE UNIQUE INDEX ON v ((2 * id / (qty + 1)))", "22012"),
        ("ALTER TABLE v ADD more int NOT NULL", "23502"),
        ("ALTER TABLE v ADD more int DEFAULT 1 UNIQUE", "23505"),
        ("ALTER TABLE v ADD more int DEFAULT 9 REFERENCES p", "23503"),
        ("ALTER TABLE v ADD more int DEFAULT 3 CHECK (more > id)", "23514"),
        ("ALTER TABLE v ADD CONSTRAINT c CHECK (qty > 0) NOT VALID, VALIDATE CONSTRAINT c", "23514"),
    ],
)
def test_only_the_rows_of_the_own_node_decide(cluster, statement, state):
    assert error_of(cluster.away, statement).sqlstate == state
    assert not cluster.absent.dictionary.tables["v"].has_late_constraints
    run(cluster.origin, "ALTER TABLE v ADD CHECK (id > 0)")
    assert error_of(cluster.away, statement).sqlstate == state
    assert error_of(cluster.away, "BEGIN", "UPDATE v SET note = 'x'", statement).sqlstate == state
    run(cluster.origin, statement)
    assert {found for _, found in listed(cluster.away)} == {state}
    assert run(cluster.away, "SELECT count(*) FROM v") == [(6,)]


def test_a_node_validates_only_the_new_constraint(migrated):
    run(migrated.away, "ALTER TABLE v ALTER note SET NOT NULL, ADD CHECK (id > 0), ADD UNIQUE (id, code), ADD x int")
    run(migrated.away, "ALTER TABLE v RENAME code TO label", "ALTER TABLE v ALTER n TYPE bigint")
    run(migrated.away, "ALTER TABLE v ALTER qty TYPE numeric", "ALTER TABLE v RESET (on_error)")
    assert listed(migrated.away) == BROKEN


@pytest.mark.parametrize("storage", STORAGE)
def test_a_transaction_corrects_rows_and_adds_the_constraints(cluster):
    run(cluster.present, f"INSERT INTO v VALUES {ROWS}")
    update = "UPDATE v SET n = id, code = id, qty = 1, owner = 1"
    run(cluster.away, "BEGIN", update, *CONSTRAINTS, "COMMIT")
    assert listed(cluster.away) == []
    assert len(listed(cluster.present)) == 6


def test_a_transaction_follows_other_ddl(cluster):
    run(cluster.origin, "SET row_locks = wait", "BEGIN", *CONSTRAINTS)
    run(cluster.present, "CREATE TABLE other (id int)")
    run(cluster.origin, "ALTER TABLE other ADD more int", "COMMIT")
    assert listed(cluster.away) == BROKEN


def test_an_open_transaction_keeps_its_earlier_writes(cluster):
    run(cluster.away, "BEGIN ISOLATION LEVEL READ COMMITTED", "INSERT INTO v (id) VALUES (0)")
    run(cluster.origin, CONSTRAINTS[0])
    assert run(cluster.away, "SELECT 1 FROM v", "COMMIT", "SELECT count(*) FROM v WHERE n IS NULL") == [(2,)]


@pytest.mark.parametrize("storage", STORAGE)
def test_a_receiver_quarantines_the_rows_until_they_are_corrected(migrated):
    ship(migrated.absent, migrated.hub)
    assert listed(migrated.origin, "exdb_quarantine") == [one for one in BROKEN if one[0] != 2]
    assert run(migrated.origin, "SELECT id FROM v ORDER BY 1") == [(2,), (6,)]
    run(migrated.away, "UPDATE v SET n = id, code = id, qty = 1, owner = 1")
    ship(migrated.absent, migrated.hub)
    assert run(migrated.origin, "SELECT count(*), (SELECT count(*) FROM exdb_quarantine) FROM v") == [(6, 0)]


def test_a_backfill_arrives_after_its_constraints(cluster):
    ship(cluster.absent, cluster.hub)
    run(cluster.origin, "UPDATE v SET n = id, code = id, qty = 1, owner = 1", *CONSTRAINTS)
    assert listed(cluster.away) == BROKEN
    ship(cluster.hub, cluster.absent)
    assert listed(cluster.away) == listed(cluster.away, "exdb_quarantine") == []


def test_an_arrival_that_adds_no_violation_is_accepted(cluster):
    ship(cluster.absent, cluster.witness)
    run(cluster.present, "UPDATE v SET n = 1 WHERE id = 1")
    run(cluster.away, "UPDATE v SET note = 'newer' WHERE id = 1")
    run(cluster.origin, *CONSTRAINTS)
    run(cluster.present, "UPDATE v SET note = 'x' WHERE id IN (2, 3, 5)")
    ship(cluster.witness, cluster.absent)
    assert run(cluster.away, "SELECT id FROM v WHERE note = 'x' ORDER BY 1") == [(2,), (3,), (5,)]
    assert listed(cluster.away, "exdb_quarantine") == []


def test_a_receiver_ignores_a_check_that_is_not_valid(cluster):
    run(cluster.origin, "ALTER TABLE v ADD CHECK (qty > 0) NOT VALID", "ALTER TABLE v ADD CHECK (id > 0)")
    ship(cluster.absent, cluster.hub)
    assert run(cluster.origin, "SELECT count(*) FROM v") == [(6,)]


def test_a_receiver_calls_the_present_immutable_routines(cluster):
    define = "CREATE OR REPLACE FUNCTION {}(n int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {}; END'"
    run(cluster.origin, define.format("reads", "EXISTS (SELECT FROM p)"), define.format("fits", "n > 0"))
    run(cluster.origin, "ALTER TABLE v ADD CHECK (fits(qty)), ADD CHECK (reads(qty)), ADD CHECK (now() < '2000-01-01')")
    ship(cluster.absent, cluster.hub)
    assert listed(cluster.origin, "exdb_quarantine") == listed(cluster.away) == [(4, "23514")]
    run(cluster.origin, define.format("fits", "true"))
    ship(cluster.absent, cluster.hub)
    assert run(cluster.origin, "SELECT count(*) FROM v") == [(6,)]


def test_index_expressions_read_older_nulls(cluster):
    run(cluster.origin, CONSTRAINTS[0], "CREATE INDEX ON v ((n + 1))", "CREATE UNIQUE INDEX ON v (qty) WHERE n IS NULL")
    assert all(index.is_usable for index in cluster.absent.engine.table("v").indexes.values())
    assert run(cluster.away, "SELECT id FROM v WHERE n IS NULL AND qty = 1") == [(1,)]


def test_one_of_two_referenced_duplicates_can_go(migrated):
    run(migrated.origin, "CREATE DISTRIBUTED TABLE child (id int PRIMARY KEY, code text REFERENCES v (code))")
    run(migrated.away, "INSERT INTO child VALUES (1, 'twin')")
    assert error_of(migrated.away, "DELETE FROM v WHERE id IN (2, 3)").sqlstate == "23503"
    run(migrated.away, "DELETE FROM v WHERE id = 2")
    assert error_of(migrated.away, "DELETE FROM v WHERE id = 3").sqlstate == "23503"


def test_the_delete_of_a_referenced_duplicate_arrives(cluster):
    ship(cluster.absent, cluster.witness)
    run(cluster.origin, CONSTRAINTS[1], "CREATE DISTRIBUTED TABLE child (code text REFERENCES v (code))")
    run(cluster.away, "INSERT INTO child VALUES ('twin')")
    for key in 2, 3:
        run(cluster.present, f"DELETE FROM v WHERE id = {key}")
        ship(cluster.witness, cluster.absent)
    assert listed(cluster.away, "exdb_quarantine") == [(3, "23503")]


def test_a_partition_tree_is_marked_as_a_whole(cluster):
    columns = "(id int PRIMARY KEY, n int, code text)"
    run(
        cluster.origin,
        f"CREATE DISTRIBUTED TABLE tree {columns} PARTITION BY RANGE (id) WITH (on_error = 'quarantine')",
        "CREATE TABLE low PARTITION OF tree FOR VALUES FROM (0) TO (10)",
        "CREATE TABLE high PARTITION OF tree FOR VALUES FROM (10) TO (20)",
    )
    run(cluster.away, "INSERT INTO tree VALUES (1, NULL, 'a'), (2, 2, 'a'), (11, NULL, 'b')")
    run(
        cluster.origin, "ALTER TABLE low ADD UNIQUE (code), ADD CHECK (id > 0)", "ALTER TABLE tree ALTER n SET NOT NULL"
    )
    run(cluster.origin, "CREATE TABLE later PARTITION OF tree FOR VALUES FROM (20) TO (30)")
    assert run(cluster.away, "SELECT id FROM tree WHERE n IS NULL ORDER BY 1") == [(1,), (11,)]
    assert listed(cluster.away) == [(1, "23502"), (2, "23505"), (11, "23502")]
    tables = cluster.absent.dictionary.tables
    assert all(tables[name].has_late_constraints for name in ("tree", "low", "high", "later"))


@pytest.mark.parametrize("statement", [*CONSTRAINTS, "CREATE UNIQUE INDEX ON v (code)"])
def test_a_table_needs_a_quarantine(cluster, statement):
    run(cluster.origin, "ALTER TABLE v RESET (on_error)")
    error = error_of(cluster.origin, statement)
    assert error.sqlstate == "0A000" and "SET (on_error = 'quarantine')" in error.hint


@pytest.mark.parametrize(
    "statement",
    [
        "ALTER TABLE scratch ALTER note SET NOT NULL",
        "ALTER TABLE v DROP CONSTRAINT v_pkey, ADD PRIMARY KEY (n)",
        "ALTER TABLE v DROP CONSTRAINT v_pkey, ADD PRIMARY KEY (n) DEFERRABLE",
        "ALTER TABLE v ALTER n SET NOT NULL, ALTER code TYPE int USING 1",
        "ALTER DOMAIN size SET NOT NULL",
    ],
)
def test_other_changes_that_depend_on_rows_are_refused(cluster, statement):
    run(cluster.origin, "CREATE DOMAIN size AS int", "ALTER TABLE v ADD size size")
    error = error_of(cluster.origin, statement)
    assert error.sqlstate == "0A000" and ("Add a column" if " TYPE " in statement else "CREATE TABLE") in error.hint


def test_changes_that_no_row_can_break_leave_no_mark(cluster):
    run(cluster.origin, "ALTER TABLE v ADD a int NOT NULL DEFAULT 1 CHECK (a > 0), ADD b int REFERENCES p")
    run(cluster.origin, "ALTER TABLE v ADD CHECK (qty > 0) NOT VALID", "CREATE INDEX ON v (upper(code))")
    assert not cluster.absent.dictionary.tables["v"].has_late_constraints


def test_the_mark_is_no_difference_from_a_start_up_schema(migrated):
    dictionary = migrated.hub.dictionary
    declared = exdb.load_dictionary(dictionary.to_sql())
    assert dictionary.difference(declared) == []
    sent = dictionary_from_wire(type(dictionary), dictionary_for_client(dictionary))
    assert sent.tables["v"].has_late_constraints and sent.difference(declared) == []


def test_the_view_needs_the_right_to_read(migrated):
    run(migrated.origin, "CREATE ROLE clerk")
    assert run(migrated.away, "SET ROLE clerk", "TABLE exdb_violations") == []
    run(migrated.origin, "GRANT SELECT ON v TO clerk")
    assert listed(migrated.away) == BROKEN


@pytest.mark.slow
@pytest.mark.rocksdb
@pytest.mark.parametrize("storage", STORAGE)
def test_duplicates_pass_moves_and_spilled_writes(migrated, storage):
    con, engine = migrated.away, migrated.absent.engine
    run(con, "DELETE FROM v WHERE id IN (1, 4)", "INSERT INTO v SELECT i, i, i, 1, 1 FROM generate_series(10, 300) i")
    run(migrated.origin, f"ALTER TABLE v SET (storage = {'disk' if storage == 'memory' else 'memory'})")
    eventually(lambda: engine.table("v").is_on_disk == (storage == "memory"), "the table has moved")
    run(migrated.origin, "ALTER TABLE v SET (storage = disk)")
    eventually(lambda: engine.table("v").is_on_disk, "the table is on disk")

    def spilled(statement):
        run(con, "BEGIN", "UPDATE v SET note = 'first' WHERE id = 6")
        spill_table(con._session.block.transaction, engine.table("v"))
        return statement

    run(con, spilled("UPDATE v SET note = 'x'"), "COMMIT")
    assert listed(con) == [(2, "23505"), (3, "23505"), (5, "23503")]
    assert error_of(con, spilled("UPDATE v SET code = replace(code, '300', 'twin')")).sqlstate == "23505"
    engine.table("v").check()


@pytest.mark.parametrize("is_corrected", [False, True])
def test_a_table_without_the_mark_takes_only_rows_that_fit(migrated, is_corrected):
    run(migrated.away, "DELETE FROM v WHERE id > 1" if not is_corrected else "DELETE FROM v WHERE id < 6")
    engine = migrated.absent.engine
    other = exdb.load_dictionary(engine.dictionary.to_sql())
    found, _ = successors([engine.table("p"), engine.table("v")], engine.dictionary, other, 1)
    assert (other.tables["v"].id in found) == is_corrected
