"""A cluster at feature level 0 opens whole on this version."""

import pytest
import released

import exdbsql

pytestmark = pytest.mark.slow

ROWS = "(1, 1, 'ß', 's', 4.7, 'infinity'), (2, 1, 'abc', '\N{LATIN SMALL LETTER LONG S}', 9e9, NULL)"
SCRIPTS = [
    *(
        [f"CREATE TABLE {{0}} (id int PRIMARY KEY, v {column}, n int DEFAULT 1)", f"CREATE {index}"]
        + [f"INSERT INTO {{0}} VALUES ({key}, '{value}')" for key, value in enumerate(values)]
        for column, index, values in [
            ("text", "UNIQUE INDEX ON {0} (lower(v))", ("İ", "i")),
            ("text", "UNIQUE INDEX ON {0} (n, upper(v) DESC)", ("ss", "ß")),
            ("text", "UNIQUE INDEX ON {0} (n) WHERE v NOT LIKE ALL (ARRAY['a%', 'b%'])", ("a", "b")),
            ("char(3)", "UNIQUE INDEX ON {0} (n) WHERE v NOT LIKE '%O'", ("NO", "SO")),
            ("real", "UNIQUE INDEX ON {0} ((v + 16777216::real))", ("0.25", "0.5")),
            ("text", "INDEX ON {0} ((1 / (length(upper(v)) - 1)))", ("abc", "ß")),
        ]
    ),
    *(
        [
            "CREATE TABLE {0} (id int PRIMARY KEY, n int, v text, w text, r real, d text)",
            f"INSERT INTO {{0}} VALUES {ROWS}",
            ddl,
        ]
        for ddl in [
            "CREATE INDEX ON {0} ((1 / (length(upper(v)) - 1)))",
            "CREATE INDEX ON {0} ((1 / (length(upper(v)) - 2)))",
            "CREATE UNIQUE INDEX ON {0} (n) WHERE w ILIKE 's'",
            "ALTER TABLE {0} ADD b boolean GENERATED ALWAYS AS (w ILIKE 's') STORED",
            "ALTER TABLE {0} ADD u text DEFAULT upper('ß')",
            "ALTER TABLE {0} ALTER r TYPE text",
            "ALTER TABLE {0} ALTER r TYPE numeric",
            "ALTER TABLE {0} ALTER d TYPE date USING d::date",
        ]
    ),
]


def contents(cluster, node):
    query = "SELECT table_digest('{0}'), count(*) FROM pg_indexes WHERE tablename = '{0}'"
    with cluster.connect_consistent(node) as connection:
        return [connection.execute(query.format(f"t{n}")).fetchall() for n in range(len(SCRIPTS))]


def test_the_logs_of_the_first_release_replay_with_its_results(tmp_path):
    with released.running(tmp_path, "", is_disk=True, commit=released.COMMIT) as cluster:
        with cluster.connect_consistent(0) as connection:
            for n, (*setup, last) in enumerate(SCRIPTS):
                for statement in setup:
                    connection.execute(statement.format(f"t{n}"))
                try:
                    connection.execute(last.format(f"t{n}"))
                except exdbsql.DatabaseError:
                    connection.rollback()
        expected = contents(cluster, 0)

        cluster.upgrade_together()
        assert [contents(cluster, node) for node in range(3)] == [expected] * 3
        assert cluster.status(0)["cluster"]["feature_level"] == 2
