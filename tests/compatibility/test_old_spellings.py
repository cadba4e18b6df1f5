"""Definitions with spellings that only the releases accepted open and keep their results."""

import frozen
import pytest

import exdbsql

QUERIES = [
    "SELECT a ?? 1 + 2 AS x, b ?? 'p' || 'q' ?? 'r' AS y, a ?? 1 = 1 AS z FROM t",
    "SELECT CAST(items AS ARRAY<text>) AS x, items::ARRAY<varchar(3)> AS y FROM t",
    "SELECT * FROM (FROM t) x",
    "SELECT * FROM (FROM t SELECT id WHERE id > 1) x",
    "SELECT like('a%', b) AS x, like('a!%', b, '!') AS y FROM t",
    "SELECT id FROM t ORDER BY id ASC DESC LIMIT 1",
    "SELECT id BETWEEN 2 3 AS x, CASE WHEN true 1 END AS y FROM t",
    "SELECT u.id FROM t OUTER JOIN t u ON u.id > t.id",
]
STATEMENTS = [
    "CREATE TABLE t (id int PRIMARY KEY, a int, b text, items int[], g int GENERATED ALWAYS AS (a ?? id) STORED)",
    "INSERT INTO t VALUES (1, NULL, 'ab', '{1}'), (2, 5, NULL, NULL)",
    *(f"CREATE VIEW v{n} AS {query}" for n, query in enumerate(QUERIES)),
]
READS = [f"SELECT * FROM v{n}" for n in range(len(QUERIES))]


def contents(connection):
    return [repr(connection.execute(query).fetchall()) for query in READS]


@pytest.mark.parametrize(
    "stored", [frozen.Directory("old-spellings", version, STATEMENTS, READS) for version in ("0.1.0", "0.1.1")]
)
def test_stored_definitions(tmp_path, stored):
    expected = stored.answers
    with exdbsql.connect(stored.unpack(tmp_path)) as connection:
        connection.autocommit = True
        assert contents(connection) == expected
        connection.execute("ALTER TABLE t ADD extra integer")
        assert contents(connection) == expected
        assert connection.execute("INSERT INTO t (id) VALUES (7) RETURNING g").fetchall() == [(7,)]


@pytest.mark.parametrize("query", QUERIES)
def test_new_definitions_are_refused(query):
    with exdbsql.connect() as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE t (id int, a int, b text, items int[])")
        with pytest.raises(exdbsql.ProgrammingError):
            connection.execute(f"CREATE VIEW v AS {query}")


UNBOUND = frozen.Directory(
    "unbound-view",
    "0.1.1",
    [
        "BEGIN",
        "CREATE VIEW v AS SELECT make_interval(days => 1, days => 2)",
        "CREATE TABLE t AS SELECT 1 AS a",
        "COMMIT",
    ],
)


def test_a_view_that_binds_in_no_version_does_not_keep_a_database_from_opening(tmp_path):
    with exdbsql.connect(UNBOUND.unpack(tmp_path)) as connection:
        assert connection.execute("TABLE t").fetchall() == [(1,)]
        connection.execute("DROP VIEW v")


def test_rows_with_fields_of_similar_types_stay_identical():
    query = "SELECT a *= b, a *<> b FROM (SELECT 1, 0.1::real) a, (SELECT 1::numeric, 0.1::float8) b"
    with exdbsql.connect() as connection:
        assert connection.execute(query).fetchall() == [(True, False)]
