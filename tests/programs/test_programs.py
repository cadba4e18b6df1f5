"""Generated programs agree with PostgreSQL, and the comparison notices faults."""

from contextlib import closing

import pytest
from long_runs import soak

from . import generator, servers
from .runner import Comparison
from .shrinking import shrink
from .upgrades import WRITERS, Upgrade

ENDING = (r"\configure ALTER ROLE ALL SET :own.a = 1", r"\template 1", r"\kill 0 1 2")
"""Each new feature changes the program of a seed, which could leave it without these commands."""


@pytest.mark.slow
@pytest.mark.parametrize(("target", "seeds"), [("node", [10]), soak("node", [11, 12]), ("cluster", [20])])
def test_programs_agree_with_postgresql(postgresql, target, seeds):
    with closing(Comparison(postgresql, servers.Target(target))) as comparison:
        for seed in seeds:
            _, failure = comparison.generate(seed, 250, ENDING)
            assert failure is None, f"python -m tests.programs {seed} --target {target}, then {ENDING}\n{failure}"
    assert all(comparison.counts[step.split()[0]] for step in ENDING)
    assert comparison.counts["succeeded"] > 0.8 * comparison.counts["statements"]


@pytest.mark.slow
def test_definitions_keep_their_meaning(postgresql, monkeypatch):
    name = "change_objects_under_definitions"
    generator.load_features()
    monkeypatch.setattr(generator, "FEATURES", dict(generator.FEATURES))
    generator.stress(name)
    with closing(Comparison(postgresql, servers.Target("node"))) as comparison:
        for seed in (5, 12, 14):
            _, failure = comparison.generate(seed, 250)
            assert failure is None, f"python -m tests.programs {seed} --stress {name}\n{failure}"


@pytest.mark.slow
@pytest.mark.parametrize("first", [0, 3, soak(1), soak(2)])
def test_the_folder_of_a_release_opens(postgresql, first):
    """Each first seed has another writer. After a program that leaves no rows, the next of its writer follows."""
    upgrade = Upgrade(postgresql)
    for seed in range(first, 4 * len(WRITERS), len(WRITERS)):
        _, failure = upgrade.generate(seed, 150)
        assert failure is None, f"python -m tests.programs {seed} --target releases --length 150\n{failure}"
        if upgrade.counts["rows"]:
            break
    assert upgrade.counts["rows"] > 0


@pytest.mark.slow
def test_a_seed_determines_the_program_and_other_rows_are_noticed(postgresql):
    with closing(Comparison(postgresql, servers.Target("node"))) as comparison:
        assert comparison.generate(2, 60) == comparison.generate(2, 60) != comparison.generate(3, 60)
        steps, failure = comparison.replay(["BEGIN", "CREATE TABLE t AS SELECT version()", "COMMIT", "DROP TABLE t"])
    assert (steps[-1], failure.kind) == ("COMMIT", "difference in TABLE: result for result")


@pytest.mark.slow
def test_an_accepted_deletion_is_explained_only_without_orphans(postgresql):
    setup = [
        "CREATE TABLE p (id int PRIMARY KEY)",
        "CREATE TABLE c (a int REFERENCES p ON DELETE CASCADE, b int REFERENCES p)",
        "INSERT INTO p VALUES (1), (2); INSERT INTO c VALUES (2, 1)",
    ]
    orphan = "SET session_replication_role = replica; INSERT INTO c VALUES (NULL, 9); RESET session_replication_role"
    with closing(Comparison(postgresql, servers.Target("node"))) as comparison:
        assert comparison.replay([*setup, "DELETE FROM p"])[1] is None
        assert comparison.replay([*setup, orphan, "DELETE FROM p"])[1].kind == "difference in DELETE: result for 23503"


def test_shrinking_keeps_only_the_needed_steps():
    steps = [f"DELETE FROM t{number}" for number in range(100)]
    needed = [steps[3], steps[40], steps[41]]
    assert shrink(steps, lambda candidate: set(needed) <= set(candidate), 100) == needed


@pytest.mark.slow
def test_pg_dump_keeps_the_counters_of_a_program(postgresql):
    steps = [
        r"\counters note text, id char(3) PRIMARY KEY, n int NOT NULL, m int NOT NULL DEFAULT 3",
        "INSERT INTO stock VALUES (NULL, '1', 5)",
        r"\dump pg_dump",
        r"\everywhere UPDATE stock SET n = n + 1",
    ]
    with closing(Comparison(postgresql, servers.Target("cluster"))) as comparison:
        assert comparison.replay(steps)[1] is None
