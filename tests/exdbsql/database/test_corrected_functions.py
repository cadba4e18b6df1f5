"""Corrections of functions change no stored row and weaken no unique index."""

import pytest
import released

import exdbsql

WRITER = """
with exdbsql.connect(sys.argv[1]) as con:
    con.autocommit = True
    con.execute("CREATE TABLE t (id int PRIMARY KEY, name text, at text)")
    con.execute("INSERT INTO t VALUES (1, 'İß', '2025 13'), (2, 'iß', '2025 12')")
    con.execute("CREATE UNIQUE INDEX ON t (lower(name))")
    con.execute("ALTER TABLE t ADD CHECK (upper(name) LIKE '%SS' AND ~id + 5 > 0)")
    con.execute("ALTER TABLE t ALTER at TYPE timestamp USING to_timestamp(at, 'YYYY HH')")
"""


@pytest.mark.sampled
def test_a_released_database_opens_with_the_same_rows(tmp_path):
    released.run(WRITER, tmp_path)
    for _ in range(2):
        with exdbsql.connect(str(tmp_path)) as con:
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
