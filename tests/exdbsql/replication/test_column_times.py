"""Column times on durable nodes, and the file of losing rows. Node 0 is the hub."""

import json
import stat

import pytest
from tiny_batches import stage_above

from exdbsql.engine.placement import settings
from exdbsql.replication import conflict_file
from tests.engine.distributed.test_counters import dots_of, run
from tests.exdbsql.real_nodes import nodes

SCHEMA = """
CREATE TABLE r (id int);
CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, done bool, note text) WITH (on_conflict = newest_column)
"""
FILL = "INSERT INTO t SELECT generate_series(1, {}), false, ''; SCATTER t TO 1"


@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
@pytest.mark.parametrize("large_from", [20, 10**6])
def test_a_backfill_keeps_the_offline_changes_of_other_columns(tmp_path, monkeypatch, storage, large_from):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage))
    stage_above(monkeypatch, large_from)
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        run(made.connect(0), FILL.format(300))
        run(made.connect(1), "UPDATE t SET done = true WHERE id % 3 = 0")
        made.crash(1)
        backfill = "ALTER TABLE t ADD grade int; UPDATE t SET grade = id, note = note; DELETE FROM t WHERE id = 1"
        run(made.connect(0), f"BEGIN; {backfill}; INSERT INTO r VALUES (1); COMMIT; UPDATE t SET note = 'x'")
        before, _ = dots_of(made.connect(0))
        made.crash(0)
        made.start(0)
        made.start(1)
        made.ready()
        assert dots_of(made.connect(0))[0] == before
        run(made.connect(1), "SELECT grade FROM t; SCATTER t TO 0; GATHER t FROM 0")
        expected = [(key, key % 3 == 0, "x", key) for key in range(2, 301)]
        for node in (0, 1):
            assert run(made.connect(node), "TABLE t ORDER BY id") == expected
            assert run(made.connect(node), "TABLE exdb_conflicts") == []


def overrule(made, value):
    run(made.connect(1), f"UPDATE t SET note = 'site {value} ' || id || E'\\n\"'")
    run(made.connect(0), f"UPDATE t SET note = 'hub {value}'")
    (site := made.connect(1)).execute("SCATTER t TO 0")
    return site.take_notices()


def saved(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


@pytest.mark.parametrize("is_disk", [False, True])
def test_an_exchange_says_how_many_changes_it_overrules_and_a_file_has_them_all(tmp_path, is_disk):
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=is_disk) as made:
        run(made.connect(0), FILL.format(2500))
        assert overrule(made, 1) == [
            "WARNING: node 0 has overruled 2500 concurrent changes of table t; exdb_conflicts there has the losing values"
        ]
        assert run(made.connect(0), "SELECT count(*) FROM exdb_conflicts") == [(1000,)]
        lines = saved(path := tmp_path / "0" / "conflicts.jsonl")
        assert [one["losing_row"] for one in lines] == [{"id": n, "note": f'site 1 {n}\n"'} for n in range(1, 2501)]
        (last,) = run(made.connect(0), "SELECT to_jsonb(c)::text FROM exdb_conflicts c WHERE key ->> 'id' = '2500'")
        assert lines[-1] == {**json.loads(last[0]), "datname": lines[-1]["datname"]}
        assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_the_files_have_a_limit_and_survive_a_cut_line_and_a_failure(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(conflict_file, "MAX_FILE_BYTES", 1500)
    path, former = tmp_path / "0" / "conflicts.jsonl", tmp_path / "0" / "conflicts.1.jsonl"
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        run(made.connect(0), FILL.format(2))
        for value in range(7):
            overrule(made, value)
        values = [int(one["losing_row"]["note"].split()[1]) for one in saved(former) + saved(path)]
        assert values == sorted(values) and values[0] > 0 and values[-1] == 6
        path.write_text('{"cut')
        overrule(made, 7)
        assert [json.loads(line)["key"] for line in path.read_text().splitlines()[1:]] == [{"id": 1}, {"id": 2}]
        path.unlink()
        path.mkdir()
        assert overrule(made, 8)
        assert "2 losing rows of table t could not be written" in caplog.text
