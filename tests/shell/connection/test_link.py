"""Connecting, cancelling, and what is said when the line breaks."""

import os
import signal
import threading
from concurrent.futures import wait
from queue import SimpleQueue

import pytest
from shell_fake import FakeConnection, FakeServer

from exdbsql.schema.errors import ClusterStoppedError, CommitOutcomeUnknownError, InternalError, OperationalError
from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError, Link, fate_of_transaction


@pytest.fixture
def link(server: FakeServer):
    link = Link("fake:1", server.connect, embedded=False)
    yield link
    link.close()


def test_nobody_there(server, link):
    server.refuses = ConnectionRefusedError("connection refused")
    with pytest.raises(CannotConnectError, match="cannot connect to fake:1: connection refused"):
        link.open()
    assert link.transaction_state == "disconnected"


def test_the_address_is_said_once(server, link):
    server.refuses = OperationalError("no node answers at fake:1: Connection refused", sqlstate="08001")
    with pytest.raises(CannotConnectError) as caught:
        link.open()
    assert str(caught.value) == "cannot connect to fake:1: Connection refused"


def test_a_session_is_in_autocommit_and_states_pass_through(server, link):
    link.open()
    assert link.transaction_state == "idle"
    link.execute("BEGIN")
    assert link.transaction_state == "open"
    assert link.description == ("fakedb", 0)


def test_an_error_of_a_statement_is_no_loss(server, link):
    server.answers["BAD"] = OperationalError("bad", sqlstate="55000")
    with pytest.raises(OperationalError):
        link.execute("BAD")
    assert link.is_open


def test_a_node_that_takes_no_more_commits_says_so_over_a_connection_that_stays(server, link):
    server.answers["INSERT"] = ClusterStoppedError("this node takes no more commits: stop() was called")
    with pytest.raises(ClusterStoppedError):
        link.execute("INSERT")
    assert link.is_open


def test_a_fault_of_the_database_is_an_error_like_others(server, link):
    server.answers["BUG"] = KeyError("surprise")
    with pytest.raises(InternalError, match="KeyError: 'surprise'"):
        link.execute("BUG")
    assert link.is_open


def test_a_lost_connection_says_what_became_of_the_transaction_and_comes_back(server, link):
    link.execute("BEGIN")
    server.breaks_at = "SELECT 1"
    with pytest.raises(ConnectionLostError) as caught:
        link.execute("SELECT 1")
    assert caught.value.fate == "The open transaction was rolled back."
    assert link.transaction_state == "disconnected"
    assert link.execute("SELECT 1").rows == [(1,)]
    assert link.transaction_state == "idle"


def test_fates():
    error = EOFError()
    assert fate_of_transaction("idle", "SELECT 1", error) == "No transaction was open: nothing is lost."
    assert "not known" in fate_of_transaction("idle", "insert into t values (1)", error)
    assert "rolled back" in fate_of_transaction("open", "INSERT INTO t VALUES (1)", error)
    assert "not known" in fate_of_transaction("open", "-- now\nCOMMIT", error)
    assert "not known" in fate_of_transaction("idle", "WITH a AS (DELETE FROM t RETURNING *) SELECT * FROM a", error)
    lost = OperationalError("the connection to the node is lost", sqlstate="08006")
    assert "rolled back" in fate_of_transaction("open", "COMMIT", lost), (
        "it never left, or its outcome would be unknown"
    )
    assert "never reached" in fate_of_transaction("idle", "DELETE FROM t", lost)
    unknown = CommitOutcomeUnknownError("?", transaction_id="7-1-3")
    assert "7-1-3" in fate_of_transaction("open", "COMMIT", unknown)
    assert "7-1-3" in fate_of_transaction("idle", "DELETE FROM t", unknown)
    assert fate_of_transaction("idle", "SELECT 1", unknown) == "No transaction was open: nothing is lost."


def interrupt_when(event: threading.Event) -> None:
    """Press Ctrl-C, as far as Python is concerned, once `event` is set."""

    def press() -> None:
        event.wait(30)
        os.kill(os.getpid(), signal.SIGINT)

    threading.Thread(target=press, daemon=True).start()


def test_ctrl_c_cancels_the_statement_and_keeps_the_connection(server, link):
    link.open()
    interrupt_when(server.hanging)
    with pytest.raises(OperationalError) as caught:
        link.execute("HANG")
    assert caught.value.sqlstate == "57014"
    assert link.execute("SELECT 1").rows == [(1,)]


def test_ctrl_c_where_the_statement_does_not_end(server, link, monkeypatch):
    """A commit cannot be cancelled, nor can a stop() that waits for other nodes; what they do stands."""
    monkeypatch.setattr("exdbsql.shell.connection.link._CANCEL_TIMEOUT_S", 0)
    told, asked, pressed = [], SimpleQueue(), []

    def wait_and_press(futures, timeout):
        """The user presses Ctrl-C while the statement runs, and twice more when told that this was not enough."""
        assert server.hanging.wait(30)
        if not pressed or told:
            pressed.append(timeout)
            raise KeyboardInterrupt
        return wait(futures, timeout)

    monkeypatch.setattr(FakeConnection, "cancel", lambda connection: asked.put(connection))
    link.tell = told.append
    link.open()
    stuck = link._connection
    monkeypatch.setattr("exdbsql.shell.connection.link.wait", wait_and_press)
    with pytest.raises(KeyboardInterrupt) as caught:
        link.execute("HANG")
    monkeypatch.undo()
    assert len(pressed) == 3 and {asked.get(timeout=30), asked.get(timeout=30)} == {stuck}
    assert told == [
        "Cancellation was requested, but the statement is still running. Press Ctrl-C twice more to abandon the connection."
    ]
    assert str(caught.value).startswith("The connection was abandoned. Whether this statement took effect is not known")
    assert link.execute("SELECT 1").rows == [(1,)]
    stuck._cancelled.set()


def test_ctrl_c_right_behind_the_start_of_a_statement(server, link, monkeypatch):
    """It reaches the statement, which runs once; not the program around it, while the statement goes on."""
    link.open()
    submit = link._worker.submit

    def interrupted(job, future=None):
        submit(job, future)
        monkeypatch.undo()
        assert server.hanging.wait(30)
        raise KeyboardInterrupt

    monkeypatch.setattr(link._worker, "submit", interrupted)
    with pytest.raises(OperationalError) as caught:
        link.execute("HANG")
    assert caught.value.sqlstate == "57014"
    assert link.execute("SELECT 1").rows == [(1,)]


def test_ctrl_c_before_a_statement_has_begun(link, monkeypatch):
    """It waits behind other work, and never runs."""
    link.open()
    gate, run = threading.Event(), []
    link.in_background(lambda connection: gate.wait(30))
    submit = link._worker.submit

    def interrupted(job, future=None):
        submit(job, future)
        raise KeyboardInterrupt

    with monkeypatch.context() as patched:
        patched.setattr(link._worker, "submit", interrupted)
        with pytest.raises(KeyboardInterrupt):
            link.call(lambda connection: run.append("the statement"), "SELECT 1")
    gate.set()
    assert link.execute("SELECT 1").rows == [(1,)]
    assert run == []


def test_background_work_queues_behind_statements(link):
    link.open()
    future = link.in_background(lambda connection: connection.session.execute("SELECT 1").rows)
    assert future is not None
    assert future.result(timeout=30) == [(1,)]
