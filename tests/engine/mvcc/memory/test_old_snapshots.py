"""Short reads in an old snapshot give the right rows, and do not cost more after a larger change."""

import random

import pytest

import exdbsql
from exdbsql.engine.mvcc.memory import apply_code, index_reads
from exdbsql.engine.mvcc.tables import index
from tests.executed_lines import lines_of
from tests.sql_scripts import run_script

READS = [
    "SELECT id FROM t LIMIT 1",
    "SELECT EXISTS (SELECT FROM t WHERE id % 5 = 3)",
    "SELECT * FROM t WHERE id = 8",
    "SELECT min(id), max(id) FROM t",
    "SELECT id FROM t WHERE lane = 1 ORDER BY due, id LIMIT 5",
    "SELECT id FROM t WHERE state = 0 AND id % 9 = 0 LIMIT 3",
    "SELECT id FROM t WHERE state = 1 LIMIT 3",
    "SELECT id FROM t ORDER BY state LIMIT 3",
]
BEGIN = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t WHERE id = 1"


@pytest.fixture
def sessions(tmp_path):
    made = [exdbsql.connect(str(tmp_path / "db")) for _ in range(4)]
    for con in made:
        con.autocommit = True
    yield made
    for con in made:
        con.close()


def fill(con, rows):
    run_script(
        con,
        f"""DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, lane int, due int, state int);
        CREATE INDEX ON t (lane, due, id); CREATE INDEX ON t (state);
        INSERT INTO t SELECT g, g % 3, g, 0 FROM generate_series(1, {rows}) g""",
    )


def costs(con):
    return [lines_of(con, sql).total() for sql in READS]


def grown(small, large):
    return [(sql, a, b) for sql, a, b in zip(READS, small, large, strict=True) if b > a + 300]


@pytest.mark.sampled
@pytest.mark.parametrize("is_own", [False, True])
@pytest.mark.parametrize(
    "change",
    [
        "UPDATE t SET due = -due, state = 1 WHERE id % 2 = 0",
        "DELETE FROM t WHERE id > 50",
        "INSERT INTO t SELECT -id, lane, -due, 1 FROM t",
    ],
)
def test_reads_after_a_bulk_change(sessions, change, is_own):
    def cost(rows):
        reader, writer, *_ = sessions
        fill(writer, rows)
        run_script(reader, BEGIN)
        (reader if is_own else writer).execute(change)
        run_script(reader, ";".join(READS * 3))
        found = costs(reader)
        reader.execute("ROLLBACK")
        return found

    assert grown(cost(1000), cost(4000)) == []


@pytest.mark.sampled
def test_a_recent_snapshot_ignores_the_versions_that_an_old_one_keeps(sessions):
    def cost(rows):
        old, reader, writer, _ = sessions
        fill(writer, rows + 500)
        run_script(old, BEGIN)
        writer.execute(f"UPDATE t SET state = 1 WHERE id <= {rows}")
        writer.execute("DELETE FROM t WHERE state = 1")
        for _ in range(3):
            run_script(reader, BEGIN)
            writer.execute("DELETE FROM t WHERE id = (SELECT min(id) FROM t)")
            found = costs(reader)
            reader.execute("ROLLBACK")
        old.execute("ROLLBACK")
        return found

    assert grown(cost(900), cost(3600)) == []


def test_repeated_bulk_changes_do_not_slow_an_old_snapshot(sessions, monkeypatch):
    monkeypatch.setattr(index, "LAZY_KEYS", 100)
    reader, writer, *_ = sessions
    fill(writer, 100)
    run_script(reader, BEGIN)

    def cost_after(updates):
        for _ in range(updates):
            writer.execute("UPDATE t SET state = 1 - state")
        sql = "SELECT id FROM t WHERE state = 2"
        assert reader.execute(sql).fetchall() == []
        return lines_of(reader, sql).total()

    assert cost_after(5) >= cost_after(20)
    assert len(reader.execute("SELECT id FROM t WHERE state = 0").fetchall()) == 100


def test_neither_a_commit_nor_a_newer_snapshot_pays_for_an_earlier_bulk_change(sessions, monkeypatch):
    monkeypatch.setattr(index, "LAZY_KEYS", 100)
    old, reader, writer, _ = sessions

    def builds_former_values(con, *statements):
        return "Index._note_many.<locals>.recorded_in" in lines_of(con, *statements)

    fill(writer, 200)
    run_script(old, BEGIN)
    assert not builds_former_values(writer, "UPDATE t SET state = id", "UPDATE t SET state = -id")
    run_script(reader, BEGIN)
    assert not builds_former_values(writer, "UPDATE t SET state = 0 WHERE id = 5")
    assert not builds_former_values(reader, "SELECT id FROM t WHERE state = -5")
    assert builds_former_values(old, "SELECT id FROM t WHERE state = 0")
    assert reader.execute("SELECT id FROM t WHERE state = -5").fetchall() == [(5,)]
    assert len(old.execute("SELECT id FROM t WHERE state = 0").fetchall()) == 200


@pytest.mark.sampled
@pytest.mark.parametrize("lazy_keys", [1, index.LAZY_KEYS])
@pytest.mark.parametrize("seed", range(3))
def test_readers_of_several_ages_see_their_snapshots(sessions, monkeypatch, seed, lazy_keys):
    monkeypatch.setattr(index, "LAZY_KEYS", lazy_keys)
    for module in (apply_code, index_reads):
        monkeypatch.setattr(module, "MANY_VERSIONS", 4)
    monkeypatch.setattr(index_reads, "_MANY_INVISIBLE", 2)
    draw, (writer, *readers), seen = random.Random(seed), sessions, {}
    fill(writer, 600)

    def change(con):
        low, state = draw.choice([1, 1, draw.randrange(600)]), draw.randrange(3)
        high = low + draw.choice([0, 3, 20, 20, 400])
        where = f"WHERE id BETWEEN {low} AND {high}"
        insert = f"INSERT INTO t SELECT g, 1, g, {state} FROM generate_series({low}, {high}) g ON CONFLICT DO NOTHING"
        con.execute(
            draw.choice([f"UPDATE t SET due = -due, state = {state} {where}", f"DELETE FROM t {where}", insert])
        )

    for _ in range(120):
        (reader,) = draw.choices(readers, [1, 3, 6])
        if reader not in seen or draw.random() < 0.15 * readers.index(reader):
            run_script(reader, f"ROLLBACK; {BEGIN}")
            seen[reader] = sorted(reader.execute("SELECT * FROM t").fetchall())
        change(writer)
        rows, count, state = seen[reader], draw.choice([1, 5, 70, 2000]), draw.randrange(3)
        for clause, expected in {
            "ORDER BY id": rows,
            "WHERE lane = 1 ORDER BY due, id": sorted((r for r in rows if r[1] == 1), key=lambda r: r[2]),
            f"WHERE state = {state}": [r for r in rows if r[3] == state],
            "WHERE id % 2 = 0": [r for r in rows if r[0] % 2 == 0],
        }.items():
            found = reader.execute(f"SELECT * FROM t {clause} LIMIT {count}").fetchall()
            assert len(found) == len(set(found) & set(expected)) == len(expected[:count]), clause
            assert "ORDER" not in clause or found == expected[:count]
        states = reader.execute(f"SELECT state FROM t ORDER BY state LIMIT {count}").fetchall()
        assert states == sorted(r[3:] for r in rows)[:count]


def test_returning_looks_up_the_rows_of_the_statement_start_without_copying_own_writes(sessions):
    con = sessions[0]
    con.execute("CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'")
    update = """UPDATE t SET state = -state WHERE id IN (7, 8) RETURNING
        (SELECT id FROM t u WHERE u.state = -t.state), (SELECT id FROM t u WHERE u.state = t.state)"""

    def cost(rows):
        fill(con, rows)
        con.execute("CREATE TRIGGER pass BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION pass()")
        run_script(con, "UPDATE t SET state = id; BEGIN; UPDATE t SET due = 0")
        for _ in range(3):
            assert sorted(con.execute(update).fetchall()) == [(7, None), (8, None)]
        lines = lines_of(con, update).total()
        con.execute("ROLLBACK")
        return lines

    assert cost(300) + 300 > cost(1200)


def test_repeated_searches_in_an_inverted_index(sessions):
    reader, writer, *_ = sessions
    search = "SELECT id FROM g WHERE tags && ARRAY[7, 8, 9, -10] ORDER BY id + 0"

    def cost(rows):
        fill(writer, rows)
        run_script(writer, "CREATE TABLE g AS SELECT id, ARRAY[id] AS tags FROM t; CREATE INDEX ON g USING gin (tags)")
        run_script(reader, BEGIN)
        for changed in ("id % 2 = 0", "id = 1", "id = 7", "id = 8"):
            writer.execute(f"UPDATE g SET tags = ARRAY[-id] WHERE {changed}")
            assert reader.execute(search).fetchall() == [(7,), (8,), (9,)]
        lines = lines_of(reader, search).total()
        run_script(reader, "ROLLBACK; DROP TABLE g")
        return lines

    assert cost(800) + 300 > cost(2400)
