"""Large messages, COPY records and commits reserve their memory, and fail alone if the node has none."""

import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest

import exdbsql as exdb
from exdbsql.common.large_input import COPIES
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.pgwire import frontend
from exdbsql.protocol import messages
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.schema.types import codec
from exdbsql.session.limits import reservations
from exdbsql.session.limits.reservations import Reservation
from waiting import eventually

MB = 2**20
ERRORS = (exdb.Error, psycopg.Error)
FITS, TOO_LARGE = "x" * (MB // 2), "x" * (3 * MB // 2)


@pytest.fixture
def room(service, monkeypatch):
    """The node has room for one value of a megabyte."""
    monkeypatch.setattr(reservations, "resident_bytes", lambda: 0)
    node = service.database.watch.reservations
    node.limit_bytes = COPIES * MB
    yield node
    eventually(lambda: not node._held, "all reservations end")


@pytest.fixture(params=["exdb", "postgresql"])
def client(request, service, room):
    driver = exdb if request.param == "exdb" else psycopg
    with closing(driver.connect(f"{request.param}://exdb@{service.address}/test")) as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE notes (body text)")
        yield connection


def insert(client, body):
    client.execute(f"INSERT INTO notes VALUES ({'%s' if isinstance(client, psycopg.Connection) else '?'})", [body])


def lengths(client):
    return [length for (length,) in client.execute("SELECT length(body) FROM notes").fetchall()]


def other_session(room, size):
    other = Reservation(room, Cancellation())
    other._acquire(size, "a test")
    return other


@pytest.mark.parametrize("send", [insert, lambda client, body: client.execute(f"INSERT INTO notes VALUES ('{body}')")])
def test_a_message_that_does_not_fit_fails_its_transaction_only(client, send):
    client.execute("BEGIN")
    insert(client, "undone")
    with pytest.raises(ERRORS, match=r"out of memory: a message of \d+ bytes needs about 13 MB") as caught:
        send(client, TOO_LARGE)
    assert caught.value.sqlstate == "53200"
    with pytest.raises(ERRORS, match="aborted"):
        insert(client, "ignored")
    client.execute("ROLLBACK")
    send(client, FITS)
    assert lengths(client) == [len(FITS)]


def test_a_large_message_waits_for_room_and_a_small_one_does_not(client, room, monkeypatch):
    other, waits, sleep = other_session(room, COPIES * MB), [], reservations.fibers.sleep
    monkeypatch.setattr(reservations.fibers, "sleep", lambda seconds: waits.append(seconds) or sleep(seconds))
    insert(client, "small")
    with ThreadPoolExecutor(1) as pool:
        inserted = pool.submit(insert, client, FITS)
        eventually(lambda: reservations._POLL_S in waits)
        other.release()
        inserted.result()
    assert lengths(client) == [5, len(FITS)]


def test_the_wait_for_room_is_limited(client, room, monkeypatch):
    monkeypatch.setattr(reservations, "WAIT_S", 0.05)
    other = other_session(room, COPIES * MB)
    with pytest.raises(ERRORS, match="cannot spare"):
        insert(client, FITS)
    other.release()


def test_the_reservation_of_a_stalled_or_blocked_message_lapses(client, room, monkeypatch):
    monkeypatch.setattr(reservations, "HOLD_S", 0.05)
    other = Reservation(room, Cancellation())
    other.reserve(COPIES * MB, "a test")
    insert(client, FITS)
    assert lengths(client) == [len(FITS)]
    other.release()


def test_a_request_that_has_waited_for_memory_can_be_cancelled(service, room):
    other = other_session(room, COPIES * MB)
    with closing(exdb.connect(f"exdb://exdb@{service.address}/test")) as client, ThreadPoolExecutor(1) as pool:
        (link,) = service.links
        running = pool.submit(client.execute, "SELECT pg_sleep(1000), length(?)", ["x" * 550_000])
        eventually(lambda: not link._may_read)
        other.release()
        eventually(lambda: link._running and link._running[1] == "execute")
        client.cancel()
        assert running.exception().sqlstate == "57014"


@pytest.mark.parametrize(
    ("options", "start", "context", "hint"),
    [
        ("csv", b'a\n"stray\n', "COPY notes, line 2", "stray quote"),
        ("text", b"a\nb\n", "COPY notes, line 3", "smaller values"),
        ("binary", b"PGCOPY\n\xff\r\n\0" + struct.pack("!iihi", 0, 0, 1, 2**30), None, "smaller values"),
    ],
)
def test_a_copy_record_without_an_end_is_refused(client, options, start, context, hint):
    with (
        pytest.raises(ERRORS, match="a COPY record of more than") as caught,
        client.cursor().copy(f"COPY notes FROM STDIN (FORMAT {options})") as copy,
    ):
        copy.write(start + TOO_LARGE.encode())
    assert caught.value.sqlstate == "53200"
    assert hint in str(caught.value) and (context is None or context in str(caught.value))
    with client.cursor().copy("COPY notes FROM STDIN") as copy:
        copy.write(f"{FITS}\n" * 3)
    assert lengths(client) == [len(FITS)] * 3


def test_a_copy_that_has_lost_a_message_cannot_finish(service, room):
    room.limit_bytes = MB
    with closing(exdb.connect(f"exdb://exdb@{service.address}/test")) as client:
        client.autocommit = True
        client.execute("CREATE TABLE notes (body text)")
        with (
            pytest.raises(exdb.OperationalError, match="cannot spare"),
            client.cursor().copy("COPY notes FROM STDIN") as copy,
        ):
            with pytest.raises(exdb.OperationalError, match="cannot spare"):
                for body in [FITS, *["short"] * 20_000]:
                    copy.write_row([body])
            copy.write_row(["last"])
        assert lengths(client) == []


def test_the_commit_of_a_computed_row_needs_room(monkeypatch):
    monkeypatch.setattr(reservations, "resident_bytes", lambda: 0)
    with Database("room", Engine(Dictionary(), memory_limit=2**30)) as database:
        database.watch.reservations.limit_bytes = COPIES * MB
        connection = database.connect()
        connection.autocommit = True
        connection.execute("CREATE TABLE notes (body text)")
        assert connection.execute("SHOW max_row_size").fetchall() == [(str(MB),)]
        with pytest.raises(exdb.OperationalError, match="the commit needs about 17 MB"):
            connection.execute(f"INSERT INTO notes SELECT repeat('x', {2 * MB})")
        connection.execute(f"INSERT INTO notes SELECT repeat('x', {MB // 2}) FROM generate_series(1, 8)")
        assert lengths(connection) == [MB // 2] * 8
        assert not database.watch.reservations._held


@pytest.mark.parametrize("piece", [7_001, 120_000])
def test_the_readers_find_the_messages_around_a_large_one(piece):
    def pieces(data):
        return [data[at : at + piece] for at in range(0, len(data), piece)]

    bodies, reader = [b"a\0", FITS.encode() + b"\0", b"b\0"], frontend.MessageReader(MB)
    stream = b"".join(b"Q" + struct.pack("!i", len(body) + 4) + body for body in bodies)
    assert [one[1] for data in pieces(stream) for one in reader.feed(data)] == bodies

    sent, reader = [[1, "commit"], [2, "copyin", FITS], [3, "commit"]], messages.FrameReader(MB, has_requests=True)
    found = [one for data in pieces(b"".join(map(messages.encode, sent))) for one in reader.feed(data)]
    assert found[1][:2] == [2, "copyin"]
    assert [found[0], messages.decode(found[1][2].take(), in_steps=True), found[2]] == sent


def test_decoding_in_steps_accepts_exactly_one_value():
    data = codec.pack(rows := [(number, "é" * 50) for number in range(2000)])
    assert codec.unpack_rows(data, in_steps=True) == rows
    for wrong in data[:-1], data + b"\0":
        with pytest.raises(ProtocolError, match="cannot unpack"):
            codec.unpack_rows(wrong, in_steps=True)


@pytest.mark.parametrize(("resident", "most"), [(40, 50), (85, 10), (99, 10), (105, 5), (111, 0)])
def test_a_nearly_full_node_keeps_some_room(monkeypatch, resident, most):
    monkeypatch.setattr(reservations, "resident_bytes", lambda: resident * MB)
    monkeypatch.setattr(reservations, "WAIT_S", 0)
    node = reservations.Reservations()
    node.limit_bytes = 90 * MB
    if most:
        other_session(node, most * MB - 1)
    with pytest.raises(exdb.OperationalError, match="cannot spare"):
        other_session(node, MB)
