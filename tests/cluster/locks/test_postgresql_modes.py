"""Lock conflicts and row queues follow PostgreSQL (section 13.3 of its manual, "Explicit Locking")."""

import pytest

from exdbsql.cluster.locks.table import BUSY, GRANTED, WAITING, LockRequest, LockTable
from exdbsql.schema.isolation.lock_modes import FOR_UPDATE, KEYWORDS, RELATIONS, REPLACED, ROW_STRENGTHS, UPDATED

ROWS = ("row", 1)

TABLE_CONFLICTS = {
    "access share": ".......X",
    "row share": "......XX",
    "row exclusive": "....XXXX",
    "share update exclusive": "...XXXXX",
    "share": "..XX.XXX",
    "share row exclusive": "..XXXXXX",
    "exclusive": ".XXXXXXX",
    "access exclusive": "XXXXXXXX",
}
ROW_CONFLICTS = {"KEY SHARE": "...X", "SHARE": "..XX", "NO KEY UPDATE": ".XXX", "UPDATE": "XXXX"}


def conflicts(space, modes):
    """For each held mode, an X for each mode that another owner cannot take."""

    def mark(held, wanted):
        table = LockTable()
        assert table.acquire([LockRequest((0, 1), space, {1}, held)]) == GRANTED
        return {GRANTED: ".", BUSY: "X"}[table.acquire([LockRequest((0, 2), space, {1}, wanted, waits=False)])]

    return {name: "".join(mark(held, wanted) for wanted in modes.values()) for name, held in modes.items()}


def test_table_modes():
    assert conflicts(RELATIONS, {name: mode for mode, name in KEYWORDS.items()}) == TABLE_CONFLICTS


@pytest.mark.parametrize("changes", [{}, {"NO KEY UPDATE": UPDATED, "UPDATE": REPLACED}], ids=["selected", "changed"])
def test_row_modes(changes):
    assert conflicts(ROWS, ROW_STRENGTHS | changes) == ROW_CONFLICTS


def ask(table, outcomes, session, keys):
    request = LockRequest((0, session), ROWS, tuple(keys), FOR_UPDATE)
    outcomes[session] = table.acquire([request])
    request.notify = lambda outcome: outcomes.update({session: outcome})


@pytest.mark.parametrize(
    ("order", "delayed"), [("abcde", "ab"), ("edcba", "de"), ("cabde", ""), ("abdec", "abde")], ids=str
)
def test_a_waiting_request_delays_others_only_on_its_keys_before_the_first_busy_one(order, delayed):
    table, outcomes = LockTable(), {}
    ask(table, outcomes, 1, "c")
    ask(table, outcomes, 2, order)
    for key in "abde":
        ask(table, outcomes, ord(key), key)
    assert (outcomes[1], outcomes[2]) == (GRANTED, WAITING)
    assert [outcomes[ord(key)] for key in "abde"] == [WAITING if key in delayed else GRANTED for key in "abde"]


def test_a_waiting_request_advances_to_the_next_busy_key():
    table, outcomes = LockTable(), {}
    for session, keys in enumerate(["b", "abcde", "d"], 1):
        ask(table, outcomes, session, keys)
    table.release((0, 1))
    ask(table, outcomes, 4, "c")
    ask(table, outcomes, 5, "e")
    assert outcomes == {1: GRANTED, 2: WAITING, 3: GRANTED, 4: WAITING, 5: GRANTED}
    table.release((0, 3))
    table.release((0, 5))
    assert (outcomes[2], outcomes[4]) == (GRANTED, WAITING)
    table.release((0, 2))
    assert outcomes[4] == GRANTED
