"""Schema changes trigger checkpoints by what their replay costs, and a recovery logs its progress."""

import json
import logging
import re
from contextlib import contextmanager

import pytest

import exdbsql
import forked
import local_cluster
import loopback
from exdbsql.engine.durability import checkpoint_schedules, checkpoints, progress
from waiting import eventually

from ..real_nodes import nodes

TABLE = "CREATE TABLE big (id integer PRIMARY KEY, n integer)"
FILL = "INSERT INTO big SELECT g, g FROM generate_series(1, {}) g"
CHURN = {
    "index": ["CREATE INDEX by_n ON big (n)", "DROP INDEX by_n"],
    "rewrite": ["ALTER TABLE big ALTER n TYPE text", "ALTER TABLE big ALTER n TYPE integer USING n::integer"],
    "transaction": ["BEGIN", "CREATE INDEX by_n ON big (n)", "COMMIT", "DROP INDEX by_n"],
}


def newest_checkpoint(folder):
    return max(int(path.stem) for path in folder.rglob("*.checkpoint"))


@contextmanager
def standalone(folder):
    with exdbsql.connect(str(folder)) as connection:
        connection.autocommit = True
        connection.execute(TABLE)
        yield connection, [folder]


@contextmanager
def cluster(folder):
    with nodes(folder, (1, 1), TABLE, is_disk=True) as made:
        yield made.connect(0), [folder / "0", folder / "1"]


@pytest.mark.parametrize("kind", CHURN)
@pytest.mark.parametrize("database", [standalone, cluster])
def test_short_ddl_triggers_a_checkpoint_only_if_its_table_is_large(tmp_path, monkeypatch, database, kind):
    monkeypatch.setattr(checkpoint_schedules, "ROW_S", 0.001)
    with database(tmp_path / "data") as (connection, folders):
        for sql in CHURN[kind] * 4:
            connection.execute(sql)
        connection.execute(FILL.format(1000))
        before = [*map(newest_checkpoint, folders)]
        assert max(before) <= 3  # a joining node writes one
        for sql in CHURN[kind] * 4:
            connection.execute(sql)
        eventually(lambda: all(newest_checkpoint(folder) > old for folder, old in zip(folders, before, strict=True)))


def test_many_small_changes_count_also_across_restarts(tmp_path, monkeypatch):
    monkeypatch.setattr(checkpoints, "SHORT_REPLAY_S", 50 * checkpoint_schedules.CHANGE_S)
    numbers = []
    for _ in range(8):
        with exdbsql.connect(str(tmp_path)) as connection:
            connection.autocommit = True
            for sql in (TABLE, "DROP TABLE big") * 5:
                connection.execute(sql)
        numbers.append(newest_checkpoint(tmp_path))
    assert numbers[0] == numbers[1]
    assert 3 <= len(set(numbers)) <= 4


@pytest.mark.memory_store
def test_a_large_database_tolerates_as_much_replay_as_its_loading_takes(tmp_path, monkeypatch):
    monkeypatch.setattr(checkpoint_schedules, "ROW_S", 0.01)
    with standalone(tmp_path) as (connection, _):
        connection.execute(FILL.format(1000))
        for _ in range(4):
            connection.execute("CREATE INDEX ON big (n)")
        before = newest_checkpoint(tmp_path)
        for sql in CHURN["index"] * 20:
            connection.execute(sql)
        assert 2 <= newest_checkpoint(tmp_path) - before <= 5


def test_an_index_counts_with_the_time_of_its_expression(tmp_path, monkeypatch):
    clock = iter(range(10**6))
    monkeypatch.setattr(checkpoint_schedules, "thread_time", lambda: next(clock))
    with standalone(tmp_path) as (connection, _):
        connection.execute(FILL.format(10))
        before = newest_checkpoint(tmp_path)
        connection.execute("CREATE INDEX ON big (n)")
        assert newest_checkpoint(tmp_path) == before
        connection.execute("CREATE INDEX ON big (md5(n::text))")
        assert newest_checkpoint(tmp_path) == before + 1


@pytest.mark.parametrize("database", [standalone, cluster])
def test_a_slow_recovery_logs_its_progress_and_a_quick_one_nothing(tmp_path, monkeypatch, caplog, database):
    def reopen():
        caplog.clear()
        if database is standalone:
            exdbsql.connect(str(tmp_path)).close()
        else:
            with nodes(tmp_path, (1, 1), TABLE, start=False, is_disk=True) as made:
                made.start(0)
        return [
            record.getMessage().rpartition(": ")[2] for record in caplog.records if record.name == progress.log.name
        ]

    with database(tmp_path) as (connection, _):
        for number in range(10):
            connection.execute(f"INSERT INTO big VALUES ({number})")
    caplog.set_level(logging.INFO, progress.log.name)
    monkeypatch.setattr(progress, "INTERVAL_S", 1000)
    assert reopen() == []
    monkeypatch.setattr(progress, "INTERVAL_S", 0)
    lines = reopen()
    shares = [int(found[1]) for line in lines if (found := re.fullmatch(r"replaying the log, (\d+)%", line))]
    assert len(set(shares)) >= 10 and shares == sorted(shares)
    assert any(line.startswith("loading the checkpoint") for line in lines)
    assert lines[-1].startswith("done in")


@pytest.mark.slow
@pytest.mark.memory_store
def test_a_node_that_is_killed_after_heavy_ddl_starts_from_a_checkpoint(tmp_path):
    first = loopback.free_ports(2).start
    local_cluster.init(tmp_path, 1, first, first + 1)
    path = tmp_path / "node0.toml"
    path.write_text(path.read_text().replace("is_disk = false", "is_disk = true") + '\n[log]\nformat = "json"\n')
    with local_cluster.running(tmp_path, 1, forked.Popen) as node:
        before = newest_checkpoint(tmp_path)
        with node.connect(0) as connection:
            for sql in (TABLE, FILL.format(150_000), *CHURN["index"] * 15, CHURN["index"][0]):
                connection.execute(sql)
        eventually(lambda: newest_checkpoint(tmp_path) > before)
        node.kill(0)
        node.start(0)
        node.wait_ready(0)
        with node.connect(0) as connection:
            assert connection.execute("SELECT count(*) FROM big WHERE n > 100").fetchone() == (149_900,)
            connection.execute("DROP INDEX by_n")
        lines = [
            line for line in map(json.loads, node.log(0, 100).splitlines()) if line["logger"] == "exdbsql.recovery"
        ]
    assert re.search(r"a checkpoint of [1-9]", lines[0]["message"])
    assert "done in" in lines[-1]["message"]
