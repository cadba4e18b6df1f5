"""A target with several hosts: what becomes of a transaction whose node is lost, and where the next one goes."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from exdbsql.client.remote_session import connect_remote
from exdbsql.common.address import Address
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.replication import commit_ids
from exdbsql.replication.commit_ids import (
    BoundCommitId,
    CommitRegistry,
    bound_session,
    bound_text,
    name_of,
    new_process,
    new_session,
    read_name,
    refusal,
    text_of,
    text_of_bound,
)
from exdbsql.schema.errors import (
    CommitOutcomeUnknownError,
    IntegrityError,
    InterfaceError,
    NoQuorumError,
    OperationalError,
    ProgrammingError,
    ProtocolError,
)
from exdbsql.schema.types import codec
from exdbsql.server.service import SqlService
from waiting import DEADLINE_S, eventually

from ..real_nodes import Nodes, nodes

OPTIONS = "connect_timeout=2&heartbeat=0.25&heartbeat_timeout=2"


class Line:
    """A line to a service that can fail in the middle of a commit.

    Attributes:
        fails: "" for never; "before": a commit does not arrive; "behind": it does, and nothing comes back. Nothing goes either way from then on.
            "late": a commit, and what follows it, arrives when `goes_on` is set, as at a node that was paused.

    Args:
        to: where it leads.
        closes: the client is told then, by the end of its connection.
    """

    def __init__(self, to: Address, *, closes: bool = False) -> None:
        self.fails = ""
        self.goes_on = threading.Event()
        self._closes = closes
        self._is_cut = False
        self._to = to
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets: list[socket.socket] = []
        self._threads = [threading.Thread(target=self._accept, daemon=True)]
        self._threads[0].start()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                node = socket.create_connection((self._to.host, self._to.port))
                self._sockets += [client, node]
                for way in ((client, node, True), (node, client, False)):
                    thread = threading.Thread(target=self._carry, args=way, daemon=True)
                    self._threads.append(thread)
                    thread.start()

    def _carry(self, source: socket.socket, target: socket.socket, is_request: bool) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                passes = not self._is_cut
                if is_request and self.fails == "late" and b"commit" in data:
                    self.goes_on.wait(2 * DEADLINE_S)
                elif is_request and self.fails and (b"commit" in data or b"copydone" in data):
                    self._is_cut = True
                    passes = self.fails == "behind"
                if passes:
                    target.sendall(data)
                if self._is_cut and self._closes:
                    (source if is_request else target).shutdown(socket.SHUT_RDWR)
            if not (self._is_cut and self._closes):  # a node stops what runs for a client that is gone
                target.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        self.goes_on.set()
        for one in (*self._sockets, self._listener):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()
        for thread in self._threads:
            thread.join(DEADLINE_S)


@contextmanager
def served(databases: list[Database]) -> Iterator[list[SqlService]]:
    services = [SqlService(database, Address("127.0.0.1", 0), workers=4) for database in databases]
    for service in services:
        service.start()
    try:
        yield services
    finally:
        for service in services:
            service.stop()


class Two:
    """Two nodes with services; clients reach the first by a line that can fail."""

    def __init__(self, services: list[SqlService], running: Nodes) -> None:
        self.running = running
        self.services = services
        self.line = Line(services[0].address)
        self.lines = [self.line]
        self.target = f"exdb://{self.line.address},{services[1].address}/?{OPTIONS}"

    def connect(self) -> Connection:
        return Connection(connect_remote(self.target))

    def start_first_again(self) -> None:
        """The first node dies, and comes back with nothing."""
        self.running.crash(0)
        self.running.start(0)
        self.running.ready(0)

    def rows(self) -> list[tuple[object, ...]]:
        """What is committed anywhere, as the second node has it."""
        with Connection(connect_remote(f"exdb://{self.services[1].address}/")) as con:
            con.execute("SET read_consistency = linearizable")
            return con.execute("SELECT id FROM t ORDER BY id").fetchall()


@pytest.fixture
def two(tmp_path: Path) -> Iterator[Two]:
    with nodes(tmp_path) as running, served([running.databases[0], running.databases[1]]) as services:
        made = Two(services, running)
        yield made
        for line in made.lines:
            line.close()


def insert(number: int) -> Callable[[Connection], tuple[str, int | None]]:
    """A transaction that inserts a number; gives where it ran."""

    def work(con: Connection) -> tuple[str, int | None]:
        con.execute("INSERT INTO t (id) VALUES (?)", (number,))
        return con.target_description

    return work


@pytest.mark.parametrize("autocommit", [True, False])
def test_a_commit_whose_answer_is_lost_is_asked_after_at_the_next_host(two: Two, autocommit: bool) -> None:
    con = two.connect()
    con.autocommit = autocommit
    assert con.run_transaction(insert(1)) == ("node0", 0)
    two.line.fails = "behind"
    assert con.run_transaction(insert(2)) == ("node0", 0)  # it ran once, there
    assert con.target_description == ("node1", 1)
    assert con.autocommit is autocommit
    assert con.run_transaction(insert(3)) == ("node1", 1)
    assert two.rows() == [(1,), (2,), (3,)]


def test_a_commit_that_comes_when_it_was_asked_after_is_void(two: Two) -> None:
    """Its node lives, and was paused: `run_transaction` has gone on at the next one."""
    tries = []

    def work(con: Connection) -> None:
        tries.append(con.target_description)
        con.execute("INSERT INTO t (id) VALUES (?)", (len(tries),))

    two.line.fails = "late"
    two.connect().run_transaction(work)
    assert tries == [("node0", 0), ("node1", 1)]
    two.line.goes_on.set()
    eventually(lambda: not two.services[0].links, "the first node has dealt with all that its client had sent")
    assert two.rows() == [(2,)]


def test_a_commit_that_never_arrived_is_void_at_every_node(two: Two) -> None:
    name = lost_commit(two, "INSERT INTO t (id) VALUES (1)")
    for node_id in (0, 1):
        with two.running.connect(node_id) as con:
            eventually(lambda con=con: con.transaction_status(name) == "void")


def test_a_commit_that_never_arrived_runs_again_when_its_node_has_started_again(two: Two) -> None:
    con = two.connect()
    tries = []

    def work(con: Connection) -> None:
        tries.append(con.target_description)
        con.execute("INSERT INTO t (id) VALUES (1)")
        if len(tries) == 1:
            two.line.fails = "before"

    starting = threading.Thread(target=lambda: (eventually(lambda: two.line._is_cut), two.start_first_again()))
    starting.start()
    con.run_transaction(work, retries=100, longest_pause_s=0.2)
    starting.join(DEADLINE_S)
    assert tries == [("node0", 0), ("node1", 1)]
    assert two.rows() == [(1,)]


def lost_commit(two: Two, *statements: str) -> str:
    """The name of a commit that never arrived, of a transaction of these statements."""
    con = two.connect()
    for statement in statements:
        con.execute(statement)
    two.line.fails = "before"
    with pytest.raises(CommitOutcomeUnknownError) as caught:
        con.commit()
    return caught.value.transaction_id


@pytest.mark.slow
def test_what_a_dead_node_never_got_is_void_while_there_is_a_quorum(tmp_path: Path) -> None:
    with (
        nodes(tmp_path, ranks=(1, 1, 1)) as running,
        served([running.databases[0], running.databases[1]]) as services,
    ):
        two = Two(services, running)
        name = lost_commit(two, "INSERT INTO t (id) VALUES (1)")
        running.crash(0)
        for node_id in (1, 2):
            with running.connect(node_id) as con:
                eventually(lambda con=con: con.transaction_status(name) == "void")
        two.line.close()


@pytest.mark.slow
def test_without_a_quorum_a_lost_commit_stays_unknown(two: Two) -> None:
    name = lost_commit(two, "INSERT INTO t (id) VALUES (1)")
    two.running.crash(0)
    with two.running.connect(1) as con:
        assert con.transaction_status(name) == "unknown"
        two.running.start(0)
        eventually(lambda: con.transaction_status(name) == "void")


@pytest.mark.parametrize(
    "statements",
    [
        ("INSERT INTO x VALUES ('a', 1)",),
        ("INSERT INTO l VALUES (1)",),
        ("SAVEPOINT s", "INSERT INTO t (id) VALUES (1)", "ROLLBACK TO s", "INSERT INTO l VALUES (1)"),
    ],
)
@pytest.mark.slow
def test_a_commit_that_needs_no_log_is_not_said_to_be_void(two: Two, statements: tuple[str, ...]) -> None:
    """It may have taken effect where nobody else sees it, and travelled since."""
    name = lost_commit(two, *statements)
    two.start_first_again()
    with two.running.connect(1) as con:
        assert con.transaction_status(name) == "unknown"
        assert con.transaction_status(name) == "unknown"


def test_a_transaction_that_its_node_has_left_the_cluster_over_is_not_committed_outside_of_it(two: Two) -> None:
    with Connection(connect_remote(f"exdb://{two.services[0].address}/")) as con:
        con.execute("INSERT INTO t (id) VALUES (1)")
        with two.running.connect(0) as other:
            other.detach()
            with pytest.raises(OperationalError, match="has left its cluster") as caught:
                con.commit()
            assert caught.value.retryable
            assert other.execute("SELECT * FROM t").fetchall() == []
            con.execute("INSERT INTO l VALUES (1)")
            con.commit()
            other.attach()
        con.execute("INSERT INTO t (id) VALUES (2)")
        con.commit()
    assert two.rows() == [(2,)]


def test_a_name_counts_under_the_incarnation_that_gave_it_alone(two: Two) -> None:
    """The node may leave, and come back as another one, between the statement and the commit."""
    con = two.running.databases[0].connect()
    replication = two.running.databases[0].replication
    assert replication is not None
    incarnation, _ = replication.node.place
    for given_by, number in ((incarnation + 1, 1), (incarnation, 2)):
        con.execute("INSERT INTO t (id) VALUES (?)", (number,))
        given = commit_ids.current.set(name_of(bound_session(9, given_by), number))
        try:
            if given_by == incarnation:
                con.commit()
            else:
                with pytest.raises(OperationalError, match="has left its cluster") as caught:
                    con.commit()
                assert caught.value.retryable
        finally:
            commit_ids.current.reset(given)
    assert two.rows() == [(2,)]
    con.close()


def test_without_run_transaction_the_program_asks(two: Two) -> None:
    con = two.connect()
    con.execute("INSERT INTO t (id) VALUES (1)")
    two.line.fails = "behind"
    with pytest.raises(CommitOutcomeUnknownError) as caught:
        con.commit()
    assert (caught.value.sqlstate, con.transaction_state) == ("08007", "disconnected")
    transaction_id = caught.value.transaction_id
    for service in two.services:
        with Connection(connect_remote(f"exdb://{service.address}/")) as other:
            eventually(lambda other=other: other.transaction_status(transaction_id) == "committed")
            shown = other.execute(f"SHOW TRANSACTION STATUS '{transaction_id}'").fetchall()
            assert shown == [("committed",)]
    with pytest.raises(InterfaceError, match="closed"):
        con.execute("SELECT 1")


@pytest.mark.parametrize("text", ["COMMIT", " -- over\n/* now */ end"])
def test_commit_as_a_statement_is_no_less_unknown(two: Two, text: str) -> None:
    con = two.connect()
    con.execute("INSERT INTO t (id) VALUES (1)")
    two.line.fails = "behind"
    with pytest.raises(CommitOutcomeUnknownError) as caught:
        con.execute(f"{text} -- commit")
    with Connection(connect_remote(f"exdb://{two.services[1].address}/")) as other:
        eventually(lambda: other.transaction_status(caught.value.transaction_id) == "committed")


def test_a_statement_of_its_own_that_is_lost_is_named_too(two: Two) -> None:
    con = two.connect()
    con.autocommit = True
    two.line.fails = "behind"
    with pytest.raises(CommitOutcomeUnknownError) as caught:
        con.executemany("INSERT INTO t (id, name) VALUES (?, ?)", [(1, "commit"), (2, "commit")])
    with Connection(connect_remote(f"exdb://{two.services[1].address}/")) as other:
        eventually(lambda: other.transaction_status(caught.value.transaction_id) == "committed")
    assert two.rows() == [(1,), (2,)]


STATEMENTS: dict[str, tuple[Callable[[Connection], object], str]] = {
    "INSERT": (lambda con: con.execute("INSERT INTO t VALUES (1, 'commit')"), "void"),
    "parameters": (lambda con: con.execute("INSERT INTO t VALUES (?, ?)", (2, "commit")), "void"),
    "executemany": (lambda con: con.executemany("INSERT INTO t VALUES (?, ?)", [(3, "commit")]), "void"),
    "names": (lambda con: con.executemany("INSERT INTO t VALUES (:id, :name)", [{"id": 4, "name": "commit"}]), "void"),
    "WITH": (lambda con: con.execute("/* commit */ WITH a AS (SELECT 5) INSERT INTO t SELECT * FROM a"), "void"),
    "COPY": (lambda con: copy_row(con, "t", 6, "six"), "void"),
    "DISTRIBUTED": (lambda con: con.execute("INSERT INTO x VALUES ('commit', 1)"), "unknown"),
    "LOCAL": (lambda con: con.executemany("INSERT INTO l VALUES (?) /* commit */", [(1,)]), "unknown"),
    "DDL": (lambda con: con.execute("CREATE TABLE commits (id integer)"), "unknown"),
}
"""Statements that commit by themselves, and what can be said of them where they never arrived."""


def copy_row(con: Connection, table: str, *row: object) -> None:
    with con.cursor().copy(f"COPY {table} FROM STDIN") as stream:
        stream.write_row(row)


def lost_statement(two: Two, work: Callable[[Connection], object], fails: str) -> str:
    """The name of what a statement commits, on a line of its own."""
    line = Line(two.services[0].address, closes=True)
    two.lines.append(line)
    con = Connection(connect_remote(f"exdb://{line.address}/"))
    con.autocommit = True
    con.execute("DELETE FROM x WHERE id = 'none'")  # then it knows of these that the log does not have them
    con.execute("DELETE FROM l")
    copy_row(con, "l", 7)
    line.fails = fails
    with pytest.raises(CommitOutcomeUnknownError) as caught:
        work(con)
    return caught.value.transaction_id


def test_what_became_of_a_statement_of_its_own_is_known_once_its_node_has_started_again(two: Two) -> None:
    """Unless the log does not have it by its name: it may have taken effect where nobody else sees it, and travelled since."""
    lost = {kind: lost_statement(two, work, "before") for kind, (work, _) in STATEMENTS.items()}
    assert two.rows() == []
    arrived = {kind: lost_statement(two, work, "behind") for kind, (work, _) in STATEMENTS.items()}
    eventually(lambda: len(two.rows()) == 6)
    eventually(lambda: "commits" in two.running.databases[1].engine.tables)
    two.start_first_again()
    with two.running.connect(1) as con:
        eventually(lambda: con.transaction_status(lost["INSERT"]) == "void")
        for kind, (_, became) in STATEMENTS.items():
            assert con.transaction_status(lost[kind]) == became, kind
            is_logged = became == "void" or kind == "DDL"
            assert con.transaction_status(arrived[kind]) == ("committed" if is_logged else "unknown"), kind


def test_statements_of_their_own_change_tables_of_all_kinds(two: Two) -> None:
    con = Connection(connect_remote(f"exdb://{two.services[0].address}/"))
    con.autocommit = True
    con.execute("CREATE TEMP TABLE mine (id integer)")
    con.execute("PREPARE change AS INSERT INTO t (id) VALUES ($1)")
    for number in (1, 2):
        for table in ("t", "l", "x", "mine"):
            con.execute(f"INSERT INTO {table} (id) VALUES (?)", (str(number) if table == "x" else number,))
            assert con.execute(f"SELECT count(*) FROM {table}").fetchall() == [(number,)], table
    con.execute("EXECUTE change (3)")
    con.execute("WITH gone AS (DELETE FROM l RETURNING id) INSERT INTO mine SELECT id FROM gone")
    assert con.execute("SELECT count(*) FROM mine").fetchall() == [(4,)]
    con.execute("WITH made AS (INSERT INTO l VALUES (5) RETURNING id) SELECT * FROM made")
    con.execute("WITH gone AS (DELETE FROM l RETURNING id) INSERT INTO t (id) SELECT id FROM gone")
    with pytest.raises(IntegrityError):
        con.execute("INSERT INTO t (id) VALUES (1)")
    with pytest.raises(ProgrammingError, match="nothing"):
        con.execute("INSERT INTO nothing VALUES (1)")
    assert two.rows() == [(1,), (2,), (3,), (5,)]
    con.close()


def test_statements_of_their_own_go_on_while_their_node_leaves_and_comes_back(two: Two) -> None:
    """They have other names then, or none."""
    con = Connection(connect_remote(f"exdb://{two.services[0].address}/"))
    con.autocommit = True
    con.execute("INSERT INTO t VALUES (1, 'member')")
    with two.running.connect(0) as other:
        other.detach()
        con.execute("INSERT INTO t VALUES (2, 'outside')")
        con.execute("INSERT INTO l VALUES (1)")
        con.execute("DELETE FROM t WHERE id = 2")
        other.attach(on_local_changes="discard")
        for number in (3, 4):
            con.execute("INSERT INTO t VALUES (?, 'member')", (number,))
    assert two.rows() == [(1,), (3,), (4,)]
    con.close()


def test_a_node_that_shuts_down_hands_its_clients_on(two: Two) -> None:
    con = Connection(connect_remote(f"exdb://{two.services[0].address},{two.services[1].address}/?{OPTIONS}"))
    tries = []

    def work(con: Connection) -> None:
        con.execute("INSERT INTO t (id) VALUES (1)")
        tries.append(con.target_description)
        if len(tries) == 1:
            stopping = threading.Timer(0.2, two.services[0].stop)
            stopping.start()
            con.execute("SELECT count(*) FROM generate_series(1, 100000) AS a(x), generate_series(1, 100000) AS b(y)")

    con.run_transaction(work)
    assert tries == [("node0", 0), ("node1", 1)]
    assert two.rows() == [(1,)]


def test_what_a_session_has_set_holds_at_the_next_host(two: Two) -> None:
    con = two.connect()
    con.execute("SET default_transaction_isolation = 'serializable'")
    con.execute("SET application_name = 'it''s me'")
    con.execute('SET search_path = "$user", public')
    con.execute("SELECT set_config('session.tenant', 'a, b', false)")
    con.commit()
    con.execute("SET statement_timeout = '1min'")
    con.rollback()
    cursor = con.cursor()
    two.line.fails = "behind"
    con.run_transaction(insert(1))
    for name, value in (
        ("transaction_isolation", "serializable"),
        ("application_name", "it's me"),
        ("statement_timeout", "0"),
        ("search_path", '"$user", public'),
        ('"session.tenant"', "a, b"),
    ):
        assert cursor.execute(f"SHOW {name}").fetchall() == [(value,)]
    assert con.target_description == ("node1", 1)


@pytest.mark.parametrize("path", ["''", """'a, b', "C", public"""])
def test_a_search_path_holds_at_the_next_host(two: Two, path: str) -> None:
    con = two.connect()
    con.execute(f"SET search_path = {path}")
    shown = con.execute("SHOW search_path").fetchall()
    con.commit()
    assert con.session.resume() and con.execute("SHOW search_path").fetchall() == shown


def test_a_role_that_may_not_call_set_config_keeps_its_settings(two: Two) -> None:
    con = two.connect()
    con.execute("CREATE ROLE weak")
    con.execute("REVOKE EXECUTE ON FUNCTION set_config(text, text, boolean) FROM PUBLIC")
    con.commit()
    con.execute("SET ROLE weak")
    con.execute("SET app.tenant = 'a'")
    con.commit()
    assert con.session.resume()
    assert con.execute("SELECT current_user, current_setting('app.tenant')").fetchall() == [("weak", "a")]


@pytest.mark.parametrize("statement", ["CREATE TEMP TABLE mine (id integer)", "SET work_mem = '1GB'"])
def test_a_session_that_no_other_could_be_like_is_not_replaced(two: Two, statement: str) -> None:
    """What it made or set in the transaction itself would be missing behind its commit."""
    con = two.connect()

    def work(con: Connection) -> None:
        con.execute(statement)
        con.execute("INSERT INTO t (id) VALUES (1)")
        two.line.fails = "behind"

    with pytest.raises(CommitOutcomeUnknownError):
        con.run_transaction(work)
    assert con.transaction_state == "disconnected"


def test_the_rest_of_a_result_does_not_come_from_another_node(two: Two) -> None:
    con = two.connect()
    series = con.execute("SELECT x FROM generate_series(1, 10000) AS s(x)")
    assert series.fetchone() == (1,)
    con.rollback()
    two.line.fails = "behind"
    con.run_transaction(insert(1))
    con.execute("SELECT x + 5 FROM generate_series(1, 10000) AS s(x)")
    with pytest.raises(InterfaceError, match="returned this result was lost"):
        series.fetchall()


def test_where_nobody_else_answers_the_loss_is_said(two: Two) -> None:
    con = two.connect()
    two.services[1].stop()

    def work(con: Connection) -> None:
        con.execute("SELECT 1")
        two.line.close()
        con.execute("SELECT 2")

    with pytest.raises(OperationalError) as caught:
        con.run_transaction(work, retries=2)
    assert caught.value.sqlstate == "08006"
    assert con.transaction_state == "disconnected"


@pytest.mark.slow
def test_a_host_without_a_quorum_is_not_gone_on_at(two: Two, monkeypatch: pytest.MonkeyPatch) -> None:
    """It could not say whether it has everything that was committed."""
    con = two.connect()
    replication = two.services[1].database.replication
    asked = []

    def refuse() -> None:
        asked.append(1)
        raise NoQuorumError("ranks present 1 of 2")

    monkeypatch.setattr(replication, "read_mark", refuse)
    two.line.fails = "behind"
    with pytest.raises(CommitOutcomeUnknownError):
        con.run_transaction(insert(1), retries=2)
    assert len(asked) >= 1
    assert con.transaction_state == "disconnected"


def test_names_of_commits() -> None:
    session = new_session()
    name = name_of(session, 77)
    assert read_name(text_of(name)) == name
    assert name_of(session, 78) != name
    for other in ("c-", "c-zz", text_of(name)[:-2], text_of(new_process() + name[8:]), "0-7-1", ""):
        assert read_name(other) is None


def test_a_name_that_is_none_is_refused(two: Two) -> None:
    with pytest.raises((OperationalError, ProgrammingError), match="c-zz"):
        two.connect().transaction_status("c-zz")


def test_the_latest_names_are_kept() -> None:
    kept = CommitRegistry(kept=10)
    session = new_session()
    names = [name_of(session, number) for number in range(100)]
    for position, name in enumerate(names):
        kept.add(name, position)
        kept.add(new_process() + name[8:], position)
    assert [kept.status(name) for name in names[-5:]] == ["committed"] * 5
    assert kept.status(names[0]) == "unknown"
    assert len(kept._names) <= 10


LIFE = 0x1F3A_0000_0007


def bound(session: int, request_id: int, position: int = 0, incarnation: int = LIFE) -> BoundCommitId:
    return BoundCommitId(2, incarnation, position, name_of(bound_session(session, incarnation), request_id))


def test_bound_names_of_commits() -> None:
    told = bound_text(2, LIFE, 17, bound_session(5, LIFE))
    text = text_of_bound(told, 77)
    assert read_name(text) == bound(5, 77, 17)
    assert refusal(bound(5, 77).name, LIFE) is None
    assert refusal(bound(5, 77).name, LIFE + 1) is not None
    assert refusal(name_of(new_session(), 77), LIFE + 1) is None
    another = bound_text(2, LIFE + 1, 17, bound_session(5, LIFE))
    for other in (text_of_bound(another, 77), text[:-1], text.replace("-", "--"), text_of(bound(5, 77).name)):
        assert read_name(other) is None, other


def test_the_latest_commit_of_a_session_says_which_others_there_were_not() -> None:
    kept = CommitRegistry()
    kept.add(bound(1, 10).name, 100)
    kept.add(bound(2, 10).name, 101)
    kept.add(bound(1, 30).name, 102)
    kept.add(name_of(new_session(), 5), 103)
    copy = CommitRegistry().after(kept.chunks())
    for one in (kept, copy):
        told = [one.status_of_bound(bound(1, request)) for request in (30, 31)]
        assert told == ["committed", "absent"]
        assert one.status_of_bound(bound(2, 11)) == one.status_of_bound(bound(3, 1)) == "absent"
        assert one.status_of_bound(bound(1, 10, incarnation=LIFE + 1)) == "absent"
    assert [one.status_of_bound(bound(1, 10)) for one in (kept, copy)] == ["committed", "unknown"]


def test_what_was_forgotten_of_sessions_is_not_said_to_be_absent() -> None:
    kept = CommitRegistry(kept=10)
    for session in range(16):
        kept.add(bound(session, 1).name, 100 + session)
        kept.add(bound(0, session + 2).name, 100 + session)
    assert len(kept._latest) <= 10
    for one in (kept, CommitRegistry(kept=10).after(kept.chunks())):
        assert one.status_of_bound(bound(0, 18)) == "absent", "it was never the oldest"
        assert one.status_of_bound(bound(3, 2)) == "unknown"
        assert one.status_of_bound(bound(3, 2, position=115)) == "absent", "the name was given behind what is forgotten"


def test_a_commit_that_its_session_had_given_up_does_not_hide_a_later_one() -> None:
    """The log may have them in either order, where the first was under way when the connection to the leader broke."""
    session, kept = bound_session(1, 7), CommitRegistry()
    for position, request_id in ((10, 6), (11, 5)):
        kept.add(name_of(session, request_id), position)
    behind_a_snapshot = CommitRegistry().after(kept.chunks())
    for request_id, status in ((6, "committed"), (5, "unknown"), (7, "absent")):
        name = BoundCommitId(0, 7, 9, name_of(session, request_id))
        assert behind_a_snapshot.status_of_bound(name) == status


def test_what_is_no_snapshot_of_names_is_refused() -> None:
    for chunks in ([], [b"x"], [codec.pack([1, 0])], [codec.pack([1, 0]), codec.pack([[1]])], [codec.pack(["a", 0])]):
        with pytest.raises(ProtocolError):
            CommitRegistry().after(iter(chunks))


def test_a_transaction_leaves_a_node_without_quorum_for_one_that_has_it(tmp_path: Path) -> None:
    """It may be cut off from the others, and not from its clients. Where nobody has a quorum, the session stays where it was."""
    with nodes(tmp_path / "cut off", (1, 1, 1)) as cut_off, nodes(tmp_path / "there", (1,)) as there:
        for node_id in (1, 2):
            cut_off.crash(node_id)
        eventually(lambda: not cut_off.databases[0].replication.node.status().has_quorum)
        with served([cut_off.databases[0], cut_off.databases[0], there.databases[0]]) as services:
            addresses = [str(service.address) for service in services]
            with Connection(connect_remote(f"exdb://{','.join(addresses[:2])}/?{OPTIONS}")) as con:
                con.execute("SET work_mem = '64MB'")
                with pytest.raises(NoQuorumError):
                    con.run_transaction(lambda con: con.execute("INSERT INTO t VALUES (1, 'x')"), retries=2)
                con.execute("SET read_consistency = local")
                assert con.execute("SELECT * FROM t").fetchall() == []
            with Connection(connect_remote(f"exdb://{','.join(addresses)}/?{OPTIONS}")) as con:
                con.run_transaction(lambda con: con.execute("INSERT INTO t VALUES (1, 'x')"), retries=2)
                assert con.execute("SELECT name FROM t").fetchall() == [("x",)]
            with Connection(connect_remote(f"exdb://{','.join(addresses)}/?{OPTIONS}")) as con:
                cut_off.connect(0).stop()  # as a full disk ends it, and the service a moment later
                con.run_transaction(lambda con: con.execute("INSERT INTO t VALUES (2, 'y')"), retries=2)
        assert there.connect(0).execute("SELECT count(*) FROM t").fetchall() == [(2,)]
