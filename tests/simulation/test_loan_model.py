"""All states of the model of lock loans (R22), and the counterexample for each clause of the rule."""

import pytest

from exdbsim.loan_model import Counterexample, LoanModel

TWO_NODES = [(0, "X"), (1, "X")]
ONE_NODE = [(0, "X"), (0, "X")]
THREE_WRITERS = [(0, "X"), (0, "X"), (1, "X")]
TWO_READERS = [(0, "S"), (1, "S"), (1, "X")]
LONG = [pytest.mark.soak, pytest.mark.timeout(1800)]


@pytest.mark.parametrize(
    ("sessions", "faults", "lendings"),
    [
        (TWO_NODES, 0, 2),
        (THREE_WRITERS, 0, 1),
        pytest.param(THREE_WRITERS, 0, 2, marks=LONG),
        pytest.param(TWO_READERS, 0, 2, marks=LONG),
        pytest.param(ONE_NODE, 1, 1, marks=LONG),
        pytest.param(TWO_NODES, 1, 2, marks=LONG),
    ],
)
def test_no_state_violates_the_rule(sessions, faults, lendings):
    without_loans = LoanModel(sessions, 0, 0).search()
    assert LoanModel(sessions, faults, lendings).search() > without_loans


@pytest.mark.parametrize(
    ("clause", "sessions", "faults", "symptom"),
    [
        ("other holders", TWO_NODES, 0, "two sessions hold"),
        ("other loans", TWO_NODES, 0, "two sessions hold"),
        ("position", TWO_NODES, 0, "without having read"),
        ("own holders", ONE_NODE, 0, "two sessions hold"),
        ("own waiters", ONE_NODE, 0, "two sessions hold"),
        ("report", TWO_NODES, 0, "two sessions hold"),
        ("recall", TWO_NODES, 0, "waits for ever"),
        ("await", TWO_NODES, 0, "two sessions hold"),
        ("drop", TWO_NODES, 1, "two sessions hold"),
        ("keep", TWO_NODES, 1, "two sessions hold"),
        ("fence", TWO_NODES, 1, "two sessions hold"),
    ],
)
def test_each_clause_is_needed(clause, sessions, faults, symptom):
    with pytest.raises(Counterexample, match=symptom):
        LoanModel(sessions, faults, 2 - faults, clause).search()
