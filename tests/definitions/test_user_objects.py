"""Operators, collations, range types, statistics objects and nested domains: roles, start-up schemas and clusters."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.files import canonical
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire

OBJECTS = {
    "COLLATION ci": "(provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
    "TYPE span": "AS RANGE (subtype = time)",
    "DOMAIN qty": "AS int CHECK (VALUE > 0)",
    "FUNCTION near": "(a text, b int) RETURNS bool IMMUTABLE RETURN a = b::text",
    "OPERATOR =": "(LEFTARG = text, RIGHTARG = int, FUNCTION = near)",
    "TABLE t": "(s text COLLATE ci UNIQUE CHECK (NOT s = 0), q qty[], r span DEFAULT span('01:00', NULL))",
    "STATISTICS st": "ON s, q FROM t",
}
SCRIPT = [f"CREATE {name} {definition}" for name, definition in OBJECTS.items()]


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        for statement in (
            "CREATE ROLE ann",
            "CREATE ROLE bob",
            "GRANT CREATE ON SCHEMA public TO ann",
            "SET ROLE ann",
            *SCRIPT,
            "RESET ROLE",
        ):
            made.execute(statement)
        yield made


def state(con, statement):
    try:
        con.execute(statement)
    except exdbsql.Error as error:
        return error.sqlstate
    return None


def test_only_the_owner_changes_an_object(con):
    con.execute("SET ROLE bob")
    for name in ("COLLATION ci", "TYPE span", "OPERATOR = (text, int)", "STATISTICS st"):
        for statement in (
            "DROP {} CASCADE",
            "ALTER {} OWNER TO bob",
            "COMMENT ON {} IS 'x'",
            "ALTER {} SET SCHEMA public",
        ):
            assert state(con, statement.format(name)) == "42501", (statement, name)
    assert state(con, "CREATE COLLATION other FROM ci") == "42501"
    con.execute("RESET ROLE")
    assert state(con, "DROP ROLE ann") == "2BP01"
    for statement in ("REASSIGN OWNED BY ann TO bob", "DROP OWNED BY ann, bob", "DROP ROLE ann, bob", *SCRIPT):
        con.execute(statement)


def test_an_operator_needs_the_privilege_of_its_function(con):
    con.execute("REVOKE EXECUTE ON FUNCTION near FROM PUBLIC")
    assert con.execute("SELECT '1'::text = 1").fetchall() == [(True,)]
    con.execute("SET ROLE bob")
    assert state(con, "SELECT '1'::text = 1") == "42501"


def test_what_is_refused(con):
    for statement in (
        "SELECT s IN (1, 2) FROM t",
        "CREATE VIEW v AS SELECT s IS DISTINCT FROM 1 FROM t",
        "SELECT nullif(s, 1) FROM t",
        "SELECT CASE s WHEN 1 THEN 2 END FROM t",
        "SELECT DISTINCT t FROM t",
        "CREATE TABLE child (s text COLLATE ci REFERENCES t (s))",
        "CREATE TABLE tree (s text COLLATE ci) PARTITION BY LIST (s)",
        "CREATE TABLE u (s text COLLATE ci, EXCLUDE (s WITH =))",
        "CREATE DISTRIBUTED TABLE u (s text COLLATE ci PRIMARY KEY)",
        'CREATE TABLE u (s text COLLATE "de_DE")',
        "CREATE TYPE r AS RANGE (subtype = qty)",
        "CREATE OPERATOR == (LEFTARG = text, RIGHTARG = int, FUNCTION = near)",
    ):
        assert state(con, statement) == "0A000", statement


def test_an_index_serves_a_nondeterministic_collation(con):
    con.execute("INSERT INTO t (s) SELECT 'Name' || g FROM generate_series(1, 200) AS g")
    assert "t_s_key" in str(con.execute("EXPLAIN SELECT * FROM t WHERE s = 'name7'").fetchall())
    assert con.execute("SELECT s FROM t WHERE s = ?", ["NAME7"]).fetchall() == [("Name7",)]


def test_a_range_value_is_a_parameter(con):
    ((value,),) = con.execute("INSERT INTO t DEFAULT VALUES RETURNING r")
    assert con.execute("SELECT r::text FROM t WHERE r = ?", [value]).fetchall() == [("[01:00:00,)",)]


def test_a_start_up_schema_keeps_its_meaning():
    made = exdbsql.load_dictionary(";\n".join(SCRIPT))
    for copy in (canonical(made), dictionary_from_wire(Dictionary, dictionary_to_wire(made))):
        assert not copy.difference(made)
        assert 'operator("=")' in copy.tables["t"].checks[0].expression
        assert copy.tables["t"].has_key_rule(["s"])


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT FROM t JOIN (SELECT 1 AS s) n USING (s)",
        "CREATE VIEW v AS SELECT 1 FROM t NATURAL JOIN (SELECT 1 AS s) n",
        "SELECT (s, 1) = (1, 1) FROM t",
        "CREATE TABLE child (s text REFERENCES t (s))",
        "CREATE TABLE tree (s text COLLATE ci PRIMARY KEY, parent text REFERENCES tree)",
    ],
)
def test_what_would_ignore_an_operator_or_a_collation_is_refused(con, statement):
    assert state(con, statement) == "0A000"


def test_a_temporary_policy_reads_only_temporary_tables(con):
    con.execute("CREATE TEMP TABLE mine (n int)")
    assert state(con, "CREATE POLICY p ON mine USING (EXISTS (SELECT FROM t))") == "0A000"
    assert state(con, "CREATE POLICY p ON mine USING (n IN (SELECT oid::int FROM pg_roles))") is None


@pytest.mark.parametrize("row_locks", ["wait", "DEFAULT"])
def test_a_duplicate_under_a_collation_shows_its_text(con, row_locks):
    con.execute(f"SET row_locks = {row_locks}")
    con.execute("INSERT INTO t VALUES ('ann')")
    with pytest.raises(exdbsql.IntegrityError) as caught:
        con.execute("INSERT INTO t VALUES ('ANN'), ('bob')")
    assert caught.value.detail == "Key (s)=(ANN) already exists."
