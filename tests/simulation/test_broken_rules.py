"""The simulator bites: with a rule broken on purpose, random seeds find it.

What random seeds meet too rarely has a schedule instead: R6 in test_model_schedules.py and test_restart_schedules.py,
one for R7 there too, mistakes of the past (R5, R6, R8) in test_core_schedules.py.
"""

import pytest

from exdbsim import broken
from exdbsim.definition_machine import DefinitionMachine
from exdbsim.engine_machine import EngineMachine
from exdbsim.runs import SeedFailure, first_failure, run_seed
from exdbsim.world import Breaker

SPAN = 600
"""Seeds within which a broken rule is found."""


@pytest.mark.parametrize(
    ("breaker", "firsts", "says"),
    [
        (broken.verdict_by_local_state, (0, 0), "differ"),
        (broken.memory_of_own_length, (0, 0), "differ"),
        (broken.no_duplicates_recognised, (0, 0), "applied twice"),
        (broken.votes_for_shorter_logs, (34, 24), "lacks the committed entry"),
        (broken.commits_what_one_holds, (14, 3), "committed"),
        (broken.recovered_at_once, (167, 63), ""),
        (broken.founds_without_the_others, (0, 0), ""),
        (broken.counts_only_the_new_list, (34, 34), "lacks the committed entry"),
        (broken.stays_in_the_barrier, (6, 6), "never there"),
        (broken.calls_void_what_has_not_come_yet, (0, 0), "said to be void"),
        (broken.keeps_dead_lives_in_the_barrier, (55, 130), "had recovered"),
        (broken.applies_what_is_fenced_off, (599, 76), "said to be void"),
        (broken.fences_off_who_is_absent, (0, 0), "fenced off while it lives"),
        (broken.loses_fences_in_snapshots, (0, 0), "differ"),
        (broken.loses_who_is_over_in_snapshots, (0, 0), "does not know what became"),
        (broken.goes_on_when_taken_off, (710, 756), "does not know what became"),
    ],
    ids=lambda value: "" if isinstance(value, tuple) else getattr(value, "__name__", None),
)
@pytest.mark.parametrize("lazy", [True, False], ids=["lazy", "eager"])
def test_a_broken_rule_is_found(breaker: Breaker, firsts: tuple[int, int], says: str, lazy: bool) -> None:
    """Also where leaders leave followers without the news of commits, and where they never do: the search begins at the first of `firsts`,
    and at the second, each near a seed that finds it."""
    first = firsts[0 if lazy else 1]
    assert first_failure(range(first, first + SPAN), breaker, says=says, lazy=lazy) is not None


def test_a_follower_that_is_no_quorum_with_its_leader_is_found() -> None:
    """R5: it says what is committed before the leader does, and a later leader lacks it. (The search begins near a seed that finds it.)"""
    says = "lacks the committed entry"
    assert first_failure(range(40, 210), broken.commits_what_it_was_sent, says=says, lazy=True) is not None


def test_half_a_quorum_is_found() -> None:
    """R9: two halves of a cluster go on, each by itself."""
    assert first_failure(range(120), broken.half_is_enough, ranks=(1, 1), says="two leaders") is not None


def test_a_lenient_engine_is_found() -> None:
    """R2, where the verdict is the real engine's."""
    assert first_failure(range(20), broken.node_0_certifies_nothing, EngineMachine, says="verdicts differ") is not None


def test_rows_for_the_former_shape_of_a_table_are_found() -> None:
    """R1: a table is altered on one node while another, which has not heard of it, writes rows as they were."""
    failure = first_failure(range(35, 135), broken.takes_rows_of_any_shape, DefinitionMachine, says="pliable has")
    assert failure is not None


def test_children_without_parents_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """R1: a parent is deleted on one node while a child is inserted on another, and nobody looks when both are certified."""
    monkeypatch.setattr("exdbsql.engine.txn.certifying.certification.reference_violation", lambda *arguments: None)
    monkeypatch.setattr("exdbsql.engine.txn.certifying.certification.certify_reads", lambda *arguments: None)
    failures = []
    for seed in range(60):
        try:
            run_seed(seed, lambda replica: None, machine=DefinitionMachine)
        except SeedFailure as failure:
            failures.append(str(failure))
            break
    assert failures and "without a parent" in failures[0]
