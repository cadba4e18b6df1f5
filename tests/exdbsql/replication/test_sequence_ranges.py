"""The keys of LOCAL and DISTRIBUTED tables come from ranges of each node. Node 0 is a hub, and node 1 a site."""

import shutil
from contextlib import suppress

import pytest

import exdbsql
from exdbsql.cluster.replica.replica import Replica
from exdbsql.replication.ranges.own_ranges import OwnRanges, stock_from_wire
from exdbsql.replication.ranges.range_file import NAME, RangeFile
from exdbsql.replication.ranges.sizes import FIRST_RANGE, LARGEST_RANGE, ranged_sequences
from waiting import eventually

from ..real_nodes import nodes

SCHEMA = "CREATE DISTRIBUTED TABLE t (id bigserial PRIMARY KEY, v int)"


def run(made, node, *statements):
    with made.connect(node) as con:
        for sql in statements:
            cursor = con.execute(sql)
        return [row[0] for row in cursor.fetchall()] if cursor.description else None


def everywhere(made, node, *statements):
    run(made, node, *statements)
    made.node(node).wait_applied_everywhere()


def insert(made, node, table="t", rows=1):
    return run(made, node, f"INSERT INTO {table} (v) SELECT generate_series(1, {rows}) RETURNING id")


def folder_of(made, node):
    return made.folder / str(node) / f"node-{node}"


def await_saved(made, node, sequence="t_id_seq", values=1):
    def is_saved():
        stocks = [stock_from_wire(wire) for _, wire in RangeFile(folder_of(made, node)).read()[0]]
        return any(stock.name == sequence and stock.left >= values for stock in stocks)

    eventually(is_saved, "the node has saved its range")


@pytest.fixture
def made(tmp_path):
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        await_saved(made, 0)
        await_saved(made, 1)
        yield made


@pytest.mark.parametrize(
    ("schema", "durable", "in_memory"),
    [
        ("CREATE LOCAL TABLE t (id smallserial)", 200, 32),
        ("CREATE LOCAL TABLE t (id serial)", 10**7, 500_000),
        ("CREATE LOCAL TABLE t (id bigint GENERATED ALWAYS AS IDENTITY (INCREMENT -1 CACHE 5))", 10**10, 10**10),
        ("CREATE SEQUENCE s; CREATE LOCAL TABLE t (id int DEFAULT nextval('public.s'::regclass))", 10**7, 500_000),
        ("CREATE SEQUENCE s; CREATE LOCAL TABLE t (id text DEFAULT lpad(nextval('s')::text, 6))", 1000, 1000),
        (SCHEMA + "; CREATE DISTRIBUTED TABLE child (id int REFERENCES t)", 10**7, 500_000),
    ],
)
def test_sizes(schema, durable, in_memory):
    (ranged,) = ranged_sequences(exdbsql.load_dictionary(schema)).values()
    assert [ranged.size(ranged.sequence.start, is_durable=kind) for kind in (True, False)] == [durable, in_memory]


def test_replicated_tables_and_small_sequences_have_no_ranges():
    schema = "CREATE TABLE r (id serial); CREATE LOCAL TABLE t (id int GENERATED ALWAYS AS IDENTITY (MAXVALUE 9 CYCLE))"
    assert not ranged_sequences(exdbsql.load_dictionary(schema))


def test_a_site_that_has_never_inserted_has_keys_offline_and_detached(made):
    assert insert(made, 0) == [1]
    made.crash(0)
    keys = insert(made, 1, rows=300)
    made.crash(1)
    made.start(1)
    keys += insert(made, 1) + run(made, 1, "SET sequence_allocation = ordered", "SELECT nextval('t_id_seq')")
    run(made, 1, "ALTER CLUSTER DETACH")
    keys += insert(made, 1)
    assert keys == list(range(FIRST_RANGE + 1, FIRST_RANGE + 304))


def test_a_copied_a_damaged_and_a_wiped_directory(made, tmp_path):
    made.crash(1)
    shutil.copytree(tmp_path / "1", tmp_path / "copy")
    made.crash(0)
    made.start(1)
    keys = insert(made, 1)
    made.crash(1)
    shutil.rmtree(tmp_path / "1")
    shutil.copytree(tmp_path / "copy", tmp_path / "1")
    made.start(1)
    keys += insert(made, 1)
    made.crash(1)
    made.start(0)
    (folder_of(made, 1) / NAME).write_bytes(b"damaged")
    made.start(1)
    keys += insert(made, 1)
    made.crash(1)
    shutil.rmtree(tmp_path / "1")
    made.start(1)
    made.ready()
    keys += insert(made, 1)
    assert [(key - 1) / FIRST_RANGE for key in keys] == [1, 1.5, 2, 3]


def test_setval_and_restart(made):
    assert insert(made, 0) + insert(made, 1) == [1, FIRST_RANGE + 1]
    assert run(made, 0, "SELECT last_value FROM t_id_seq") == [2 * FIRST_RANGE]
    everywhere(made, 0, "SELECT setval('t_id_seq', 100)")
    assert insert(made, 0) + insert(made, 1) == [101, FIRST_RANGE + 2]
    everywhere(made, 0, "TRUNCATE t RESTART IDENTITY")
    assert insert(made, 0) + insert(made, 1) == [1, FIRST_RANGE + 3]
    everywhere(made, 0, "GATHER t FROM 1", "SELECT setval('t_id_seq', max(id)) FROM t")
    assert insert(made, 0) + insert(made, 1) == [2 * FIRST_RANGE + 1, FIRST_RANGE + 4]
    everywhere(made, 1, f"ALTER SEQUENCE t_id_seq RESTART {10**12}")
    assert insert(made, 0) + insert(made, 1) == [10**12 + LARGEST_RANGE, 10**12]


@pytest.mark.parametrize("reset", ["SELECT setval('t_id_seq', 500)", "ALTER SEQUENCE t_id_seq RESTART"])
def test_a_reset_into_the_range_of_another_node_repeats_no_key(made, reset):
    assert insert(made, 1) == [FIRST_RANGE + 1]
    everywhere(made, 1, reset)
    assert insert(made, 1) == [FIRST_RANGE + 2]


def test_a_crash_right_after_setval_repeats_no_key(made, monkeypatch):
    monkeypatch.setattr(OwnRanges, "save", lambda own: None)  # The crash precedes the work of the keeper's thread.
    monkeypatch.setattr(OwnRanges, "command", lambda own: None)
    monkeypatch.setattr(Replica, "last_save", lambda replica: None)
    run(made, 1, f"SELECT setval('t_id_seq', {FIRST_RANGE})")
    made.crash(1)
    made.crash(0)
    monkeypatch.undo()
    made.start(1)
    wait_ready = made.node(1).wait_ready
    monkeypatch.setattr(made.node(1), "wait_ready", lambda *_: wait_ready(0))
    with suppress(exdbsql.NoQuorumError):
        insert(made, 1)
    monkeypatch.undo()
    made.start(0)
    made.ready()
    assert insert(made, 1) == [FIRST_RANGE + 1]


def test_a_local_table_restarts_on_any_node(made):
    everywhere(made, 0, "CREATE LOCAL TABLE l (id serial PRIMARY KEY, v int)")
    assert insert(made, 0, "l") + insert(made, 1, "l") == [1, FIRST_RANGE + 1]
    for next_on_hub in (2, 3):
        everywhere(made, 1, "TRUNCATE l RESTART IDENTITY")
        assert insert(made, 0, "l") + insert(made, 1, "l") == [next_on_hub, 1]


def test_the_first_bigint_keys_fit_a_later_integer_column(made):
    everywhere(made, 0, "CREATE DISTRIBUTED TABLE child (parent int REFERENCES t)")
    assert insert(made, 1) == run(made, 1, "INSERT INTO child SELECT id FROM t RETURNING parent")


def test_all_nodes_get_large_ranges_when_one_has_used_half_of_its_first(made):
    everywhere(made, 1, f"SELECT setval('t_id_seq', {FIRST_RANGE * 3 // 4})")
    for node in (0, 1):
        await_saved(made, node, values=LARGEST_RANGE)


def test_early_renewal_and_a_wider_type(made):
    everywhere(made, 1, "CREATE SEQUENCE s AS smallint", "CREATE LOCAL TABLE l (id bigint DEFAULT nextval('s'), v int)")
    assert insert(made, 1, "l", 120) == list(range(1, 121))
    await_saved(made, 1, "s", 200)
    everywhere(made, 0, "ALTER SEQUENCE s AS bigint INCREMENT 5")
    await_saved(made, 1, "s", LARGEST_RANGE)
    assert insert(made, 1, "l", 2) == [125, 130]


def test_the_end_of_a_sequence(made):
    everywhere(made, 0, "CREATE LOCAL TABLE l (id smallserial, v int)", "SELECT setval('l_id_seq', 32765)")
    assert insert(made, 0, "l", 2) == [32766, 32767]
    for node in (0, 1):
        with pytest.raises(exdbsql.DataError, match="reached maximum"):
            insert(made, node, "l")
    everywhere(made, 0, "ALTER SEQUENCE l_id_seq CYCLE")
    assert sorted(insert(made, 0, "l") + insert(made, 1, "l")) == [1, 201]


def test_a_restore_skips_the_ranges_that_were_granted_after_the_backup(made, tmp_path):
    with made.connect(0) as con:
        con.backup(tmp_path / "backup")
    made.crash(1)
    shutil.rmtree(tmp_path / "1")
    made.start(1)
    made.ready()
    (later,) = insert(made, 1)
    for node in (1, 0):
        made.crash(node)
        shutil.rmtree(tmp_path / str(node))
        schema = exdbsql.load_dictionary(SCHEMA)
        exdbsql.restore(tmp_path / "backup", tmp_path / str(node), schema, made.params(node), token="new")
    made.start(0)
    assert later + LARGEST_RANGE < insert(made, 0)[0] < 2**53


def test_a_site_joins_a_hub_that_was_restored_without_it(made, tmp_path):
    with made.connect(0) as con:
        con.backup(tmp_path / "backup")
    everywhere(made, 1, f"SELECT setval('t_id_seq', {10**15})")
    (earlier,) = insert(made, 1)
    run(made, 1, "ALTER CLUSTER DETACH")
    made.crash(0)
    shutil.rmtree(tmp_path / "0")
    exdbsql.restore(tmp_path / "backup", tmp_path / "0", exdbsql.load_dictionary(SCHEMA), made.params(0), token="new")
    made.start(0)
    made.ready(0)
    run(made, 1, "ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES")
    assert insert(made, 1) == [earlier + LARGEST_RANGE]
