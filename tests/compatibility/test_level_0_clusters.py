"""A cluster at feature level 0 opens whole on this version."""

import frozen
import pytest
from samples.probes import answers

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


LOGGED = frozen.ClusterScript(
    "level-0-results",
    "0.1.0",
    "",
    [
        statement
        for n, (*setup, last) in enumerate(SCRIPTS)
        for statement in (*(one.format(f"t{n}") for one in setup), frozen.Attempt(last.format(f"t{n}")))
    ],
    [f"SELECT table_digest('t{n}'), count(*) FROM pg_indexes WHERE tablename = 't{n}'" for n in range(len(SCRIPTS))],
)


def test_the_logs_of_the_first_release_replay_with_its_results(tmp_path):
    with LOGGED.running(tmp_path) as cluster:
        for node in range(3):
            with cluster.connect_consistent(node) as connection:
                assert answers(connection, LOGGED.queries) == LOGGED.expected["answers"]
