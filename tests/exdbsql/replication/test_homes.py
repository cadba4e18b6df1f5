"""The home voter of a database whose new tables are DISTRIBUTED by default, with durable nodes and a confined site."""

import json
import shutil
import threading
from contextlib import closing
from functools import partial
from unittest.mock import patch
from urllib.error import HTTPError
from urllib.request import urlopen

import psycopg
import pytest

import exdbsql
from exdbsql.auth.authenticator import Authenticator, AuthPolicy
from exdbsql.common.address import Address
from exdbsql.database.database import Database
from exdbsql.database.exchange_schedule import ExchangeSchedule
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.metrics import HttpService
from exdbsql.replication import home_keeper
from exdbsql.replication.home_keeper import HomeKeeper
from exdbsql.replication.replicator import Replication
from exdbsql.schema.model.objects.homes import Home, HomeChange
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase
from exdbsql.shell.render.status import status_lines
from waiting import DEADLINE_S, eventually

from ..confined_chain import confined_chain
from ..real_nodes import nodes
from .test_feature_levels import cluster_at

VOTERS, SITE = (0, 1, 2), 3
SALE = "CREATE TABLE sale (id integer PRIMARY KEY, no text UNIQUE, state text)"
SETTING = "exdbsql.default_table_kind"


def run(cluster, node, *statements, database="app"):
    """Run statements as the embedded superuser. Return the rows of the last one, or else its notices."""
    made = getattr(cluster, "made", cluster)
    with closing(made.databases[node].open_session(database)) as session:
        session.autocommit = True
        result = [session.execute(sql) for sql in statements][-1]
        return list(result.notices) if result.columns is None else list(result.rows)


def ids(cluster, node):
    return [row[0] for row in run(cluster, node, "SELECT id FROM sale ORDER BY id")]


def homes(cluster, node):
    return run(cluster, node, "SHOW HOMES", database="")


def move(cluster, node, target, option=""):
    return run(cluster, node, f"ALTER CLUSTER MOVE HOME OF app TO NODE {target} {option}", database="")


def failure(work, *arguments):
    with pytest.raises(exdbsql.Error) as caught:
        work(*arguments)
    return caught.value


def status(cluster, node):
    return json.loads(run(cluster, node, "SELECT exdb_status()::text", database="")[0][0])


def await_home(cluster, expected, among):
    eventually(lambda: all(homes(cluster, node) == [("app", *expected)] for node in among), f"the home is {expected}")


def await_absence(made, node, among):
    eventually(lambda: all(node not in {one.node_id for one in made.node(at).active_nodes()} for at in among))


@pytest.fixture(autouse=True)
def quick_copies(monkeypatch):
    monkeypatch.setattr(home_keeper, "COPY_S", 0.05)


@pytest.fixture
def copying(monkeypatch):
    """An event without which the voters do not copy from the home."""
    allowed, copy = threading.Event(), HomeKeeper._copy
    monkeypatch.setattr(HomeKeeper, "_copy", lambda *arguments: allowed.is_set() and copy(*arguments))
    return allowed


@pytest.fixture
def chain(tmp_path):
    setup = "CREATE USER shop", "CREATE DISTRIBUTED DATABASE app OWNER shop"
    with confined_chain(tmp_path, voters=3, setup=setup) as made:
        run(made, 0, SALE, "GRANT ALL ON sale TO sites, shop")
        made.everywhere("SELECT 1")
        yield made


@pytest.fixture
def hub(tmp_path):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as made:
        yield made


def create(hub, node=0):
    run(hub, node, "CREATE DISTRIBUTED DATABASE app", database="")
    run(hub, node, SALE)
    for database in hub.databases.values():
        database.catch_up()


def url(chain, voters, user="shop", scheme="postgresql"):
    return f"{scheme}://{user}@{','.join(str(chain.services[node].address) for node in voters)}/app"


def test_one_statement_stores_the_three_settings():
    with Database("alone", Engine(new_dictionary())) as database:
        with closing(database.open_session()) as session:
            session.autocommit = True
            assert session.execute("CREATE DISTRIBUTED DATABASE app OWNER exdb").tag == "CREATE DATABASE"
        with database.connect("app") as con:
            con.execute(SALE)
            con.execute("INSERT INTO sale VALUES (1)")
            con.commit()
            text = con.execute("SHOW CREATE TABLE sale").fetchone()[1]
    assert all(word in text for word in ("DISTRIBUTED", "newest_column", "quarantine"))


@pytest.mark.slow
def test_each_spelling_of_the_setting_gives_a_home_and_its_removal_ends_it(hub):
    run(hub, 0, "CREATE DATABASE app", "CREATE ROLE ann", database="")
    for node, (sets, resets) in enumerate(
        [
            (f"ALTER DATABASE app SET {SETTING} = 'DISTRIBUTED'", "ALTER DATABASE app RESET ALL"),
            (f"ALTER ROLE ALL IN DATABASE app SET {SETTING} TO distributed", f"ALTER DATABASE app RESET {SETTING}"),
            (f"ALTER DATABASE app SET {SETTING} FROM CURRENT", f"ALTER DATABASE app SET {SETTING} = local"),
        ]
    ):
        assert run(hub, node, f"SET {SETTING} = distributed", sets, "SHOW HOMES", database="") == [
            ("app", node, "open")
        ]
        assert run(hub, 0, resets, "SHOW HOMES", database="") == []
        assert not hub.databases[0].dictionary.database_homes
    assert run(hub, 0, f"ALTER ROLE ann SET {SETTING} = distributed", "SHOW HOMES", database="") == []
    run(hub, 1, "ALTER DATABASE app RESET ALL", f"ALTER ROLE ALL SET {SETTING} = distributed", database="")
    assert ("app", 1, "open") in homes(hub, 1)


@pytest.mark.slow
def test_the_home_follows_a_rename_and_a_restart_but_no_copy(hub):
    create(hub, 1)
    run(hub, 1, "INSERT INTO sale VALUES (1)")
    eventually(lambda: ids(hub, 0) == ids(hub, 2) == [1])
    run(hub, 1, "ALTER DATABASE app RENAME TO shop", "CREATE DATABASE plain TEMPLATE shop", database="")
    run(hub, 2, "CREATE DISTRIBUTED DATABASE twin TEMPLATE shop", database="")
    eventually(lambda: [row[::2] for row in homes(hub, 1)] == [("shop", "open"), ("twin", "open")])
    assert run(hub, homes(hub, 1)[1][1], "SELECT id FROM sale", database="twin") == [(1,)]
    run(hub, 0, "DROP DATABASE twin", "CHECKPOINT", database="")
    hub.crash(0)
    hub.start(0)
    hub.ready()
    assert (homes(hub, 0), list(hub.databases[0].dictionary.database_homes)) == ([("shop", 1, "open")], ["shop"])


@pytest.mark.slow
def test_clients_find_the_home_in_a_list_of_voters(chain):
    for option, user in (("", "shop"), ("?target_session_attrs=read-write", "exdb")):
        with psycopg.connect(url(chain, (2, 1, 0), user) + option) as con:
            assert con.info.port == chain.services[0].address.port
    with exdbsql.connect(url(chain, (2, 1, 0), scheme="exdb")) as con:
        assert con.info().node_id == 0
    error = failure(exdbsql.connect, url(chain, [1], scheme="exdb"))
    assert (error.sqlstate, error.retryable) == ("57P03", True)
    assert 'node 1 cannot serve database "app", because its home is node 0' in error.message
    with exdbsql.connect(f"exdb://shop@{chain.services[1].address}/") as con:
        assert con.execute("SHOW HOMES").fetchall() == [("app", 0, "open")]
    assert "Home:         app: node 0, open" in status_lines(status(chain, 2))


@pytest.mark.slow
def test_only_the_home_is_ready_for_its_database(hub):
    def probe(node, query):
        database = hub.databases[node]
        authenticator = Authenticator(AuthPolicy(), lambda: database.dictionary.access)
        with HttpService(database, Address("127.0.0.1", 0), authenticator) as service:
            try:
                with urlopen(f"{service.url.rstrip('/')}/ready{query}") as response:
                    return response.read().decode().strip()
            except HTTPError as error:
                with error:
                    return f"{error.code} {error.read().decode().strip()}"

    create(hub)
    refused = "503 not ready: not the home"
    assert [probe(node, "?database=app") for node in (0, 1)] == ["ready", refused]
    assert [probe(1, query) for query in ("", "?database=node1", "?database=other")] == ["ready", "ready", refused]
    hub.databases[0].is_stopping = True
    assert [probe(0, "?database=app"), probe(0, "")] == ["ready", "503 not ready: stopping"]


@pytest.mark.slow
def test_a_superuser_only_reads_on_another_voter(hub):
    create(hub)
    run(
        hub,
        0,
        "CREATE LOCAL TABLE cache (a int)",
        "CREATE REPLICATED TABLE price (a int)",
        "INSERT INTO sale VALUES (1)",
    )
    eventually(lambda: ids(hub, 1) == [1], "the voter copies without a schedule")
    for sql in (
        *(f"INSERT INTO {table} VALUES (2)" for table in ("sale", "cache", "price")),
        *("DELETE FROM sale", "TRUNCATE sale", "DROP TABLE sale", "CREATE TABLE other (a int)"),
    ):
        error = failure(run, hub, 1, sql)
        assert (error.sqlstate, "its home is node 0" in error.message) == ("25006", True), sql
    assert failure(run, hub, 1, "QUARANTINE DISCARD ALL").sqlstate == "55000"
    run(hub, 1, "CREATE TEMP TABLE own (a int)", "INSERT INTO own VALUES (1)", "CREATE ROLE ann", "ANALYZE sale")
    assert [run(hub, node, "SELECT pg_is_in_recovery()") for node in (0, 1)] == [[(False,)], [(True,)]]
    assert ids(hub, 1) == [1]


@pytest.mark.slow
def test_a_site_exchanges_with_the_home_whichever_voter_it_names(chain, monkeypatch):
    site = chain.made.databases[SITE]
    schedules = [
        ExchangeSchedule(
            site, f"{command}{len(listed)}", command, interval_s=60, nodes=listed, all_databases=is_all, **more
        )
        for command in ("scatter", "gather")
        for listed, is_all, more in ((VOTERS, True, {}), ([0], False, {"database_name": "app"}))
    ]
    for number, named in enumerate(("1", "ALL", "CONNECTED", "0, 1, 2")):
        report = run(chain, SITE, f"INSERT INTO sale VALUES ({number})", f"SCATTER sale TO {named}")
        assert [row[1:] for row in report] == [(SITE, 0, 1)]
    eventually(lambda: ids(chain, 1) == ids(chain, 2) == [0, 1, 2, 3])
    assert run(chain, SITE, "EVICT sale WHERE (id = 0) RECEIVED BY 0, 1, 2") == [("sale", 1, 0)]

    move(chain, 2, 1)
    chain.everywhere("SELECT 1")
    run(chain, SITE, "INSERT INTO sale VALUES (4)")
    run(chain, 1, "INSERT INTO sale VALUES (5)")
    assert all(one.run_once() for one in schedules)
    assert (ids(chain, 1), ids(chain, SITE)) == ([0, 1, 2, 3, 4, 5], [1, 2, 3, 4, 5])
    assert schedules[1].targets() == [(1,)]

    assert "exchange with sites" in failure(run, chain, 0, f"GATHER sale FROM {SITE}").message
    monkeypatch.setattr(site.replication.homes, "route", lambda _, nodes: nodes)  # as before it learns of a move
    chain.stop(2)
    for sql in ("SCATTER sale TO 0", "GATHER sale FROM 0"):
        error = failure(run, chain, SITE, "UPDATE sale SET state = random()::text", sql)
        assert ("its home is node 1" in error.message, error.retryable) == (True, True)


@pytest.mark.slow
def test_a_move_during_a_scheduled_exchange_is_no_failure(chain, monkeypatch):
    site = chain.made.databases[SITE]
    schedule, call = ExchangeSchedule(site, "s", "scatter", interval_s=60, database_name="app"), ExchangeSchedule._call

    def late_call(*arguments):
        move(chain, 1, 1)
        chain.everywhere("SELECT 1")
        return call(*arguments)

    run(chain, SITE, "INSERT INTO sale VALUES (1)")
    with monkeypatch.context() as patched:
        patched.setattr(ExchangeSchedule, "_call", late_call)
        patched.setattr(site.replication.homes, "route", lambda _, nodes: nodes)
        assert not schedule.run_once()
    assert [one.failures for one in site.statistics.exchanges["s"]] == [0]
    assert schedule.run_once() and ids(chain, 1) == [1]


@pytest.mark.slow
def test_a_move_takes_the_rows_along_and_ends_the_sessions(chain, copying):
    run(chain, 0, "INSERT INTO sale VALUES (1, 'a')")
    run(chain, SITE, "INSERT INTO sale VALUES (2, 'a')", "SCATTER sale TO 0")
    with psycopg.connect(url(chain, VOTERS)) as application, chain.made.databases[0].connect("app") as superuser:
        application.execute("INSERT INTO sale VALUES (3)")
        superuser.execute("INSERT INTO sale VALUES (4)")
        (warning,) = move(chain, 2, 1)
        assert "the quarantine of node 0 keeps 1 " in warning
        with pytest.raises(psycopg.errors.AdminShutdown, match="its home is moving to node 1"):
            application.commit()
        assert failure(superuser.commit).sqlstate == "25006"
    assert ids(chain, 1) == [1]

    chain.everywhere("SELECT 1")
    copying.set()
    run(chain, SITE, "SCATTER sale TO 0")
    assert run(chain, 1, "QUARANTINE DISCARD sale") == [("sale", 1, 0)]
    eventually(lambda: run(chain, 0, "TABLE exdb_quarantine") == [], "the former home follows the decision")
    run(chain, SITE, "GATHER sale FROM 0")
    assert (ids(chain, SITE), move(chain, 0, 1)) == ([1], [])


@pytest.mark.slow
def test_a_move_waits_for_a_commit_that_has_passed_the_gate(hub, copying, monkeypatch):
    create(hub)
    entered, released, commit = threading.Event(), threading.Event(), Replication._commit_locally
    gate, answers = hub.databases[0].replication.homes, []

    def held(replication, transaction, name):
        if transaction.has_writes:
            entered.set()
            released.wait(DEADLINE_S)
        commit(replication, transaction, name)

    def is_quiet(database, answer=gate.is_quiet):
        answers.append(gate.is_closed(database))
        if answers.count(True) > 2:
            released.set()
        return answer(database)

    monkeypatch.setattr(Replication, "_commit_locally", held)
    monkeypatch.setattr(gate, "is_quiet", is_quiet)
    writer = threading.Thread(target=run, args=(hub, 0, "INSERT INTO sale VALUES (1)"))
    writer.start()
    assert entered.wait(DEADLINE_S)
    move(hub, 1, 1)
    released.set()
    writer.join()
    assert ids(hub, 1) == [1]


@pytest.mark.slow
def test_a_forced_move_names_the_gap_and_the_returning_voter_fills_it(hub, copying):
    create(hub)
    copying.set()
    run(hub, 0, "INSERT INTO sale VALUES (1, 'a', 'new')")
    eventually(lambda: ids(hub, 1) == ids(hub, 2) == [1])
    copying.clear()
    eventually(lambda: not hub.node(1).exchange.running() and not hub.node(2).exchange.running())
    run(hub, 0, "INSERT INTO sale VALUES (2, 'b')")
    run(hub, 2, "GATHER sale FROM 0")
    run(hub, 0, "INSERT INTO sale VALUES (3, 'c'), (4, 'd')", "UPDATE sale SET state = 'old' WHERE id = 1")
    hub.crash(0)
    await_home(hub, (0, "offline"), (1, 2))
    assert any("MOVE HOME OF app TO NODE id FORCE" in one for one in status(hub, 1)["warnings"])
    assert "add FORCE" in failure(move, hub, 1, 1).hint
    assert "not a connected voter" in failure(move, hub, 1, 0, "FORCE").message
    (warning,) = move(hub, 1, 1, "FORCE")
    assert "node 0 committed or took from sites after 20" in warning
    assert ids(hub, 1) == [1, 2]  # It has taken the newer copy of node 2.

    run(hub, 1, "INSERT INTO sale VALUES (5, 'c')", "UPDATE sale SET state = 'paid' WHERE id = 1")
    hub.start(0)
    hub.ready()
    copying.set()
    eventually(lambda: ids(hub, 1) == [1, 2, 4, 5])
    assert run(hub, 1, "SELECT key->>'id', node FROM exdb_quarantine") == [("3", 0)]
    assert run(hub, 1, "SELECT losing_row->>'state', winning_row->>'state' FROM exdb_conflicts") == [("old", "paid")]

    assert "in the quarantine of node 0" in failure(move, hub, 2, 0).message
    await_home(hub, (1, "open"), VOTERS)
    run(hub, 1, "QUARANTINE DISCARD sale")
    eventually(lambda: ids(hub, 0) == [1, 2, 4, 5] and not run(hub, 0, "TABLE exdb_quarantine"))
    assert move(hub, 2, 0) == []


@pytest.mark.slow
def test_the_home_returns_if_its_successor_fails_during_the_move(hub, monkeypatch):
    create(hub)
    monkeypatch.setattr(HomeKeeper, "_open", lambda *_: None)
    crash = threading.Thread(target=lambda: (await_home(hub, (1, "moving"), [2]), hub.crash(1)))
    crash.start()
    assert "was not moved to node 1" in failure(move, hub, 0, 1).message
    crash.join()
    run(hub, 0, "INSERT INTO sale VALUES (1)")


@pytest.mark.slow
def test_a_database_with_rows_gets_its_home_once_the_voters_have_exchanged(hub):
    run(hub, 0, "CREATE DATABASE app", database="")
    run(hub, 0, f"{SALE} DISTRIBUTED")
    for node in VOTERS:
        hub.databases[node].catch_up()
        run(hub, node, f"INSERT INTO sale VALUES ({node}), (9)", f"UPDATE sale SET state = '{node // 2}' WHERE id = 9")
    hub.crash(2)
    await_absence(hub, 2, (0, 1))
    run(hub, 1, f"ALTER DATABASE app SET {SETTING} = distributed", "DELETE FROM sale WHERE id = 9")
    assert "without the rows of node 2" in failure(move, hub, 0, 0).message
    hub.start(2)
    eventually(lambda: any("cannot exchange" in one for one in status(hub, 0)["warnings"]), "the conflict is reported")
    assert homes(hub, 0) == [("app", None, "pending")]
    for node in (0, 2):
        run(hub, node, "DELETE FROM sale WHERE id = 9")
    await_home(hub, (0, "open"), VOTERS)
    assert ids(hub, 0) == [0, 1, 2]


@pytest.mark.slow
def test_a_database_gets_no_home_before_level_6(tmp_path, monkeypatch):
    steps, step = [], HomeKeeper._may_act
    monkeypatch.setattr(HomeKeeper, "_may_act", lambda keeper: steps.append(keeper) or step(keeper))
    with cluster_at(5, tmp_path, (1, 1)) as hub:
        with patch("exdbsql.engine.upgrade.rolling.check_ddl"):  # The previous release has made these definitions.
            run(hub, 0, "CREATE DISTRIBUTED DATABASE app", database="")
            run(hub, 0, SALE)
        eventually(lambda: len(steps) > 10)
        for node in (0, 1):
            run(hub, node, f"INSERT INTO sale VALUES ({node})")
        assert (homes(hub, 1), ids(hub, 1)) == ([("app", None, "pending")], [1])
        assert "UPGRADE" in failure(move, hub, 0, 0).hint
        run(hub, 1, "ALTER CLUSTER UPGRADE", database="")
        await_home(hub, (0, "open"), (0, 1))
        assert ids(hub, 0) == [0, 1]


@pytest.mark.slow
def test_of_two_concurrent_changes_of_a_home_only_one_commits(hub):
    create(hub)
    old = hub.databases[0].dictionary.database_homes["app"]
    with closing(hub.databases[1].open_session()) as first, closing(hub.databases[2].open_session()) as second:
        for node, session in ((1, first), (2, second)):
            change = AlterDatabase("app", home=HomeChange(old, Home(node, old.version + 1)))
            session.perform(lambda transaction, change=change: transaction.execute_ddl(change))
        first.commit()
        assert "changed meanwhile" in failure(second.commit).message
    assert homes(hub, 0) == [("app", 1, "open")]


@pytest.mark.slow
def test_the_survivor_of_a_forced_recovery_becomes_the_home(hub):
    create(hub)
    run(hub, 0, "INSERT INTO sale VALUES (1)", "SCATTER sale TO 2")
    for node in (0, 1):
        hub.crash(node)
    eventually(lambda: not hub.node(2).status().ready)
    run(hub, 2, "ALTER CLUSTER FORCE RECOVERY", database="")
    await_home(hub, (2, "open"), [2])
    run(hub, 2, "INSERT INTO sale VALUES (2)")
    assert ids(hub, 2) == [1, 2]


@pytest.mark.slow
def test_the_first_home_is_a_voter_that_has_all_quarantined_changes(tmp_path):
    with confined_chain(tmp_path, voters=2, setup=["CREATE DATABASE app"]) as chain:
        run(chain, 0, f"{SALE} DISTRIBUTED WITH (on_error = 'quarantine')", "GRANT SELECT ON sale TO sites")
        chain.everywhere("SELECT 1")
        run(chain, 2, "INSERT INTO sale VALUES (1)", "SCATTER sale TO 1")
        run(chain, 0, f"ALTER DATABASE app SET {SETTING} = distributed")
        await_home(chain, (1, "open"), (0, 1))
        assert run(chain, 1, "QUARANTINE ACCEPT sale") == [("sale", 1, 0)]


@pytest.mark.slow
def test_a_home_that_has_lost_its_disk_gathers_before_it_opens(hub, copying):
    create(hub)
    run(hub, 0, "INSERT INTO sale VALUES (1)", "SCATTER sale TO 2")
    hub.crash(0)
    shutil.rmtree(hub.folder / "0")
    hub.start(0)
    hub.ready()
    await_home(hub, (0, "open"), [0])
    assert ids(hub, 0) == [1]


@pytest.mark.slow
def test_a_home_that_leaves_the_voters_has_a_remedy_and_the_last_voter_takes_over(hub):
    create(hub)
    assert "MOVE HOME" in failure(run, hub, 1, "ALTER CLUSTER NODE 0 RANK 0").hint
    assert "does not exist" in failure(run, hub, 1, "ALTER CLUSTER MOVE HOME OF other TO NODE 1").message
    assert "has no home" in failure(run, hub, 1, "ALTER CLUSTER MOVE HOME OF node1 TO NODE 1").message
    assert (
        failure(run, hub, 1, "CREATE ROLE ann", "SET ROLE ann", "ALTER CLUSTER MOVE HOME OF app TO NODE 1").sqlstate
        == "42501"
    )
    run(hub, 0, "ALTER CLUSTER DETACH", "INSERT INTO sale VALUES (1)")
    await_home(hub, (0, "lost"), (1, 2))
    run(hub, 1, failure(run, hub, 1, "INSERT INTO sale VALUES (2)").hint.removeprefix("A superuser can run ")[:-1])
    run(hub, 1, "INSERT INTO sale VALUES (2)")
    eventually(lambda: ids(hub, 2) == [2])
    run(hub, 1, "ALTER CLUSTER DETACH")
    await_home(hub, (2, "open"), [2])
    run(hub, 0, "ALTER CLUSTER ATTACH", database="")
    eventually(lambda: ids(hub, 2) == [1, 2])


@pytest.mark.slow
def test_a_backup_restored_as_a_standalone_database_takes_writes(hub, tmp_path):
    create(hub, 1)
    run(hub, 1, "INSERT INTO sale VALUES (1)")
    with hub.connect(1) as con:
        con.backup(tmp_path / "backup")
    exdbsql.restore(tmp_path / "backup", tmp_path / "alone")
    with exdbsql.open(tmp_path / "alone") as database, database.connect("app") as con:
        con.execute("INSERT INTO sale VALUES (2)")
        con.commit()
        assert con.execute("SELECT count(*) FROM sale").fetchall() == [(2,)]


@pytest.mark.slow
def test_a_restored_hub_keeps_its_home(hub, tmp_path):
    create(hub, 1)
    run(hub, 1, "INSERT INTO sale VALUES (1)")
    with hub.connect(0) as con:
        con.backup(tmp_path / "backup", all_nodes=True)
    for node in VOTERS:
        hub.crash(node)
        shutil.rmtree(folder := tmp_path / str(node))
        exdbsql.restore(tmp_path / "backup", folder, exdbsql.load_dictionary(hub.schema), hub.params(node), token="new")
    for node in VOTERS:
        hub.start(node)
    hub.ready()
    await_home(hub, (1, "open"), VOTERS)
    assert ids(hub, 1) == [1]
    run(hub, 1, "INSERT INTO sale VALUES (2)")
    eventually(lambda: ids(hub, 0) == ids(hub, 2) == [1, 2])


def test_no_voter_changes_its_copy_alone(chain):
    run(chain, 0, "INSERT INTO sale VALUES (1, 'a')")
    eventually(lambda: ids(chain, 1) == [1])
    assert [failure(run, chain, node, "EVICT sale RECEIVED BY 2").sqlstate for node in (0, 1)] == ["0A000"] * 2
    chain.everywhere("CREATE ROLE former")
    run(chain, 0, "ALTER TABLE sale OWNER TO former")
    assert failure(run, chain, 1, "DROP OWNED BY former").sqlstate == "25006"
    assert [ids(chain, node) for node in (0, 1)] == [[1], [1]]


def test_a_move_tells_of_the_rows_that_it_leaves(copying, chain):
    run(chain, 0, "CREATE LOCAL TABLE login (id int)")
    run(chain, 0, "CREATE TABLE line (id int PRIMARY KEY, sale int)", "INSERT INTO line VALUES (1, 99)")
    run(chain, 0, "ALTER TABLE line ADD FOREIGN KEY (sale) REFERENCES sale NOT VALID")
    copying.set()
    eventually(lambda: "in the quarantine of node 1" in str(status(chain, 1)["warnings"]), "the copy warns")
    assert "in the quarantine of node 1" in failure(move, chain, 0, 1).message
    chain.stop(0)
    await_home(chain, (0, "offline"), (1, 2))
    told = str(move(chain, 1, 1, "FORCE"))
    assert "changes in its own quarantine" in told and "LOCAL tables do not move" in told


def test_a_former_home_that_starts_without_a_quorum_stays_closed(chain):
    chain.stop(0)
    await_home(chain, (0, "offline"), (1, 2))
    move(chain, 1, 1, "FORCE")
    chain.stop(1), chain.stop(2), chain.start(0)
    error = failure(run, chain, 0, "SET read_consistency = local", "INSERT INTO sale VALUES (2, 'a')")
    assert error.sqlstate == "25006" and "has not caught up" in error.message


def test_only_a_database_without_a_home_has_several_judges(chain):
    plain = "CREATE DISTRIBUTED TABLE job (id int PRIMARY KEY, n int)", "GRANT ALL ON job TO sites"
    run(chain, 0, *plain, "INSERT INTO job VALUES (1, 1)", "SCATTER job TO 1, 2", database="")
    run(chain, 2, "UPDATE job SET n = 2", database="")
    chain.everywhere("SELECT 1")
    run(chain, SITE, "GATHER job FROM 2", "UPDATE job SET n = 3", database="")
    assert failure(partial(run, database=""), chain, SITE, "SCATTER job TO 1").sqlstate == "40001"
    run(chain, 2, "SCATTER job TO 1", database="")
    run(chain, SITE, "SCATTER job TO 1", database="")
    assert run(chain, 1, "TABLE job", database="") == [(1, 3)]


def test_a_discard_needs_the_tables_of_waiting_deletes(chain):
    run(chain, 0, "CREATE TABLE secret (id int PRIMARY KEY)", "GRANT ALL ON secret TO sites")
    run(chain, 0, "INSERT INTO secret VALUES (1)")
    chain.everywhere("SELECT 1")
    run(chain, SITE, "GATHER ALL FROM 0")
    run(chain, 0, "INSERT INTO sale VALUES (1, 'a')")
    run(chain, SITE, "BEGIN", "DELETE FROM secret", "INSERT INTO sale VALUES (2, 'a')", "COMMIT", "SCATTER ALL TO 0")
    error = failure(run, chain, 0, "SET ROLE shop", "QUARANTINE DISCARD sale")
    assert (error.sqlstate, error.message) == ("42501", "permission denied for table secret")
    run(chain, 0, "GRANT ALL ON secret TO shop", "SET ROLE shop", "QUARANTINE DISCARD sale")
    assert run(chain, SITE, "GATHER ALL FROM 0", "TABLE secret") == [(1,)]
