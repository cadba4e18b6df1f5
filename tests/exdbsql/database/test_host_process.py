"""An embedded database neither depends on nor changes the settings of its host process."""

import decimal
import subprocess
import sys
import threading
from contextlib import ExitStack
from decimal import Decimal

import pytest

import exdbsql
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.switch_interval import SwitchInterval


def run_python(source, *arguments):
    done = subprocess.run([sys.executable, "-c", source, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


DECIMAL_PROGRAM = """
import decimal, pathlib, sys
from decimal import Decimal

host = decimal.getcontext()
if sys.argv[2] == "unusual":
    for context in (host, decimal.DefaultContext):
        context.prec, context.rounding, context.Emin, context.Emax = 2, decimal.ROUND_UP, -1, 1
        context.capitals, context.clamp = 0, 1
        context.traps = {signal: signal is not decimal.InvalidOperation for signal in context.traps}
before = repr((host, decimal.DefaultContext))
import exdbsql

def show(sql, *values):
    try:
        cursor = con.execute(sql, values)
        with decimal.localcontext(capitals=1):
            print(cursor.fetchall() if cursor.description else cursor.rowcount)
    except exdbsql.DataError as error:
        print(error.sqlstate)
    assert decimal.getcontext() is host and repr((host, decimal.DefaultContext)) == before, sql

for start in (0, 10):
    con = exdbsql.connect(pathlib.Path(sys.argv[1]))
    con.autocommit = True
    show('''CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, n numeric(12, 4) DEFAULT -1234.56785, f float8, j jsonb,
        i interval DEFAULT '1234.5678 s', twice numeric GENERATED ALWAYS AS (n * 2) STORED, CHECK (n <> -1234.5))''')
    show("CREATE INDEX IF NOT EXISTS computed ON t ((n / 7), date_part('epoch', i))")
    for key in range(start, start + 4):  # Repeated statements take shortcuts.
        show("INSERT INTO t (id, f, j) VALUES (?, ?, ?)", key, Decimal("1234.5678"), {"a": 1234.5678})
        show("SELECT * FROM t WHERE id = ?", key)
        show("UPDATE t SET n = ?, i = ? WHERE id = ?", 9876.54321, "4321.8765 s", key)
        show("UPDATE t SET n = ? WHERE id = ?", "1e99999999999999999999", key)
        for value in (
            "-n, abs(n), n / 7, n % 1.7, sqrt(n), ln(n), exp(n / 1000), n ^ 1.5, round(n, 1), n > f, f::numeric",
            "date_part('epoch', i)", "extract(second FROM i)", "to_char(f, '9999.99')", "f::text", "to_jsonb(f)",
            "jsonb_path_query_first(j, '-$.a.abs()')", "(j -> 'a')::int", "i * f", "to_timestamp(f)",
        ):
            show(f"SELECT {value} FROM t WHERE id = ?", key)
        show("SELECT sum(n), avg(n), stddev(id), avg(id) FROM t WHERE n > ?", 0.1)
    show("SELECT count(*) FROM t WHERE n / 7 = 9876.5432 / 7 AND date_part('epoch', i) = 4321.8765")
    con.close()
"""


@pytest.mark.sampled
def test_answers_do_not_depend_on_the_hosts_decimal_contexts(tmp_path):
    usual, unusual = (run_python(DECIMAL_PROGRAM, str(tmp_path / kind), kind) for kind in ("usual", "unusual"))
    assert unusual.splitlines() == usual.splitlines()
    assert "Decimal('-1234.5679')" in usual
    assert usual.endswith("[(8,)]\n")


def test_host_code_keeps_its_decimal_context_and_cannot_change_the_statements():
    def lower_precision(value):
        decimal.getcontext().prec = 2
        return value

    con = exdbsql.connect()
    con.create_function("third", ["integer"], "text", lambda value: str(Decimal(value) / 3))
    con.create_function("lower_precision", ["numeric"], "numeric", lower_precision)
    con.execute("CREATE TABLE t (n numeric)")
    with decimal.localcontext(prec=4):
        assert con.execute("SELECT third(1)").fetchall() == [("0.3333",)]
        con.executemany("INSERT INTO t VALUES (?)", ((Decimal(value) / 3,) for value in [2]))
        assert con.execute("SELECT lower_precision(n) + 1000 FROM t").fetchall() == [(Decimal("1000.6667"),)]


def test_negation_keeps_every_digit():
    digits = "1234567890123456789012345678901234.5"
    con = exdbsql.connect()
    con.execute(f"CREATE TABLE t (n numeric DEFAULT -{digits})")
    con.execute("INSERT INTO t DEFAULT VALUES")
    query = "SELECT n::text, jsonb_path_query_first(to_jsonb(n), '-$.abs()')::text FROM t"
    assert con.execute(query).fetchall() == [(f"-{digits}", f"-{digits}")]


WITHOUT_UNIX = """
import asyncio, os, pathlib, select, signal, socket, sys, tempfile, time, types, uuid, zoneinfo
import greenlet, msgpack, platformdirs, pydantic, regex, sqlglot

for module, names in {
    os: "O_NONBLOCK O_CLOEXEC pread pwrite fdatasync fchmod geteuid getuid fork register_at_fork sysconf uname",
    select: "poll epoll POLLIN POLLOUT EPOLLIN EPOLLOUT",
    signal: "SIGHUP SIGKILL SIGPIPE SIGALRM pthread_sigmask",
    socket: "AF_UNIX MSG_DONTWAIT MSG_NOSIGNAL SO_PEERCRED SO_REUSEPORT",
    time: "CLOCK_MONOTONIC clock_gettime tzset",
}.items():
    for name in names.split():
        vars(module).pop(name, None)
sys.modules.update(dict.fromkeys(["fcntl", "resource", "pwd", "grp", "termios"]))
sys.modules["msvcrt"] = types.SimpleNamespace(LK_NBLCK=2, locking=lambda *arguments: print("locked"))
zoneinfo.reset_tzpath([])
sys.platform = "win32"
import exdbsql

print(exdbsql.connect().execute("SELECT (timestamptz '2024-01-01 00:00Z' AT TIME ZONE 'Asia/Tokyo')::text").fetchall())
for _ in range(2):
    con = exdbsql.connect(pathlib.Path(sys.argv[1], "data"))
    con.execute("CREATE TABLE IF NOT EXISTS t (id serial)")
    con.execute("INSERT INTO t DEFAULT VALUES")
    con.execute(f"COPY (SELECT count(*) FROM t) TO '{sys.argv[1]}/count'")
    con.commit()
    con.close()
"""


@pytest.mark.sampled
def test_an_embedded_database_needs_no_unix_only_names(tmp_path):
    assert run_python(WITHOUT_UNIX, str(tmp_path)) == "[('2024-01-01 09:00:00',)]\nlocked\nlocked\n"
    assert (tmp_path / "count").read_text() == "2\n"


@pytest.fixture
def host_interval():
    before = sys.getswitchinterval()
    sys.setswitchinterval(0.004)
    yield sys.getswitchinterval()
    sys.setswitchinterval(before)


@pytest.mark.parametrize("order", ["ab", "ba"])
def test_the_last_node_restores_the_switch_interval(host_interval, order):
    interval, wanted = SwitchInterval(), {"a": 0.001, "b": 0.0002}
    for owner, seconds in wanted.items():
        interval.lower(owner, seconds)
    interval.restore(order[0])
    assert sys.getswitchinterval() == pytest.approx(wanted[order[1]])
    interval.restore(order[1])
    assert sys.getswitchinterval() == host_interval


def test_a_switch_interval_that_the_host_sets_meanwhile_stays(host_interval):
    interval = SwitchInterval()
    interval.lower("node", 0.0002)
    sys.setswitchinterval(0.002)
    interval.restore("node")
    assert sys.getswitchinterval() == pytest.approx(0.002)


@pytest.mark.threads
def test_repeated_interrupts_leak_no_lock():
    con = exdbsql.connect()
    con.autocommit = True
    con.execute("CREATE SEQUENCE s")
    finished = threading.Event()

    def interrupt():
        while not finished.wait(0.001):
            con.interrupt()

    query = "SELECT max(nextval('s')) FROM generate_series(1, ?)"
    con.execute(query, (1,))
    thread = threading.Thread(target=interrupt, daemon=True)
    thread.start()
    try:
        for _ in range(100):
            with pytest.raises(exdbsql.OperationalError, match="due to user request"):
                while True:
                    con.execute(query, (5000,))
    finally:
        finished.set()
    thread.join()
    assert con.execute("SELECT nextval('s') > 1").fetchall() == [(True,)]


@pytest.mark.threads
def test_a_lock_can_be_held_by_an_exit_stack():
    lock = new_lock()
    with ExitStack() as stack:
        stack.enter_context(lock)
        assert not lock.acquire(blocking=False)
    assert not lock.locked()
