"""A confined site gets only the REPLICATED tables that its role may read in full (R21)."""

import json
from contextlib import suppress

import pytest

import exdbsql
from exdbsql.cluster.core.leader import Leader
from exdbsql.cluster.host.runtime import Runtime
from exdbsql.replication import replicator, site_log
from exdbsql.shell.execution.dump import write_dump
from waiting import eventually

from ..confined_chain import confined_chain

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE maker (name text PRIMARY KEY, margin text);
CREATE TABLE item (id int PRIMARY KEY, name text, maker text REFERENCES maker);
CREATE UNIQUE INDEX ON item (lower(name));
CREATE TABLE pay (who text PRIMARY KEY, note text);
CREATE DISTRIBUTED TABLE sale (id serial PRIMARY KEY, note text);
"""
MARKER = b"salary-of-ann"
SECRET = "reverse('nna-fo-yralas')"
"""The marker as an expression, because a site gets the text of definitions."""
SETUP = [
    "GRANT SELECT ON item TO sites",
    "GRANT ALL ON sale TO sites",
    f"INSERT INTO pay VALUES ({SECRET}, {SECRET})",
    f"INSERT INTO maker VALUES ('acme', {SECRET})",
    "INSERT INTO item VALUES (1, 'tea', 'acme')",
]
HUB, SITE = 0, 1


@pytest.fixture
def chain(tmp_path):
    with confined_chain(tmp_path, SCHEMA, setup=SETUP) as made:
        yield made


@pytest.fixture
def received(monkeypatch):
    """All frames that node 1 handles, without TLS and compression."""
    frames, handle = [], Runtime.received

    def noted(runtime, node_id, frame):
        if runtime.node_id == SITE:
            frames.append(repr(frame).encode())
        handle(runtime, node_id, frame)

    monkeypatch.setattr(Runtime, "received", noted)
    return frames


@pytest.fixture
def snapshots(monkeypatch):
    """The receivers of the snapshots that have begun."""
    begun, begin = [], Leader.begin_snapshot
    monkeypatch.setattr(Leader, "begin_snapshot", lambda leader, to, p: begun.append(to) or begin(leader, to, p))
    return begun


def files_with(chain, text, node=SITE):
    found = []
    for path in (chain.made.folder / str(node)).rglob("*"):
        with suppress(FileNotFoundError, IsADirectoryError):  # A running node replaces its files.
            found += [path.name] * (text in path.read_bytes())
    return found


def is_withheld(run, sql):
    try:
        run(sql)
    except exdbsql.Error as error:
        assert error.sqlstate == "42501" and "withheld" in error.message, sql
        return True
    return False


def lacks(chain, sql, node=SITE):
    return is_withheld(lambda sql: chain.run(node, sql), sql)


def agree(chain, *tables, site=SITE):
    for sql in (f"SELECT * FROM {table} ORDER BY 1" for table in tables):
        assert chain.run(site, sql) == chain.run(HUB, sql)


def test_no_byte_of_another_table_reaches_a_site(received, chain, monkeypatch):
    monkeypatch.setattr(replicator, "ENTRY_BYTES", 20_000)
    many = f"SELECT {SECRET} || n, repeat({SECRET}, 5) FROM generate_series(1, 3000) n"
    scripts = f"""
        BEGIN; UPDATE pay SET note = note || 1; UPDATE item SET name = 'row-shown'; NOTIFY n; COMMIT
        SELECT xmin FROM pay; UPDATE pay SET note = note; SELECT txid_current()
        BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT FROM pay WHERE who = {SECRET}; UPDATE item SET id = 2; COMMIT
        BEGIN; SELECT FROM pay FOR UPDATE; SELECT pg_notify('n', {SECRET}); INSERT INTO sale DEFAULT VALUES; COMMIT
        CREATE FUNCTION top() RETURNS text STABLE LANGUAGE sql AS 'SELECT max(who) FROM pay'
        ALTER TABLE pay ADD a text DEFAULT top(); ALTER TABLE pay ADD b text GENERATED ALWAYS AS (who || note) STORED
        CREATE UNIQUE INDEX ON pay (lower(who)); ALTER TABLE maker ALTER margin TYPE varchar USING margin || 'x'
        CREATE TABLE copied AS TABLE pay; CREATE MATERIALIZED VIEW kept AS TABLE pay; REFRESH MATERIALIZED VIEW kept
        INSERT INTO pay {many}; ALTER TABLE pay ADD c text DEFAULT top() || random(); DELETE FROM pay WHERE who LIKE '%1'
        BEGIN; INSERT INTO copied (who, note) {many}; INSERT INTO item VALUES (3, 'large'); COMMIT
        SELECT lo_from_bytea(0, convert_to({SECRET}, 'UTF8')); ANALYZE
        CREATE DATABASE payroll; CREATE TABLE doomed AS TABLE pay; DROP TABLE doomed; TRUNCATE copied
    """
    for script in scripts.strip().splitlines():
        chain.everywhere(*script.split(";"))
        agree(chain, "item")
    with pytest.raises(exdbsql.IntegrityError):
        chain.run(HUB, f"INSERT INTO pay VALUES ({SECRET})")
    chain.restart(SITE)
    chain.made.ready(SITE)
    agree(chain, "item")
    reads = "TABLE pay", "TABLE copied", "TABLE kept", "SELECT top()", "TABLE pg_largeobject", "SELECT lo_get(1)"
    assert [sql for sql in reads if not lacks(chain, sql)] == []
    assert chain.run(SITE, "SELECT count(*) FROM pg_stats WHERE tablename = 'pay'") == [(0,)]
    chain.stop(SITE)
    assert files_with(chain, MARKER, HUB) and files_with(chain, b"row-shown") and not files_with(chain, MARKER)
    assert [text in b"".join(received) for text in (b"row-shown", MARKER)] == [True, False]


def test_a_site_follows_commits_and_ddl_without_snapshots(chain, snapshots):
    """The site lacks the rows that decide these outcomes."""
    scripts = """
        INSERT INTO maker VALUES ('best'); INSERT INTO item VALUES (2, 'jam', 'best'); DELETE FROM item WHERE id = 1
        ALTER TABLE item ADD FOREIGN KEY (maker) REFERENCES maker; ALTER TABLE item ADD n int DEFAULT random() * 9
        BEGIN; ALTER TABLE maker ADD city text NOT NULL DEFAULT 'x'; CREATE TABLE t AS TABLE item; UPDATE item SET n = 1; COMMIT
        ALTER TABLE sale ADD paid bool DEFAULT true; ALTER TABLE item RENAME name TO title; ALTER TABLE pay RENAME TO wage
        BEGIN; SELECT txid_current(); TRUNCATE item; INSERT INTO item VALUES (5, 'nut', 'acme'); COMMIT; CREATE ROLE other
    """
    chain.run(SITE, "INSERT INTO sale (note) VALUES ('own')")
    for script in scripts.strip().splitlines():
        chain.everywhere(*script.split(";"))
        agree(chain, "item")
    assert chain.run(SITE, "SELECT note, paid FROM sale") == [("own", True)]
    assert chain.run(SITE, "SELECT txid_status(1000)") == [("committed",)]
    assert lacks(chain, "TABLE t") and lacks(chain, "TABLE wage") and snapshots == []
    engines = [chain.made.databases[node].engine for node in (HUB, SITE)]
    assert engines[HUB].applied_position == engines[SITE].applied_position


def test_a_site_learns_the_outcome_of_an_entry_that_aborts(chain, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.commits.check_commit", lambda *_: None)
    with chain.connect(HUB) as late:
        late.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        late.execute("UPDATE pay SET note = 'late'")
        late.execute("UPDATE item SET name = 'aborted'")
        chain.run(HUB, "SET row_locks = optimistic", "UPDATE pay SET note = 'first'")
        with pytest.raises(exdbsql.ConflictError):
            late.execute("COMMIT")
    chain.everywhere("INSERT INTO item VALUES (2, 'jam')")
    agree(chain, "item")
    hub, site = (chain.node(node)._runtime.replica.applier.check.hash.value for node in (HUB, SITE))
    assert hub == site != 0 and not files_with(chain, b"aborted")


@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_grant_brings_the_rows_and_a_revocation_removes_them(chain, storage):
    chain.everywhere(f"ALTER TABLE pay SET (storage = {storage})")
    chain.run(SITE, "INSERT INTO sale (note) VALUES ('unshipped')")
    steps = {
        "GRANT SELECT (who) ON pay TO sites": False,
        "GRANT SELECT (note) ON pay TO site1": True,
        "ALTER TABLE pay ADD extra int": False,
        "GRANT pg_read_all_data TO sites": True,
        "ALTER TABLE pay ENABLE ROW LEVEL SECURITY; ALTER ROLE site1 BYPASSRLS": False,
        "ALTER TABLE pay DISABLE ROW LEVEL SECURITY": True,
        "ALTER ROLE site1 NOINHERIT": False,
        "GRANT SELECT ON pay TO PUBLIC": True,
        "REVOKE USAGE ON SCHEMA public FROM PUBLIC": False,
        "GRANT USAGE ON SCHEMA public TO site1": True,
        "DO $$ BEGIN EXECUTE format('REVOKE ALL ON DATABASE %I FROM PUBLIC', current_database()); END $$": False,
    }
    with chain.client(SITE) as reader, chain.connect(SITE) as listener:
        listener.execute("LISTEN n")
        for script, is_given in steps.items():
            chain.everywhere(*([script] if "$$" in script else script.split(";")))
            assert is_withheld(reader.execute, "SELECT count(*) FROM pay") != is_given, script
            assert not is_given or reader.execute("SELECT who FROM pay").fetchall() == [(MARKER.decode(),)]
        assert list(listener.notifies(timeout=0)) == []
    assert chain.run(SITE, "SELECT note FROM sale") == [("unshipped",)]
    if storage == "memory":  # A table file keeps deleted rows until its compaction.
        eventually(lambda: not files_with(chain, MARKER), "the site's files lose the rows")


def test_partitions_and_views(chain):
    chain.everywhere(
        "CREATE TABLE price (id int PRIMARY KEY) PARTITION BY RANGE (id)",
        *(f"CREATE TABLE price{n} PARTITION OF price FOR VALUES FROM ({n}) TO ({n + 1})" for n in (1, 2)),
        "INSERT INTO price VALUES (1), (2)",
        "CREATE VIEW names AS SELECT who FROM pay",
        "GRANT SELECT ON price1, names TO sites",
    )
    assert [lacks(chain, f"TABLE {name}") for name in ("price", "price1", "price2", "names")] == [
        True,
        False,
        True,
        True,
    ]
    assert "pay" in chain.run(SITE, "SELECT pg_get_viewdef('names')")[0][0]
    chain.everywhere("GRANT SELECT ON price TO sites")
    agree(chain, "price")


def test_tools_do_not_take_a_withheld_table_for_an_empty_one(chain):
    assert lacks(chain, "SELECT table_digest('pay')") and lacks(chain, "SELECT exdb_segment('pay')")
    assert {row[0]: row[3] for row in chain.run(SITE, "SHOW TABLES")} == {
        "item": 1,
        "maker": None,
        "pay": None,
        "sale": 0,
    }
    with chain.client(SITE) as con:
        [(tables,)] = con.execute("SELECT exdb_status() -> 'tables'")
        assert {one["name"] for one in json.loads(tables) if one["rows"] is None} == {"maker", "pay"}
        assert is_withheld(lambda _: write_dump(con, len, lambda *_: None, one_node=True), "dump")


def test_sites_with_other_grants_get_other_entries(tmp_path, snapshots):
    with confined_chain(tmp_path, SCHEMA, voters=3, sites=2, setup=[*SETUP, "GRANT SELECT ON pay TO site4"]) as chain:
        snapshots.clear()
        chain.stop(4)
        for node in chain.voters:
            chain.run(node, f"ALTER CLUSTER TRANSFER LEADERSHIP TO NODE {node}")
            chain.everywhere(
                "BEGIN", f"INSERT INTO pay VALUES ({SECRET} || {node})", "UPDATE item SET id = id + 1", "COMMIT"
            )
        chain.start(4)
        chain.made.ready(4)
        chain.everywhere("BEGIN", "UPDATE pay SET note = who", "UPDATE item SET id = id + 1", "COMMIT")
        agree(chain, "item", "pay", site=4)
        agree(chain, "item", site=3)
        assert lacks(chain, "TABLE pay", 3) and not files_with(chain, MARKER, 3) and snapshots == []


@pytest.mark.parametrize("role", ["exdb", "pg_read_all_data"])
def test_the_rights_of_one_site_are_not_taken_for_those_of_another(tmp_path, role):
    with confined_chain(tmp_path, SCHEMA, sites=2) as chain:
        chain.everywhere(f"GRANT {role} TO site1")
        assert [lacks(chain, "TABLE pay", site) for site in (1, 2)] == [False, True]
        chain.everywhere(f"GRANT {role} TO site2", f"REVOKE {role} FROM site1")
        assert [lacks(chain, "TABLE pay", site) for site in (1, 2)] == [True, False]


@pytest.mark.parametrize("table", ["sale", "memo"])
def test_no_default_carries_withheld_rows_into_a_node_local_table(chain, table):
    chain.run(
        HUB,
        "CREATE LOCAL TABLE memo (id int)",
        "CREATE FUNCTION top() RETURNS text STABLE LANGUAGE sql AS 'SELECT max(who) FROM pay'",
        "CREATE DOMAIN topmost AS text DEFAULT top()",
    )
    for column in (
        "text DEFAULT lower(top())",
        "topmost",
        "text DEFAULT top(), ALTER a DROP DEFAULT",
        "text DEFAULT table_digest('pay')",
    ):
        with pytest.raises(exdbsql.DdlNotSupportedError, match="may read rows that are withheld"):
            chain.run(HUB, f"ALTER TABLE {table} ADD a {column}")
    chain.everywhere(
        f"ALTER TABLE {table} ADD a text, ADD b date DEFAULT now()", f"ALTER TABLE {table} ALTER a SET DEFAULT top()"
    )
    assert not files_with(chain, MARKER)


def test_a_site_does_not_take_a_commit_of_the_hub_for_void(chain):
    incarnation, position = chain.node(HUB).place
    chain.everywhere("BEGIN", "INSERT INTO item VALUES (2, 'jam')", "COMMIT")
    name = list(chain.made.databases[HUB].replication.log.named._names)[-1]
    chain.restart(HUB)
    chain.made.ready(HUB, SITE)
    chain.everywhere("DELETE FROM item")
    ask = f"SHOW TRANSACTION STATUS 'c-0-{incarnation:x}-{position:x}-{name.hex()}'"
    assert [chain.run(node, ask)[0][-1] for node in (HUB, SITE)] == ["committed", "unknown"]


def test_a_site_that_lags_behind_the_kept_fates_gets_a_snapshot(chain, monkeypatch, snapshots):
    monkeypatch.setattr(site_log, "KEPT_FATES", 2)
    chain.stop(SITE)
    chain.run(HUB, *(f"INSERT INTO item VALUES ({n}, 'item {n}')" for n in range(2, 12)))
    chain.start(SITE)
    chain.made.ready(SITE)
    agree(chain, "item")
    assert snapshots == [SITE]


def test_a_site_gets_its_ranges_of_many_sequences_at_once(chain):
    tables = [f"CREATE DISTRIBUTED TABLE t{n} (id serial PRIMARY KEY)" for n in range(20)]
    chain.everywhere("BEGIN", *tables, "COMMIT")
    chain.run(SITE, *(f"INSERT INTO t{n} DEFAULT VALUES" for n in range(20)))
    hub, site = (chain.made.databases[node].engine.sequences for node in (HUB, SITE))
    eventually(lambda: hub.upcoming == site.upcoming, "the site has followed the grants")


def check_copy(con):
    """Grants on a copy bring no rows, and its own tables are whole."""
    con.autocommit = True
    con.execute("GRANT ALL ON pay TO sites")
    con.execute("ALTER TABLE pay ADD n int DEFAULT random()")
    con.execute("CREATE TABLE own AS SELECT id FROM item")
    assert con.execute("TABLE own").fetchall() == [(1,)]
    refused = (
        "TABLE pay",
        "CREATE TABLE copied AS TABLE pay",
        "INSERT INTO pay VALUES ('x')",
        "INSERT INTO item VALUES (2, 'x', 'acme')",
    )
    assert [sql for sql in refused if not is_withheld(con.execute, sql)] == []


def test_the_backup_of_a_site_has_no_empty_table(chain, tmp_path):
    with chain.connect(SITE) as con:
        con.backup(tmp_path / "backup", all_nodes=False)
    exdbsql.restore(tmp_path / "backup", tmp_path / "copy", allow_partial=True)
    for _ in range(2):
        with exdbsql.connect(tmp_path / "copy") as con:
            assert is_withheld(con.execute, "TABLE maker")
    with exdbsql.connect(tmp_path / "copy") as con:
        check_copy(con)


def test_a_forced_recovery_of_a_site_has_no_empty_table(chain):
    chain.stop(HUB)
    chain.restart(SITE, confined=False, hub_only=False)
    chain.run(SITE, "ALTER CLUSTER FORCE RECOVERY")
    with chain.connect(SITE) as con:
        check_copy(con)
