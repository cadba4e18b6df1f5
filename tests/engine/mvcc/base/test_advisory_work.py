"""Commits and recovery succeed although advisory work fails. The failure is logged."""

import advisory_failures
import pytest

import exdbsql


def fail(*arguments):
    raise ZeroDivisionError("a defect")


def failing_function(table):
    return fail


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("target", "broken"),
    [
        ("mvcc.tables.table.row_size_function", failing_function),
        ("mvcc.base.row_sizes.define_cached", fail),
        ("mvcc.tables.table.rows_size_function", failing_function),
        ("mvcc.disk.contents.row_size_function", failing_function),
        ("mvcc.encoding.key_sample.crc32", fail),
        ("mvcc.memory.store.MemoryStore.footprint", fail),
        ("mvcc.tables.row_counts.RowCounts.add", fail),
        ("mvcc.base.sharing.Sharing.note_size", fail),
        ("placement.placement.added_bytes", fail),
        ("placement.sizes.rows_size_function", fail),
        ("durability.gathering.rows_size_function", fail),
        ("durability.checkpoint_schedules.changed_tables", fail),
    ],
)
def test_a_failure_changes_no_row(tmp_path, monkeypatch, target, broken):
    def opened():
        return exdbsql.api.open_durable("db", exdbsql.load_dictionary(""), None, tmp_path, 1 << 26, False)

    monkeypatch.setattr(f"exdbsql.engine.{target}", broken)
    with opened() as database, database.connect() as con:
        con.autocommit = True
        for place in "auto", "disk":
            con.execute(f"CREATE TABLE {place} (id int PRIMARY KEY, v int) WITH (storage = {place})")
            con.execute(f"INSERT INTO {place} SELECT g, 1 FROM generate_series(1, 20) g")
            con.execute(f"ALTER TABLE {place} ADD note text DEFAULT 'a'")
            con.execute(f"UPDATE {place} SET v = 5 WHERE id = 1")
    with opened() as database, database.connect() as con:
        for place in "auto", "disk":
            assert con.execute(f"SELECT sum(v), count(note) FROM {place}").fetchall() == [(24, 20)]
    assert "ZeroDivisionError: a defect" in advisory_failures.take()
