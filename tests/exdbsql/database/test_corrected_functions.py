"""Corrections of functions change no stored row and weaken no unique index."""

import frozen
import pytest

import exdbsql

STORED = frozen.Directory(
    "corrected-functions",
    "0.1.0",
    [
        "CREATE TABLE t (id int PRIMARY KEY, name text, at text)",
        "INSERT INTO t VALUES (1, 'İß', '2025 13'), (2, 'iß', '2025 12')",
        "CREATE UNIQUE INDEX ON t (lower(name))",
        "ALTER TABLE t ADD CHECK (upper(name) LIKE '%SS' AND ~id + 5 > 0)",
        "ALTER TABLE t ALTER at TYPE timestamp USING to_timestamp(at, 'YYYY HH')",
    ],
)


def test_a_released_database_opens_with_the_same_rows(tmp_path):
    folder = STORED.unpack(tmp_path)
    for _ in range(2):
        with exdbsql.connect(folder) as con:
            query = "SELECT extract(hour FROM at) FROM t WHERE lower(name) = 'iß' ORDER BY id"
            assert con.execute(query).fetchall() == [(13,), (12,)]


def test_a_new_index_on_lower_refuses_a_duplicate_from_an_older_transaction(nodes):
    with nodes[0].connect() as writer, nodes[0].connect() as definer:
        definer.autocommit = True
        definer.execute("CREATE TABLE mail (id integer PRIMARY KEY, address text)")
        definer.execute("INSERT INTO mail VALUES (1, 'a')")
        writer.execute("INSERT INTO mail VALUES (2, 'A')")
        definer.execute("CREATE UNIQUE INDEX ON mail (lower(address))")
        with pytest.raises(exdbsql.IntegrityError):
            writer.commit()
