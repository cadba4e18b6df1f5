"""``exdbsql import --follow`` from its own PostgreSQL. EXDBSQL_POSTGRESQL_18_BIN replaces the installed version."""

import itertools
import os
import signal
import socket
import subprocess
import sys
import threading
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest

import loopback
from benchmarks.postgres_server import PostgresServer
from exdbsql.daemon.local_cluster import LocalCluster
from exdbsql.schema.errors import OperationalError
from exdbsql.shell.importing.following import catalog, pacing, slot
from exdbsql.shell.importing.following.follower import follow
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.steps import Name
from waiting import eventually

BINARIES = os.environ.get("EXDBSQL_POSTGRESQL_18_BIN")
NUMBERS = itertools.count()
TEXT_SETTINGS = """SET DateStyle = ISO; SET IntervalStyle = postgres; SET TimeZone = UTC; SET bytea_output = hex;
    SET extra_float_digits = 3; SET client_encoding = UTF8; SET standard_conforming_strings = on"""
RELATIONS = """SELECT format('%I.%I', nspname, relname), relkind
    FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
    WHERE nspname NOT IN ('pg_catalog', 'information_schema', 'exdbsql_follow') AND relkind IN ('r', 'm', 'S')"""
LEFTOVERS = """SELECT slot_name FROM pg_replication_slots WHERE database = current_database()
    UNION ALL SELECT pubname FROM pg_publication"""
SMALL = "CREATE TABLE t (k serial PRIMARY KEY, v text); INSERT INTO t (v) VALUES ('a'), ('b')"


@pytest.fixture(scope="module")
def postgresql():
    port = loopback.free_ports(1)[0]
    server = PostgresServer(
        port, ["wal_level=logical", "max_replication_slots=30"], binaries=BINARIES and Path(BINARIES)
    )
    yield f"postgresql://bench@127.0.0.1:{port}"
    server.stop()


def sql(url, text):
    with psycopg.connect(url, autocommit=True) as con:
        con.execute(TEXT_SETTINGS)
        cursor = con.execute(text)
        return cursor.fetchall() if cursor.description is not None else None


def contents(url, kinds="r"):
    with psycopg.connect(url, autocommit=True) as con:
        con.execute(TEXT_SETTINGS)
        return {
            name: sorted(
                con.execute(
                    f"SELECT {'last_value, is_called' if kind == 'S' else 'one::text'} FROM {name} one"
                ).fetchall()
            )
            for name, kind in con.execute(RELATIONS).fetchall()
            if kind in kinds
        }


class Move:
    """A new database on each side, and the commands between them."""

    def __init__(self, postgresql, node, folder, options=""):
        self.name, self.folder, self.processes = f"move{os.getpid()}_{next(NUMBERS)}", folder, []
        sql(f"{postgresql}/postgres", f"CREATE DATABASE {self.name} {options}")
        sql(node, f"CREATE DATABASE {self.name}")
        self.source, self.target = f"{postgresql}/{self.name}", f"{node.rpartition('/')[0]}/{self.name}"

    def start(self, *arguments):
        log = self.folder / f"import{len(self.processes)}.log"
        path = os.pathsep.join(filter(None, [BINARIES, os.environ["PATH"]]))
        with log.open("w") as file:
            command = [sys.executable, "-m", "exdbsql", "import", *arguments]
            process = subprocess.Popen(command, stdout=file, stderr=file, env=os.environ | {"PATH": path})
        process.output = log.read_text
        self.processes.append(process)
        return process

    def follow(self, until="Lag ", flags=()):
        process = self.start(self.source, self.target, "--follow", *flags)
        self.wait(process, lambda: until in process.output())
        return process

    def wait(self, process, condition):
        eventually(lambda: condition() or process.poll() is not None, process.output())
        assert process.poll() is None, process.output()

    def run(self, *flags, code=0):
        return self.ended(self.start(self.source, self.target, *flags), code)

    def ended(self, process, code):
        assert process.wait(60) == code, process.output()
        assert "Traceback" not in process.output()
        return process.output()

    def is_clean(self):
        return not sql(self.source, LEFTOVERS) + sql(self.target, "SELECT FROM pg_namespace WHERE nspname ~ 'follow'")


@pytest.fixture
def new_move(postgresql, tmp_path):
    moves = []

    def create(node, options=""):
        moves.append(Move(postgresql, node, tmp_path, options))
        return moves[-1]

    yield create
    for process in (process for move in moves for process in move.processes):
        process.kill()
        process.wait()


@pytest.fixture
def move(new_move, urls):
    return new_move(urls[0])


@contextmanager
def writing(url, work, pause_s=0.002):
    """Runs `work` again and again, also after the server has restarted."""
    stop = threading.Event()

    def write():
        while not stop.wait(0.02):
            with suppress(psycopg.OperationalError), psycopg.connect(url, autocommit=True) as con:
                while not stop.wait(pause_s):
                    con.execute(work)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


SCHEMA = r"""
    CREATE TYPE mood AS ENUM ('ok', 'né'); CREATE TYPE pair AS (a int, b text); CREATE DOMAIN code AS varchar(5);
    CREATE TABLE kinds (k int PRIMARY KEY, f float8, r real, d date, z timestamptz, i interval, b bytea, t text, j json,
        jb jsonb, a text[], m mood, p pair, c code, ch char(3), bits bit(3), n numeric, ip inet, u uuid, g int4range,
        yes bool, pt point, cash money, v tsvector, x xml);
    CREATE TABLE bag (LIKE kinds); ALTER TABLE bag REPLICA IDENTITY FULL, ALTER k DROP NOT NULL;
    CREATE TABLE toast (k text PRIMARY KEY, n int, big text);
    ALTER TABLE toast ALTER big SET STORAGE EXTERNAL, ALTER k SET STORAGE EXTERNAL;
    CREATE TABLE full_toast (n numeric, big text, twice numeric GENERATED ALWAYS AS (n * 2) STORED);
    ALTER TABLE full_toast REPLICA IDENTITY FULL, ALTER big SET STORAGE EXTERNAL;
    CREATE TABLE parent (k int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int, s int GENERATED ALWAYS AS IDENTITY,
        twice int GENERATED ALWAYS AS (n * 2) STORED);
    CREATE TABLE child (k serial PRIMARY KEY, p int REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE audit (k serial PRIMARY KEY, what text);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN INSERT INTO public.audit (what) VALUES (TG_NAME || TG_OP); RETURN NULL; END';
    CREATE TRIGGER usual AFTER INSERT OR UPDATE OR DELETE ON child FOR EACH ROW EXECUTE FUNCTION note();
    CREATE TRIGGER always AFTER INSERT OR TRUNCATE ON child EXECUTE FUNCTION note();
    CREATE TRIGGER replica AFTER INSERT ON child FOR EACH ROW EXECUTE FUNCTION note();
    ALTER TABLE child ENABLE ALWAYS TRIGGER always, ENABLE REPLICA TRIGGER replica;
    CREATE TABLE part (k int GENERATED ALWAYS AS IDENTITY, side int, PRIMARY KEY (k, side)) PARTITION BY LIST (side);
    CREATE TABLE part1 PARTITION OF part FOR VALUES IN (1); CREATE TABLE part2 PARTITION OF part DEFAULT;
    CREATE TRIGGER always AFTER INSERT ON part FOR EACH ROW EXECUTE FUNCTION note();
    ALTER TABLE part ENABLE ALWAYS TRIGGER always;
    CREATE TABLE part_user (k int, side int, PRIMARY KEY (k, side), FOREIGN KEY (k, side) REFERENCES part)
        PARTITION BY LIST (side);
    CREATE TABLE part_user1 PARTITION OF part_user DEFAULT;
    CREATE TABLE ranks (k int PRIMARY KEY, rank int UNIQUE DEFERRABLE);
    CREATE TABLE late (k int PRIMARY KEY DEFERRABLE, v text); ALTER TABLE late REPLICA IDENTITY FULL;
    CREATE TABLE indexed (a int NOT NULL, b text NOT NULL, c int, UNIQUE (b, a) INCLUDE (c));
    ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_b_a_c_key;
    CREATE TABLE nothing (); ALTER TABLE nothing REPLICA IDENTITY FULL;
    CREATE SCHEMA "Odd 'é"; CREATE TABLE "Odd 'é"."a.""b%s\" ("select" serial PRIMARY KEY, "$1 ?ü" text);
    CREATE MATERIALIZED VIEW z_inner AS SELECT count(*) FROM child;
    CREATE MATERIALIZED VIEW a_outer AS SELECT count + 1 AS more FROM z_inner;
    CREATE SEQUENCE unused START 7; CREATE SEQUENCE down INCREMENT -1;
    SELECT lo_from_bytea(7001, 'old'), lo_from_bytea(7002, 'gone');
"""
ROWS = r"""
    INSERT INTO kinds SELECT coalesce(max(k), 0) + 1, 0.1::float8 + 0.2, 1.1234567, '2024-03-04',
        '2024-03-04 05:06:07.8+02',
        '-1 day +2 hours', '\x00ff5c', E'é\t\n\\ ''"', '{"a":  1}', '{"a": [1.0]}',
        '{"a b",NULL}', 'né', '(,)', 'abc', 'x', '101', 1.50,
        '10.0.0.1', gen_random_uuid(), '[1,5)', true, '(1.5,2)', 12.5, 'a:1 b', '<a>b</a>' FROM kinds;
    INSERT INTO bag SELECT kinds.* FROM kinds, generate_series(1, 3); INSERT INTO bag (k) VALUES (NULL), (NULL), (NULL);
    INSERT INTO toast SELECT repeat(md5(random()::text), n), n, repeat('é', 9000) FROM (VALUES (1), (70)) v (n);
    INSERT INTO full_toast VALUES (1.0, repeat('x', 9000)), (1.00, repeat('x', 9000));
    INSERT INTO parent (n) VALUES (1), (2), (3); INSERT INTO child (p) SELECT k FROM parent;
    INSERT INTO part (side) VALUES (1), (2); INSERT INTO nothing SELECT FROM generate_series(1, 2);
    INSERT INTO ranks SELECT n, n FROM (SELECT count(*) FROM ranks) c, generate_series(count + 1, count + 3) n;
    INSERT INTO late SELECT n, n FROM (SELECT count(*) FROM late) c, generate_series(count + 1, count + 3) n;
    INSERT INTO indexed SELECT count(*), 'b', 1 FROM indexed;
    INSERT INTO "Odd 'é"."a.""b%s\" VALUES (DEFAULT, 'ü');
"""
CHANGES = r"""
    UPDATE kinds SET k = -k, f = f / 3, d = d + 1;
    DELETE FROM bag WHERE ctid IN (SELECT min(ctid) FROM bag GROUP BY k);
    UPDATE bag SET t = 'one of them' WHERE ctid IN (SELECT min(ctid) FROM bag GROUP BY k);
    UPDATE toast SET n = n + 1; UPDATE toast SET k = k || 'x' WHERE n = 2;
    UPDATE full_toast SET n = 5 WHERE n::text = '1.00';
    UPDATE parent SET k = DEFAULT, s = DEFAULT, n = 10 WHERE n = 1; DELETE FROM parent WHERE n = 2;
    UPDATE part SET side = 3 - side; INSERT INTO part_user TABLE part;
    UPDATE ranks SET rank = 7 - rank; UPDATE late SET k = k + 1;
    UPDATE indexed SET a = a + 10; UPDATE indexed SET c = 2;
    DELETE FROM nothing WHERE ctid = (SELECT min(ctid) FROM nothing);
    UPDATE "Odd 'é"."a.""b%s\" SET "$1 ?ü" = NULL WHERE "select" = 1;
"""
TRUNCATIONS = """
    INSERT INTO parent (n) VALUES (4); TRUNCATE parent, part RESTART IDENTITY CASCADE;
    INSERT INTO parent (n) VALUES (5); INSERT INTO child (p) VALUES (1); INSERT INTO part (side) VALUES (1);
    SELECT nextval('down'), lo_put(7001, 0, 'newer'), lo_unlink(7002), lo_from_bytea(7003, '\\x00ff');
    REFRESH MATERIALIZED VIEW z_inner; REFRESH MATERIALIZED VIEW a_outer"""
SWITCHES = """SELECT tgrelid::regclass::text, tgname::text, tgenabled FROM pg_trigger WHERE NOT tgisinternal UNION ALL
    SELECT attrelid::regclass::text, attname, attidentity FROM pg_attribute
    WHERE attidentity <> '' AND attrelid::regclass::text !~ 'part[12]'"""


def test_every_kind_of_change_arrives_once(new_move, urls):
    move = new_move(urls[0], "ENCODING LATIN1 TEMPLATE template0")
    sql(move.source, SCHEMA + ROWS)
    for setting in (
        *("DateStyle = 'SQL, DMY'", "extra_float_digits = -3", "bytea_output = escape", "IntervalStyle = sql_standard"),
        *("TimeZone = 'Asia/Tokyo'", "standard_conforming_strings = off", "idle_in_transaction_session_timeout = 200"),
    ):
        sql(move.source, f"ALTER DATABASE {move.name} SET {setting}")
    assert "--accept definitions" in move.run("--follow", code=1)
    assert move.is_clean()
    follower = move.follow(flags=["--accept=definitions"])
    assert "max_slot_wal_keep_size is unlimited" in follower.output()
    assert "MB of WAL" in follower.output() and "--abandon" in follower.output()
    assert sql(move.source, "SELECT puballtables FROM pg_publication") == [(False,)]
    for work in (ROWS, CHANGES, TRUNCATIONS):
        sql(move.source, work)
        expected = contents(move.source)
        move.wait(follower, lambda expected=expected: contents(move.target) == expected)
    assert "The contents match the source" in move.run("--cut-over")
    assert "has ended the move" in move.ended(follower, 0)
    assert contents(move.target, "rmS") == contents(move.source, "rmS")
    for query in ("SELECT oid, lo_get(oid) FROM pg_largeobject_metadata", SWITCHES):
        assert sorted(sql(move.target, query)) == sorted(sql(move.source, query))
    assert move.is_clean()


def test_the_cut_over_copies_more_sequences_than_one_statement_takes(move):
    sql(move.source, SMALL + "".join(f"; CREATE SEQUENCE s{n}" for n in range(120)))
    move.follow().kill()
    sql(move.source, "SELECT setval('s' || n, n + 1, n % 2 = 0) FROM generate_series(0, 119) n")
    move.run("--cut-over")
    assert contents(move.target, "S") == contents(move.source, "S")


def test_a_refused_truncate_stops_the_follower(move):
    sql(move.source, SMALL)
    move.follow().kill()
    sql(move.target, "ALTER TABLE t RENAME TO u; CREATE VIEW t AS TABLE u")
    sql(move.source, "TRUNCATE t")
    assert "is not a table" in move.run("--follow", code=1)
    assert len(sql(move.target, "TABLE u")) == 2


CHECKED = """
    CREATE TABLE z_code (id int PRIMARY KEY); INSERT INTO z_code VALUES (1), (2);
    CREATE FUNCTION known(int) RETURNS bool STABLE LANGUAGE sql AS 'SELECT $1 IN (SELECT id FROM z_code)';
    CREATE TABLE seen (id int); ALTER TABLE seen REPLICA IDENTITY FULL;
    CREATE FUNCTION noted(int) RETURNS bool LANGUAGE sql AS 'INSERT INTO public.seen VALUES ($1) RETURNING true';
    CREATE DOMAIN amount AS int; CREATE DOMAIN code AS int CONSTRAINT listed CHECK (known(VALUE));
    CREATE TABLE item (id int PRIMARY KEY CONSTRAINT pure CHECK (id > 0), c int CONSTRAINT found CHECK (known(c)),
        d code, n amount, at timestamptz CONSTRAINT recent CHECK (at >= now()), CONSTRAINT writes CHECK (noted(id)))
        PARTITION BY RANGE (id);
    CREATE TABLE item1 PARTITION OF item DEFAULT; COMMENT ON CONSTRAINT found ON item IS 'kept';
    INSERT INTO item VALUES (1, 1, 1, -1, now()); ALTER DOMAIN amount ADD CONSTRAINT positive CHECK (VALUE > 0) NOT VALID"""
CHECKS = """SELECT conrelid::regclass::text, conname::text, obj_description(oid, 'pg_constraint') FROM pg_constraint
    WHERE contype = 'c' AND connamespace = 'public'::regnamespace"""


@pytest.mark.slow
def test_checks_that_depend_on_more_than_the_row_return_when_the_move_ends(move):
    sql(move.source, CHECKED)
    follower = move.follow()
    assert "check found of table" in follower.output() and "pure" not in follower.output()
    sql(
        move.source,
        """UPDATE item SET c = 2, at = now(); INSERT INTO z_code VALUES (7);
        INSERT INTO item SELECT 2, 7, 7, n, now() FROM item""",
    )
    move.wait(follower, lambda: contents(move.target) == contents(move.source))
    assert "check recent of table public.item stays NOT VALID" in move.run("--cut-over")
    assert contents(move.target) == contents(move.source)
    assert sorted(sql(move.target, CHECKS)) == sorted(sql(move.source, CHECKS))
    unchecked = sql(move.target, "SELECT DISTINCT conname FROM pg_constraint WHERE NOT convalidated ORDER BY 1")
    assert unchecked == [("positive",), ("recent",), ("writes",)]


DATED = """
    CREATE TABLE dated (k int PRIMARY KEY, d date, big text, twice int GENERATED ALWAYS AS (k * 2) STORED, c bpchar);
    CREATE TABLE bag (t time, big text); CREATE TABLE days (d date PRIMARY KEY); CREATE TABLE deep (k int PRIMARY KEY, j jsonb);
    ALTER TABLE dated ALTER big SET STORAGE EXTERNAL, ALTER c SET STORAGE EXTERNAL;
    ALTER TABLE bag REPLICA IDENTITY FULL, ALTER big SET STORAGE EXTERNAL;
    INSERT INTO dated (k, d, big, c) VALUES (1, '2022-01-01', repeat('a', 9000), repeat('c ', 9000)), (2, '20222-01-01', '', '')"""
MISTAKES = """
    UPDATE dated SET d = '0044-03-15 BC' WHERE k = 1; INSERT INTO days VALUES ('20222-01-01'), ('20223-01-01'), ('infinity');
    INSERT INTO dated SELECT n, CASE n WHEN 50 THEN date '20222-01-01' END, repeat('b', 9000) FROM generate_series(3, 60) n;
    INSERT INTO bag SELECT '24:00', repeat('c', 9000) FROM generate_series(1, 3);
    INSERT INTO deep VALUES (1, (repeat('[', 300) || repeat(']', 300))::jsonb)"""


@pytest.mark.slow
def test_a_row_that_cannot_be_stored_is_named_and_waits_for_its_correction(move):
    sql(move.source, DATED)
    assert "table public.dated, key (k)=(2), column d: " in move.run("--follow", code=1)
    sql(move.source, "DELETE FROM dated WHERE k = 2")
    follower = move.follow()
    sql(move.source, MISTAKES)
    move.wait(follower, lambda: "Correct or delete" in follower.output())
    for row in ("dated, key (k)=(1)", "dated, key (k)=(50)", "days, key (d)=(20222-01-01)", "bag, row (t, big)=(24:00"):
        assert f"table public.{row}" in follower.output()
    assert sql(move.target, "SELECT count(*) FROM dated") == [(57,)]
    follower.kill()
    sql(move.source, "UPDATE dated SET k = -k; DELETE FROM bag WHERE ctid = (SELECT min(ctid) FROM bag); TRUNCATE deep")
    output = move.run("--cut-over", code=1)
    assert "cannot store 6 rows" in output and "key (k)=(-50)" in output
    follower = move.follow()
    sql(
        move.source,
        """UPDATE dated SET d = '2022-02-02'; UPDATE bag SET t = '23:59';
        UPDATE days SET d = '2022-01-01' WHERE d = '20222-01-01'; DELETE FROM days WHERE d = '20223-01-01'""",
    )
    move.wait(follower, lambda: "No row is set aside any more" in follower.output())
    move.run("--cut-over")
    assert contents(move.target) == contents(move.source)


@pytest.mark.slow
def test_a_row_that_is_set_aside_enters_when_its_obstacle_is_gone(move):
    sql(move.source, SMALL)
    follower = move.follow()
    sql(move.target, "CREATE UNIQUE INDEX stricter ON t (lower(v))")
    sql(move.source, "INSERT INTO t (v) VALUES ('A')")
    move.wait(follower, lambda: "key (k)=(3)" in follower.output())
    sql(move.source, "DELETE FROM t WHERE v = 'a'")
    sql(move.target, "ALTER TABLE t ADD CHECK (length(v) < 999)")  # This stands for a limit on a row's size.
    sql(move.source, "UPDATE t SET v = repeat('x', 400000) WHERE k = 2; UPDATE t SET k = 9 WHERE k = 2")
    move.wait(follower, lambda: "key (k)=(9)" in follower.output())
    assert not sql(move.target, "SELECT FROM t WHERE k IN (2, 9)")
    sql(move.source, "UPDATE t SET v = 'small' WHERE k = 9")
    move.run("--cut-over")
    assert contents(move.target) == contents(move.source)


@pytest.mark.slow
@pytest.mark.parametrize(("encoding", "valid"), [("SQL_ASCII", r"\303\251"), ("WIN1252", r"\351")])
def test_a_byte_that_is_no_character_does_not_block_the_slot(new_move, urls, encoding, valid):
    move = new_move(urls[0], f"ENCODING {encoding} TEMPLATE template0")
    sql(move.source, SMALL)
    follower = move.follow()
    sql(move.source, r"INSERT INTO t (v) VALUES (E'\201')")
    move.wait(follower, lambda: "key (k)=(3)" in follower.output())
    sql(move.source, f"UPDATE t SET v = E'{valid}' WHERE k = 3")
    move.run("--cut-over")
    assert sql(move.target, "SELECT v FROM t WHERE k = 3") == [("é",)]


@pytest.mark.slow
def test_inheritance_and_hashes_that_differ_are_named_first(new_move, urls):
    move = new_move(urls[0], "ENCODING LATIN1 TEMPLATE template0")
    keys = {"one": "m", "wrapped": "n, d", "listed": "a", "computed": "(ARRAY[m])", "texts": "t", "fine": "n, ns"}
    sql(
        move.source,
        """CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN wrapper AS mood; CREATE TABLE base (k int PRIMARY KEY);
        CREATE TABLE heir (PRIMARY KEY (k)) INHERITS (base);
        CREATE TABLE ranged (t text COLLATE "und-x-icu") PARTITION BY RANGE (t);
        CREATE TABLE plain (t text, n int) PARTITION BY RANGE (t, n);"""
        + "".join(
            f"CREATE TABLE {name} (m mood, d wrapper, a wrapper[], t text, n int, ns int[]) PARTITION BY HASH ({key});"
            for name, key in keys.items()
        ),
    )
    output = move.run("--follow", code=1)
    assert "public.heir inherits from public.base" in output
    assert "range key of public.ranged" in output and "public.plain" not in output
    assert [name for name in keys if f"public.{name} has hash partitions" not in output] == ["fine"]
    assert move.is_clean()


@pytest.mark.parametrize(
    ("version", "advice"),
    [
        *(((13, 10), ["13.11"]), ((13, 11), []), ((14, 7), ["14.8"]), ((14, 8), []), ((15, 2), ["15.3", "15.6"])),
        *(((15, 5), ["15.6"]), ((15, 6), []), ((16, 1), ["16.2"]), ((16, 2), []), ((17, 0), [])),
    ],
)
def test_minor_versions_with_known_faults(version, advice):
    columns = [catalog.Column("k", "integer", ""), catalog.Column("added", "integer", "")]
    tables = [
        catalog.SourceTable(Name("public", "t"), identity, True, True, key, columns)
        for identity, key in (("f", []), ("f", ["k"]), ("d", ["added"]))
    ]
    problems = catalog.version_problems(*version, [(table, "added") for table in tables])
    assert [problem.partition("upgrade to ")[2].split()[0] for problem in problems] == advice


def test_the_slot_is_read_after_a_commit_and_less_often_while_reads_spill():
    pace, status = pacing.Pacing(), slot.SlotStatus(0, 0, 0, 100, "5:5:", True, 7)
    for change, wanted in (({}, 100), ({"inserted": 200}, 100), ({"snapshot": "5:7:5"}, 200)):
        pace.observe(status := status._replace(**change), 0)
        assert (pace.wanted, pace.resume_at) == (wanted, 0)
    pace.observe(status._replace(inserted=300, has_writer=False), 0)
    assert pace.wanted == 300
    for spilled_bytes, pause_s in ((8, 2), (9, 4), (10, 8), (11, 16), (12, 30), (12, 0)):
        pace.note_read()
        pace.observe(status._replace(spilled_bytes=spilled_bytes), 1000)
        assert pace.resume_at == 1000 + pause_s


BANK = """
    CREATE TABLE account (k int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(0, 99), 0;
    CREATE TABLE history (k int, at timestamptz DEFAULT clock_timestamp()); ALTER TABLE history REPLICA IDENTITY FULL"""
TRANSFER = """
    UPDATE account SET balance = balance + 1 WHERE k = txid_current() % 100;
    INSERT INTO history VALUES (txid_current() % 100)"""
IS_WHOLE = "SELECT (SELECT sum(balance) FROM account) = count(*), count(*) FROM history"


@pytest.mark.slow
def test_kills_of_every_process_lose_and_repeat_nothing(new_move, tmp_path):
    def advances(process):
        def applied():
            with suppress(psycopg.OperationalError):
                ((is_whole, count),) = sql(reader, IS_WHOLE)
                assert is_whole
                counts.append(count)
            return counts and counts[-1] > counts[0] + 100

        counts = []
        move.wait(process, applied)

    with LocalCluster.create(tmp_path / "cluster") as cluster:
        move = new_move(cluster.url(0))
        reader = move.target.replace(cluster.address(0), cluster.address(2))
        sql(move.source, BANK)
        with writing(move.source, TRANSFER), writing(move.source, TRANSFER):
            move.follow("Copying").kill()
            follower = move.follow()
            assert "starts again" in follower.output()
            assert len(sql(move.source, LEFTOVERS)) == 2
            advances(follower)
            follower.kill()
            follower, second = move.follow(), move.follow()
            advances(second)
            cluster.kill(0)
            cluster.start(0)
            cluster.wait_ready(0)
            advances(follower)
            second.kill()
            # PostgreSQL restarts after the kill of a process, and returns the slot to its last saved position.
            os.kill(
                sql(move.source, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")[0][0],
                signal.SIGKILL,
            )
            move.wait(follower, lambda: "source" in follower.output().rpartition("Trying again")[2].partition("\n")[0])
            advances(follower)
            advances(follower)
            assert "the source is still being written" in move.run("--cut-over", code=1)
            follower.terminate()
            assert "run the command again" in move.ended(follower, 130)
        move.run("--cut-over")
        assert contents(move.target) == contents(move.source)
        assert move.is_clean()


class Relay:
    """Forwards the connections to a server. `url` leads through it."""

    def __init__(self, url):
        server = urlsplit(url)
        self._server, self._listener = (server.hostname, server.port), socket.create_server(("127.0.0.1", 0))
        self.url = url.replace(f":{server.port}/", f":{self._listener.getsockname()[1]}/")
        self._sockets, self._silent, self._texts, self._action = [], set(), [], None
        self.is_silent = False
        threading.Thread(target=self._accept, daemon=True).start()

    def lose_answer(self, *texts, action=bool):
        """Once a client has sent these texts in order, the server's answer is replaced by `action` and a disconnect."""
        self._texts, self._action = list(texts), action

    def silence(self):
        """Discards the data of all open connections for good, and of new ones until `is_silent` is reset."""
        self.is_silent = True
        self._silent.update(self._sockets)

    def close(self):
        for one in (self._listener, *self._sockets):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                pair, doomed = (self._listener.accept()[0], socket.create_connection(self._server)), []
                self._sockets += pair
                self._silent.update(pair * self.is_silent)
                for ends in ((*pair, True), (*pair[::-1], False)):
                    threading.Thread(target=self._copy, args=(*ends, doomed), daemon=True).start()

    def _copy(self, origin, destination, is_request, doomed):
        with suppress(OSError):
            while data := origin.recv(1 << 16):
                if is_request and self._texts and self._texts[0] in data:
                    del self._texts[0]
                    doomed += [self._action] * (not self._texts)
                elif doomed and not is_request:
                    doomed[0]()
                    break
                if origin not in self._silent:
                    destination.sendall(data)
        with suppress(OSError):
            destination.shutdown(socket.SHUT_RDWR)


def test_commits_with_an_unknown_outcome_lose_and_repeat_nothing(move):
    sql(move.source, f"{BANK}; SELECT lo_from_bytea(7001, 'once')")
    with closing(Relay(move.target)) as relay:
        follower = move.start(move.source, relay.url, "--follow")
        move.wait(follower, lambda: "Lag " in follower.output())
        relay.lose_answer(b"INSERT INTO public.history", b"COMMIT")
        sql(move.source, TRANSFER)
        move.wait(follower, lambda: "Trying again" in follower.output())
        sql(move.source, TRANSFER)
        move.wait(follower, lambda: sql(move.target, IS_WHOLE)[0][1] > 1)
        assert sql(move.target, IS_WHOLE) == [(True, 2)]
        follower.kill()
        relay.lose_answer(b"cut over", b"COMMIT", action=lambda: relay.lose_answer(b"DROP SCHEMA"))
        output = move.ended(move.start(move.source, relay.url, "--cut-over"), 0)
    assert output.count("Trying again") == 2 and "The cut-over is complete" in output
    assert contents(move.target) == contents(move.source)
    assert sql(move.target, "SELECT lo_get(7001)") == [(b"once",)]
    assert move.is_clean()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("texts", "write", "refusal"),
    [
        ([b"cut over"], "INSERT INTO t (v) VALUES ('c')", None),
        ([b"cut over", b"COMMIT"], "SELECT", None),
        ([b"cut over", b"COMMIT"], "UPDATE t SET v = 'c'", "table public.t has other values"),
        ([b"cut over", b"COMMIT"], "SELECT lo_put(7001, 0, 'new')", "a sequence or a large object"),
    ],
)
def test_a_killed_cut_over_never_hides_later_writes(move, texts, write, refusal):
    sql(move.source, f"{SMALL}; SELECT lo_from_bytea(7001, 'old')")
    move.follow().kill()
    with closing(Relay(move.target)) as relay:
        relay.lose_answer(*texts, action=lambda: killed.kill())
        killed = move.start(move.source, relay.url, "--cut-over")
        move.ended(killed, -signal.SIGKILL)
    sql(move.source, write)
    if refusal:
        assert "Run --cut-over again" in move.run("--follow", code=1)
        assert refusal in move.run("--cut-over", code=1)
        move.run("--abandon")
    else:
        move.run("--cut-over")
        assert contents(move.target, "rS") == contents(move.source, "rS")
        assert sql(move.target, "SELECT lo_get(7001)") == [(b"old",)]
    assert move.is_clean()


@pytest.mark.slow
def test_a_silent_source_is_given_up_and_a_busy_one_is_awaited(move):
    sql(move.source, SMALL)
    with closing(Relay(move.source)) as relay:
        with psycopg.connect(move.source) as writer:
            writer.execute("INSERT INTO t (v) VALUES ('keeps the slot waiting')")
            follower = move.start(f"{relay.url}?connect_timeout=2", move.target, "--follow")
            move.wait(follower, lambda: len(sql(move.source, LEFTOVERS)) == 2)
            writer.execute("SELECT pg_sleep(7)")
        move.wait(follower, lambda: "Lag " in follower.output())
        for count, is_reachable in enumerate((True, False), 4):
            before = len(follower.output())
            relay.silence()
            relay.is_silent = not is_reachable
            sql(move.source, "INSERT INTO t (v) VALUES ('c')")
            move.wait(follower, lambda before=before: "it does not answer" in follower.output()[before:])
            relay.is_silent = False
            move.wait(follower, lambda count=count: len(sql(move.target, "TABLE t")) == count)


def test_a_node_without_a_quorum_is_skipped(move, tmp_path):
    sql(move.source, SMALL)
    with LocalCluster.create(tmp_path / "cluster") as cluster:
        sql(cluster.url(0), f"CREATE DATABASE {move.name}")
        cluster.kill(1)
        cluster.kill(2)
        eventually(lambda: sql(cluster.url(0), "SELECT pg_is_in_recovery()") == [(True,)])
        follower = move.start(move.source, move.target.replace("@", f"@{cluster.address(0)},"), "--follow")
        move.wait(follower, lambda: "Lag " in follower.output())
    assert contents(move.target) == contents(move.source)


def test_a_slot_that_lags_repeats_nothing_and_one_that_leads_is_refused(move):
    sql(move.source, BANK)
    move.follow().kill()
    ((name,), _) = sql(move.source, LEFTOVERS)
    eventually(lambda: not sql(move.source, "SELECT FROM pg_stat_activity WHERE application_name = 'exdbsql import'"))
    sql(move.source, f"SELECT pg_copy_logical_replication_slot('{name}', 'earlier')")
    sql(move.source, TRANSFER)
    follower = move.follow()
    move.wait(follower, lambda: sql(move.target, IS_WHOLE) == [(True, 1)])
    follower.kill()
    eventually(lambda: not sql(move.source, "SELECT FROM pg_stat_activity WHERE application_name = 'exdbsql import'"))
    sql(
        move.source, f"SELECT pg_drop_replication_slot('{name}'), pg_copy_logical_replication_slot('earlier', '{name}')"
    )
    sql(move.source, f"SELECT pg_drop_replication_slot('earlier'); SET synchronous_commit = on; {TRANSFER}")
    follower = move.follow()
    move.wait(follower, lambda: sql(move.target, IS_WHOLE)[0][1] > 1)
    assert sql(move.target, IS_WHOLE) == [(True, 2)]
    follower.kill()
    follower.wait()
    sql(move.target, "UPDATE exdbsql_follow.move SET position = 1")
    assert "has returned to an earlier state" in move.run("--follow", code=1)
    sql(move.source, f"SELECT pg_drop_replication_slot('{name}')")
    assert "no longer has the slot" in move.run("--follow", code=1)


def test_the_checks_name_every_obstacle_and_change_nothing(move):
    sql(
        move.source,
        f"""{SMALL}; CREATE TABLE keyless (n int); CREATE UNLOGGED TABLE cache (k int PRIMARY KEY);
        CREATE TABLE late (k int PRIMARY KEY DEFERRABLE); CREATE TABLE off (k int PRIMARY KEY);
        ALTER TABLE off REPLICA IDENTITY NOTHING; CREATE ROLE {move.name} LOGIN;
        CREATE TABLE computed (n int, k int GENERATED ALWAYS AS (n + 1) STORED PRIMARY KEY)""",
    )
    output = move.run("--follow", code=1)
    for table in ("keyless", "late", "off"):
        assert f"public.{table} has no replica identity" in output
    assert "public.cache is unlogged" in output and "public.computed has a generated column" in output
    sql(move.source, "UPDATE keyless SET n = 1; DROP TABLE keyless, cache, late, off, computed")
    plain = move.source.replace("bench@", f"{move.name}@")
    sql(move.source, "SELECT lo_create(7001)")
    output = move.ended(move.start(plain, move.target, "--follow"), 1)
    assert "cannot read some large objects" in output
    sql(move.source, f"GRANT SELECT ON LARGE OBJECT 7001 TO {move.name}")
    assert "needs CREATE on the database" in output and "public.t belongs to another role" in output
    sql(move.source, f"ALTER DATABASE {move.name} OWNER TO {move.name}; ALTER TABLE t OWNER TO {move.name}")
    assert "replication" in move.ended(move.start(plain, move.target, "--follow"), 1).lower()
    assert move.is_clean()

    sql(move.source, f"ALTER ROLE {move.name} REPLICATION")
    move.source = f"{plain}?connect_timeout=5"
    sql(move.target, "CREATE TABLE t ()")
    assert "the target already has table" in move.run("--follow", code=1)
    assert move.is_clean()
    sql(move.target, "DROP TABLE t")
    move.follow()
    sql(move.source, "INSERT INTO t (v) VALUES ('c')")
    sql(move.source, f"ALTER DATABASE {move.name} SET default_transaction_read_only = on")
    move.run("--cut-over")
    assert contents(move.target, "rS") == contents(move.source, "rS")


def test_a_source_without_logical_decoding_is_refused(move):
    port = loopback.free_ports(1)[0]
    server = PostgresServer(port)
    try:
        process = move.start(f"postgresql://bench@127.0.0.1:{port}/postgres", move.target, "--follow")
        assert "wal_level is not logical" in move.ended(process, 1)
    finally:
        server.stop()


def test_changed_definitions_stop_the_move(move):
    sql(move.source, f"{SMALL}; CREATE UNIQUE INDEX one ON t (v)")
    follower = move.follow()
    sql(move.source, "CREATE VIEW seen AS TABLE t")
    assert "view public.seen is new" in move.run("--cut-over", code=1)
    sql(move.source, "DROP VIEW seen; DROP INDEX one; INSERT INTO t (v) VALUES ('a')")
    assert "CREATE UNIQUE INDEX one ON public.t USING btree (v) is gone" in move.ended(follower, 1)
    sql(move.target, "DROP INDEX one")
    sql(move.source, "CREATE TABLE later (k int)")
    assert "table public.later is new" in move.run("--cut-over", code=1)
    sql(move.source, "DROP TABLE later; ALTER TABLE t ADD w int; INSERT INTO t (w) VALUES (1); ALTER TABLE t DROP w")
    output = move.run("--follow", code=1)
    assert "public.t was written with other columns" in output and "Undo" not in output
    move.run("--abandon")
    assert move.is_clean()
    assert sql(move.target, "SELECT v FROM t WHERE k = 2") == [("b",)]
    assert "follows no source" in move.run("--cut-over", code=1)


def test_the_cut_over_needs_stopped_writers_and_equal_contents(move):
    sql(move.source, SMALL)
    move.follow().kill()
    with psycopg.connect(move.source) as writer:
        writer.execute("INSERT INTO t (v) VALUES ('open')")
        assert "has written in an open transaction" in move.run("--cut-over", code=1)
    with writing(move.source, "SELECT setval('t_k_seq', nextval('t_k_seq'))", pause_s=0.1):
        assert "still being written" in move.run("--cut-over", code=1)
    sql(move.target, "UPDATE t SET v = 'A' WHERE k = 1")
    assert "table public.t has other values" in move.run("--cut-over", code=1)
    assert len(sql(move.source, LEFTOVERS)) == 2
    sql(move.target, "DELETE FROM t WHERE k = 1")
    sql(move.source, r"UPDATE t SET v = E'\uFEFF\\\uFEFF\b\f\r\013\001\u2028' WHERE k = 1")
    assert "the target lacks a row" in move.run("--cut-over", code=1)
    sql(move.target, "INSERT INTO t VALUES (1, 'a')")
    move.run("--cut-over")
    assert contents(move.target, "rS") == contents(move.source, "rS")


def test_an_interrupted_start_cleans_up_and_a_killed_one_can_be_abandoned(move, postgresql):
    sql(move.source, SMALL)
    with psycopg.connect(move.source) as writer:
        writer.execute("INSERT INTO t (v) VALUES ('keeps the slot waiting')")
        follower = move.follow("Creating the slot")
        move.wait(follower, lambda: len(sql(move.source, LEFTOVERS)) == 2)
        follower.terminate()
        move.ended(follower, 130)
        assert move.is_clean()
        follower = move.follow("Creating the slot")
        move.wait(follower, lambda: len(sql(move.source, LEFTOVERS)) == 2)
        follower.kill()
        assert "Removed the slot" in move.ended(move.start(move.source, "--abandon"), 0)
    assert sql(move.source, LEFTOVERS) == []
    assert "from another database" in move.ended(move.start(f"{postgresql}/postgres", move.target, "--abandon"), 1)
    move.run("--abandon")
    assert move.is_clean()


def test_a_large_transaction_passes_through_little_memory(move):
    def peak_mb():
        return int(Path(f"/proc/{follower.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1000

    sql(move.source, SMALL)
    follower = move.follow()
    before = peak_mb()
    sql(move.source, "INSERT INTO t SELECT 3, repeat('x', 100000)")
    sql(
        move.source,
        "DO $$ BEGIN FOR n IN 1..400 LOOP UPDATE t SET v = repeat(n::text, 33000) WHERE k = 3; END LOOP; END $$",
    )
    move.wait(follower, lambda: sql(move.target, "SELECT FROM t WHERE v LIKE '400%'"))
    assert peak_mb() - before < 15  # The transaction has 36 MB.


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["old.db", "./new", "--follow"], "needs a postgresql:// URL"),
        (["postgresql:///old", "./new", "--follow", "--replace"], "--follow and --replace cannot be combined"),
        (["postgresql:///old", "./new", "--cut-over", "--abandon"], "--abandon and --cut-over cannot be combined"),
        (["postgresql:///old", "--cut-over"], "and a TARGET"),
    ],
)
def test_wrong_usage(arguments, message):
    done = subprocess.run(
        [sys.executable, "-m", "exdbsql", "import", *arguments], capture_output=True, text=True, check=False
    )
    assert (done.returncode, message in done.stderr) == (2, True), done.stderr


@pytest.fixture
def small_node(tmp_path, request):
    cluster = LocalCluster.create(tmp_path / "cluster", 1)
    cluster.environment["EXDBSQL_DATABASE_MEMORY"] = getattr(request, "param", "256MB")
    with cluster:
        yield cluster.url(0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("megabytes", "correction"),
    [(12, "UPDATE bare SET b = 'short'"), (33, "DELETE FROM bare WHERE a = 1")],
    ids=["refused by the statement", "refused on arrival"],
)
def test_an_oversized_row_is_set_aside_until_the_source_corrects_it(new_move, small_node, megabytes, correction):
    move, large = new_move(small_node), f"repeat('x', {megabytes} << 20)"
    sql(move.source, f"{SMALL}; CREATE TABLE bare (a int, b text); ALTER TABLE bare REPLICA IDENTITY FULL")
    process = move.follow()
    sql(move.source, f"UPDATE t SET v = {large} WHERE k = 1; INSERT INTO t VALUES (3, 'c')")
    move.wait(process, lambda: "table public.t, key (k)=(1): row is too big" in process.output())
    sql(move.source, f"INSERT INTO bare VALUES (1, {large}), (3, 'small')")
    move.wait(process, lambda: "cannot store 2 rows" in process.output())
    process.kill()
    process.wait()
    assert sql(move.target, "SELECT k FROM t UNION ALL SELECT a FROM bare ORDER BY 1") == [(2,), (3,), (3,)]
    assert "row (a, b)=(1, xxx" in move.run("--cut-over", code=1)  # This offers the rows to their tables again.

    sql(move.source, f"UPDATE t SET v = 'short'; {correction}")
    move.run("--cut-over")
    assert contents(move.target) == contents(move.source)


@pytest.mark.slow
@pytest.mark.parametrize("small_node", ["384MB"], indirect=True)  # A row can have 16.8 MB.
def test_only_the_refused_row_is_set_aside_and_it_keeps_its_values(new_move, small_node):
    move, lengths = new_move(small_node), "SELECT k, length(a), length(b) FROM t ORDER BY k"
    sql(move.source, "CREATE TABLE t (k int PRIMARY KEY, a text, b text); INSERT INTO t SELECT 1, repeat('a', 9000000)")
    process = move.follow()
    sql(move.source, "UPDATE t SET b = repeat('b', 9000000); INSERT INTO t VALUES (2, repeat('c', 10000000))")
    move.wait(process, lambda: "cannot store 1 row:\n  table public.t, key (k)=(1): row is too big" in process.output())
    assert sql(move.target, lengths) == [(2, 10_000_000, None)]
    sql(move.source, "UPDATE t SET b = 'b' WHERE k = 1")
    move.wait(process, lambda: "No row is set aside" in process.output())
    assert sql(move.target, lengths) == [(1, 9_000_000, 1), (2, 10_000_000, None)]
    assert sql(move.target, "SELECT FROM exdbsql_follow.piece") == []


@pytest.mark.slow
@pytest.mark.parametrize("small_node", ["384MB"], indirect=True)
def test_a_row_that_grows_by_small_updates_is_named_and_set_aside(new_move, small_node):
    move = new_move(small_node)
    columns = [f"c{number}" for number in range(int(sql(small_node, "SHOW max_row_size")[0][0]) // 900_000 + 1)]
    sql(move.source, f"CREATE TABLE t (k int PRIMARY KEY, {' text, '.join(columns)} text); INSERT INTO t VALUES (3)")
    process = move.follow()
    sql(move.source, "; ".join(f"UPDATE t SET {column} = repeat('y', 900000)" for column in columns))
    move.wait(process, lambda: "table public.t, key (k)=(3): row is too big" in process.output())
    process.kill()
    sql(move.source, f"UPDATE t SET {' = NULL, '.join(columns[2:])} = NULL")
    move.run("--cut-over")
    assert contents(move.target) == contents(move.source)


def test_a_passing_lack_of_memory_sets_no_row_aside(move, monkeypatch):
    class Done(Exception):
        pass

    def change(target, text, rows):
        if text.startswith("UPDATE public.t") and shortages:
            raise shortages.pop()
        return real_change(target, text, rows)

    def say(line):
        said.append(line)
        if sql(move.target, "SELECT length(v) FROM t WHERE k = 1") != [(1,)]:
            raise Done

    sql(move.source, SMALL)
    process = move.follow()
    process.kill()
    process.wait()
    sql(move.source, "UPDATE t SET v = repeat('x', 2000000) WHERE k = 1")
    real_change, said, shortages = Target.change, [], [OperationalError("out of memory", sqlstate="53200")]
    monkeypatch.setattr(Target, "change", change)
    with pytest.raises(Done):
        follow(move.source, move.target, say)
    assert "Trying again every second: table public.t, key (k)=(1): out of memory" in said
    assert sql(move.target, "SELECT length(v) FROM t WHERE k = 1") == [(2_000_000,)]
