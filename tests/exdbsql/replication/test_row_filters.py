"""Row filters and EVICT between a hub and a site, through every interface."""

import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import psycopg
import pytest

import exdbsql
from exdbsql.common.address import Address
from exdbsql.database.exchange_schedule import ExchangeSchedule
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.schema.threads.steps import BLOCKED
from exdbsql.server.service import SqlService
from waiting import DEADLINE_S

from ..real_nodes import nodes

SCHEMA = """
CREATE DISTRIBUTED TABLE p (note text, id integer PRIMARY KEY, site integer, at timestamptz DEFAULT now());
CREATE DISTRIBUTED TABLE c (site integer, id integer REFERENCES p, PRIMARY KEY (site, id));
"""


@pytest.fixture
def made(tmp_path):
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        made.connect(0).execute("INSERT INTO p (id, site) VALUES (1, 1), (2, 1), (3, 2), (4, NULL)")
        yield made


@pytest.fixture
def hub(made):
    return made.connect(0)


@pytest.fixture
def site(made):
    return made.connect(1)


def ids(con, table="p"):
    return [row[0] for row in con.execute(f"SELECT id FROM {table} ORDER BY id").fetchall()]


def state_of(call, *arguments, **options):
    with pytest.raises(exdbsql.DatabaseError) as caught:
        call(*arguments, **options)
    return caught.value.sqlstate


@pytest.mark.parametrize(
    ("origin", "sql"), [(0, "SCATTER p WHERE site = ? TO 1"), (1, "GATHER p WHERE (site = ?) FROM 0")]
)
def test_rows_move_into_and_out_of_a_filter(made, hub, site, origin, sql):
    def received(number):
        made.connect(origin).execute(sql, [number])
        assert {row[2] for row in hub.execute("SHOW UNSHIPPED")} == {0}
        return ids(site)

    assert received(1) == [1, 2]
    hub.execute("UPDATE p SET site = 3 - site WHERE id IN (2, 3)")
    assert ("p", 1, 2) in hub.execute("SHOW UNSHIPPED").fetchall()
    assert received(1) == [1, 3]
    site.execute("UPDATE p SET note = 'seen' WHERE id = 1")
    site.execute("DELETE FROM p WHERE id = 3")
    site.execute("SCATTER p TO 0")
    assert hub.execute("SELECT id, note FROM p ORDER BY id").fetchall() == [(1, "seen"), (2, None), (4, None)]
    assert received(2) == [1, 2]
    site.execute("GATHER p FROM 0")
    assert ids(site) == ids(hub) == [1, 2, 4]


def test_a_filter_outlasts_ddl_and_a_restart(made, hub, site):
    site.gather(["p"], [0], where="site = 1")
    made.crash(1)
    hub.execute("ALTER TABLE p DROP note")
    hub.execute("ALTER TABLE p RENAME site TO place")
    hub.execute("UPDATE p SET place = 2 WHERE id = 2")
    made.start(1)
    made.ready()
    site = made.connect(1)
    report = site.gather(["p"], [0], where="place = 1")
    assert (report.travelled, report.taken) == ({}, {("p", 0, 1): 1})
    assert ids(site) == [1]
    site.execute("DELETE FROM p")
    site.scatter()
    assert ids(hub) == [2, 3, 4]


def test_a_filter_that_fails_or_breaks_a_foreign_key_ships_nothing(hub, site):
    hub.execute("INSERT INTO c VALUES (1, 1), (2, 3)")
    assert state_of(hub.execute, "SCATTER p WHERE (site = 1), c TO 1") == "23503"
    assert state_of(site.execute, "GATHER p WHERE 1 / (site - 2) < 0 FROM 0") == "22012"
    assert state_of(hub.scatter, where={"typo": "site = 1"}) == "42P01"
    assert state_of(hub.scatter, where="") == "42601"
    assert ids(site) == []
    hub.scatter(where="site = 1")
    assert (ids(site), ids(site, "c")) == ([1, 2], [1])
    hub.execute("UPDATE p SET site = 2 WHERE id = 1")
    assert state_of(hub.scatter, where="site = 1") == "23503"
    hub.execute("UPDATE c SET site = 2")
    hub.scatter(where="site = 1")
    assert (ids(site), ids(site, "c")) == ([2], [])


def test_evict_removes_only_received_rows_and_only_here(made, hub, site):
    con = made.databases[1].connect()
    assert con.evict(["p"], [0], where="at <= now()").evicted == {"p": 0}
    site.execute("INSERT INTO p (id) VALUES (5), (6)")
    site.execute("SCATTER p TO 0")
    site.execute("INSERT INTO p (id) VALUES (7)")
    cursor = site.execute("EVICT TABLE p WHERE id > :id, c WHERE id > :id RECEIVED BY NODE 0", {"id": 5})
    assert (cursor.fetchall(), cursor.rowcount) == ([("c", 0, 0), ("p", 1, 1)], 1)
    assert con.evict(["p"], [0], where="at <= now()").evicted == {"p": 1}
    hub.gather()
    assert (ids(con), ids(hub)) == ([7], [1, 2, 3, 4, 5, 6, 7])
    con.execute("DELETE FROM p")
    assert state_of(con.evict, ["p"], [0]) == state_of(site.execute, "DO 'BEGIN EVICT p RECEIVED BY 0; END'") == "25001"
    site.execute("BEGIN READ ONLY")
    assert state_of(site.execute, "EVICT p RECEIVED BY 0") == "25006"


def test_evict_needs_delete_and_its_condition_needs_select(hub):
    hub.scatter()
    hub.execute("CREATE ROLE guest")
    for grant, refused in (("INSERT", "EVICT p"), ("DELETE", "EVICT p WHERE id = 1")):
        hub.execute("RESET ROLE")
        hub.execute(f"GRANT {grant} ON p TO guest")
        hub.execute("SET ROLE guest")
        assert state_of(hub.execute, f"{refused} RECEIVED BY 1") == "42501"
    assert hub.execute("EVICT p RECEIVED BY 1").rowcount == 4


def test_an_eviction_is_listed_and_can_be_cancelled(made, hub, monkeypatch):
    def stalled(*arguments):
        has_begun.set()
        while True:
            yield BLOCKED

    has_begun = threading.Event()
    monkeypatch.setattr(EngineTables, "plan_eviction", lambda *arguments: stalled)
    with ThreadPoolExecutor() as pool:
        running = pool.submit(hub.execute, "EVICT p WHERE at < now() RECEIVED BY 1")
        assert has_begun.wait(DEADLINE_S)
        listed = made.connect(0).execute("SHOW EXCHANGES").fetchall()
        hub.cancel()
        assert running.exception(DEADLINE_S).sqlstate == "57014"
    assert [row[1] for row in listed] == ["EVICT"]


def test_both_protocols_carry_conditions(made):
    service = SqlService(made.databases[1], Address("127.0.0.1", 0), workers=2, max_connections=5)
    service.start()
    try:
        with exdbsql.connect(f"exdb://{service.address}/") as con:
            con.gather(["p"], [0], where={"p": "site = 2 - 1"})
            report = con.evict(["p"], [0], where="id = 1 AND at < now()")
            assert (report.evicted, report.kept, ids(con)) == ({"p": 1}, {"p": 0}, [2])
        with psycopg.connect(f"postgresql://exdb@{service.address}/node1") as con:
            con.execute("GATHER p WHERE site = ANY (%s), c WHERE site = %s FROM 0", [[2, 3], "2"])
            assert 3 in ids(con)
            cursor = con.execute("EVICT p WHERE id = %s AND at < now() + %b RECEIVED BY 0", [3, timedelta(1)])
            assert (cursor.fetchall(), cursor.statusmessage) == ([("p", 1, 0)], "EVICT 1")
            assert 3 not in ids(con)
    finally:
        service.stop()


def test_schedules_filter_and_evict_in_a_second_database(made, hub):
    def run(node, command, **options):
        database = made.databases[node]
        ExchangeSchedule(database, "s", command, interval_s=60, database_name="other", **options).run_once()
        (status,) = database.statistics.exchanges["s"]
        return status.rows, status.last_error

    hub.execute("CREATE DATABASE other")
    with made.databases[0].connect("other") as con:
        con.execute("CREATE TYPE kind AS ENUM ('a', 'b')")
        con.execute("CREATE EXTENSION citext")
        con.execute("CREATE DISTRIBUTED TABLE p (id integer PRIMARY KEY, k kind, t citext DEFAULT 'X')")
        con.execute("INSERT INTO p VALUES (0, 'a'), (1, 'a'), (2, 'b'), (3, 'a')")
    condition = "id >= $1 AND k = 'a' AND t = 'x'::citext"
    assert run(0, "scatter", where=condition) == (2, None)
    assert run(1, "gather", where={"p": condition}) == (0, None)
    rows, error = run(1, "evict", tables=["late", "p"], nodes=[0], where={"p": "id = 1 AND k < 'b'", "late": "true"})
    assert rows == 1 and error.startswith('skipped table "late"')
    assert ids(made.databases[1].connect("other")) == [3]
