"""Databases that processes of this machine share by name: who has them, who is attached, and what becomes of both."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import exdbsql as exdb
import forked
from exdbsql import api
from exdbsql.common.address import SharedName, parse_target
from exdbsql.common.shared_socket import FOLDER_VARIABLE, shared_file
from exdbsql.sharing import ownership
from exdbsql.sharing.name_lock import NameLock

from ..common.test_fork import status_of_child
from ..other_process import OtherProcess, Raised
from ..real_nodes import free_addresses

SCHEMA = "CREATE TABLE t (id integer PRIMARY KEY, name text)"
OPEN = f"(db := exdb.open_database({{!r}}, exdb.load_dictionary({SCHEMA!r}), is_shm=True)).is_here"
CONNECT = "(con := db.connect()).closed"


@pytest.fixture(autouse=True)
def folder(sockets: Path) -> Iterator[Path]:
    before = api._runtime
    exdb.init_runtime(is_shm=True)
    yield sockets
    api._runtime = before


@pytest.fixture(scope="module")
def idle() -> Iterator[list[OtherProcess]]:
    """Processes that a test has left as they were: the next one is quicker with them."""
    kept: list[OtherProcess] = []
    yield kept
    for process in kept:
        process.kill()


@pytest.fixture
def others(folder: Path, idle: list[OtherProcess]) -> Iterator[Callable[[], OtherProcess]]:
    """Gives other processes that may share databases."""
    taken: list[OtherProcess] = []

    def take() -> OtherProcess:
        process = idle.pop() if idle else OtherProcess()
        taken.append(process)
        process.ask(f"os.environ.update({{{FOLDER_VARIABLE!r}: {str(folder)!r}}})")
        process.ask("exdb.init_runtime(is_shm=True)")
        return process

    yield take
    for process in taken:
        if process.owes or process.process.poll() is not None:
            process.kill()
        else:
            process.ask("db.close()")
            idle.append(process)


@pytest.fixture
def other(others: Callable[[], OtherProcess]) -> OtherProcess:
    return others()


def opened(name: str = "orders", schema: str = SCHEMA, **more: Any) -> exdb.SharedDatabase:
    return exdb.open_database(name, exdb.load_dictionary(schema), is_shm=True, **more)


def rows(con: exdb.Connection) -> list[Any]:
    found = con.execute("SELECT * FROM t ORDER BY id").fetchall()
    con.rollback()
    return found


# --- together --------------------------------------------------------------------------------------------------------


def test_commits_are_seen_on_both_sides_and_conflicts_too(other: OtherProcess) -> None:
    with opened() as db, db.connect() as con:
        assert db.is_here
        assert other.ask(OPEN.format("orders")) is False
        other.ask(CONNECT)
        con.execute("INSERT INTO t VALUES (1, 'mine')")
        con.commit()
        assert other.ask("con.execute('SELECT * FROM t').fetchall()") == [[1, "mine"]]
        other.ask("con.execute(\"UPDATE t SET name = 'theirs'\").rowcount")
        assert rows(con) == [(1, "mine")]
        other.ask("con.commit()")
        assert rows(con) == [(1, "theirs")]

        other.ask("con.execute(\"UPDATE t SET name = 'second'\").rowcount")
        con.execute("UPDATE t SET name = 'first'")
        con.commit()
        with pytest.raises(Raised, match="ConflictError 40001"):
            other.ask("con.commit()")
        con.execute("UPDATE t SET name = 'second'")
        other.ask("con.execute(\"UPDATE t SET name = 'first again'\").rowcount")
        other.ask("con.commit()")
        with pytest.raises(exdb.ConflictError):
            con.commit()
        con.rollback()


def test_of_processes_that_open_at_once_one_has_the_database(others: Callable[[], OtherProcess]) -> None:
    processes = [others() for _ in range(3)]
    for number in range(25):
        for process in processes:
            process.tell(OPEN.format(f"round {number}"))
        assert sorted(process.answer() for process in processes) == [False, False, True]
        for position, process in enumerate(processes):
            process.ask(CONNECT)
            process.ask(f"con.execute('INSERT INTO t VALUES ({position})').rowcount")
            process.ask("con.commit()")
        assert all(p.ask("con.execute('SELECT count(*) FROM t').fetchone()") == [3] for p in processes)
        for process in processes:  # at once again: the next round opens while this one's end
            process.tell("db.close()")
        for process in processes:
            process.answer()


CHURN = """
import random
dictionary = exdb.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY)")
had = 0
for _ in range(50):
    with exdb.open_database("churn", dictionary, is_shm=True) as db:
        if db.is_here:
            had += 1
            os.close(os.open(mark, os.O_CREAT | os.O_EXCL))  # there is one at a time
        try:
            with db.connect() as con:
                con.execute("INSERT INTO t VALUES (?)", (random.getrandbits(31),))
        except exdb.OperationalError as error:
            assert not db.is_here and error.sqlstate in ("08001", "08006", "08007", "57P01"), error
        if db.is_here:
            os.unlink(mark)
"""


@pytest.mark.slow
def test_a_name_has_one_database_at_a_time(tmp_path: Path, others: Callable[[], OtherProcess]) -> None:
    """Processes open and close it without pause; whoever is attached when it ends is told."""
    processes = [others() for _ in range(3)]
    for process in processes:
        process.tell(f"(mark := {str(tmp_path / 'mark')!r}) and exec({CHURN!r}) or had")
    assert sum(process.answer() for process in processes) >= 1


def test_threads_of_one_process_that_open_at_once() -> None:
    found: list[exdb.SharedDatabase] = []
    threads = [threading.Thread(target=lambda: found.append(opened())) for _ in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(db.is_here for db in found) == [False] * 5 + [True]
    for db in sorted(found, key=lambda db: db.is_here):
        db.close()


# --- the end ---------------------------------------------------------------------------------------------------------


def test_attached_processes_are_told_when_the_one_that_had_it_was_killed(others: Callable[[], OtherProcess]) -> None:
    holder, next_one = others(), others()
    assert holder.ask(OPEN.format("orders")) is True
    db = opened()
    con, busy = db.connect(), db.connect()
    con.execute("INSERT INTO t VALUES (1, 'gone with it')")
    con.commit()
    con.execute("UPDATE t SET name = 'x'")
    holder.kill()
    with pytest.raises(exdb.OperationalError) as caught:
        con.execute("SELECT 1")
    assert caught.value.sqlstate == "08006" and "open_database" in str(caught.value.hint)
    assert con.transaction_state == "disconnected"
    with pytest.raises(exdb.OperationalError) as caught:
        busy.commit()
    with pytest.raises(exdb.OperationalError, match="owned the database orders has closed it") as caught:
        db.connect()
    assert caught.value.sqlstate == "08001"

    assert next_one.ask(OPEN.format("orders")) is True  # over what the dead one has left
    with pytest.raises(exdb.OperationalError, match="has closed it"):
        db.connect()
    with pytest.raises(exdb.OperationalError, match="has closed it"):
        _ = db.dictionary
    with opened() as again, again.connect() as con:
        assert rows(con) == []


def test_a_statement_that_runs_when_the_database_is_closed(other: OtherProcess) -> None:
    db = opened()
    began = threading.Event()
    db.connect().create_function("wait", [], "integer", lambda: began.set() or time.sleep(0.2) or 1)
    other.ask(OPEN.format("orders"))
    other.ask(CONNECT)
    other.tell("con.execute('SELECT wait() FROM generate_series(1, 1000)').fetchall()")
    assert began.wait(30)
    db.close()
    with pytest.raises(
        Raised, match="OperationalError 57P01: the process that owned the database orders has closed it"
    ):
        other.answer()
    with pytest.raises(Raised, match="OperationalError 08001"):
        other.ask(CONNECT)
    assert other.ask(OPEN.format("orders")) is True


def test_closing_in_an_attached_process_ends_its_connections_alone(other: OtherProcess) -> None:
    other.ask(OPEN.format("orders"))
    db = opened()
    con, kept = db.connect(), opened().connect()
    con.execute("INSERT INTO t VALUES (1)")
    db.close()
    db.close()
    with pytest.raises(exdb.InterfaceError, match="closed"):
        con.commit()
    with pytest.raises(exdb.InterfaceError, match="the database orders is closed"):
        db.connect()
    with pytest.raises(exdb.InterfaceError, match="the database orders is closed"):
        _ = db.dictionary
    assert rows(kept) == []
    assert other.ask("db.connect().execute('SELECT count(*) FROM t').fetchone()") == [0]


FORGETFUL = f"""
import exdbsql as exdb
exdb.init_runtime(is_shm=True)
con = exdb.open_database("orders", exdb.load_dictionary({SCHEMA!r}), is_shm=True).connect()
con.execute("INSERT INTO t VALUES (1)")
"""


def test_a_program_that_closes_nothing_ends_all_the_same() -> None:
    done = forked.run([sys.executable, "-c", FORGETFUL])
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    with opened() as db:
        assert db.is_here


BUSY_AT_EXIT = """
import atexit, threading, time
atexit.register(lambda: print([thread.name for thread in threading.enumerate() if "service" in thread.name]))
import exdbsql as exdb
exdb.init_runtime(is_shm=True)
db = exdb.open_database("orders", exdb.load_dictionary("CREATE TABLE t (id integer)"), is_shm=True)
has_begun = threading.Event()
db.connect().create_function("hold", [], "integer", lambda: has_begun.set() or time.sleep(3600))

def hold():
    try:
        exdb.connect("exdb:///orders").execute("SELECT hold()")
    except exdb.OperationalError:
        pass

threading.Thread(target=hold, daemon=True).start()
has_begun.wait()
con = exdb.connect("exdb:///orders")
con.execute("INSERT INTO t VALUES (1)")
"""


@pytest.mark.slow
def test_the_event_loop_ends_before_the_interpreter() -> None:
    """A thread that the interpreter kills in a fiber crashes the process."""
    done = subprocess.run([sys.executable, "-c", BUSY_AT_EXIT], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "[]\n", "")


CHILD_AT_EXIT = """
import atexit, multiprocessing, time
has_returned = multiprocessing.get_context("fork").Event()
import exdbsql as exdb
exdb.init_runtime(is_shm=True)
db = exdb.open_database("orders", exdb.load_dictionary("CREATE TABLE t (id integer)"), is_shm=True)

def work():
    has_returned.wait()
    time.sleep(0.2)
    print(db.connect().execute("SELECT count(*) FROM t").fetchall())

multiprocessing.get_context("fork").Process(target=work).start()
atexit.register(has_returned.set)
"""


@pytest.mark.slow
def test_children_are_served_while_the_exit_waits_for_them() -> None:
    done = subprocess.run([sys.executable, "-c", CHILD_AT_EXIT], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "[(0,)]\n"), done.stderr


def test_a_name_whose_process_does_not_serve_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """It may still be opening the database, or be paused."""
    monkeypatch.setattr(ownership, "OPENING_TIMEOUT_S", 0.05)
    lock = NameLock.take(shared_file(SharedName("orders"), "lock"))
    assert lock is not None
    with pytest.raises(exdb.OperationalError, match=f"process {os.getpid()} owns the database orders") as caught:
        opened()
    assert caught.value.retryable
    lock.give_back()
    opened().close()


def test_a_lock_that_cannot_be_made(folder: Path) -> None:
    shared_file(SharedName("orders"), "lock").mkdir()
    with pytest.raises(exdb.OperationalError, match="cannot be shared through .*: Is a directory"):
        opened()


def test_a_failure_to_open_leaves_the_name_free(folder: Path) -> None:
    exdb.init_runtime(is_shm=True, cluster=True)
    stranger = exdb.ClusterParams(0, "TCP", [exdb.ClusterNodeParams("127.0.0.1:1")])
    (folder / "file").write_text("")
    with pytest.raises(exdb.Error):
        opened(clusterParams=stranger, is_disk=False, state_dir=folder / "file" / "x", db_segment_size=-1)
    assert [path.name for path in folder.iterdir()] == ["file"]


# --- forks -----------------------------------------------------------------------------------------------------------


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_forked_child_is_attached_to_its_parent() -> None:
    db = opened()
    attached = opened()
    con = db.connect()

    def child() -> None:
        for mine in (db, attached):
            assert not mine.is_here
            with mine.connect() as own:
                own.execute("INSERT INTO t SELECT count(*) FROM t")
            mine.close()
        with pytest.raises(exdb.InterfaceError, match="forked"):
            con.execute("SELECT 1")

    assert status_of_child(child) == 0
    assert db.is_here
    assert rows(con) == [(0, None), (1, None)]
    db.close()


PARENT = """
import os, sys, time
import exdbsql as exdb
exdb.init_runtime(is_shm=True)
db = exdb.open_database("orders", exdb.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY, name text)"), is_shm=True)
if os.fork() == 0:
    print("there", flush=True)
    sys.stdin.read()  # until the test is over
    os._exit(0)
time.sleep(3600)
"""


def test_a_child_that_lives_on_keeps_no_name_of_its_parent() -> None:
    parent = forked.Popen([sys.executable, "-c", PARENT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert parent.stdin is not None and parent.stdout is not None
    assert parent.stdout.readline() == "there\n"
    con = opened().connect()
    parent.kill()
    parent.wait(60)
    with pytest.raises(exdb.OperationalError):
        con.execute("SELECT 1")
    with opened() as db:
        assert db.is_here
    parent.stdin.close()


# --- the same database -----------------------------------------------------------------------------------------------


def test_another_schema_is_refused_and_told() -> None:
    with opened() as db:
        with pytest.raises(exdb.InvalidParameterError, match="dictionary: the shared database orders") as caught:
            opened(schema="CREATE TABLE t (id bigint PRIMARY KEY, name text); CREATE TABLE u (id integer)")
        assert caught.value.detail is not None
        assert (
            "table t: column id: bigint not null in this schema, integer not null in the database"
            in caught.value.detail
        )
        assert "table u: only in this schema" in caught.value.detail
        assert "connect('exdb:///orders')" in str(caught.value.hint)
        with db.connect() as con:
            con.execute("ALTER TABLE t ADD COLUMN price integer")
        for schema in (SCHEMA, "CREATE TABLE t (id integer PRIMARY KEY, name text, price integer)"):
            other = opened(schema=schema)  # what it began with, and what it has now
            assert [column.name for column in other.dictionary.tables["t"].columns] == ["id", "name", "price"]
            assert other.dictionary.digest() == db.dictionary.digest()
        with pytest.raises(exdb.InvalidParameterError, match="dictionary"):
            opened(schema="CREATE TABLE t (id integer PRIMARY KEY)")


def test_a_program_that_wants_a_durable_database_gets_none_in_memory() -> None:
    exdb.init_runtime(is_shm=True, is_disk=True)
    with opened(), pytest.raises(exdb.InvalidParameterError, match="is_disk: the shared database orders is in memory"):
        opened(is_disk=True)


@pytest.mark.parametrize("name", ["a/b", "../../etc/x", "/", "Größe ☃", "x" * 5000, "x" * 4999 + "y", "a b?c=d&e#f%41"])
def test_any_text_is_a_name(name: str) -> None:
    with opened(name) as db, opened("x") as another, opened(name) as attached:
        assert (db.is_here, another.is_here, attached.is_here) == (True, True, False)
        with attached.connect() as con:
            con.execute("INSERT INTO t VALUES (1)")
            assert con.target_description == (name, None)
        with exdb.connect(str(SharedName(name))) as con:
            assert con.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
        with another.connect() as con:
            assert rows(con) == []


def test_a_node_of_a_cluster(tmp_path: Path, other: OtherProcess) -> None:
    """The process that has it is the node; attached ones are its clients, whose parameters must mean the same node."""
    exdb.init_runtime(is_shm=True, cluster=True)
    members = [exdb.ClusterNodeParams(free_addresses(1)[0])]
    node = exdb.ClusterParams(0, "TCP", members)
    with opened(clusterParams=node, is_disk=False, state_dir=tmp_path) as db:
        listener = threading.Thread(target=db.connect().listen)
        listener.start()
        assert other.ask(OPEN.format("orders")) is False
        assert other.ask("db.node_id") == 0
        other.ask(CONNECT)
        other.ask("con.execute('INSERT INTO t VALUES (1)').rowcount")
        other.ask("con.commit()")
        assert other.ask("[node.node_id for node in con.active_nodes()]") == [0]
        with opened(clusterParams=node) as attached, attached.connect() as con:
            assert rows(con) == [(1, None)]
            with pytest.raises(exdb.NotSupportedError, match="listen"):
                con.listen()
        with pytest.raises(exdb.InvalidParameterError, match="nodeId is 1, but the shared database orders is node 0"):
            opened(clusterParams=exdb.ClusterParams(1, "TCP", [*members, exdb.ClusterNodeParams("127.0.0.1:1")]))
        with db.connect() as con:
            con.stop()
        listener.join()
    with opened(), pytest.raises(exdb.InvalidParameterError, match="is in no cluster"):
        opened(clusterParams=node)


# --- who may ---------------------------------------------------------------------------------------------------------


def test_a_folder_that_others_may_use_is_refused(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder.chmod(0o750)
    with pytest.raises(exdb.OperationalError, match=r"other users have access \(mode 750\)") as caught:
        opened()
    assert caught.value.sqlstate == "42501" and FOLDER_VARIABLE in str(caught.value.hint)
    folder.chmod(0o700)
    for path, why in (
        ("file", "File exists"),
        ("link", "it is not a directory"),
        ("none/there", "No such file"),
        ("x" * 99, "long"),
    ):
        (folder / "file").touch()
        (folder / "link").unlink(missing_ok=True)
        (folder / "link").symlink_to(folder)
        monkeypatch.setenv(FOLDER_VARIABLE, str(folder / path))
        with pytest.raises(exdb.OperationalError, match=why):
            opened()


SQUATTER = """
import os, socket, sys
os.setuid(65534)
listening = socket.socket(socket.AF_UNIX)
listening.bind(sys.argv[1])
listening.listen()
print("there", flush=True)
sys.stdin.read()  # until the test is over
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be somebody else")
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_another_user_is_refused(folder: Path) -> None:
    """Even where the folder lets them in."""
    with opened():
        path = shared_file(SharedName("orders"), "sock")
        folder.chmod(0o755)
        path.chmod(0o777)

        def child() -> None:
            os.setuid(65534)
            with socket.socket(socket.AF_UNIX) as stranger:
                stranger.settimeout(30)
                stranger.connect(str(path))
                assert b"another user" in stranger.recv(1000)

        assert status_of_child(child) == 0
    (path := path.with_suffix(".link")).unlink()
    folder.chmod(0o777)
    with subprocess.Popen(
        [sys.executable, "-c", SQUATTER, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as squatter:
        assert squatter.stdout is not None
        assert squatter.stdout.readline() == b"there\n"
        folder.chmod(0o700)
        with pytest.raises(exdb.OperationalError, match="exdb:///orders belongs to another user"):
            opened()


# --- other ways in ---------------------------------------------------------------------------------------------------


def test_within_an_event_loop() -> None:
    async def work() -> None:
        with opened() as db, opened() as attached:
            async with db.connect_async() as con:
                await con.execute("INSERT INTO t VALUES (1, 'x')")
            async with attached.connect_async() as con:
                assert await (await con.execute("SELECT * FROM t")).fetchall() == [(1, "x")]

    asyncio.run(work())


def test_by_its_name_alone(folder: Path) -> None:
    with pytest.raises(exdb.OperationalError, match="no process of this user shares a database named 'orders'"):
        exdb.connect("exdb:///orders")
    with opened(), exdb.connect("exdb:///orders?heartbeat=1") as con:
        con.execute("INSERT INTO t VALUES (1, 'x')")
        assert con.execute("SELECT * FROM t").fetchall() == [(1, "x")]
        con.commit()
        command = [str(Path(sys.executable).parent / "exdbsql"), "shell", "exdb:///orders", "-c", "SELECT name FROM t"]
        assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "name\nx\n"
    for target in ("exdb://", "exdb:///", "exdb:///?heartbeat=1"):
        with pytest.raises(exdb.InterfaceError):
            parse_target(target)


def test_a_folder_that_was_emptied_under_a_living_database(folder: Path) -> None:
    """As cleaners of /tmp do, which leave sockets that are in use. The name's lock is a new file then."""
    with opened() as db:
        shared_file(SharedName("orders"), "lock").unlink()
        for _ in range(2):
            with opened() as attached:
                assert not attached.is_here
        assert db.is_here
    assert shared_file(SharedName("orders"), "sock").exists()  # it may be another one's by now
