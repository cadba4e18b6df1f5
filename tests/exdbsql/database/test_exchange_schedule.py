"""Scheduled SCATTER and GATHER between real nodes."""

import json
from pathlib import Path

import pytest

import exdbsql
from exdbsql.daemon.config import check_config
from exdbsql.database import exchange_schedule
from exdbsql.database.exchange_schedule import ExchangeSchedule
from exdbsql.shell.render.status import status_lines

from ..real_nodes import nodes

ODD = 'a"; DROP TABLE t; --.b'


@pytest.fixture
def made(tmp_path):
    with nodes(tmp_path, (1, 1, 1)) as made:
        yield made


def schedule(made, command, **options):
    return ExchangeSchedule(made.databases[0], "s", command, interval_s=60, **options)


def statuses(made):
    return {one.node_id: one for one in made.databases[0].statistics.exchanges["s"]}


def rows(made, node, table="x"):
    return sorted(made.connect(node).execute(f"SELECT * FROM {table}").fetchall())


def logged(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "exdbsql.exchange"]


def test_a_conflict_stops_only_its_node_and_is_logged_once(made, caplog, monkeypatch):
    first = made.connect(0)
    first.execute("INSERT INTO x VALUES ('k\nl', 0), ('m', 0)")
    made.connect(1).execute("INSERT INTO x VALUES ('k\nl', 1)")
    scheduled = schedule(made, "scatter")
    assert [scheduled.run_once(), scheduled.run_once(), scheduled.run_with((1,))] == [False] * 3
    assert (rows(made, 1), rows(made, 2)) == ([("k\nl", 1)], [("k\nl", 0), ("m", 0)])
    assert [(s.successes, s.failures, s.conflicts, s.rows) for s in statuses(made).values()] == [
        (0, 3, 3, 0),
        (2, 0, 0, 2),
    ]
    (line,) = logged(caplog)
    assert line.startswith("s: scheduled SCATTER to node 1 failed: ") and "KEEP SOURCE" in line and "\n" not in line

    status = json.loads(first.execute("SELECT exdb_status()::text").fetchone()[0])
    report = " ".join(" ".join(status_lines(status)).split())
    assert "s | scatter to node 1 | FAILED | none yet | 0 | 3 | 3" in report and "was changed both" in report
    first.execute("CREATE ROLE guest")
    first.execute("SET ROLE guest")
    hidden = json.loads(first.execute("SELECT exdb_status()::text").fetchone()[0])["exchanges"][0]
    assert (hidden["is_failing"], hidden["last_error"]) == (True, None)

    monkeypatch.setattr(exchange_schedule, "REMINDER_S", 0)
    assert not scheduled.run_once()
    made.connect(0).scatter(["x"], [1], on_conflict="source")
    assert scheduled.run_once() and scheduled.run_once()
    assert logged(caplog) == [line, line, "s: scheduled SCATTER to node 1 works again"]


def test_the_options_select_the_database_the_nodes_and_the_kept_side(made):
    made.connect(0).execute("CREATE DATABASE other")
    scheduled = schedule(made, "gather", nodes=[0, 2], on_conflict="source", database_name="other")
    for node, database in made.databases.items():
        database.catch_up()
        with database.connect("other") as con:
            con.autocommit = True
            if node == 0:
                con.execute("CREATE DISTRIBUTED TABLE y (id integer PRIMARY KEY, v integer)")
            con.execute("INSERT INTO y VALUES (-1, ?), (?, 0)", (node, node))
        made.connect(node).execute("INSERT INTO x VALUES (?, 0)", (str(node),))
    assert scheduled.run_once() and list(statuses(made)) == [2]
    with made.databases[0].connect("other") as con:
        assert sorted(con.execute("SELECT * FROM y").fetchall()) == [(-1, 2), (0, 0), (2, 0)]
    assert rows(made, 0) == [("0", 0)]
    assert not schedule(made, "gather", database_name="missing").run_once()
    assert 'database "missing" does not exist' in statuses(made)[1].last_error


def test_a_node_that_has_not_joined_is_reported(made, monkeypatch):
    monkeypatch.setattr(exchange_schedule, "START_S", 0)
    assert not schedule(made, "scatter", nodes=[1, 7]).run_once()
    assert statuses(made)[1].successes == 1
    assert statuses(made)[7].last_error == "node 7 is not a member of the cluster"


def test_unusable_tables_are_skipped_and_names_stay_text(made, caplog):
    con, quoted = made.connect(0), '"' + ODD.replace('"', '""') + '"'
    con.execute("CREATE SCHEMA app")
    for table in (quoted, 'app."Y"'):
        con.execute(f"CREATE DISTRIBUTED TABLE {table} (id integer PRIMARY KEY)")
        con.execute(f"INSERT INTO {table} VALUES (1)")
    scheduled = schedule(made, "scatter", tables=["late", ODD, "app.Y", "l"], nodes=[1])
    assert not scheduled.run_once() and not scheduled.run_once()
    assert rows(made, 1, quoted) == rows(made, 1, 'app."Y"') == [(1,)]
    (line,) = logged(caplog)
    assert 'skipped table "late": relation "late" does not exist' in line
    assert 'skipped table "l": it is LOCAL, not DISTRIBUTED' in line
    con.execute("DROP TABLE l")
    for table in ("late", "l"):
        con.execute(f"CREATE DISTRIBUTED TABLE {table} (id integer PRIMARY KEY)")
    assert scheduled.run_once()
    con.execute("INSERT INTO x VALUES ('a', 1)")
    assert not schedule(made, "scatter", tables=["t"]).run_once()
    assert rows(made, 1) == []


def test_absent_nodes_are_failures_only_after_the_start(tmp_path, monkeypatch):
    with nodes(tmp_path, (1, 1, 1), start=False) as made:
        made.start(0)
        monkeypatch.setattr(exchange_schedule, "START_S", 3600)
        assert schedule(made, "gather").run_once()
        assert [(s.successes, s.failures) for s in statuses(made).values()] == [(0, 0), (0, 0)]
        monkeypatch.setattr(exchange_schedule, "START_S", 0)
        assert not schedule(made, "gather").run_once()
        assert statuses(made)[2].last_error == "this node has not joined its cluster"
        made.start(2)
        made.ready()
        made.connect(2).execute("INSERT INTO x VALUES ('a', 2)")
        assert not schedule(made, "gather").run_once()
        assert [s.last_error for s in statuses(made).values()] == ["this node has no connection to node 1", None]
        assert rows(made, 0) == [("a", 2)]


def test_an_eviction_waits_for_all_its_nodes(tmp_path):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as made:
        made.connect(0).execute("INSERT INTO x VALUES ('a', 1)")
        scheduled = schedule(made, "evict", tables=["x"], nodes=[1, 2])
        for node, left in ((1, [("a", 1)]), (2, [])):
            made.connect(0).scatter(["x"], [node])
            assert scheduled.run_once() and rows(made, 0) == left
        status = json.loads(made.connect(0).execute("SELECT exdb_status()::text").fetchone()[0])
        assert "evict received by node 2" in " ".join(status_lines(status))


def test_an_eviction_can_name_its_own_node(tmp_path):
    with nodes(tmp_path, (1, 1), is_disk=True) as made:
        made.connect(0).execute("INSERT INTO x VALUES ('mine', 0), ('handed over', 1)")
        made.connect(0).scatter(["x"], [1])
        assert schedule(made, "evict", tables=["x"], nodes=[1], where="v <> $1").run_once()
        assert rows(made, 0) == [("mine", 0)]


def configured(**sections):
    cluster = {"nodeId": 0, "nodes": [{"addr": "127.0.0.1:1"}, {"addr": "127.0.0.1:2"}]}
    return check_config(
        {"database": {"name": "db", "schema": "s.sql", "is_disk": False}, "cluster": cluster, **sections},
        Path("n.toml"),
    )


def test_schedules_are_named_by_their_keys():
    config = configured(scatter=[{"name": "up"}, {"interval": "5s"}], gather=[{}])
    found = [(name, command, section.interval_s) for name, command, section in config.exchanges()]
    assert found == [("up", "scatter", 60), ("scatter[1]", "scatter", 5), ("gather[0]", "gather", 60)]


@pytest.mark.parametrize(
    ("sections", "message"),
    [
        ({"scatter": {}}, "scatter: write [[scatter]] with double brackets"),
        ({"gather": [{}], "cluster": None}, "gather[0] needs a [cluster] section"),
        ({"gather": [{}, {"nodes": [9999]}]}, "gather[1] names node 9999, but ids range from 0 to"),
        ({"gather": [{"nodes": [-1]}]}, "gather[0].nodes[0]: input should be greater"),
        ({"gather": [{"nodes": "all"}]}, "gather[0].nodes: expected a list such as [0, 2], not 'all'; omit"),
        ({"gather": [{"tables": []}]}, "gather[0].tables: expected a list"),
        ({"gather": [{"table": ["x"]}]}, "gather[0].table: unknown key; did you mean tables?"),
        ({"gather": [{"interval": "0s"}]}, "gather[0].interval: expected a duration"),
        ({"gather": [{"on_conflict": "mine"}]}, "gather[0].on_conflict: input should be 'error', 'source' or"),
        ({"gather": [{"where": "site = {node}"}]}, "gather[0].where: invalid condition 'site = {node}'"),
        ({"gather": [{"where": {"app": {"x": "true"}}}]}, "gather[0].where: expected a condition such as"),
        ({"gather": [{"tables": ["x"], "where": {"y": "true"}}]}, "gather[0].where: 'y' is not listed in tables"),
        ({"evict": [{"tables": ["x"]}]}, "evict[0].nodes: "),
        ({"evict": [{"tables": ["x"], "nodes": [0]}]}, "evict[0] names this node"),
        ({"evict": [{"tables": ["x"], "nodes": [1], "where": ""}]}, "evict[0].where: expected a condition"),
        ({"evict": [{"tables": ["x"], "nodes": [1], "where": "v = $2"}]}, "evict[0].where: invalid condition"),
        ({"gather": [{"name": "a"}], "scatter": [{"name": "a"}]}, "two schedules have the name a"),
    ],
)
def test_a_bad_schedule_is_refused(sections, message):
    with pytest.raises(exdbsql.InterfaceError) as caught:
        configured(**sections)
    assert caught.value.message.startswith(message)
