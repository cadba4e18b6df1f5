"""A bpchar[] column keeps its padding."""

import pytest
import released

import exdbsql


@pytest.mark.slow
def test_padding_is_kept_in_a_cluster_and_after_a_crash(tmp_path):
    def padded(node):
        return [list(row[0]) for row in cluster.query(node, "TABLE padded ORDER BY a")]

    with released.running(tmp_path, "CREATE TABLE t (c char(2));", is_disk=True, upgraded=range(3)) as cluster:
        cluster.query(1, "INSERT INTO t VALUES ('a')", "CREATE TABLE padded AS SELECT array_agg(c) AS a FROM t")
        cluster.query(0, "ALTER TABLE padded ADD UNIQUE (a)")
        cluster.kill(2)
        cluster.start(2)
        cluster.wait_ready(2)
        cluster.query(2, """INSERT INTO padded VALUES ('{a}'), ('{"long "}') ON CONFLICT DO NOTHING""")
        assert padded(0) == [["a "], ["long "]]
        cluster.query(1, "CREATE TABLE child (a bpchar[] REFERENCES padded (a))", "INSERT INTO child VALUES ('{a}')")
        assert padded(2) == [["a"], ["long"]]


@pytest.mark.parametrize(
    ("kind", "statement"),
    [
        ("", "ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES texts"),
        ("", "ALTER TABLE tree ATTACH PARTITION t DEFAULT"),
        ("TEMP", "ALTER TABLE t ADD UNIQUE (a) DEFERRABLE"),
    ],
)
def test_a_derived_array_still_serves_as_an_array_of_text(kind, statement):
    with exdbsql.connect() as con:
        con.execute("CREATE TABLE texts (a text[] PRIMARY KEY)")
        con.execute("INSERT INTO texts VALUES ('{a}')")
        con.execute("CREATE TABLE tree (a text[]) PARTITION BY LIST (a)")
        con.execute(f"CREATE {kind} TABLE t AS SELECT array_agg('a'::char(2)) AS a")
        con.execute(statement)
        assert "no longer keep trailing spaces" in con.take_notices()[-1]
        assert con.execute("TABLE t").fetchall() == [(["a"],)]
