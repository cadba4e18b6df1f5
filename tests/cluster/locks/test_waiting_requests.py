"""What the server tells a request that waits: its free keys, and whether another session delays it."""

from types import SimpleNamespace

import pytest

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import ALL_BUSY, GRANTED, WAITING, LockRequest, LockTable
from exdbsql.schema.isolation import lock_modes as modes

ROWS = ("row", 1)


def first_free(keys, most, mode=modes.FOR_UPDATE):
    request = LockRequest((0, 9), ROWS, keys, mode, False)
    request.most = most
    return request


@pytest.mark.parametrize(
    ("mode", "most", "keys"),
    [(modes.FOR_UPDATE, 1, {2}), (modes.FOR_UPDATE, 3, {2, 1}), (modes.SHARED, 2, {3, 2})],
)
def test_a_request_gets_its_first_free_keys(mode, most, keys):
    table, request = LockTable(), first_free([4, 3, 2, 1], most, mode)
    table.grant(LockRequest((0, 1), ROWS, {4}, modes.UPDATED))
    table.grant(LockRequest((0, 2), ROWS, {3}, modes.SHARED))
    assert table.acquire([request]) == GRANTED
    assert {lock.key for lock in table.listing() if lock.owner == request.owner} == request.keys == keys


def test_a_lock_on_all_keys_leaves_only_those_that_it_has_passed():
    table = LockTable()
    table.grant(LockRequest((0, 9), ROWS, {2}, modes.SHARED))
    table.grant(LockRequest((0, 1), ROWS, {ALL}, modes.FOR_UPDATE))
    assert table.acquire([first_free([1, 3], 1)]) == table.acquire([first_free([1, 2, 3], 2)]) == ALL_BUSY
    assert (table.acquire([request := first_free([2, 3], 1)]), request.keys) == (GRANTED, {2})


@pytest.mark.parametrize("fields", [(False, False, 0.0, -1, 0, False), (True, False, 0.0, 1, 0, False)])
def test_an_invalid_number_of_keys_is_refused(fields):
    with pytest.raises(ValueError, match="invalid number of free keys"):
        messages.from_wire(0, (1, ROWS, (1,), modes.FOR_UPDATE, *fields, False))


@pytest.mark.parametrize(
    ("is_timed", "has_writer", "outcomes"),
    [(True, False, [GRANTED]), (True, True, [WAITING, GRANTED]), (False, True, [GRANTED])],
)
def test_only_a_wait_for_another_session_is_reported(is_timed, has_writer, outcomes):
    log, sent = SimpleNamespace(appended=lambda: 0, position_for=lambda *_: 0), []
    server = LockServer(0, [0, 1], lambda node_id, message: sent.append(message), log, None)
    for node in (0, 1):
        server.connect(node)
        server.receive(node, (messages.RECLAIM, (), 0))
    request = LockRequest((0, 1), modes.RELATIONS, {7}, modes.SHARE_LOCK)
    request.on_blocked = bool if is_timed else None
    server.receive(0, (messages.ACQUIRE, 1, messages.to_wire(request)))
    serial = sent[-1][1]
    weak = [messages.to_wire(LockRequest((1, 2), modes.RELATIONS, {7}, modes.ROW_EXCLUSIVE_LOCK))] * has_writer
    server.receive(0, (messages.REPORT, serial, (), 0))
    assert messages.OUTCOME not in [message[0] for message in sent]
    server.receive(1, (messages.REPORT, serial, weak, 0))
    server.receive(1, (messages.RELEASE, 2, False, 0))
    assert [message[3] for message in sent if message[0] == messages.OUTCOME] == outcomes
