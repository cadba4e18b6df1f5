"""Definitions that the release accepted stay usable, even if they are now refused as new definitions."""

import ast

import frozen
import pytest
from samples.probes import answers

import exdbsql

REFUSED_NOW = {
    "current_setting(a, true)": "42P17",
    "current_setting('app.who', true)": "42P17",
    "~5 * 1.5": "42883",
    "nullif(1, 2.5::float8) & 1": "42883",
    "a LIKE ANY (ARRAY['app%']) ESCAPE '#'": "42601",
    "CASE WHEN length(a) BETWEEN 1 9 5 END": "42601",
    "1e-20000 > 0": "22003",
    "'1.5e-16383'::numeric > 0": "22003",
}
SAME_VALUE = [*REFUSED_NOW, "current_setting('search_path')"]
CORRECTED = [
    "chr(305) ILIKE 'I'",
    "1e23::float8",
    "timestamp '2012-01-01' AT TIME ZONE 'MSK'",
    "to_timestamp('2020 13', 'YYYY HH')",
    "length(normalize(a || repeat(chr(769), 3000)))",
]
EXPRESSIONS = SAME_VALUE + CORRECTED


def definitions(n, value):
    return [
        f"CREATE TABLE t{n} (a text CHECK ({value} <> 'never'))",
        f"INSERT INTO t{n} VALUES ('app.who')",
        f"ALTER TABLE t{n} ADD g text GENERATED ALWAYS AS ({value}) STORED",
        f"CREATE UNIQUE INDEX ON t{n} ((a || {value}))",
        f"CREATE VIEW v{n} AS SELECT {value} AS g FROM t{n}",
    ]


@pytest.mark.slow
@frozen.log_and_checkpoint(
    "stored-definitions",
    "0.1.0",
    [one for n, expression in enumerate(EXPRESSIONS) for one in definitions(n, f"({expression})::text")],
    [f"SELECT g FROM t{n}" for n in range(len(EXPRESSIONS))],
)
def test_stored_definitions_open_and_work(tmp_path, stored):
    folder, values = stored.unpack(tmp_path), [ast.literal_eval(rows)[0][0] for rows in stored.answers]
    with exdbsql.connect(folder) as connection:
        connection.autocommit = True
        for n, value in enumerate(values[: len(SAME_VALUE)]):
            assert connection.execute(f"SELECT g FROM v{n}").fetchall() == [(value,)]
        connection.execute("SET app.who = 'me'")
        by_index_key = "SELECT a FROM t0 WHERE a || (current_setting(a, true))::text = 'app.whome'"
        assert connection.execute(by_index_key).fetchall() == [("app.who",)]
        connection.execute("SET search_path = public, pg_catalog")
        for n, value in enumerate(values[: len(SAME_VALUE)]):
            assert connection.execute(f"UPDATE t{n} SET a = 'app.who' RETURNING g").fetchall() == [(value,)]
            connection.execute(f"ALTER TABLE t{n} ADD extra integer")
            connection.execute(f"DROP VIEW v{n}")
            connection.execute(f"ALTER TABLE t{n} RENAME a TO b")
    with exdbsql.connect(folder) as connection:
        assert [connection.execute(f"SELECT g FROM t{n}").fetchone()[0] for n in range(len(values))] == values


@pytest.mark.parametrize(("expression", "sqlstate"), REFUSED_NOW.items())
def test_new_definitions_are_refused(tmp_path, expression, sqlstate):
    statements = [
        f"ALTER TABLE t ADD g text GENERATED ALWAYS AS (({expression})::text) STORED",
        f"CREATE INDEX ON t ((a || ({expression})::text))",
    ]
    if sqlstate != "42P17":
        statements.append(f"CREATE VIEW v AS SELECT {expression} FROM t")
    with exdbsql.connect(str(tmp_path)) as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE t (a text)")
        for statement in statements:
            with pytest.raises(exdbsql.Error) as raised:
                connection.execute(statement)
            assert raised.value.sqlstate == sqlstate


LOGGED = frozen.ClusterScript(
    "stored-definitions",
    "0.1.0",
    "CREATE TABLE t (a text);",
    [
        "INSERT INTO t VALUES ('app.who')",
        *(
            statement
            for n, expression in enumerate(SAME_VALUE)
            for statement in (
                f"ALTER TABLE t ADD g{n} text GENERATED ALWAYS AS (({expression})::text) STORED",
                f"CREATE UNIQUE INDEX ON t ((a || ({expression})::text))",
            )
        ),
        "INSERT INTO t VALUES ('other')",
    ],
    ["SELECT * FROM t"],
)


@pytest.mark.slow
def test_definitions_in_the_log_of_a_cluster(tmp_path):
    with LOGGED.running(tmp_path) as cluster, cluster.connect_consistent(2) as connection:
        assert answers(connection, LOGGED.queries) == LOGGED.expected["answers"]
