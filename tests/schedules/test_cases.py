"""Each stored schedule has PostgreSQL's results and waits, apart from its documented difference."""

from dataclasses import replace

import psycopg
import pytest

from . import cases, runner
from .cases import Case, Trace

CASES = cases.read()
each_case = pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)


@each_case
def test_exdbsql_has_the_expected_trace(target, case):
    expected = case.expected(target.name)
    actual = runner.run(target, case, expected)
    assert actual == expected, "\n" + cases.side_by_side(case, expected, actual, target.name)


@each_case
def test_the_stored_trace_is_that_of_postgresql(postgresql, case):
    actual = runner.run(postgresql, case, case.postgresql)
    # PostgreSQL picks the victim with a timer, which can fire late on a loaded machine.
    for _ in range(5):
        if actual != case.postgresql and "ERROR 40P01" in actual.results:
            actual = runner.run(postgresql, case, case.postgresql)
    assert actual == case.postgresql, "\n" + cases.side_by_side(case, case.postgresql, actual, "postgresql")


def test_names_are_unique():
    assert len({case.name for case in CASES}) == len(CASES) > 80


WAIT = Case(
    "wait",
    ["CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0)"],
    [(1, "BEGIN"), (1, "UPDATE t SET v = 1"), (2, "UPDATE t SET v = v + 2"), (2, "SELECT v FROM t"), (1, "COMMIT")],
    ["SELECT * FROM t"],
    postgresql=Trace(["BEGIN", "UPDATE 1", "UPDATE 1", "SELECT 1 [3]", "COMMIT"], {3: 5}, ["SELECT 1 [1,3]"]),
)


def test_later_steps_queue_behind_a_blocked_one(target):
    trace = runner.run(target, WAIT, WAIT.postgresql)
    assert (trace, trace.sent) == (WAIT.postgresql, [1, 2, 3, 5, 4])


def test_the_runner_reports_an_unexpected_wait_and_an_unfinished_step(standalone):
    trace = runner.run(standalone, replace(WAIT, steps=WAIT.steps[:4]), Trace([], {}, []), timeout_s=0.1)
    assert trace == Trace(["BEGIN", "UPDATE 1", "unfinished", "unfinished"], {3: 0}, ["SELECT 1 [1,0]"])
    assert cases.forbidden(trace) == [3, 4]


def test_a_difference_survives_the_file(tmp_path):
    case, other = replace(WAIT), Trace([*WAIT.postgresql.results[:3], "SELECT 0", "COMMIT"], {}, ["SELECT 0"])
    case.accept(other, "order", "An example.")
    cases.write([case], tmp_path / "cases.jsonl")
    (stored,) = cases.read(tmp_path / "cases.jsonl")
    assert (stored.expected("cluster"), stored.expected("postgresql")) == (other, WAIT.postgresql)


@pytest.mark.parametrize(
    ("difference", "message"),
    [
        ({"kind": "other", "waits": {}}, "one of the kinds"),
        ({"kind": "order"}, "changes nothing"),
        ({"kind": "waiting", "results": {"3": "UPDATE 0"}}, "must not change a result"),
        ({"kind": "victim", "results": {"3": "ERROR 40P01"}}, "on both servers"),
        ({"kind": "order", "results": {"3": "ERROR 40001"}}, "never accepted"),
    ],
)
def test_other_differences_are_refused(difference, message):
    with pytest.raises(ValueError, match=message):
        replace(WAIT, difference=difference | {"reason": "An example."}).expected("standalone")


def test_the_hint_of_a_rewrite_on_an_old_snapshot_helps(target):
    with target.empty_schema(), target.connect(1) as migration, target.connect(2) as other:
        migration.execute("CREATE TABLE t (v int); CREATE TABLE o (v int)")
        migration.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM o")
        other.execute("INSERT INTO t VALUES (1)")
        with pytest.raises(psycopg.errors.SerializationFailure, match="begin it with LOCK TABLE"):
            migration.execute("ALTER TABLE t ALTER v TYPE text; COMMIT")
        migration.execute("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ; LOCK TABLE t; SELECT * FROM o")
        migration.execute("ALTER TABLE t ALTER v TYPE text; COMMIT")
        assert other.execute("SELECT v FROM t").fetchall() == [("1",)]
