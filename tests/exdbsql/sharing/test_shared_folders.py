"""Processes that open one folder, and go on when any of them exits or is killed."""

import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import psycopg
import pytest
from pyrage import x25519

import exdbsql
import forked
import loopback
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.lineage import of_list
from exdbsql.cluster.core.ready import Marker
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.common.address import SharedName
from exdbsql.common.shared_socket import FOLDER_VARIABLE, shared_file
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.engine.txn.system import last_commits
from waiting import DEADLINE_S, eventually

from ..common.test_fork import status_of_child
from ..other_process import Raised

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY)"
CLI = [sys.executable, "-m", "exdbsql"]


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "data"


def opening(folder, **options):
    return f"(db := exdb.open({str(folder)!r}, **{options!r})).is_here"


@pytest.fixture
def owner(process, folder):
    return process(opening(folder, schema=SCHEMA))


def owner_pid(folder):
    return int(shared_file(SharedName(str(folder), is_folder=True), "lock").read_text())


def leave(other):
    """End a process as its interpreter does."""
    other.process.stdin.close()
    assert other.process.wait(DEADLINE_S) == 0


def ids(con):
    found = [row[0] for row in con.execute("SELECT id FROM t ORDER BY id")]
    con.rollback()
    return found


def test_one_process(folder, sockets):
    with exdbsql.open(folder, schema=SCHEMA) as db:
        assert isinstance(db, exdbsql.Database) and db.is_here and (db.name, db.node_id) == ("exdb", None)
        with db.connect() as con:
            con.execute("INSERT INTO t VALUES (1)")
        with exdbsql.connect(folder) as con, psycopg.connect(db.url) as other:
            assert ids(con) == ids(other) == [1]
    assert list(sockets.iterdir()) == []
    with exdbsql.open(folder, schema=SCHEMA) as db:
        assert ids(db.connect()) == [1]


def test_an_attached_process_loads_no_engine(owner, folder):
    program = f"""if True:
        import sys, exdbsql
        with exdbsql.open({str(folder)!r}, schema={SCHEMA!r}) as db, db.connect() as con:
            print(con.execute("TABLE t").fetchall(), [name for name in sys.modules if "exdbsql.engine" in name])"""
    assert subprocess.check_output([sys.executable, "-P", "-c", program], text=True) == "[] []\n"


@pytest.mark.parametrize("end", [leave, lambda other: other.ask("db.close()"), lambda other: other.kill()])
def test_idle_connections_go_on_with_their_settings(owner, folder, end):
    with exdbsql.open(folder) as db, exdbsql.connect(folder) as con:
        con.execute("CREATE SCHEMA s")
        for sql in "CREATE ROLE ann", "GRANT ALL ON t TO ann", "SET search_path = s, public", "SET ROLE ann":
            con.execute(sql)
        con.execute("INSERT INTO t VALUES (1)")
        con.commit()
        end(owner)
        assert con.execute("SELECT current_user, count(*) FROM t").fetchall() == [("ann", 1)]
        assert con.execute("SHOW search_path").fetchall() == [("s, public",)]
        assert ids(db.connect()) == [1] and not db.is_here


def test_an_exit_lets_a_transaction_finish_and_new_clients_wait(owner, folder):
    with exdbsql.open(folder) as db, db.connect() as con, ThreadPoolExecutor() as pool:
        idle = db.connect()
        idle.execute("LISTEN x")
        idle.commit()
        con.execute("INSERT INTO t VALUES (1)")
        left = pool.submit(leave, owner)
        with pytest.raises(exdbsql.OperationalError, match="shutting down"):
            next(idle.notifies(timeout=DEADLINE_S))
        waiting = pool.submit(psycopg.connect, db.url)
        con.execute("INSERT INTO t VALUES (2)")
        con.commit()
        left.result()
        with waiting.result() as other:
            assert ids(other) == ids(con) == [1, 2]


LEADING = {
    "SET LOCAL ROLE pg_monitor": ("role", "pg_monitor"),
    "SET LOCAL app.tenant = '1'": ("app.tenant", "1"),
    "SET TRANSACTION READ ONLY": ("transaction_read_only", "on"),
}


def test_an_exit_waits_for_a_transaction_that_has_only_changed_a_setting(owner, folder):
    with exdbsql.open(folder) as db, ThreadPoolExecutor() as pool:
        idle, begun = db.connect(), []
        idle.execute("LISTEN x")
        idle.commit()
        for sql, expected in (LEADING | {"SET work_mem = '5MB'": ("work_mem", "5MB")}).items():
            begun.append((con := db.connect(), *expected))
            con.execute(sql)
        left = pool.submit(leave, owner)
        with pytest.raises(exdbsql.OperationalError, match="shutting down"):
            next(idle.notifies(timeout=DEADLINE_S))
        for con, name, value in begun:
            assert con.execute(f"SHOW {name}").fetchall() == [(value,)]
            con.commit()
        left.result()
        assert all(ids(con) == [] for con, _, _ in begun)


def test_a_kill_fails_a_transaction_that_has_only_changed_a_setting(owner, folder):
    with exdbsql.open(folder) as db:
        begun = [db.connect() for _ in LEADING]
        for con, sql in zip(begun, LEADING, strict=True):
            con.execute(sql)
        owner.kill()
        for con in begun:
            with pytest.raises(exdbsql.OperationalError) as caught:
                con.execute("DELETE FROM t")
            assert caught.value.retryable and con.transaction_state == "failed"
            con.rollback()
            assert ids(con) == []


def test_a_killed_owner_fails_the_open_transaction_until_its_rollback(owner, folder):
    with exdbsql.connect(folder) as con:
        con.execute("INSERT INTO t VALUES (1)")
        con.execute("SET LOCAL work_mem = '1GB'")
        owner.kill()
        with pytest.raises(exdbsql.OperationalError) as caught:
            con.execute("INSERT INTO t VALUES (2)")
        assert caught.value.retryable and con.transaction_state == "failed"
        with pytest.raises(exdbsql.Error) as caught:
            con.execute("INSERT INTO t VALUES (3)")
        assert caught.value.sqlstate == "25P02"
        con.rollback()
        assert ids(con) == []


def test_an_exit_waits_for_the_transaction_that_has_chosen_modes(owner, folder):
    with exdbsql.connect(folder) as con, exdbsql.connect(folder) as idle, ThreadPoolExecutor() as pool:
        con.execute("SET TRANSACTION READ ONLY")
        idle.execute("LISTEN x")
        idle.commit()
        left = pool.submit(leave, owner)
        with pytest.raises(exdbsql.OperationalError, match="shutting down"):
            next(idle.notifies(timeout=DEADLINE_S))
        with pytest.raises(exdbsql.Error, match="read-only"):
            con.execute("INSERT INTO t VALUES (1)")
        con.rollback()
        left.result()


def test_an_exit_releases_the_owners_locks_first(owner, folder):
    owner.ask("(held := db.connect()).execute('SET row_locks = wait').connection.execute('LOCK t')")
    with exdbsql.connect(folder) as con, ThreadPoolExecutor() as pool:
        con.execute("SET row_locks = wait")
        con.execute("SELECT 1")
        waiting = pool.submit(lambda: con.execute("INSERT INTO t VALUES (1)") and con.commit())
        leave(owner)
        waiting.result()
        assert ids(con) == [1]


def test_run_transaction_outlasts_a_kill(owner, folder):
    def work(con):
        con.execute("INSERT INTO t VALUES (1)")
        owner.kill()

    with exdbsql.connect(folder) as con:
        con.run_transaction(work)
        assert ids(con) == [1]


DIE = """setattr(storage := db.owned_database.{}, {!r}, lambda *_, **__: os.kill(os.getpid(), 9))"""


@pytest.mark.slow
@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize(
    ("step", "status", "rows"),
    [(("engine.redo", "rows"), "void", [0]), (("group_commit", "settle"), "committed", [0, 1])],
)
def test_the_next_owner_knows_the_outcome_of_a_commit(owner, folder, autocommit, step, status, rows):
    with exdbsql.connect(folder) as con:
        con.autocommit = True
        con.execute("INSERT INTO t VALUES (0)")
        con.autocommit = autocommit
        owner.ask(DIE.format(*step))
        with pytest.raises(exdbsql.CommitOutcomeUnknownError) as caught:
            con.execute("INSERT INTO t VALUES (1)")
            con.commit()
        assert (con.transaction_status(caught.value.transaction_id), ids(con)) == (status, rows)
        assert con.backup(folder.parent / "backup").rows == len(rows)
    with exdbsql.connect(folder) as con:
        assert con.transaction_status(caught.value.transaction_id) == status
    exdbsql.restore(folder.parent / "backup", folder.parent / "restored")
    with exdbsql.connect(folder.parent / "restored") as con:
        assert con.transaction_status(caught.value.transaction_id) == "unknown"


def test_a_commit_that_only_notifies_has_an_outcome(owner, folder):
    with exdbsql.connect(folder) as con:
        con.execute("NOTIFY x")
        owner.ask(DIE.format("group_commit", "settle"))
        with pytest.raises(exdbsql.CommitOutcomeUnknownError) as caught:
            con.commit()
        assert con.transaction_status(caught.value.transaction_id) == "committed"


def test_a_copy_is_not_continued_with_the_next_owner(owner, folder):
    def rows():
        owner.kill()
        yield (1,)

    with exdbsql.connect(folder) as con:
        con.autocommit = True
        with pytest.raises(exdbsql.OperationalError) as caught, con.cursor().copy("COPY t FROM STDIN") as copy:
            for row in rows():
                copy.write_row(row)
        assert caught.value.retryable and ids(con) == []


def test_an_outcome_that_a_sweep_may_have_removed_is_unknown(folder, monkeypatch):
    monkeypatch.setattr(last_commits, "MOST_ROWS", 2)
    with exdbsql.open(folder) as db:
        engine, commits = db.owned_database.engine, db.owned_database.system_keeper.last_commits
        prefixes = {session: commits.begin(session) for session in (b"a", b"b", b"c", b"live")}
        for session in prefixes:
            commits.write(transaction := engine.begin(), session, 5)
            transaction.commit()
        assert [commits.status(f"{prefixes[b'a']}{request}") for request in (4, 5, 6)] == [
            "unknown",
            "committed",
            "unknown",
        ]
        for session in b"a", b"b", b"c":
            commits.end(session)
        assert commits.status(f"{prefixes[b'a']}6") == "void"
        later = commits.begin(b"d")
        commits.end(b"d")
        outcomes = [commits.status(f"{prefix}5") for prefix in (prefixes[b"a"], prefixes[b"live"], later)]
        assert outcomes == ["unknown", "committed", "void"]


@pytest.mark.parametrize(
    "sql", ["LISTEN x", "SELECT pg_advisory_lock(1)", "CREATE TEMP TABLE t (id int)", "SET ROLE exdb"]
)
def test_a_session_never_continues_without_what_it_had(owner, folder, sql):
    with exdbsql.connect(folder) as con:
        con.autocommit = "ROLE" not in sql
        con.execute(sql)
        owner.kill()
        with pytest.raises(exdbsql.OperationalError):
            con.execute("TABLE t")
        with pytest.raises(exdbsql.InterfaceError):
            con.execute("TABLE t")


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_terminated_session_stays_closed(owner, folder, autocommit):
    with exdbsql.open(folder) as db, db.connect() as con, db.connect() as admin:
        con.autocommit, admin.autocommit = autocommit, True
        [(pid,)] = con.execute("SELECT pg_backend_pid()").fetchall()
        admin.execute("SELECT pg_terminate_backend(?)", [pid])
        eventually(lambda: not admin.execute("SELECT FROM pg_stat_activity WHERE pid = ?", [pid]).fetchall())
        con.rollback()
        with pytest.raises(exdbsql.OperationalError):
            con.execute("SELECT 1")
        assert con.transaction_state == "disconnected"


@pytest.mark.slow
def test_recycled_workers_keep_one_successor_which_ends_after_them(process, owner, folder, sockets):
    worker = process(opening(folder, schema=SCHEMA))
    leave(owner)
    worker.ask("db.connect().execute('TABLE t').fetchall()")
    successor = owner_pid(folder)
    assert successor not in (owner.process.pid, worker.process.pid)
    assert {os.readlink(f"/proc/{successor}/fd/{output}") for output in (1, 2)} == {os.devnull}
    for _ in range(2):
        former, worker = worker, process()
        leave(former)
        assert worker.ask(opening(folder, schema=SCHEMA)) is False and owner_pid(folder) == successor
    leave(worker)
    eventually(lambda: not any(sockets.iterdir()))
    assert exdbsql.verify(folder).warnings == []


@pytest.mark.slow
def test_an_idle_process_replaces_a_killed_successor(owner, folder):
    with exdbsql.open(folder) as db:
        for _ in range(2):
            os.kill(owner_pid(folder), signal.SIGKILL)
            eventually(lambda: is_served(db))
            with psycopg.connect(db.url) as con:
                assert ids(con) == []


def is_served(db):
    try:
        psycopg.connect(db.url).close()
    except psycopg.OperationalError:  # The dying process has accepted it.
        return False
    return True


def test_a_process_that_cannot_start_python_takes_over_itself(owner, folder, monkeypatch):
    monkeypatch.setattr(sys, "executable", str(folder / "missing"))
    with exdbsql.open(folder) as db, db.connect() as con:
        owner.kill()
        assert ids(con) == ids(db.connect()) == [] and db.is_here


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_a_fork_during_the_start_of_a_successor_does_not_keep_the_lock(folder, sockets, monkeypatch):
    def fork():
        if (child := os.fork()) == 0:
            os._exit(any(Path(one.path).resolve().suffix == ".lock" for one in os.scandir("/proc/self/fd")))
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    def start_beside_a_fork(*arguments, start=subprocess.Popen, **options):
        forks.append(pool.submit(fork))
        wait(forks, 0.5)
        return start(*arguments, **options)

    forks = []
    monkeypatch.setattr(subprocess, "Popen", start_beside_a_fork)
    with ThreadPoolExecutor() as pool, exdbsql.open(folder, in_process=False):
        assert [one.result() for one in forks] == [0]


def test_a_failed_takeover_gives_its_error(owner, folder):
    with exdbsql.open(folder) as db:
        [checkpoint] = folder.glob("*.checkpoint")
        whole = checkpoint.read_bytes()
        checkpoint.write_bytes(bytes(len(whole)))
        owner.kill()
        with pytest.raises(exdbsql.OperationalError, match=checkpoint.name):
            db.connect()
        checkpoint.write_bytes(whole)
        assert ids(db.connect()) == []


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_forked_child_uses_its_parents_handle(folder):
    def child():
        with db.connect() as con:
            con.execute("INSERT INTO t VALUES (1)")
        assert not db.is_here and status_of_child(lambda: ids(db.connect())) == 0
        db.close()

    with exdbsql.open(folder, schema=SCHEMA) as db:
        assert status_of_child(child) == 0
        assert db.is_here and ids(db.connect()) == [1]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"port": 1}, "port: the database in .* is open without this option"),
        ({"join": ["127.0.0.1:1"]}, "join: "),
        ({"archive": "/nowhere"}, "archive: "),
        ({"schema": "CREATE TABLE u (id int)"}, "definitions that differ"),
    ],
)
def test_contradicting_options_are_refused(owner, folder, options, message):
    with pytest.raises(exdbsql.Error, match=message):
        exdbsql.open(folder, **options)
    with exdbsql.open(folder, schema=SCHEMA.lower()) as db:
        with pytest.raises(exdbsql.Error, match=message):
            exdbsql.open(folder, **options)
        assert ids(db.connect()) == []


def test_an_unused_successor_gives_way_to_other_options(folder):
    exdbsql.open(folder, schema=SCHEMA, in_process=False).close()
    port = loopback.free_ports(1).start
    with exdbsql.open(folder, http=f"127.0.0.1:{port}") as db:
        assert db.is_here and urllib.request.urlopen(f"http://127.0.0.1:{port}/ready").status == 200


@pytest.mark.parametrize("variable", [None, "EXDBSQL_HTTP_LISTEN"])
def test_an_unused_successor_does_not_keep_a_removed_option(folder, monkeypatch, variable):
    address = f"127.0.0.1:{(port := loopback.free_ports(1).start)}"
    with monkeypatch.context() as before:
        if variable:
            before.setenv(variable, address)
        exdbsql.open(folder, http=not variable and address, in_process=False).close()
        successor = owner_pid(folder)
        exdbsql.open(folder, http=not variable and address, in_process=False).close()
        exdbsql.connect(folder).close()
        assert owner_pid(folder) == successor
    with exdbsql.open(folder, in_process=False), pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


def test_a_new_process_does_not_take_the_options_from_a_starting_successor(process, folder):
    options = {"port": loopback.free_ports(1).start}
    first, second, late = process(opening(folder, **options)), process(opening(folder, **options)), process()
    leave(first)
    assert late.ask(opening(folder)) is False and second.ask(opening(folder, **options)) is False


def test_a_database_that_cannot_write_admits_a_reader(owner, folder):
    owner.ask("(resource := __import__('resource')).setrlimit(resource.RLIMIT_FSIZE, (1, 1))")
    with exdbsql.connect(folder) as con:
        assert ids(con) == []


def test_a_successor_finds_the_files_of_the_owners_variables(process, folder, tmp_path):
    (tmp_path / "password").write_text("secret")
    variable = "os.environ.update(EXDBSQL_SQL_ADMIN_PASSWORD_FILE='password')"
    first = process(f"os.chdir({str(tmp_path)!r})", variable, opening(folder, schema=SCHEMA))
    with exdbsql.connect(folder) as con:
        leave(first)
        assert ids(con) == []


def test_an_unused_successor_does_not_keep_an_archive_paused(folder, tmp_path):
    exdbsql.open(folder, archive=tmp_path / "archive").close()
    exdbsql.open(folder, without_archive="pause", in_process=False).close()
    with exdbsql.connect(folder):
        assert owner_pid(folder) == os.getpid()


def test_another_spelling_of_the_archive_is_no_contradiction(folder, tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "archive")
    with exdbsql.open(folder, archive=tmp_path / "archive"):
        exdbsql.open(folder, archive=tmp_path / "link").close()
        with pytest.raises(exdbsql.InvalidParameterError, match="archive"):
            exdbsql.open(folder, archive=tmp_path / "other")


def test_the_pause_of_an_archive_ends_with_its_process(process, folder, tmp_path):
    exdbsql.open(folder, schema=SCHEMA, archive=tmp_path / "archive").close()
    pausing = process(opening(folder, without_archive="pause"))
    with exdbsql.open(folder) as db:
        leave(pausing)
        assert ids(db.connect()) == []
        exdbsql.open(folder, archive=tmp_path / "archive").close()


@pytest.mark.parametrize("keeps_folder", [False, True])
def test_a_removed_database_is_not_served_any_longer(folder, keeps_folder):
    with exdbsql.open(folder, schema=SCHEMA, in_process=False) as db, db.connect() as con:
        con.execute("INSERT INTO t VALUES (1)")
    shutil.rmtree(folder)
    if keeps_folder:
        folder.mkdir()
    with exdbsql.open(folder, schema=SCHEMA) as db:
        assert ids(db.connect()) == []


@pytest.mark.slow
def test_a_successor_gives_way_to_a_server_and_follows_it(folder):
    command = [*CLI, "serve", str(folder), "--port", "0"]
    with exdbsql.open(folder, schema=SCHEMA, in_process=False) as db, db.connect() as con:
        with forked.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            assert "serves SQL" in server.stdout.readline()
            assert ids(con) == [] and owner_pid(folder) == server.pid
            assert "is open already" in forked.run(command).stderr
            server.terminate()
            assert server.wait(DEADLINE_S) == 0
        assert ids(con) == [] and con.execute("SHOW listen_addresses").fetchall() != [("127.0.0.1",)]


def test_the_command_line_works_beside_the_application(owner, folder, tmp_path):
    assert forked.run([*CLI, "shell", str(folder), "-c", "INSERT INTO t VALUES (1)"]).returncode == 0
    assert json.loads(forked.run([*CLI, "status", "--json", str(folder)]).stdout)
    assert forked.run([*CLI, "backup", str(folder), str(tmp_path / "b")]).returncode == 0
    assert exdbsql.verify(tmp_path / "b").backup.rows == 1


def test_a_folder_keeps_its_archive_but_its_copy_does_not(folder, tmp_path):
    exdbsql.open(folder, schema=SCHEMA, archive=tmp_path / "archive").close()
    with exdbsql.connect(folder) as con:
        con.execute("INSERT INTO t VALUES (1)")
    assert exdbsql.restore(tmp_path / "archive", tmp_path / "restored")
    with exdbsql.connect(tmp_path / "restored") as con:
        assert ids(con) == [1]
    with pytest.raises(exdbsql.OperationalError, match="has been archived"):
        exdbsql.connect(shutil.copytree(folder, tmp_path / "copy"))
    exdbsql.connect(folder, without_archive="end").close()
    assert not (folder / "options.json").exists()


def test_the_same_archive_keeps_its_encryption(folder, tmp_path, monkeypatch):
    def recipients(**options):
        with exdbsql.open(folder, **options) as db:
            return list(db.owned_database._archiver.params.recipients)

    url = tmp_path / "archive"
    first, second = (str(x25519.Identity.generate().to_public()) for _ in range(2))
    assert recipients(archive=exdbsql.ArchiveParams(url, recipients=[first])) == [first]
    (link := tmp_path / "link").symlink_to(url)
    assert recipients(archive=link) == recipients(archive=url) == recipients() == [first]
    monkeypatch.setenv("EXDBSQL_ARCHIVE_URL", str(url))
    assert recipients() == [first]
    monkeypatch.setenv("EXDBSQL_ARCHIVE_RECIPIENTS", json.dumps([second]))
    assert recipients() == [second]
    monkeypatch.delenv("EXDBSQL_ARCHIVE_RECIPIENTS")
    exdbsql.open(folder, in_process=False).close()
    assert recipients(archive=exdbsql.ArchiveParams(url)) == recipients() == []


@pytest.mark.parametrize(
    ("name", "value"), [("ARCHIVE_URL", "archive"), ("SQL_AUTH", "password"), ("CLUSTER_JOIN", "a")]
)
def test_a_contradicting_variable_is_refused(owner, folder, monkeypatch, name, value):
    monkeypatch.setenv(f"EXDBSQL_{name}", value)
    with pytest.raises(exdbsql.InvalidParameterError, match="is open with"):
        exdbsql.open(folder)


def test_variables_override_the_record(folder):
    folder.mkdir()
    FolderSettings(join="a,b", advertise="a", no_tls=True).record(folder)
    variables = {"EXDBSQL_CLUSTER_CERTS": "/certs", "EXDBSQL_CLUSTER_JOIN": "b,a"}
    assert FolderSettings().with_variables(variables).completed(folder) == FolderSettings(
        join="b,a", advertise="a", certs="/certs"
    )
    assert FolderSettings(join="c").completed(folder) == FolderSettings(join="c")


def test_nobody_takes_over_a_stopped_cluster(process, folder):
    first = process(opening(folder, join=f"127.0.0.1:{loopback.free_ports(1).start}", schema=SCHEMA))
    with exdbsql.open(folder) as db:
        assert ids(db.connect()) == []
        first.ask("db.connect().stop() or db.close()")
        with pytest.raises(exdbsql.OperationalError, match="has closed it"):
            db.connect()
        with exdbsql.open(folder) as again:
            assert ids(again.connect()) == [] and again.is_here


def test_without_a_directory_for_sockets_a_folder_serves_one_process(process, folder, monkeypatch):
    monkeypatch.setenv(FOLDER_VARIABLE, str(folder.parent / "no" / "such"))
    with exdbsql.open(folder, schema=SCHEMA) as db, exdbsql.connect(folder) as con:
        assert ids(con) == []
        with pytest.raises(exdbsql.OperationalError, match="cannot be shared"):
            _ = db.url
        with pytest.raises(Raised, match=r"(?s)55006.*is open already.*cannot be shared"):
            process(opening(folder))


@pytest.mark.slow
def test_another_folder_with_the_same_path_is_another_database(owner, folder, tmp_path):
    (other := tmp_path / "other").mkdir()
    mounting = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$1" && shift && exec "$@"', other, folder]
    if not shutil.which("unshare") or subprocess.run([*mounting, "true"], check=False).returncode:
        pytest.skip("it needs a mount namespace")
    subprocess.run([*mounting, *CLI, "shell", folder, "-c", "CREATE TABLE t AS SELECT 7 AS id"], check=True)
    with exdbsql.connect(folder) as first, exdbsql.connect(other) as second:
        assert (ids(first), ids(second)) == ([], [7])


def test_a_node_outlasts_its_owner_and_never_opens_standalone(process, tmp_path):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(3)]
    folders = [tmp_path / f"node{at}" for at in range(3)]
    owners = [
        process(opening(one, schema=SCHEMA, join=join, advertise=own)) for one, own in zip(folders, join, strict=True)
    ]
    with exdbsql.connect(folders[0]) as first, exdbsql.connect(folders[1]) as second:
        for key, end in enumerate((lambda: leave(owners[0]), owners[1].kill, lambda: leave(owners[2]))):
            end()
            first.run_transaction(lambda con, key=key: con.execute("INSERT INTO t VALUES (?)", [key]))
            assert ids(second) == [*range(key + 1)]
        with exdbsql.connect(folders[2]) as third:
            assert ids(third) == [0, 1, 2] and third.target_description == ("exdb", 2)


def test_a_successor_founds_the_cluster_with_the_schema_of_its_owner(process, tmp_path):
    """The membership file is that of a node that has agreed to found a cluster, and has not yet voted."""
    join, schema = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)], tmp_path / "schema.sql"
    schema.write_text(f"{SCHEMA}; INSERT INTO t VALUES (7)")
    first = process(opening(tmp_path / "0", schema=str(schema), join=join, advertise=join[0]))
    with exdbsql.connect(tmp_path / "0") as con:
        members = tuple(Member(at, own, 1) for at, own in enumerate(join))
        MembershipFile(tmp_path / "0", 0).write(Marker(5, members, lineage=of_list(members), founding=True))
        text = schema.read_text()
        schema.unlink()
        first.kill()
        assert con.execute("SELECT 1").fetchall() == [(1,)]
        with exdbsql.open(tmp_path / "1", schema=text, join=join, advertise=join[1]):
            assert ids(con) == [7]


def test_a_node_does_not_start_without_the_schema_that_it_still_needs(folder, monkeypatch):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)]
    exdbsql.open(folder, schema=SCHEMA, join=join, advertise=join[0]).close()
    monkeypatch.setenv("EXDBSQL_CLUSTER_JOIN", ",".join(join))
    with pytest.raises(exdbsql.OperationalError, match="has not reached its cluster"):
        exdbsql.connect(folder)
    exdbsql.open(folder, join=join, advertise=join[0]).close()
    exdbsql.connect(folder).close()


@pytest.mark.parametrize("is_node", [False, True])
def test_a_successor_does_not_load_the_schema_again(process, folder, tmp_path, is_node):
    (rows := tmp_path / "rows.csv").write_text("7\n")
    (schema := tmp_path / "schema.sql").write_text(f"{SCHEMA}; COPY t FROM '{rows}'")
    options = {"join": f"127.0.0.1:{loopback.free_ports(1).start}"} if is_node else {}
    variable = f"__import__('os').environ.update(EXDBSQL_DATABASE_SCHEMA={str(schema)!r})"
    owner = process(variable, opening(folder, **options))
    with exdbsql.connect(folder) as con:
        assert ids(con) == [7]
        rows.unlink()
        schema.write_text("CREATE TABLE later (id int)")
        leave(owner)
        assert ids(con) == [7] and process(variable).ask(opening(folder)) is False


def test_a_node_admits_the_schemas_that_it_would_start_with(folder):
    with exdbsql.open(folder, schema=SCHEMA, join=f"127.0.0.1:{loopback.free_ports(1).start}") as db:
        with db.connect() as con:
            con.execute("CREATE TABLE u (id int)")
            con.execute("CREATE TABLE migrations (id int)")
        exdbsql.open(folder, schema=f"{SCHEMA}; CREATE TABLE u (id int)").close()
        with pytest.raises(exdbsql.ProgrammingError, match="differ from the given schema"):
            exdbsql.open(folder, schema="CREATE TABLE other (id int)")


@pytest.mark.slow
def test_owners_that_exit_together_keep_the_quorum(process, tmp_path):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(3)]
    calls = [opening(tmp_path / str(at), schema=SCHEMA, join=join, advertise=own) for at, own in enumerate(join)]
    owners = [process(call) for call in calls]
    attached = [process(call) for call in calls[:2]]
    with exdbsql.connect(tmp_path / "2") as con, ThreadPoolExecutor() as pool:
        con.autocommit, keys = True, itertools.count()
        for one in attached:
            one.ask("db.connect().execute('TABLE t').fetchall()")
        exits = [pool.submit(leave, owner) for owner in owners[:2]]
        while not (all(one.done() for one in exits) and len(con.active_nodes()) == 3):
            con.execute("INSERT INTO t VALUES (?)", [next(keys)])
        assert [one.result() for one in exits] == [None, None] and ids(con) == [*range(next(keys))]


def test_a_successor_whose_node_fails_is_replaced(tmp_path):
    """The late node finds no cluster and takes the ID 0, which the cluster that then appears has given to another."""
    late, early = (f"127.0.0.1:{port}" for port in loopback.free_ports(2))
    with exdbsql.open(tmp_path / "late", join=[late, early], advertise=late, in_process=False) as db:
        failing = owner_pid(tmp_path / "late")
        with exdbsql.open(tmp_path / "early", join=early) as cluster, cluster.connect() as con:
            con.execute("CREATE TABLE t AS SELECT 1 AS id")
            con.commit()
            eventually(lambda: len(con.active_nodes()) == 2)
            assert ids(db.connect()) == [1] and db.node_id > 0 and owner_pid(tmp_path / "late") != failing


def test_an_owner_whose_node_fails_hands_over_to_a_successor(tmp_path):
    late, early = (f"127.0.0.1:{port}" for port in loopback.free_ports(2))
    with exdbsql.open(tmp_path / "late", join=[late, early], advertise=late) as db:
        former = db.connect()
        with exdbsql.open(tmp_path / "early", join=early) as cluster, cluster.connect() as con:
            con.execute("CREATE TABLE t AS SELECT 1 AS id")
            con.commit()
            eventually(lambda: len(con.active_nodes()) == 2)
            assert ids(db.connect()) == [1] and not db.is_here and former.transaction_state == "disconnected"


@pytest.mark.parametrize(
    "sql",
    ["TABLE t", "TABLE later", "SET ROLE ann", "INSERT INTO t VALUES (1)", "SELECT pg_advisory_lock(1)", "LISTEN x"],
)
def test_a_statement_timeout_ends_the_wait_for_the_first_quorum(folder, sql):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)]
    with exdbsql.open(folder, schema=SCHEMA, join=join, advertise=join[0]) as db:
        (con := db.connect()).execute("SET statement_timeout = 100")
        with pytest.raises(exdbsql.OperationalError, match="statement timeout"):
            con.execute(sql)


def test_a_statement_timeout_ends_the_wait_of_a_restarted_node(tmp_path):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)]
    first, second = (exdbsql.open(tmp_path / str(at), schema=SCHEMA, join=join, advertise=join[at]) for at in (0, 1))
    with first, second, first.connect() as con:
        con.execute("INSERT INTO t VALUES (1)")
    with exdbsql.open(tmp_path / "0") as db:
        for sql in "TABLE t", "INSERT INTO t VALUES (2)", "SELECT * FROM t FOR UPDATE":
            (con := db.connect()).execute("SET statement_timeout = 100")
            with pytest.raises(exdbsql.OperationalError, match="statement timeout"):
                con.execute(sql)


@pytest.mark.parametrize("in_process", [True, False])
def test_a_failed_owner_keeps_the_rows_of_a_removed_folder(folder, sockets, caplog, in_process):
    join = f"127.0.0.1:{loopback.free_ports(1).start}"
    with exdbsql.open(folder, schema=SCHEMA, join=join, in_process=in_process) as db:
        (con := db.connect()).autocommit = True
        con.execute("INSERT INTO t VALUES (1)")
        shutil.rmtree(folder)
        with pytest.raises(exdbsql.Error):
            con.execute("INSERT INTO t VALUES (2)")
        eventually(lambda: "only copy" in caplog.text + "".join(log.read_text() for log in sockets.glob("*.log")))
        con.execute("SET read_consistency = local")
        assert ids(con) == [1] and not folder.exists()


@pytest.mark.parametrize("sql", ["TABLE t", "TABLE later"])
def test_a_statement_waits_for_the_first_quorum_only_once(folder, monkeypatch, sql):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)]
    with exdbsql.open(folder, schema=SCHEMA, join=join, advertise=join[0]) as db:
        node, waits = db.owned_database.replication.node, []
        wait_ready = node.wait_ready
        monkeypatch.setattr(node, "wait_ready", lambda timeout, wait: waits.append(timeout) or wait_ready(0))
        with pytest.raises(exdbsql.NoQuorumError):
            db.connect().execute(sql)
        assert waits == [60]


def test_set_role_waits_for_the_roles_of_the_cluster(tmp_path):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)]
    first = exdbsql.open(tmp_path / "0", schema="CREATE ROLE ann", join=join, advertise=join[0])
    with ThreadPoolExecutor() as pool, first as db:
        waiting = pool.submit((con := db.connect()).execute, "SET ROLE ann")
        with exdbsql.open(tmp_path / "1", schema="CREATE ROLE ann", join=join, advertise=join[1]):
            waiting.result()
            assert con.execute("SELECT current_user").fetchall() == [("ann",)]


@pytest.mark.slow
def test_an_empty_node_with_the_first_schema_joins_migrated_successors(process, tmp_path):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(2)]
    owner = process(opening(tmp_path / "0", schema=SCHEMA, join=join[0]))
    with exdbsql.connect(tmp_path / "0") as con:
        con.execute("ALTER TABLE t ADD note text")
        con.execute("INSERT INTO t VALUES (1)")
        con.commit()
        leave(owner)
        assert ids(con) == [1]
        with exdbsql.open(tmp_path / "1", schema=SCHEMA, join=join[0], advertise=join[1]) as db:
            assert ids(db.connect()) == [1]


def test_a_cluster_port_in_use_fails_the_call(folder, sockets):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(exdbsql.ClusterError, match="in use"):
        exdbsql.open(folder, join=f"127.0.0.1:{taken.getsockname()[1]}")
    assert list(sockets.iterdir()) == []
