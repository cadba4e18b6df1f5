"""/statements.json: what it lists, who sees which text, and that its waits delay no other path."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from http_client import get

import exdbsql
from exdbsql.metrics import statements
from exdbsql.metrics.service import WORKERS
from exdbsql.monitoring.query_text import HIDDEN
from exdbsql.schema.lexer.stored_names import stored_name
from tests.exdbsql.busy_sessions import busy_sessions
from waiting import DEADLINE_S, eventually

HOLD = "SELECT pg_advisory_lock(1)"
WAIT = "SET row_locks = wait"


@pytest.fixture
def start(database, admin):
    with busy_sessions(database) as function:
        yield function


def report(http, login=None):
    reply = get(http.url + "statements.json", login)
    assert reply.status == 200
    return json.loads(reply.text)


def test_blockers_come_first_and_other_idle_sessions_are_left_out(http, start, monkeypatch):
    sleeper = start("SELECT pg_sleep(100)")
    start("BEGIN", "SELECT 1", None)
    holder = start("BEGIN", "LOCK salary", None)
    waiter = start("BEGIN", "LOCK TABLE salary")
    eventually(lambda: any(one["blocked_by"] for one in report(http)["sessions"]))
    fields = ("pid", "state", "blocked_by", "waits_for_lock", "query")
    assert [tuple(map(one.get, fields)) for one in report(http)["sessions"]] == [
        (holder, "idle in transaction", [], False, "LOCK salary"),
        (sleeper, "active", [], False, "SELECT pg_sleep(100)"),
        (waiter, "active", [holder], True, "LOCK TABLE salary"),
    ]
    monkeypatch.setattr(statements, "MAX_SESSIONS", 1)
    assert ([one["pid"] for one in report(http)["sessions"]], report(http)["unlisted_sessions"]) == ([holder], 2)


@pytest.mark.parametrize(
    ("sql", "kind", "table"),
    [
        ("LOCK salary", "relation", "salary"),
        ("SELECT FROM salary FOR UPDATE", "tuple", "salary"),
        (HOLD, "advisory", None),
    ],
)
def test_a_waiter_names_its_lock(http, start, sql, kind, table):
    holder, waiter = start(WAIT, "BEGIN", sql, None), start(WAIT, "BEGIN", sql)
    eventually(lambda: any(one["blocked_by"] for one in report(http)["sessions"]))
    awaited = {one["pid"]: one["awaits"] for one in report(http)["sessions"]}
    assert awaited == {holder: [], waiter: [{"type": kind, "table": table}]}


def test_the_name_of_a_locked_table_needs_connect(database, admin):
    admin.execute("CREATE DATABASE secret")
    admin.execute("REVOKE CONNECT ON DATABASE secret FROM PUBLIC")
    row = {"awaits": [("relation", stored_name("secret", "plans", "t"))]}
    assert [statements._awaited(database, role, row)[0]["table"] for role in ("exdb", "ann")] == ["plans.t", None]


@pytest.mark.parametrize(
    ("reader", "is_visible"), [("ann", True), ("boss", True), ("watcher", True), ("bob", False), ("heir", False)]
)
def test_a_role_sees_the_texts_that_the_slow_list_shows_it(http, database, admin, start, reader, is_visible):
    for role in ("bob", "boss IN ROLE ann", "heir NOINHERIT IN ROLE ann", "watcher IN ROLE pg_read_all_stats"):
        admin.execute(f"CREATE USER {role}")
    admin.execute("ALTER ROLE ann PASSWORD NULL")
    admin.execute("SELECT pg_stat_statements_reset()")
    database.statistics.log_min_duration_ms = 0
    sql = f"{HOLD} AS confidential"
    holder = start(sql, None, user="ann")
    waiter = start(sql, user="ann")
    start("SELECT pg_sleep(100) AS confidential", user="ann")
    eventually(lambda: any(one["blocked_by"] for one in report(http)["sessions"]))

    seen, status = report(http, f"{reader}:"), get(http.url + "status.json", f"{reader}:").text
    assert ("confidential" in status) == ("confidential" in json.dumps(seen)) == is_visible
    texts = {one["pid"]: one["query"] for one in seen["sessions"]}
    assert texts[holder] == texts[waiter] == (sql if is_visible else HIDDEN)
    assert len(texts) == (3 if is_visible else 2)
    assert ("SELECT pg_advisory_lock($1) AS confidential" in [one["query"] for one in seen["costliest"]]) == is_visible


@pytest.mark.parametrize(
    ("sql", "is_shown"),
    [
        ("SELECT 'sesame'", True),
        ("SELECT 'sesame' AS passwd", False),
        (f"SELECT 'sesame', /* {'-' * 1100} */ 1 AS passwd", False),
        ("ALTER ROLE ann PASSWORD 'sesame'", False),
        ("EXECUTE prepared('sesame')", False),
    ],
    ids=range(5),
)
def test_constants_are_as_private_as_in_the_slow_list(http, start, sql, is_shown):
    holder = start("PREPARE prepared(text) AS SELECT $1", "SET log_min_duration_statement = 0", HOLD, sql, None)
    start(HOLD)
    eventually(lambda: holder in [one["pid"] for one in report(http)["sessions"]])
    assert ("sesame" in get(http.url + "status.json").text) == ("sesame" in json.dumps(report(http))) == is_shown


def test_the_costliest_statements_are_those_with_the_most_time(http, admin, database):
    entries = database.statistics.statements
    for number in range(1, 13):
        entries.usage_of(-1, "", number, f"shape {number}").add(100 - number, 0, 1000.0 * number)
    listed = [(one["query"], one["calls"], one["total_exec_time"]) for one in report(http)["costliest"]]
    assert listed == [(f"shape {number}", 100 - number, 1e6 * number) for number in range(12, 2, -1)]


def test_a_wait_for_other_nodes_delays_no_other_path(http, database, monkeypatch):
    waiting, release = threading.Semaphore(0), threading.Event()

    def overview(role):
        waiting.release()
        release.wait()
        raise exdbsql.OperationalError("the node is stopping")

    monkeypatch.setattr(database.activity, "overview", overview)
    with ThreadPoolExecutor(WORKERS + 1) as pool:
        try:
            reports = [pool.submit(report, http) for _ in range(WORKERS + 1)]
            assert all(waiting.acquire(timeout=DEADLINE_S) for _ in reports)
            assert {get(http.url + path).status for path in ("", "status.json", "metrics", "ready", "health")} == {200}
        finally:
            release.set()
        assert [one.result()["omitted_nodes"] for one in reports] == [{"0": "the node is stopping"}] * len(reports)
