"""Any change of type works in a DISTRIBUTED table that no node can have rows of."""

import random
from contextlib import suppress
from itertools import count, permutations

import pytest

import exdbsql
from exdbsql.replication.detached.unshipped_rows import Receivers
from waiting import eventually

from ..confined_chain import confined_chain
from ..real_nodes import nodes as real_nodes
from .absent_node import Cluster, ship
from .random_migrations import run

RETYPE = "ALTER TABLE d ALTER note TYPE jsonb USING note::jsonb"
CHILD = "CREATE DISTRIBUTED TABLE child (id int PRIMARY KEY, parent int REFERENCES d)"


@pytest.fixture
def cluster(nodes, log, tmp_path):
    for node in nodes:  # A voter that drops a table does not save the rows of other voters.
        node.replication._kept.peers = lambda: Receivers({0, 1, 2}, {})
    return Cluster(nodes, log, tmp_path)


def rows(con, query="TABLE d"):
    return sorted(con.execute(query).fetchall())


def obstacle(con, statement=RETYPE):
    with pytest.raises(exdbsql.DdlNotSupportedError) as error:
        con.execute(statement)
    assert "Add a column" in error.value.hint
    return error.value.detail


@pytest.mark.parametrize("row_locks", ["wait", "optimistic"])
def test_the_table_keeps_all_that_belongs_to_it(cluster, row_locks):
    run(
        cluster.origin,
        f"""SET row_locks = {row_locks}; CREATE ROLE clerk; {CHILD};
        CREATE DISTRIBUTED TABLE former (id serial PRIMARY KEY, day date UNIQUE, d int REFERENCES d);
        ALTER TABLE former RENAME TO e; CREATE INDEX by_d ON e (d); GRANT SELECT ON e TO clerk; COMMENT ON TABLE e IS 'x';
        CREATE POLICY p ON e USING (id > 0); CREATE VIEW v AS SELECT id FROM e""",
    )
    described = """SELECT oid, relname, relacl::text, obj_description(oid, 'pg_class'), (SELECT count(*) FROM pg_policy)
        FROM pg_class WHERE relnamespace = 2200"""
    before = rows(cluster.away, described)
    run(cluster.origin, "BEGIN; ALTER TABLE e ALTER day TYPE timestamptz; ALTER TABLE d ALTER id TYPE smallint")
    cluster.present.execute("CREATE SEQUENCE takes_the_next_id")
    run(cluster.origin, f"{RETYPE}; INSERT INTO d VALUES (1, '7'); COMMIT; DROP SEQUENCE takes_the_next_id")
    assert rows(cluster.away, described) == before
    run(cluster.origin, "INSERT INTO e (day, d) VALUES ('2030-01-01 12:00', 1); INSERT INTO child VALUES (1, 1)")
    assert rows(cluster.origin, "SELECT extract(hour FROM day), note + 0 FROM e, v, (SELECT note::int FROM d) d") == [
        (12, 7)
    ]
    for table in ("e (d)", "child (parent, id)"):
        with pytest.raises(exdbsql.IntegrityError, match="foreign key"):
            cluster.away.execute(f"INSERT INTO {table} VALUES (1{', 1' * ('id' in table)})")
    assert not cluster.saved()


def test_a_foreign_key_follows_each_replacement(cluster):
    run(cluster.origin, f"{CHILD}; INSERT INTO child VALUES (1, NULL); {RETYPE}; ALTER TABLE d ALTER note TYPE text")
    run(cluster.origin, "INSERT INTO d VALUES (5, 'a'); UPDATE child SET parent = 5")
    for statement in ("DELETE FROM d", "UPDATE child SET parent = 6"):
        with pytest.raises(exdbsql.IntegrityError):
            cluster.origin.execute(statement)


def test_partitions_are_replaced_together(cluster):
    create = "CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY, note text) PARTITION BY RANGE (id)"
    run(cluster.origin, f"{create}; CREATE TABLE p1 PARTITION OF p DEFAULT")
    retype = "ALTER TABLE p ALTER note TYPE int USING note::int"
    cluster.present.execute("INSERT INTO p VALUES (1, 'a')")
    assert obstacle(cluster.origin, retype) == "Node 1 has rows."
    cluster.present.execute("DELETE FROM p")
    cluster.origin.execute(retype)
    assert rows(cluster.away, "INSERT INTO p VALUES (1, '2') RETURNING note") == [(2,)]


def test_rows_of_this_node_keep_the_refusal(cluster):
    run(cluster.origin, "BEGIN; INSERT INTO d VALUES (1, '1'); SAVEPOINT s")
    assert obstacle(cluster.origin) == "This node has rows."
    run(cluster.origin, "ROLLBACK TO s; COMMIT; BEGIN; DELETE FROM d")
    assert obstacle(cluster.origin) == "This node has rows."


def test_a_failed_or_undone_statement_replaces_nothing(cluster):
    run(cluster.origin, f"BEGIN; SAVEPOINT s; {RETYPE}; ROLLBACK TO s")
    with pytest.raises(exdbsql.Error):
        cluster.origin.execute(f"{RETYPE}, ADD note int")
    cluster.away.execute("INSERT INTO d VALUES (1, 'a')")
    run(cluster.origin, "ROLLBACK TO s; CREATE SEQUENCE s; COMMIT")
    assert rows(cluster.away) == [(1, "a")]


@pytest.mark.parametrize("way", ["log", "replay", "snapshot"])
@pytest.mark.parametrize("writer", ["witness", "absent"])
def test_a_node_saves_the_rows_that_it_has_nevertheless(cluster, way, writer):
    """The type returns to text, so only the table's identity tells the two generations of rows apart."""
    cluster.origin.execute(CHILD)
    run(cluster.origin, f"BEGIN; {RETYPE}; ALTER TABLE d ALTER note TYPE text")
    before = cluster.snapshot()
    (cluster.away if writer == "absent" else cluster.present).execute("INSERT INTO d VALUES (1, 'too late')")
    if writer == "witness":
        ship(cluster.witness, cluster.absent)
    cluster.away.execute("INSERT INTO child VALUES (1, 1), (2, NULL)")
    if way != "log":
        cluster.leave()
    cluster.origin.execute("COMMIT")
    if way != "log":
        cluster.come_back(before if way == "replay" else cluster.snapshot())
    assert cluster.saved().count("'too late'") == 1
    assert rows(cluster.away) == rows(cluster.present) == []
    assert rows(cluster.away, "TABLE child") == [(1, 1), (2, None)]
    assert rows(cluster.away, "SELECT relname FROM exdb_violations") == [("child",)]
    cluster.away.execute("INSERT INTO d VALUES (2, 'new')")
    ship(cluster.absent, cluster.witness)
    assert rows(cluster.present) == [(2, "new")]


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(10))
def test_no_row_vanishes_in_a_race(cluster, nodes, tmp_path, seed):
    """Nodes write and exchange between a change of type and its commit, and one may miss that commit."""
    rng, keys, writers = random.Random(seed), count(1), [cluster.present, cluster.away]
    (folder := tmp_path / "witness").mkdir()
    cluster.witness.replication._kept.save_folder = folder
    held = set(), set()
    for turn in range(4):
        run(
            cluster.origin, f"BEGIN; ALTER TABLE d ALTER note TYPE {('text', 'varchar(99)')[turn % 2]} USING note || ''"
        )
        for _ in range(rng.randrange(4)):
            rng.choice(writers).execute("INSERT INTO d VALUES (?, ?)", (key := next(keys), f"row {key}"))
            if rng.random() < 0.5:
                ship(*rng.sample(nodes[1:], 2))
        for notes, con in zip(held, (cluster.away, cluster.present), strict=True):
            notes.update(note for _, note in rows(con))
        before, misses = cluster.snapshot(), rng.random() < 0.5
        if misses:
            cluster.leave()
        cluster.origin.execute("COMMIT")
        if misses:
            cluster.present.execute("INSERT INTO d VALUES (0, 'early')")
            with suppress(exdbsql.ConflictError):
                ship(cluster.absent, cluster.witness)
            cluster.come_back(rng.choice([before, cluster.snapshot()]))
        cluster.away.execute("INSERT INTO d VALUES (-1, 'late')")
        for pair in permutations(nodes, 2):
            ship(*pair)
        expected = [(-1, "late"), (0, "early")][: 1 + misses]
        assert [rows(con) for con in (cluster.origin, *writers)] == [expected] * 3
        for con in (cluster.origin, *writers):
            con.execute("DELETE FROM d")
    saved = cluster.saved(), "".join(path.read_text() for path in folder.glob("*.sql"))
    assert [{note for note in notes if f"'{note}'" not in text} for notes, text in zip(held, saved, strict=True)] == [
        set(),
        set(),
    ]


@pytest.mark.slow
def test_voters_and_trusted_sites_must_answer(tmp_path):
    with real_nodes(tmp_path, (1, 1, 1, 0), start=False, is_disk=True) as made:
        for node in range(4):
            made.start(node, hub_only=node == 3)
        made.ready(0, 1, 2, 3), eventually(lambda: len(made.node(0).active_nodes()) == 4)
        hub, retype = made.connect(0), "ALTER TABLE x ALTER v TYPE boolean USING v > 0"
        for node in (2, 3):
            made.connect(node).execute("INSERT INTO x VALUES ('a', 1)")
            assert obstacle(hub, retype) == f"Node {node} has rows."
            made.connect(node).execute("DELETE FROM x")
        hub.execute(retype)
        made.crash(3)
        assert "node 3 are unknown" in obstacle(hub, "ALTER TABLE x ALTER v TYPE integer USING 1")


@pytest.mark.slow
def test_a_right_of_a_confined_site_is_remembered(tmp_path):
    rights = {
        "revoked": "GRANT INSERT ON {} TO site1; REVOKE INSERT ON {} FROM site1",
        "inherited": "CREATE ROLE r; GRANT UPDATE (note) ON {} TO r; GRANT r TO sites; REVOKE r FROM sites",
        "anyone": "GRANT DELETE ON {} TO PUBLIC",
        "owned": "ALTER TABLE {} OWNER TO sites; ALTER TABLE {} OWNER TO exdb",
    }
    create, retype = "CREATE DISTRIBUTED TABLE {} (id int PRIMARY KEY, note text)", RETYPE.replace(" d ", " {} ")
    with confined_chain(tmp_path) as chain:
        hub = chain.connect(0)
        chain.stop(1)
        for name, script in {**rights, "readable": "GRANT SELECT ON {} TO sites"}.items():
            run(hub, f"{create}; {script}".replace("{}", name))
        run(hub, f"ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO sites; {create.format('later')}")
        run(hub, "REVOKE ALL ON later FROM sites")
        hub.execute("CHECKPOINT")
        chain.restart(0)
        chain.made.ready(0)
        hub = chain.connect(0)
        for name in (*rights, "later"):
            assert "confined site" in obstacle(hub, retype.format(name)), name
        run(hub, f"{retype.format('readable')}; ALTER TABLE readable ALTER note TYPE text")
        hub.execute("ALTER TABLE x ALTER v TYPE text")
        run(hub, "GRANT pg_write_all_data TO sites; REVOKE pg_write_all_data FROM sites")
        assert "confined site" in obstacle(hub, retype.format("readable"))


@pytest.mark.slow
def test_a_quarantined_row_keeps_the_refusal(tmp_path):
    create = "CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, note text) WITH (on_error = 'quarantine')"
    with confined_chain(tmp_path, setup=[create, "GRANT SELECT ON d TO sites"]) as chain:
        run(chain.connect(1), "INSERT INTO d VALUES (1, '7'); SCATTER d TO 0")
        assert obstacle(chain.connect(0)) == "This node has rows."
