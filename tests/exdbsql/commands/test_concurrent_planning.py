"""Sessions that need the same plan at the same time compile it once."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import copy_context
from threading import Event, get_ident
from unittest.mock import Mock

import psycopg
import pytest

from exdbsql import Error
from exdbsql.engine.query import compilation, prepare
from exdbsql.engine.query.semantics import code_cache
from exdbsql.engine.query.semantics import single_flight as flights
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import blocking, give_way
from waiting import eventually

QUERY = "SELECT count(*) FROM item WHERE g = 1"
DEADLINE_S = 60


class Crowd:
    """Holds the first call of a function until `release` is set, and knows the threads that wait for a flight."""

    def __init__(self, monkeypatch, pool):
        self.monkeypatch, self.submit = monkeypatch, pool.submit
        self.calls, self.waiting, self.release = [], set(), Event()
        monkeypatch.setattr(flights, "blocking", self._blocking)
        monkeypatch.setattr(flights, "TIMEOUT_S", 2 * DEADLINE_S)

    @contextmanager
    def _blocking(self):
        self.waiting.add(get_ident())
        with blocking():
            yield

    def hold(self, owner, name, then=give_way):
        original = getattr(owner, name)

        def held(*arguments):
            self.calls.append(arguments)
            if len(self.calls) == 1:
                assert self.release.wait(DEADLINE_S)
                then()
            return original(*arguments)

        self.monkeypatch.setattr(owner, name, held)

    def start(self, sessions, run=lambda con: con.execute(QUERY).fetchall()):
        """Return when the first session is held, and all others wait for it."""
        futures = [self.submit(run, sessions[0])]
        eventually(lambda: self.calls)
        futures += [self.submit(run, con) for con in sessions[1:]]
        eventually(lambda: len(self.waiting) == len(sessions) - 1)
        return futures

    def finish(self, futures):
        self.release.set()
        return [future.result(DEADLINE_S) for future in futures]


@pytest.fixture
def sessions(database):
    made = [database.connect() for _ in range(4)]
    for con in made:
        con.autocommit = True
    made[0].execute("CREATE TABLE item (id int PRIMARY KEY, g int)")
    made[0].execute("INSERT INTO item SELECT n, n FROM generate_series(1, 3) n")
    return made


@pytest.fixture
def crowd(monkeypatch, sessions):
    with ThreadPoolExecutor(64) as pool:
        yield (made := Crowd(monkeypatch, pool))
        made.release.set()


@pytest.mark.parametrize("with_temporary_table", [(), (0,), (1, 2)])
def test_a_query_is_planned_once_after_a_migration(sessions, crowd, with_temporary_table):
    for at in with_temporary_table:
        sessions[at].execute("CREATE TEMP TABLE own (a int)")
    sessions[0].execute(QUERY)
    sessions[0].execute("ALTER TABLE item ADD note text")
    crowd.hold(prepare, "compile_source")
    futures = crowd.start(sessions, lambda con: con.execute(f"{QUERY[:-1]}{sessions.index(con)}").fetchone())
    assert crowd.finish(futures) == [(0,), (1,), (1,), (1,)]
    assert len(crowd.calls) == 1


def test_a_waiter_does_not_take_the_plan_for_a_temporary_table(sessions, crowd):
    sessions[0].execute("CREATE TEMP TABLE item (g int)")
    crowd.hold(prepare, "compile_source")
    assert crowd.finish(crowd.start(sessions)) == [[(0,)], [(1,)], [(1,)], [(1,)]]
    assert len(crowd.calls) == 2


def test_ddl_during_the_wait_costs_one_more_plan(sessions, crowd):
    crowd.hold(prepare, "compile_source")
    futures = crowd.start(sessions[1:], lambda con: con.execute("SELECT * FROM item WHERE id = 1").fetchone())
    sessions[0].execute("ALTER TABLE item ADD note text")
    assert crowd.finish(futures) == [(1, 1, None)] * 3
    assert len(crowd.calls) == 2


def test_a_variant_is_planned_once(sessions, crowd):
    join = "SELECT count(*) FROM item a JOIN item b ON a.g = b.id"
    sessions[0].execute(join)
    sessions[0].execute("INSERT INTO item SELECT n, n FROM generate_series(4, 2000) n")
    crowd.hold(compilation, "_plan")
    assert crowd.finish(crowd.start(sessions, lambda con: con.execute(join).fetchone())) == [(2000,)] * 4
    assert len(crowd.calls) == 1


def test_a_later_form_is_compiled_once(sessions, crowd):
    def insert(con):
        first = 10 + 2 * sessions.index(con)
        return con.executemany("INSERT INTO item VALUES (?, 0)", [(first,), (first + 1,)]).rowcount

    crowd.hold(compilation, "compile_batch")
    assert crowd.finish(crowd.start(sessions, insert)) == [2] * 4
    assert len(crowd.calls) == 1


def test_the_general_form_runs_while_the_short_one_is_compiled(sessions, crowd):
    def read(con, key=1):
        return con.execute(f"SELECT g FROM item WHERE id = {key}").fetchone()

    crowd.hold(compilation, "compile_read")
    futures = crowd.start(sessions[:1], read)
    assert [read(sessions[1]), read(sessions[2], 2)] == [(1,), (2,)]
    assert crowd.finish(futures) == [(1,)]
    assert len(crowd.calls) == 1


@pytest.mark.parametrize(("owner", "name"), [(prepare, "compile_source"), (code_cache, "PlanDependencies")])
def test_a_routine_and_its_statement_are_compiled_once(sessions, crowd, owner, name):
    body = f"DECLARE n int; BEGIN {QUERY} INTO n; RETURN n; END"
    sessions[0].execute(f"CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS '{body}'")
    call = "SELECT f() FROM item WHERE id = ?"
    sessions[0].execute(call, (0,))
    crowd.hold(owner, name)
    assert crowd.finish(crowd.start(sessions, lambda con: con.execute(call, (1,)).fetchone())) == [(1,)] * 4
    assert len(crowd.calls) == 1


@pytest.mark.parametrize("failure", [DataError("failed"), KeyboardInterrupt(), None])
def test_a_waiter_takes_over_from_a_failed_or_cancelled_planner(sessions, crowd, failure):
    crowd.hold(prepare, "compile_source", Mock(side_effect=failure) if failure else sessions[0].cancel)
    first, *others = crowd.start(sessions)
    assert crowd.finish(others) == [[(1,)]] * 3
    assert first.exception() is failure or first.exception().sqlstate == "57014"
    assert len(crowd.calls) == 2


def test_a_waiter_can_be_cancelled(sessions, crowd):
    crowd.hold(prepare, "compile_source")
    *others, last = crowd.start(sessions)
    sessions[-1].cancel()
    with pytest.raises(Error, match="user request"):
        last.result(DEADLINE_S)
    assert crowd.finish(others) == [[(1,)]] * 3


def test_a_waiter_gives_up_on_a_planner_that_is_stuck(sessions, crowd, monkeypatch):
    crowd.hold(prepare, "compile_source")
    futures = crowd.start(sessions[:1])
    monkeypatch.setattr(flights, "TIMEOUT_S", 0.001)
    assert sessions[1].execute(QUERY).fetchall() == [(1,)]
    assert crowd.finish(futures) == [[(1,)]]


def test_a_server_answers_beside_many_waiters(service, crowd):
    address = f"host=127.0.0.1 port={service.address.port} user=exdb dbname=test"
    other, *clients = (psycopg.connect(address, autocommit=True) for _ in range(41))
    crowd.hold(prepare, "compile_source")
    futures = crowd.start(clients)
    assert other.execute("SELECT max(g) FROM item").fetchone() == (3,)
    assert crowd.finish(futures) == [[(1,)]] * 40
    assert len(crowd.calls) == 2
    for con in (other, *clients):
        con.close()


def test_a_loop_a_leader_and_a_commit_do_not_wait(database, sessions, crowd):
    async def in_loop():
        return sessions[1].execute(QUERY).fetchall()

    crowd.hold(prepare, "compile_source")
    futures, planner = crowd.start(sessions[:1]), database.statements.planner
    assert asyncio.run(in_loop()) == [(1,)]
    planner.forget()
    assert flights.single_flight("outer", lambda: None, lambda: sessions[1].execute(f"{QUERY}0").fetchall()) == [(0,)]
    planner.forget()
    with database.engine.commit_lock:
        planner.prepare(QUERY)
    assert len(crowd.calls) == 4 and not crowd.waiting
    assert crowd.finish(futures) == [[(1,)]]


def test_a_flight_ends_although_its_removal_is_interrupted(monkeypatch):
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(flights, "_remove", Mock(side_effect=KeyboardInterrupt))
        flights.single_flight("key", lambda: None, int)
    assert not flights.is_in_flight("key")
    context = copy_context()
    context.run(flights.is_cancellable.set, lambda: True)
    assert context.run(flights.single_flight, "key", lambda: None, lambda: flights.is_in_flight("key"))


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_inherits_no_flight():
    child = flights.single_flight("key", lambda: None, lambda: os.fork() or os._exit(flights.is_in_flight("key")))
    assert os.waitpid(child, 0)[1] == 0
