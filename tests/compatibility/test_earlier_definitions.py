"""The definitions that releases before 0.5.0 have stored keep their meaning, although new ones have another."""

from contextlib import closing

import frozen
import pytest
from samples.probes import answers
from sql_scripts import run_script
from test_startup_check_zones import COLUMNS, zone_of
from test_startup_check_zones import SCHEMA as CHECKS
from test_stuck_migration import MIGRATION
from test_stuck_migration import SCHEMA as BEFORE_MIGRATION

import exdbsql
from exdbsql.api import open_durable
from exdbsql.database.startup_schema import load_startup_schema

pytestmark = pytest.mark.slow


def split(script):
    return script.strip().removesuffix(";").split(";\n")


def rows(connection, query):
    return connection.execute(query).fetchall()


FUNCTIONS = """
CREATE SCHEMA s;
CREATE FUNCTION mod(int, int) RETURNS int RETURN 100;
CREATE FUNCTION s.mod(int, int) RETURNS int RETURN 200;
CREATE FUNCTION int4pl(int, int) RETURNS int RETURN 300;
CREATE AGGREGATE first(int) (sfunc = s.mod, stype = int, initcond = 17);
CREATE AGGREGATE second(int) (sfunc = int4pl, stype = int, initcond = 17);
"""
CALLERS = """
CREATE OR REPLACE AGGREGATE a(int) (sfunc = public.mod, stype = int, initcond = 17);
CREATE OPERATOR ### (function = mod, leftarg = int, rightarg = int);
"""
CALLS = "SELECT first(5), second(5), a(5), 17 ### 5"


@frozen.log_and_checkpoint("support-functions", "0.4.0", [*split(FUNCTIONS), *split(CALLERS)], [CALLS])
def test_aggregates_and_operators_keep_their_functions_until_they_are_replaced(tmp_path, stored):
    """0.4.0 did not record whether a function is a built-in one."""
    assert stored.answers == ["[(2, 300, 2, 100)]"]
    with closing(exdbsql.connect(stored.unpack(tmp_path))) as con:
        assert rows(con, CALLS) == [(2, 300, 2, 100)]
        run_script(con, f"DROP OPERATOR ### (int, int); {CALLERS}")
        assert rows(con, CALLS) == [(2, 300, 100, 2)]


DOMAIN_TABLE = """
CREATE DOMAIN pos AS int NOT NULL CHECK (VALUE > 0);
CREATE TABLE words (n pos, s text COLLATE "en-x-icu");
"""
FILL_VIEW = ["INSERT INTO words VALUES (1, 'B'), (2, 'a')", "CREATE MATERIALIZED VIEW kept AS TABLE words"]
DESCRIBE = "SELECT min(pg_typeof(n)::text), string_agg(s, '' ORDER BY s) FROM {}"


@frozen.log_and_checkpoint("view-over-domain", "0.4.0", [*split(DOMAIN_TABLE), *FILL_VIEW], [DESCRIBE.format("kept")])
def test_a_materialized_view_keeps_base_types_without_collations(tmp_path, stored):
    with closing(exdbsql.connect(stored.unpack(tmp_path))) as con:
        assert [repr(rows(con, DESCRIBE.format("kept")))] == stored.answers == ["[('integer', 'Ba')]"]
        con.execute("INSERT INTO words VALUES (3, 'c')")
        con.execute("REFRESH MATERIALIZED VIEW kept")
        con.execute("CREATE MATERIALIZED VIEW later AS TABLE words")
        assert rows(con, DESCRIBE.format("kept")) == [("integer", "Bac")]
        assert rows(con, DESCRIBE.format("later")) == [("pos", "aBc")]


COLLATED = 'CREATE DOMAIN initial AS text COLLATE "C"; CREATE TABLE t (a initial);'
COLLATE = """
import os
exdbsql.init_runtime(is_disk=True)
database = exdbsql.open_database("d", exdbsql.load_dictionary(sys.argv[2]), is_disk=True, state_dir=sys.argv[1])
connection = database.connect()
connection.autocommit = True
connection.execute('CREATE DOMAIN logged AS text COLLATE "C"')
connection.execute("ALTER TABLE t ADD b logged")
connection.execute("INSERT INTO t VALUES ('a', 'b')")
os._exit(0)
"""
DOMAINS = "SELECT domain_name, collation_name FROM information_schema.domains WHERE domain_schema = 'public'"


@pytest.mark.parametrize(
    "stored",
    [frozen.Program("domain-collate-c", version, COLLATE, COLLATED) for version in ("0.1.1", "0.2.0", "0.3.0")],
    ids=lambda stored: stored.version,
)
def test_collate_c_of_a_domain_stays_skipped(tmp_path, stored):
    with open_durable("d", load_startup_schema(COLLATED), None, stored.unpack(tmp_path), None, False) as database:
        con = database.connect()
        con.execute('CREATE DOMAIN later AS text COLLATE "C"')
        assert dict(rows(con, DOMAINS)) == {"initial": None, "logged": None, "later": "C"}
        assert rows(con, "TABLE t") == [("a", "b")]


STUCK = frozen.ClusterScript(
    "stuck-cluster", "0.3.0", BEFORE_MIGRATION, ["RESET synchronous_commit", *MIGRATION], origin="0.4.0"
)
"""0.3.0 fails at this commit before it logs it. Its nodes stop when an upgraded member has logged it."""


@pytest.mark.rocksdb
def test_nodes_that_stopped_at_a_change_of_type_continue(tmp_path):
    with STUCK.running(tmp_path) as nodes:
        for node in nodes.nodes:
            with nodes.connect_consistent(node) as con:
                assert rows(con, "TABLE t") == [(1, "11")]


LEVEL_4 = frozen.ClusterScript(
    "earlier-definitions",
    "0.4.0",
    f"""{CHECKS}{FUNCTIONS}{DOMAIN_TABLE}
CREATE MATERIALIZED VIEW declared (n pos, s text) AS TABLE words;
CREATE DISTRIBUTED TABLE card (id int PRIMARY KEY, a int, b int) WITH (on_conflict = 'newest');
CREATE DISTRIBUTED TABLE stock (id int PRIMARY KEY, a int, b int, n int NOT NULL) WITH (counters = 'n');
CREATE DISTRIBUTED TABLE report (id int PRIMARY KEY, n int, code text) WITH (on_error = 'quarantine');
""",
    [
        *split(CALLERS),
        *FILL_VIEW,
        "REFRESH MATERIALIZED VIEW declared",
        f"CREATE TABLE parted {COLUMNS} PARTITION BY LIST (day)",
        "CREATE TABLE part PARTITION OF parted DEFAULT",
        "INSERT INTO card VALUES (1, 0, 0)",
        "INSERT INTO stock VALUES (1, 0, 0, 10)",
        "SCATTER card, stock TO 1, 2",
        "INSERT INTO report VALUES (1, NULL, 'a'), (2, 2, 'a')",
        "SCATTER report TO 2",
    ],
    [CALLS, DESCRIBE.format("declared"), DESCRIBE.format("kept")],
)


@pytest.mark.rocksdb
class TestClusterOfLevel4:
    """The tests share the nodes, and each uses its own tables."""

    @pytest.fixture(scope="class")
    @staticmethod
    def nodes(tmp_path_factory):
        with LEVEL_4.running(tmp_path_factory.mktemp("cluster")) as nodes:
            nodes.activate()
            yield nodes

    def test_the_startup_schema_keeps_its_functions_and_column_types(self, nodes):
        for node in nodes.nodes:
            with nodes.connect_consistent(node) as con:
                assert answers(con, LEVEL_4.queries) == LEVEL_4.expected["answers"]

    def test_checks_keep_utc_also_in_later_partitions(self, nodes):
        with nodes.connect_consistent(0) as con, nodes.connect_consistent(2) as other:
            assert zone_of(other, "parted") == "UTC"
            run_script(con, f"CREATE TABLE later {COLUMNS}; ALTER TABLE first ADD n int CHECK (n > 0)")
            run_script(con, "DROP TABLE part; CREATE TABLE part PARTITION OF parted DEFAULT")
            assert [zone_of(other, one) for one in ("first", "own", "parted", "later")] == [*["UTC"] * 3, "session"]
            con.execute("ALTER TABLE first DROP CONSTRAINT first_check, ADD CHECK (day = at::date) NOT VALID")
            assert zone_of(other, "first") == "session"

    def test_stored_rows_merge_by_column_after_a_switch(self, nodes):
        with nodes.connect_consistent(0) as con, nodes.connect_consistent(1) as other:
            for table in ("card", "stock"):
                con.execute(f"ALTER TABLE {table} SET (on_conflict = 'newest_column')")
            run_script(con, "UPDATE card SET a = 1; UPDATE stock SET a = 1, n = n - 1")
            run_script(other, "UPDATE card SET b = 2; UPDATE stock SET b = 2, n = n - 2; SCATTER card, stock TO 0")
            assert rows(con, "SELECT * FROM card, stock") == [(1, 1, 2, 1, 1, 2, 7)]

    def test_late_constraints_keep_stored_rows_and_report_them(self, nodes):
        with nodes.connect_consistent(1) as con, nodes.connect_consistent(2) as other:
            run_script(con, "ALTER TABLE report ALTER n SET NOT NULL; CREATE UNIQUE INDEX ON report (code)")
            violations = "SELECT sqlstate FROM exdb_violations, report WHERE n IS NULL ORDER BY 1"
            assert rows(other, violations) == [("23502",), ("23505",)]
