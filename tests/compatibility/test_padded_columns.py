"""A bpchar[] column keeps its padding from feature level 4 on."""

import pytest
import released

import exdbsql
import loopback


@pytest.mark.slow
def test_padding_is_kept_after_the_upgrade_and_a_crash(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit, cluster.upgraded = released.LEVEL_3_COMMIT, {0}
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (c char(2));", is_disk=True)

    def run(node, *statements):
        with cluster.connect(node) as con:
            for statement in statements:
                cursor = con.execute(statement)
            return [list(row[0]) for row in cursor] if cursor.description else None

    try:
        cluster.start_all()
        run(0, "INSERT INTO t VALUES ('a')", "CREATE TABLE trimmed AS SELECT array_agg(c) FROM t")
        assert run(2, "TABLE trimmed") == [["a"]]
        cluster.upgrade(1)
        cluster.upgrade(2)
        run(1, "ALTER CLUSTER UPGRADE", "CREATE TABLE padded AS SELECT array_agg(c) AS a FROM t")
        run(0, "ALTER TABLE padded ADD UNIQUE (a)")
        cluster.kill(2)
        cluster.start(2)
        cluster.wait_ready(2)
        run(2, """INSERT INTO padded VALUES ('{a}'), ('{"long "}') ON CONFLICT DO NOTHING""")
        assert run(0, "TABLE padded ORDER BY a") == [["a "], ["long "]]
        run(1, "CREATE TABLE child (a bpchar[] REFERENCES padded (a))", "INSERT INTO child VALUES ('{a}')")
        assert run(2, "TABLE padded ORDER BY a") == [["a"], ["long"]]
    finally:
        cluster.stop()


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
