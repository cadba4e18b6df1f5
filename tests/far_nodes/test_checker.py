"""The checker accepts correct histories, and finds each kind of violation."""

import pytest

from .checker import violations
from .history import REFUSED, UNKNOWN, Event, Fault, History, Solo
from .summary import summary


def increment(value, began, ended, **details):
    return Event("increment", 0, began, ended, counters={"c": value}, **details)


def read(value, began, ended, node=1, **details):
    return Event("read", node, began, ended, counters={"c": value}, **details)


def holder(token, granted, committing, lock="row", **details):
    return Event("guarded write", 0, 0, 99, token=token, lock=lock, held=(granted, committing), **details)


def insert(token, **details):
    return Event("enqueue", 0, 0, 1, token=token, **details)


def checkout(order):
    return Event("checkout", 0, 0, 1, order=order)


def counter(final, *events, faults=()):
    return History(list(events), list(faults), counters={"c": final})


def tokens(stored, *events):
    return History(list(events), tokens=list(stored))


def fault(name, node=1):
    return Fault(name, node, "follower", began=10, healed=15, recovered=16)


FIRST, CUT = increment(1, 1, 2), [fault("network cut")]
LOST = increment(None, 1, 2, outcome=UNKNOWN)
CASES = {
    "a current read": (counter(1, FIRST, read(1, 3, 4)), ""),
    "a read during the commit": (counter(1, FIRST, read(0, 1.5, 4)), ""),
    "a read that misses a commit": (counter(1, FIRST, read(0, 3, 4)), "stale read"),
    "a read that misses the commit that returned first": (
        counter(2, increment(2, 1, 2), increment(1, 0, 3), read(1, 4, 5)),
        "stale read",
    ),
    "a read that misses an unknown outcome": (counter(1, LOST, read(0, 3, 4)), ""),
    "a read that misses what another has seen": (counter(1, LOST, read(1, 3, 4, node=2), read(0, 5, 6)), "stale read"),
    "a stale read without a quorum": (counter(1, FIRST, read(0, 10, 11), faults=CUT), "stale read"),
    "a read of a value that is gone": (counter(0, LOST, read(1, 3, 4)), "uncommitted read"),
    "two increments": (counter(2, FIRST, increment(2, 1, 3)), ""),
    "two increments to one value": (counter(2, FIRST, LOST, increment(1, 1, 3)), "lost update"),
    "an increment that is gone": (counter(0, FIRST), "lost update"),
    "an increment that is gone after an unknown one": (counter(1, LOST, increment(2, 3, 4)), "lost update"),
    "an unknown outcome that is a commit": (counter(1, LOST), ""),
    "an unknown outcome that is a rollback": (counter(0, LOST), ""),
    "a refused increment that counts": (counter(1, increment(1, 1, 2, outcome=REFUSED)), "refused update"),
    "holders in turn": (tokens("ab", holder("a", 1, 2), holder("b", 3, 4)), ""),
    "holders of different locks": (tokens("ab", holder("a", 1, 4), holder("b", 2, 3, lock="other")), ""),
    "two holders that commit": (tokens("ab", holder("b", 2, 3), holder("a", 1, 4)), "commit under a lost lock"),
    "a former holder that fails": (tokens("b", holder("a", 1, 4, outcome=REFUSED), holder("b", 2, 3)), ""),
    "a former holder that is not stored": (tokens("b", holder("a", 1, 4, outcome=UNKNOWN), holder("b", 2, 3)), ""),
    "a former holder that is stored": (
        tokens("ab", holder("a", 1, 4, outcome=UNKNOWN), holder("b", 2, 3)),
        "commit under a lost lock",
    ),
    "a job that is never done": (tokens("", insert("a")), "0 rows"),
    "a job that is done twice": (tokens("aa", insert("a")), "2 rows"),
    "an unknown job that is done twice": (tokens("aa", insert("a", outcome=UNKNOWN)), "2 rows"),
    "a refused insert that is stored": (tokens("a", insert("a", outcome=REFUSED)), "1 rows"),
    "a row from nowhere": (tokens("a"), "no client"),
    "a stored order": (History([checkout(7)], orders={7}), ""),
    "an order that is gone": (History([checkout(7)], orders={8}), "lost order"),
    "two checkouts with one order": (History([checkout(7), checkout(7)], orders={7}), "lost order"),
}


@pytest.mark.parametrize("name", CASES)
def test_a_history_has_exactly_its_violation(name):
    history, expected = CASES[name]
    assert [line[: len(expected)] for line in violations(history)] == ([expected] if expected else [])


def test_the_summary_separates_the_errors_of_faults_and_has_the_gaps():
    events = [
        Event("job", 1, 1, 2, held=(1.001, 1.5)),
        Event("job", 1, 2, 3, held=(2.1, 2.5)),
        Event("job", 0, 3, 4, REFUSED, error="40P01"),
        Event("job", 0, 10, 11),
        Event("read", 0, 12, 13),
        Event("job", 1, 9, 15, REFUSED, error="40001"),
        Event("job", 2, 11, 15),
        Event("job", 1, 16, 17),
    ]
    lines = list(summary(History(events, [fault("pause")], [Solo(1, 0.06, 0, 5)])))
    assert {"Errors: 40001: 1, 40P01: 1", "Errors outside faults: 40P01: 1"} <= set(lines)
    assert lines[-3].endswith("less than a round trip: 1 of 2")
    assert lines[-1].split() == ["pause,", "follower", "1", "4.00", "s", "2.00", "s"]
