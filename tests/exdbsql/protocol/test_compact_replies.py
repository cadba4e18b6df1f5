"""Compact replies, and the BEGIN that has no reply."""

from contextlib import suppress
from unittest import mock
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.protocol.messages import COMPACT, PAGE_ROWS
from exdbsql.protocol.wire_socket import WireSocket
from exdbsql.scheduling.executors import Executor
from exdbsql.schema.types import codec
from exdbsql.server.request_handler import RequestHandler
from waiting import eventually


def ask(handler, operation, *arguments):
    executor = handler._executor
    with mock.patch.object(executor, "offload", wraps=executor.offload) as offload:
        body = handler.reply((1, operation, list(arguments), 100))[4:]
    return "pool" if offload.called else "loop", body


@pytest.fixture
def handler(service):
    return RequestHandler(Executor(service.database.open_session(), service.database, service.pools), 8 << 20)


@pytest.fixture
def remote(service):
    connection = exdbsql.connect(f"exdb://{service.address}")
    connection.autocommit = True
    yield connection
    connection.close()


@pytest.mark.parametrize(
    ("sql", "page_rows", "is_compact"),
    [
        ("SELECT 1", -PAGE_ROWS, True),
        ("DELETE FROM t", -PAGE_ROWS, True),
        ("SELECT 1", PAGE_ROWS, True),
        ("SELECT generate_series(1, 3)", -2, False),
        ("SELECT generate_series(1, 100)", -PAGE_ROWS, False),
        ("SELECT repeat('x', 3000000) FROM generate_series(1, 2)", -PAGE_ROWS, False),
        ("SELECT set_config('application_name', 'x', false)", -PAGE_ROWS, False),
        ("SELECT 1 / 0", -PAGE_ROWS, False),
    ],
)
def test_which_replies_are_compact(handler, sql, page_rows, is_compact):
    assert (ask(handler, "execute", sql, None, page_rows)[1][0] == COMPACT) == is_compact


def test_the_loop_encodes_only_small_pages(handler, monkeypatch):
    monkeypatch.setattr("exdbsql.server.request_handler.Slice", lambda: Mock(used_s=0))
    sql = "SELECT repeat('x', CASE WHEN i > 6 THEN 200000 ELSE 1 END) FROM generate_series(1, 12) i"
    ask(handler, "execute", sql, None, 2)
    replies = [ask(handler, "next", 1, 2) for _ in range(4)]
    pages = [(executor, len(codec.unpack_rows(codec.unpack(body)[2][0]))) for executor, body in replies]
    assert pages == [("pool", 2), ("loop", 2), ("loop", 1), ("pool", 2)]


def test_each_begin_opens_a_transaction(remote):
    for key, ending in enumerate(["COMMIT", "ROLLBACK", "COMMIT", "ROLLBACK"]):
        assert (remote.session.execute("BEGIN").tag, remote.transaction_state) == ("BEGIN", "open")
        assert remote.execute("INSERT INTO t (id) VALUES (?) RETURNING id", [key]).fetchall() == [(key,)]
        assert "already" in remote.session.execute("BEGIN").notices[0]
        remote.execute(ending)
        assert remote.transaction_state == "idle"
    assert remote.execute("SELECT id FROM t ORDER BY id").fetchall() == [(0,), (2,)]


def test_an_unawaited_begin_starts_the_idle_timeout(remote, service):
    for sql in ("BEGIN", "COMMIT", "SET idle_in_transaction_session_timeout = 1", "BEGIN"):
        remote.execute(sql)
    eventually(lambda: not service.links)
    with pytest.raises(exdbsql.OperationalError) as caught:
        remote.execute("INSERT INTO t (id) VALUES (1)")
    assert caught.value.sqlstate == "25P03"


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_begin_that_was_sent_cannot_be_cancelled(remote, monkeypatch, is_interrupted):
    send = WireSocket.send

    def send_and_stop(wire, message):
        send(wire, message)
        remote.cancel()
        if is_interrupted:
            raise KeyboardInterrupt

    remote.execute("BEGIN").execute("COMMIT")
    with monkeypatch.context() as patch, suppress(KeyboardInterrupt):
        patch.setattr(WireSocket, "send", send_and_stop)
        patch.setattr(WireSocket, "urge", lambda *_: pytest.fail("a cancellation was sent"))
        remote.execute("BEGIN")
    assert remote.transaction_state == "open"
    remote.execute("INSERT INTO t (id) VALUES (1)").execute("ROLLBACK")
    assert remote.execute("SELECT id FROM t").fetchall() == []
