"""Definitions that the release accepted stay usable, even if they are now refused as new definitions."""

import json

import pytest
import released

import exdbsql
import loopback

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
STORE = """
import json
from pathlib import Path
from exdbsql.engine.storage import Storage
connection = exdbsql.connect(sys.argv[1])
connection.autocommit = True
values = []
for n, expression in enumerate(sys.argv[3:]):
    value = f"({expression})::text"
    connection.execute(f"CREATE TABLE t{n} (a text CHECK ({value} <> 'never'))")
    connection.execute(f"INSERT INTO t{n} VALUES ('app.who')")
    connection.execute(f"ALTER TABLE t{n} ADD g text GENERATED ALWAYS AS ({value}) STORED")
    connection.execute(f"CREATE UNIQUE INDEX ON t{n} ((a || {value}))")
    connection.execute(f"CREATE VIEW v{n} AS SELECT {value} AS g FROM t{n}")
    values += connection.execute(f"SELECT g FROM t{n}").fetchone()
connection.close()
if sys.argv[2] == "checkpoint":
    storage = Storage.open(Path(sys.argv[1]))
    storage.write_checkpoint()
    storage.close()
print(json.dumps(values))
"""


@pytest.mark.parametrize("source", ["log", "checkpoint"])
@pytest.mark.slow
def test_stored_definitions_open_and_work(tmp_path, source):
    values = json.loads(released.run(STORE, tmp_path, source, *EXPRESSIONS))
    with exdbsql.connect(str(tmp_path)) as connection:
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
    with exdbsql.connect(str(tmp_path)) as connection:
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


@pytest.mark.slow
def test_definitions_in_the_log_of_a_cluster(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit = released.COMMIT
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (a text);", is_disk=True)
    try:
        cluster.start_all()
        with cluster.connect(0) as connection:
            connection.autocommit = True
            connection.execute("INSERT INTO t VALUES ('app.who')")
            for n, expression in enumerate(SAME_VALUE):
                connection.execute(f"ALTER TABLE t ADD g{n} text GENERATED ALWAYS AS (({expression})::text) STORED")
                connection.execute(f"CREATE UNIQUE INDEX ON t ((a || ({expression})::text))")
            connection.execute("INSERT INTO t VALUES ('other')")
            rows = connection.execute("SELECT * FROM t ORDER BY a").fetchall()
        cluster.upgrade_together()
        with cluster.connect(2) as connection:
            connection.execute("SET read_consistency = linearizable")
            assert connection.execute("SELECT * FROM t ORDER BY a").fetchall() == rows
    finally:
        cluster.stop()
