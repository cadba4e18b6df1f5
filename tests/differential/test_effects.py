"""Statements call, lock and fail as in PostgreSQL 15.

Each line of ``effects/`` has a case and what PostgreSQL did. Run this file with EXDBSQL_POSTGRESQL to record them again.
"""

import json
import os
from pathlib import Path

import pytest

from sqlgen import observers
from sqlgen.effects import Effects
from sqlgen.runs import run_effects

FILES = [
    Path(__file__).with_name("effects") / f"{name}.jsonl" for name in ("locks", "calls", "order", "constants", "random")
]


def recorded(path):
    return dict(map(json.loads, path.read_text().splitlines()))


@pytest.mark.sampled
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_recorded_effects(path):
    expected = recorded(path)
    with observers.of_exdbsql() as ours:
        assert {case: ours.observe(case) for case in expected} == expected


def test_copy_locks_the_rows_of_its_query(tmp_path):
    with observers.of_exdbsql() as ours:
        found = ours.observe(f"COPY (SELECT id FROM job ORDER BY id LIMIT 2 FOR UPDATE) TO '{tmp_path / 'ids'}'")
    assert found == {"locked in job": [1, 2]}


def test_two_workers_claim_different_jobs():
    claim = "INSERT INTO taken SELECT id FROM job ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED RETURNING id"
    with observers.of_exdbsql() as ours:
        ours.actor.execute("BEGIN")
        assert [worker.execute(claim).fetchall() for worker in (ours.actor, ours.witness)] == [[(1,)], [(2,)]]


def test_an_insert_reuses_the_key_that_an_unread_change_frees():
    replacement = "WITH w AS (DELETE FROM sink) INSERT INTO sink VALUES (1, 5, 5) ;; TABLE sink"
    with observers.of_exdbsql() as ours:
        assert ours.observe(replacement) == {"rows": ["1 5 5"]}


@pytest.mark.sampled
def test_a_long_chain_of_deferred_tables():
    tables = "".join(f", c{n + 1} AS (SELECT v + 1 AS v FROM c{n})" for n in range(600))
    with observers.of_exdbsql() as ours:
        assert ours.observe(f"WITH c0 AS (SELECT f(0) AS v){tables} TABLE c600") == {"rows": ["600"], "calls": 1}


@pytest.mark.sampled
def test_deeply_nested_limits():
    query = "SELECT * FROM (" * 110 + "SELECT f(1)" + ") AS q LIMIT 1" * 109 + ") AS q LIMIT "
    with observers.of_exdbsql() as ours:
        assert [ours.observe(query + count) for count in "01"] == [{}, {"rows": ["1"], "calls": 1}]


@pytest.mark.slow
@pytest.mark.skipif(not os.environ.get("EXDBSQL_POSTGRESQL"), reason="needs a PostgreSQL server")
def test_random_effects():
    run_effects(1, 300)


def record():
    effects = Effects(0)
    with observers.of_postgresql() as theirs:
        for path in FILES:
            cases = [effects.statement() for _ in range(100)] if path.stem == "random" else recorded(path)
            path.write_text("".join(json.dumps([case, theirs.observe(case)]) + "\n" for case in cases))


if __name__ == "__main__":
    record()
