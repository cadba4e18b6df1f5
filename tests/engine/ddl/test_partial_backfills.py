"""A transaction alters a table on disk and writes some of its rows. The other rows stay where they are."""

import random
from contextlib import closing

import pytest
from tiny_batches import stage_above

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.engine.disk.masked_space import MaskedSpace
from exdbsql.engine.placement import settings

pytestmark = pytest.mark.rocksdb

SETUP = """CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE DEFERRABLE INITIALLY DEFERRED, n int, s varchar(9), x int);
    CREATE TABLE c (p int REFERENCES p INITIALLY DEFERRED, r int4range, EXCLUDE USING gist (r WITH &&));
    CREATE INDEX ON p (n, s); CREATE UNIQUE INDEX ON p (lower(s)) WHERE id > 3; CREATE INDEX ON c (p, r);
    INSERT INTO p SELECT g, g, g % 7, 'S' || g, g FROM generate_series(1, 200) g;
    INSERT INTO c SELECT g, int4range(g, g + 1) FROM generate_series(101, 200) g"""
INSTANT = [
    "ALTER TABLE p ADD m int DEFAULT 5",
    "ALTER TABLE p DROP x",
    "ALTER TABLE p ALTER s TYPE text",
    "ALTER TABLE c ADD m text",
]
VALIDATING = ["ALTER TABLE p ALTER n TYPE bigint", "ALTER TABLE p ADD CHECK (id > 5)", "CREATE INDEX ON p (s)"]
WRITES = [
    "UPDATE p SET n = n + 1, s = s || 'x' WHERE id % 9 = 0",
    "UPDATE p SET u = 31 - u WHERE id <= 30",
    "UPDATE p SET u = u + 1 WHERE id BETWEEN 40 AND 60",
    "UPDATE p SET id = id + 500 WHERE id BETWEEN 70 AND 80",
    "DELETE FROM p WHERE id <= 20",
    "DELETE FROM p WHERE id > 180",
    "DELETE FROM c WHERE p > 180",
    "DELETE FROM c WHERE p > 170; DELETE FROM p WHERE id > 170",
    "UPDATE c SET p = p - 100 WHERE p < 120",
    "INSERT INTO p (id, u) SELECT 300 + g, g FROM generate_series(1, 20) g",
]


def run(con, script):
    try:
        for text in script.split(";"):
            con.execute(text)
    except exdbsql.Error as error:
        con.execute("ROLLBACK")
        return error.sqlstate
    return None


def opened(folder):
    con = exdbsql.connect(folder)
    con.autocommit = True
    return closing(con)


def contents(con):
    for store in con.session.engine.tables.values():
        store.check()
    return [con.execute(f"SELECT * FROM {table} ORDER BY 1").fetchall() for table in "pc"]


def use_disk(monkeypatch, most_unstaged=5, few_rows=0):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk"))
    stage_above(monkeypatch, most_unstaged)
    monkeypatch.setattr("exdbsql.engine.mvcc.staged_batch.FEW_ROWS", few_rows)


def results(folder, script):
    """The outcome, the rows of an earlier snapshot, and the new rows, which a replay of the log must give too."""
    with opened(folder) as con, opened(folder) as reader:
        assert run(con, SETUP) is None
        assert run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1") is None
        outcome = run(con, f"BEGIN; {script}; COMMIT")
        earlier = reader.execute("SELECT id, u, n, s FROM p WHERE n = 3 ORDER BY id").fetchall()
        with opened(copy_at_one_moment(folder, folder.with_suffix(".crashed"))) as recovered:
            assert contents(recovered) == contents(con)
        return outcome, earlier, contents(con)


@pytest.mark.sampled
@pytest.mark.parametrize("seed", [pytest.param(one, marks=pytest.mark.soak if one > 5 else ()) for one in range(300)])
def test_the_results_are_those_of_a_table_in_memory(tmp_path, monkeypatch, seed):
    rng = random.Random(seed)
    steps = rng.sample(INSTANT, 2) + rng.sample(VALIDATING, rng.random() < 0.3) + rng.sample(WRITES, rng.randint(1, 3))
    rng.shuffle(steps)
    expected = results(tmp_path / "memory", ";".join(steps))
    use_disk(monkeypatch, rng.choice((5, 5, 10_000)), rng.choice((0, 500)))
    assert results(tmp_path / "disk", ";".join(steps)) == expected


@pytest.mark.sampled
@pytest.mark.parametrize("index", ["(coalesce(x, -1))", "(u) WHERE x IS NOT NULL", "(x NULLS FIRST)"])
@pytest.mark.parametrize("change", ["SET NOT NULL", "TYPE required"])
def test_overwritten_nulls_leave_no_entries_under_a_new_not_null(tmp_path, monkeypatch, index, change):
    use_disk(monkeypatch)
    nulls = f"CREATE DOMAIN required int NOT NULL; UPDATE p SET x = NULL WHERE id < 20; CREATE INDEX ON p {index}"
    backfill = f"UPDATE p SET x = 0 WHERE x IS NULL; ALTER TABLE p ALTER x {change}"
    outcome, _, (rows, _) = results(tmp_path / "db", f"{nulls}; COMMIT; BEGIN; {backfill}")
    assert (outcome, [row[-1] for row in rows].count(0)) == (None, 19)


def test_the_table_is_not_copied_and_the_commit_writes_no_single_row(tmp_path, monkeypatch):
    use_disk(monkeypatch)
    with opened(tmp_path / "db") as con:
        run(con, SETUP)
        before = con.session.engine.table("p").followed()
        monkeypatch.delattr(type(before), "_write")
        assert run(con, "BEGIN; ALTER TABLE p ADD m int; UPDATE p SET m = 1 WHERE id < 9; COMMIT") is None
        assert con.session.engine.table("p").followed().rows.number == before.rows.number
        assert con.execute("SELECT count(*), sum(m) FROM p").fetchall() == [(200, 8)]


def test_an_old_snapshot_causes_no_warning_about_a_newer_index(tmp_path, monkeypatch, caplog):
    use_disk(monkeypatch)
    script = "DELETE FROM p WHERE id = 1; ALTER TABLE p ADD m int; CREATE INDEX ON p ((10 / (id - 1)))"
    assert results(tmp_path / "db", script)[0] is None
    assert "REINDEX" not in caplog.text


def test_new_rows_are_not_measured_with_the_old_types(tmp_path, monkeypatch, caplog):
    stage_above(monkeypatch, 5)
    script = "ALTER TABLE p DROP s, ADD s int; INSERT INTO p SELECT g, g, g, g, g FROM generate_series(201, 400) g"
    assert results(tmp_path / "db", script)[0] is None
    assert "could not estimate" not in caplog.text


def test_a_masked_read_fills_its_batch_beyond_the_hidden_keys(tmp_path):
    keys = [bytes([one]) for one in range(20)]
    with opened(tmp_path / "db") as con:
        space = con.session.engine.disk.new_space()
        space.write(zip(keys, keys, strict=True))
        masked = MaskedSpace(space, lambda some: [1 < key[0] < 18 for key in some]).pinned()
        assert masked.read(count=3) == ([keys[0], keys[1], keys[18]],) * 2
        assert masked.read(reverse=True, count=3) == ([keys[19], keys[18], keys[1]],) * 2
        assert masked.read(keys[2], keys[18], count=3) == ([], [])
        assert masked.get_many(keys[1:3]) == list(map(masked.get, keys[1:3])) == [keys[1], None]
