"""A DRAW locks the rows that get the drawn values."""

from types import SimpleNamespace

import pytest

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.sequences import Drawn
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.schema.isolation.lock_modes import FOR_UPDATE

PARENTS, CHILDREN, NOTES = ("row", 1), ("row", 2), ("row", 3)


@pytest.mark.parametrize(("space", "key", "is_free"), [(PARENTS, 5, True), (CHILDREN, 7, True), (CHILDREN, 5, False)])
def test_the_locks_of_a_draw_are_granted_together_or_not_at_all(space, key, is_free):
    drawn, sent = Drawn(5, 1, 1, (1, 1)), []
    sequences = SimpleNamespace(ask=lambda owner, sequence_id, number, answer: answer(drawn))
    server = LockServer(
        0, [], lambda _, message: sent.append(message), SimpleNamespace(position_for=lambda *_: 9), sequences
    )
    server.table.acquire([LockRequest((0, 1), space, {key}, FOR_UPDATE)])
    server.receive(1, (messages.DRAW, 1, 2, 3, 1, (), (CHILDREN, NOTES)))
    assert sent == [(messages.DRAWN, 1, 2, tuple(drawn), 9 if is_free else None)]
    held = {(lock.space, lock.key) for lock in server.table.listing() if lock.owner == (1, 1)}
    assert held == ({(CHILDREN, 5), (NOTES, 5)} if is_free else set())
