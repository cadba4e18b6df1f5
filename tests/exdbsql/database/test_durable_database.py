"""A database in a folder: interrupts, threads, a disk that refuses, processes that come and go."""

import errno
import gc
import os
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from threading import Event, Thread
from types import FrameType
from typing import Any

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.log import wal
from exdbsql.schema.errors import ConflictError, OperationalError, ProgrammingError
from tests.row_writes import writing

from ..durable import crashed, opened, state_after_crash, state_of

SOURCES = str(Path(exdbsql.__file__).parent.parent)


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """No machine crashes here, so nothing has to wait for the disk."""
    monkeypatch.setattr(wal, "_sync_file", lambda file: None)
    monkeypatch.setattr(os, "fsync", lambda file: None)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "db"


@pytest.fixture
def database(folder: Path) -> Iterator[Database]:
    with opened(folder) as made:
        yield made


@pytest.fixture
def con(database: Database) -> Connection:
    """With autocommit, and a table with a serial key, a table without one, and a DISTRIBUTED one."""
    made = database.connect()
    made.autocommit = True
    made.execute("CREATE TABLE t (id serial PRIMARY KEY, v integer UNIQUE)")
    made.execute("CREATE TABLE loose (v integer)")
    made.execute("CREATE DISTRIBUTED TABLE d (id integer PRIMARY KEY, v integer)")
    made.execute("CREATE SEQUENCE s")
    return made


def due(database: Database) -> None:
    """Have the next commit begin a checkpoint."""
    assert isinstance(database.storage, Storage)
    database.storage._log.size += 1 << 40


# ---- interrupts ----


class InterruptAt:
    """Raises KeyboardInterrupt at the n-th place of our code, from the record in the log on, where the interpreter looks for interrupts: the
    beginning of a function of ours, the return of one in C."""

    def __init__(self, number: int) -> None:
        self.left = number
        self.has_begun = False

    def __call__(self, frame: FrameType, event: str, _: Any) -> None:
        if event in ("call", "c_return") and frame.f_code.co_filename.startswith(SOURCES):
            if "site-packages" in frame.f_code.co_filename or "/tests/" in frame.f_code.co_filename:
                return
            self.has_begun = self.has_begun or frame.f_code.co_name == "append"
            self.left -= self.has_begun
            if self.left == 0:
                sys.setprofile(None)
                raise KeyboardInterrupt


def interrupted_at(number: int, work: Callable[[], object]) -> bool:
    sys.setprofile(InterruptAt(number))
    try:
        work()
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)
    return False


WORK = {
    "a row": ["INSERT INTO t (v) VALUES ({n})"],
    "rows": ["INSERT INTO t (v) SELECT {n} + g FROM generate_series(0, 9) g"],
    "tables": ["INSERT INTO t (v) VALUES ({n})", "INSERT INTO d VALUES ({n}, 1)", "INSERT INTO loose VALUES (1), (2)"],
    "a definition": ["ALTER TABLE t ADD COLUMN c{n} integer DEFAULT 5"],
    "definitions": ["CREATE TABLE m{n} (id serial PRIMARY KEY, v integer)", "INSERT INTO m{n} (v) VALUES (1)"],
    "a table anew": ["ALTER TABLE d ADD COLUMN c{n} integer", "UPDATE d SET v = {n}"],
    "truncated": ["TRUNCATE t RESTART IDENTITY", "INSERT INTO t (v) VALUES (1)"],
}


@pytest.mark.filterwarnings(
    "ignore::pytest.PytestUnraisableExceptionWarning"
)  # interrupts hit what the collector ends, too
@pytest.mark.parametrize("work", WORK)
@pytest.mark.slow
def test_what_was_interrupted_is_on_the_disk_as_it_is_in_memory(
    database: Database, con: Connection, folder: Path, work: str
) -> None:
    """Committed or not; and the log can be read, also with what follows."""
    con.execute("INSERT INTO d VALUES (0, 0)")
    statements = WORK[work]
    number, interrupted, committed = 0, True, 0
    while interrupted:
        number += 1 + number // 8
        if len(statements) == 1:
            interrupted = interrupted_at(number, partial(con.execute, statements[0].format(n=100 * number)))
        else:
            con.execute("BEGIN")
            for statement in statements:
                con.execute(statement.format(n=100 * number))
            interrupted = interrupted_at(number, con.commit)
        if con.transaction_state != "idle":
            con.execute("ROLLBACK")
        assert not database.engine.commit_lock.locked(), number
        before = state_of(database)
        assert state_after_crash(folder) == before, number
        con.execute("INSERT INTO t (v) VALUES (?)", (-number,))
        committed += 1
    assert number > 20
    assert con.execute("SELECT count(*) FROM t WHERE v < 0").fetchall() == [(committed if work != "truncated" else 1,)]


# ---- sequences ----


def test_a_checkpoint_between_a_value_and_its_promise(database: Database, con: Connection, folder: Path) -> None:
    """The log has been told where the sequence goes on, the sequence does not know yet, and a checkpoint takes the log's place."""
    assert isinstance(database.storage, Storage)
    storage, sequences = database.storage, database.engine.sequences
    keep = sequences.keep
    assert keep is not None

    def kept(sequence_id: int, upcoming: int) -> None:
        keep(sequence_id, upcoming)
        storage.write_checkpoint()

    sequences.keep = kept
    given = con.execute("SELECT nextval('s') FROM generate_series(1, 40)").fetchall()
    with opened(crashed(folder)) as other:
        assert other.connect().execute("SELECT nextval('s')").fetchall()[0] not in given


def test_a_sequence_that_is_set_while_another_thread_takes_a_value(
    database: Database, con: Connection, folder: Path
) -> None:
    sequences = database.engine.sequences
    keep = sequences.keep
    assert keep is not None
    crashes = []

    def kept(sequence_id: int, upcoming: int) -> None:
        if not crashes:
            database.engine.set_sequence(sequence_id, 1000)
        keep(sequence_id, upcoming)
        crashes.append(crashed(folder, f"crash {len(crashes)}"))

    sequences.keep = kept
    assert con.execute("SELECT nextval('s')").fetchall() == [(1000,)]
    for number, copy in enumerate(crashes):
        with opened(copy) as other:
            expected = 1000 if number == 0 else 1032
            assert other.connect().execute("SELECT nextval('s')").fetchall() == [(expected,)]


def test_a_value_that_was_told_is_on_the_disk(con: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    """A query is followed by no commit, and its value must not come twice all the same."""
    synced: list[int] = []
    monkeypatch.setattr(wal, "_sync_file", synced.append)
    con.execute("SELECT nextval('s')")
    assert len(synced) == 1
    con.execute("SELECT nextval('s')")
    con.execute("SELECT count(*) FROM t")
    assert len(synced) == 1, "it was written ahead"
    con.execute("SELECT setval('s', 500)")
    assert len(synced) == 2


# ---- a disk that refuses ----


@pytest.mark.sampled
@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO t (id, v) VALUES (7, 7)",
        "INSERT INTO t (id, v) VALUES (7, 7), (8, 8)",
        "CREATE TABLE more (a integer)",
        "CREATE TABLE more AS SELECT * FROM t",
        "TRUNCATE t",
    ],
)
def test_a_full_disk_refuses_the_commit_and_nothing_is_lost(
    database: Database, con: Connection, folder: Path, monkeypatch: pytest.MonkeyPatch, sql: str
) -> None:
    con.execute("INSERT INTO t (v) VALUES (1)")
    before = state_of(database)

    def full(*_: Any) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(os, "pwrite", full)
        with pytest.raises(OperationalError, match="No space left") as caught:
            con.execute(sql)
        assert caught.value.sqlstate == "53100"
        assert state_of(database) == before
        assert con.execute("SELECT v FROM t").fetchall() == [(1,)]
    con.execute(sql)
    assert state_of(database) != before
    assert state_after_crash(folder) == state_of(database)


def test_a_sync_that_is_refused_leaves_what_is_on_the_disk(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    con = exdbsql.connect(folder)
    con.execute("CREATE TABLE t (v integer)")
    con.execute("INSERT INTO t VALUES (1)")
    con.commit()

    def refuse(file: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    con.execute("INSERT INTO t VALUES (2)")
    with monkeypatch.context() as patched:
        patched.setattr(wal, "_sync_file", refuse)
        with pytest.raises(OperationalError, match="open it again"):
            con.commit()
    con.execute("INSERT INTO t VALUES (3)")
    with pytest.raises(OperationalError, match="Input/output error"):
        con.commit()
    assert (1,) in con.execute("SELECT v FROM t").fetchall(), "reading goes on"
    con.close()
    with exdbsql.connect(folder) as again:
        assert again.execute("SELECT v FROM t").fetchall() == [(1,)]


def test_commits_go_on_where_no_checkpoint_can_be_written(
    database: Database, con: Connection, folder: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(*_: Any) -> None:
        raise OperationalError("no room for it")

    with monkeypatch.context() as patched:
        patched.setattr(wal.CheckpointFile, "write", refuse)
        due(database)
        for n in range(5):
            con.execute("INSERT INTO t (v) VALUES (?)", (n,))
    assert caplog.text.count("no checkpoint could be written") == 1
    assert not list(folder.glob("*.new"))
    assert state_after_crash(folder) == state_of(database)
    due(database)
    for n in range(5, 30):
        con.execute("INSERT INTO t (v) VALUES (?)", (n,))
    assert len(list(folder.glob("*.wal"))) == 1, "the next one has taken the place of the log before it"
    assert state_after_crash(folder) == state_of(database)


# ---- checkpoints beside everything else ----


@pytest.mark.sampled
def test_threads_commit_while_checkpoints_are_written(database: Database, con: Connection, folder: Path) -> None:
    """With definitions that change under them, and readers that keep old snapshots."""
    con.executemany("INSERT INTO loose VALUES (?)", [(n,) for n in range(5000)])
    ended = Event()

    def write(number: int) -> None:
        with database.connect() as mine:
            for turn in range(60):
                mine.execute("INSERT INTO t (v) VALUES (?)", (1000 * number + turn,))
                mine.execute("UPDATE loose SET v = v + 1 WHERE v % 1000 = ?", (turn,))
                try:
                    mine.commit()
                except ConflictError:
                    mine.rollback()

    def define() -> None:
        with database.connect() as mine:
            mine.autocommit = True
            for turn in range(15):
                mine.execute(f"CREATE TABLE made{turn} AS SELECT v FROM loose WHERE v < 100")
                mine.execute(f"ALTER TABLE made{turn} ADD COLUMN w integer DEFAULT {turn}")
                if turn % 2:
                    mine.execute(f"DROP TABLE made{turn}")

    def hurry() -> None:
        while not ended.wait(0.01):
            due(database)

    workers = [Thread(target=write, args=(number,)) for number in range(3)] + [Thread(target=define)]
    background = Thread(target=hurry)
    for thread in (*workers, background):
        thread.start()
    while any(thread.is_alive() for thread in workers):
        con.execute("SELECT nextval('s')")
    for thread in workers:
        thread.join()
    ended.set()
    background.join()
    assert len(database.engine.dictionary.tables) == 3 + 8
    assert state_after_crash(folder) == state_of(database)
    assert int(max(folder.glob("*.wal")).stem) > 4


def test_a_forked_process_leaves_a_checkpoint_alone(database: Database, con: Connection, folder: Path) -> None:
    con.executemany("INSERT INTO loose VALUES (?)", [(n,) for n in range(9000)])
    due(database)
    con.execute("INSERT INTO t (v) VALUES (1)")
    assert list(folder.glob("*.new")), "it is under way"
    child = os.fork()
    if child == 0:
        try:
            del con, database
            gc.collect()
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    for n in range(2, 200):
        con.execute("INSERT INTO t (v) VALUES (?)", (n,))
    assert not list(folder.glob("*.new"))
    assert state_after_crash(folder) == state_of(database)


# ---- starting ----


def test_an_accepted_schema_stays_valid_after_further_ddl(folder: Path) -> None:
    Storage.open(folder, exdbsql.load_dictionary("CREATE TABLE t (a integer)")).close()
    updated = exdbsql.load_dictionary("CREATE TABLE t (a integer, b integer)")
    for ddl in ("ALTER TABLE t ADD COLUMN b integer", "CREATE INDEX by_b ON t (b)"):
        with opened(folder) as database, database.connect() as con:
            con.execute(ddl)
            con.commit()
        storage = Storage.open(folder, updated)
        storage.close()
    assert "by_b" in storage.engine.dictionary.to_sql()


@pytest.mark.sampled
@pytest.mark.parametrize(
    "ddl",
    [
        "CREATE TABLE t (a int, b int, PRIMARY KEY (a) INCLUDE (b), UNIQUE (b) INCLUDE (a))",
        "CREATE TABLE t (a int); COMMENT ON SCHEMA public IS 'x'",
        "CREATE TABLE t (a int); ALTER TABLE t REPLICA IDENTITY FULL",
        "CREATE TABLE t (a int, b bpchar, c bpchar[]); CREATE INDEX i ON t (b)",
        "CREATE TABLE t (a int, b text); CREATE UNIQUE INDEX i ON t ((b::bpchar))",
        "CREATE TABLE t (a int, b bpchar); ALTER TABLE t ADD PRIMARY KEY (b)",
        "CREATE TABLE t (a int, b varchar(3)[], c bpchar, d bpchar[]); CREATE TABLE u AS SELECT b, c, d FROM t",
        "CREATE TABLE t (a int, b bpchar); CREATE TABLE u AS SELECT b FROM t; ALTER TABLE u ADD PRIMARY KEY (b)",
        "CREATE TABLE t (a int, b name, c char(2), d bpchar); CREATE MATERIALIZED VIEW m AS SELECT b, ARRAY[c], d FROM t",
    ],
)
def test_a_schema_matches_the_database_that_ran_its_statements(folder: Path, ddl: str) -> None:
    with opened(folder) as database, database.connect() as con:
        for statement in ddl.split(";"):
            con.execute(statement)
    Storage.open(folder, exdbsql.load_dictionary(ddl)).close()
    with pytest.raises(ProgrammingError) as caught:
        Storage.open(folder, exdbsql.load_dictionary(ddl.replace("a int", "a bigint")))
    assert caught.value.detail.startswith("table t: column a: integer") and "\n" not in caught.value.detail


@pytest.mark.parametrize(
    ("stored", "given"),
    [("varchar[]", "varchar(3)[]"), ("char(3)[]", "char(4)[]"), ("varchar(3)", "varchar"), ("name", "text")],
)
def test_a_schema_with_a_type_that_no_query_derives_is_refused(folder: Path, stored: str, given: str) -> None:
    with opened(folder) as database, database.connect() as con:
        con.execute(f"CREATE TABLE t (a {stored})")
    with pytest.raises(ProgrammingError, match="differ from the given schema"):
        Storage.open(folder, exdbsql.load_dictionary(f"CREATE TABLE t (a {given})"))


def test_a_program_may_say_what_it_believes_that_the_definitions_are(folder: Path) -> None:
    made_from, other = (
        exdbsql.load_dictionary(sql) for sql in ("CREATE TABLE t (a integer)", "CREATE TABLE t (a text)")
    )
    storage = Storage.open(folder, made_from)
    storage.close()
    with pytest.raises(ProgrammingError, match="differ from the given schema") as caught:
        Storage.open(folder, other)
    assert caught.value.sqlstate == "42P15" and "t" in (caught.value.detail or "")
    with opened(folder) as database, database.connect() as con:
        con.execute("ALTER TABLE t ADD COLUMN b integer")
        con.commit()
    in_force, empty = exdbsql.load_dictionary("CREATE TABLE t (a integer, b integer)"), exdbsql.load_dictionary("")
    for schema in (made_from, in_force, empty, None):
        storage = Storage.open(folder, schema)
        assert [column.name for column in storage.engine.dictionary.tables["t"].columns] == ["a", "b"]
        storage.close()


def test_altered_rows_are_after_a_start_what_they_were(con: Connection, folder: Path) -> None:
    """The statements run again over the rows, at another time: a CHECK may not be true any more, a value another one."""
    for statement in (
        "CREATE SEQUENCE turn",
        "CREATE TABLE ticket (id integer PRIMARY KEY, v text, CHECK (id = nextval('turn')))",
        "INSERT INTO ticket VALUES (1, 'a')",
        "ALTER TABLE ticket ADD COLUMN w integer DEFAULT 5",
        "ALTER TABLE ticket ALTER COLUMN w TYPE text USING gen_random_uuid()::text",
        "ALTER TABLE ticket ALTER COLUMN v TYPE text USING upper(v)",
    ):
        con.execute(statement)
        con.commit()
    ((_, v, w),) = con.execute("SELECT * FROM ticket").fetchall()
    assert v == "A"
    with opened(crashed(folder)) as again:
        assert again.connect().execute("SELECT * FROM ticket").fetchall() == [(1, "A", w)]


def test_an_interrupt_before_the_head_of_a_checkpoint(
    database: Database, con: Connection, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    con.execute("INSERT INTO t (v) VALUES (1)")
    due(database)

    def interrupted(*_: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patched, pytest.raises(KeyboardInterrupt):
        patched.setattr(wal.CheckpointFile, "write", interrupted)
        con.execute("INSERT INTO t (v) VALUES (2)")
    for number in range(3, 20):
        con.execute("INSERT INTO t (v) VALUES (?)", (number,))
    assert state_after_crash(folder) == state_of(database)


# ---- the end ----


def test_a_commit_that_comes_when_the_database_is_closed_is_refused(database: Database, con: Connection) -> None:
    """`close` ends all sessions first, but one may have begun to commit when it looks."""
    engine = database.engine
    transaction = engine.begin()
    writing(transaction).insert(engine.table("loose"), (1,))
    database.close()
    with pytest.raises(OperationalError, match="has been closed"):
        database.commit(transaction)


def test_a_commit_whose_session_is_ended_before_it_begins_is_refused(
    database: Database, con: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would find no transaction any more, and that is no success."""
    session: Any = con._session
    check = session._guard.check_not_running

    def checked(call: str) -> None:
        check(call)
        session.end(1.0)  # as `close` does in another thread

    monkeypatch.setattr(session._guard, "check_not_running", checked)
    con.autocommit = False
    con.execute("INSERT INTO loose VALUES (1), (2)")
    monkeypatch.setattr("exdbsql.cluster.threads.callbacks.inside", [0])  # otherwise commit() omits the call
    with pytest.raises(exdbsql.InterfaceError, match="is closed"):
        con.commit()
    assert not database.engine.table("loose").rows_at()
