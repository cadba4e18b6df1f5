"""Sessions with waiting locks take turns in a seeded order, at each statement and each lock wait."""

import random
from collections import Counter

import pytest
from greenlet import getcurrent, greenlet

import exdbsql
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.session import pipeline

KEYS = range(1, 5)
INCREMENT = "UPDATE c SET n = n + 1 WHERE id = ? RETURNING id"
STATEMENTS = [
    *[INCREMENT] * 4,
    "UPDATE c SET n = n + 1 WHERE id = ? AND n % 3 > 0 RETURNING id",
    "UPDATE c SET n = n + 1, tag = 10 * n + id WHERE id = ? RETURNING id",  # its locks depend on the row
    "UPDATE c SET n = n + 1 WHERE id >= ? RETURNING id",
    "UPDATE c SET n = n + 1 WHERE id + 0 = ? RETURNING id",
    "INSERT INTO c VALUES (?) ON CONFLICT (id) DO UPDATE SET n = c.n + 1 RETURNING id",
    "SELECT 0 FROM c WHERE id = ? FOR UPDATE",
    "SELECT 0 FROM c WHERE id = ? FOR SHARE",
    "INSERT INTO child VALUES (?) RETURNING 0",
]


class Schedule:
    """Runs functions as greenlets. It fails if all of them wait."""

    def __init__(self, monkeypatch, seed):
        self.random, self.main, self.awaited, self.waits = random.Random(seed), getcurrent(), {}, 0
        monkeypatch.setattr(Call, "wait", lambda call, timeout_s=None: self.wait(call))

    def wait(self, call):
        self.waits += 1
        self.awaited[getcurrent()] = call
        self.main.switch()
        return call.done

    def ready(self, clients):
        return [client for client in clients if client not in self.awaited or self.awaited[client].done]

    def run(self, functions):
        clients = [greenlet(function) for function in functions]
        while clients := [client for client in clients if not client.dead]:
            if not self.ready(clients):  # A poll finds the cycles that formed after their waits began.
                clients[0].switch()
            ready = self.ready(clients)
            assert ready, "a wakeup was lost, or a deadlock was not detected"
            self.random.choice(ready).switch()


@pytest.fixture
def sessions(database, monkeypatch):
    monkeypatch.setattr(pipeline, "retry", lambda *_: pytest.fail("a locked row has changed"))
    sessions = [database.open_session() for _ in range(5)]
    for session in sessions:
        session.autocommit = True
        session.run("SET row_locks = wait")
        session.run("SET default_transaction_isolation = 'read committed'")
    session.run("CREATE TABLE c (id integer PRIMARY KEY, n integer DEFAULT 0, tag integer UNIQUE)")
    session.run("CREATE TABLE child (parent integer REFERENCES c DEFERRABLE INITIALLY DEFERRED)")
    session.run_many("INSERT INTO c VALUES (?)", [(key,) for key in KEYS])
    return sessions


def transact(schedule, session):
    """Run a random transaction, and return the keys that it has incremented."""
    rng, keys, saved = schedule.random, [], None
    in_block = rng.random() < 0.8
    try:
        if in_block:
            session.run("BEGIN")
        for _ in range(rng.randint(1, 4) if in_block else 1):
            if in_block and rng.random() < 0.2:
                session.run("SAVEPOINT s" if saved is None else "ROLLBACK TO s")
                keys = saved = list(keys if saved is None else saved)
            keys = keys + [key for (key,) in session.run(rng.choice(STATEMENTS), (rng.choice(KEYS),))[1] if key]
            schedule.main.switch()
        if in_block:
            session.run("COMMIT")
    except exdbsql.OperationalError as error:
        assert error.sqlstate == "40P01"
        session.rollback()
        return []
    return keys


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 40))])
def test_no_update_or_wakeup_is_lost(database, sessions, monkeypatch, seed):
    schedule, counts = Schedule(monkeypatch, seed), Counter()

    def client(session):
        for _ in range(40):
            counts.update(transact(schedule, session))

    schedule.run([lambda session=session: client(session) for session in sessions])
    assert dict(sessions[0].run("SELECT id, n FROM c")[1]) == counts
    assert schedule.waits > 50
    assert database.locks.listing() == []


@pytest.mark.parametrize("in_block", [True, False])
def test_the_writers_of_a_hot_row_wait_once(sessions, monkeypatch, in_block):
    schedule = Schedule(monkeypatch, 0)

    def client(session, in_block):
        for _ in range(10):
            session.run("BEGIN") if in_block else None
            waits = len(waited[session])
            session.run(INCREMENT, (1,))
            assert len(waited[session]) <= waits + 1
            schedule.main.switch()
            session.commit()

    waited = {session: [] for session in sessions}
    for session in sessions:
        session.coordination.on_wait = lambda session=session: waited[session].append(1)
    schedule.run([lambda one=one: client(one, in_block or one is sessions[0]) for one in sessions])
    assert schedule.waits > 10
    monkeypatch.undo()
    assert sessions[0].run("SELECT n FROM c WHERE id = 1")[1] == [(50,)]


def test_a_row_that_no_longer_qualifies_after_the_wait_stays_locked(database, sessions, monkeypatch):
    one, two, schedule = sessions[0], sessions[1], Schedule(monkeypatch, 0)
    claim = "UPDATE c SET n = 1 WHERE id = ? AND n = 0"
    for _ in range(3):
        one.run(claim, (2,))
    for session in (one, two):
        session.run("BEGIN")
    one.run(claim, (1,))
    waiter = greenlet(two.run)
    waiter.switch(claim, (1,))
    one.commit()
    assert (waiter.switch()[2], schedule.waits) == (0, 1)
    assert [lock.key for lock in database.locks.listing() if lock.space[0] == "row"] == [1]


@pytest.mark.parametrize("seed", range(3))
def test_partition_maintenance_causes_no_deadlock(database, sessions, monkeypatch, seed):
    admin = sessions[0]
    admin.run("CREATE TABLE older (k integer)")
    admin.run("CREATE TABLE p (k integer) PARTITION BY LIST (k)")
    admin.run("ALTER TABLE p ATTACH PARTITION older FOR VALUES IN (-1)")
    admin.run("CREATE TABLE p0 PARTITION OF p FOR VALUES IN (0)")
    schedule, users = Schedule(monkeypatch, seed), set()

    def maintain():
        for k in range(5):
            admin.run("BEGIN")
            create = f"CREATE TABLE p{k + 1} PARTITION OF p FOR VALUES IN ({k + 1})"
            for sql in (create, f"DROP TABLE p{k}", "LOCK p", "LOCK c"):
                admin.run(sql)
                schedule.main.switch()
                assert not users
            admin.commit()

    def client(session):
        for _ in range(10):
            session.run("BEGIN")
            session.run("INSERT INTO p SELECT -1 FROM c WHERE id = 1")
            users.add(session)
            schedule.main.switch()
            users.remove(session)
            session.commit()

    schedule.run([maintain, *(lambda one=one: client(one) for one in sessions[1:])])
    assert schedule.waits > 5
    assert admin.run("SELECT count(*) FROM p")[1] == [(40,)]
    assert database.locks.listing() == []
