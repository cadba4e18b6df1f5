"""The table parameter on_error, the view exdb_quarantine and the statement QUARANTINE. Node 0 is the hub."""

import re

import psycopg
import pytest

import exdbsql
from exdbsql.engine.distributed import pieces, quotas
from exdbsql.engine.distributed.merge_target import MergeTarget
from exdbsql.engine.distributed.rejections import Rejections
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.integrity.constraints import pending_conflict

from ..auth.test_login_in_cluster import serving
from ..real_nodes import nodes

SCHEMA = """
CREATE DISTRIBUTED TABLE customer (id int PRIMARY KEY, email text CONSTRAINT u UNIQUE) WITH (on_error = 'quarantine');
CREATE DISTRIBUTED TABLE sale (id int PRIMARY KEY, customer int REFERENCES customer);
CREATE DISTRIBUTED TABLE line (sale int REFERENCES sale);
"""
SEND = "SCATTER ALL TO 0"
HELD = [("customer", "23505"), ("sale", "23503"), ("line", "23503")]


def run(con, script):
    for text in script.split(";"):
        cursor = con.execute(text)
    return cursor.fetchall() if cursor.description else None


def held(con):
    return run(con, "SELECT relname, sqlstate FROM exdb_quarantine ORDER BY 2 DESC, 1 DESC")


def sales(con):
    return run(con, "SELECT count(*) FROM sale")[0][0]


@pytest.fixture(params=["small", pytest.param("spilled", marks=[pytest.mark.slow, pytest.mark.rocksdb])])
def chain(request, tmp_path, monkeypatch):
    """The site has sent 30 sales. One is to customer 3, whose address the hub has given to customer 2."""
    if request.param == "spilled":
        monkeypatch.setattr(pieces, "PIECE_ROWS", 2)
        monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=1000))
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        hub, site = made.connect(0), made.connect(1)
        run(hub, "INSERT INTO customer VALUES (2, 'b')")
        run(site, "INSERT INTO customer VALUES (1, 'a'), (3, 'b'); INSERT INTO sale VALUES (0, 3)")
        run(site, f"INSERT INTO sale SELECT generate_series(1, 29), 1; INSERT INTO line VALUES (0), (1); {SEND}")
        assert (sales(hub), held(hub)) == (29, HELD)
        yield made, hub, site


def test_the_warning_and_the_hints_name_statements_that_work(chain):
    _, hub, site = chain
    (listing,) = re.findall(r"TABLE \w+", site.take_notices()[0])
    assert len(run(hub, listing)) == len(HELD)
    for guess in (
        "SHOW QUARANTINE",
        "SHOW quarantined FROM sale",
        "SHOW exdb_quarantine",
        "QUARANTINE",
        "QUARANTINE a",
    ):
        with pytest.raises(exdbsql.ProgrammingError) as raised:
            hub.execute(guess)
        assert re.findall(r"TABLE \w+|QUARANTINE \w+ \w+", raised.value.hint) == [listing, "QUARANTINE RETRY ALL"]
    run(hub, "DELETE FROM customer WHERE id = 2; QUARANTINE RETRY ALL")
    assert run(hub, listing) == []


def test_a_site_keeps_its_quarantined_rows_until_it_has_corrected_them(chain):
    _, hub, site = chain
    assert "node 0 has quarantined 1 row of table customer" in site.take_notices()[0]
    ((*entry, reason),) = run(
        hub,
        "SELECT node, action, key::text, row_data ->> 'email', reason FROM exdb_quarantine WHERE relname = 'customer'",
    )
    assert entry == [1, "write", '{"id": 3}', "b"]
    assert "(email)=(b)" in reason
    assert run(site, "EVICT sale RECEIVED BY 0 CASCADE") == [("line", 1, 0), ("sale", 29, 1)]
    run(site, f"INSERT INTO sale VALUES (30, 1); {SEND}")
    assert (sales(hub), held(hub)) == (30, HELD)
    run(site, f"UPDATE customer SET email = 'c' WHERE id = 3; {SEND}")
    assert (sales(hub), held(hub)) == (31, [])
    assert site.scatter(None, [0]).total == 0


@pytest.mark.parametrize("repair", ["DELETE FROM customer WHERE id = 2", "ALTER TABLE customer DROP CONSTRAINT u"])
def test_a_retry_needs_no_sender_and_follows_a_restart(chain, repair):
    made, _, _ = chain
    made.crash(1)
    made.crash(0)
    made.start(0)
    made.ready()
    hub = made.connect(0)
    assert run(hub, "QUARANTINE RETRY ALL") == [("customer", 0, 1), ("line", 0, 1), ("sale", 0, 1)]
    assert run(hub, f"{repair}; QUARANTINE RETRY sale, customer FROM 5") == [("customer", 0, 0), ("sale", 0, 0)]
    assert run(hub, "QUARANTINE RETRY ALL FROM 1") == [("customer", 1, 0), ("line", 1, 0), ("sale", 1, 0)]
    assert (sales(hub), held(hub)) == (30, [])
    made.start(1)
    made.ready()
    assert hub.gather(None, [1]).total == 0


def test_a_discarded_change_is_logged_and_undone_on_its_sender(chain):
    made, hub, site = chain
    run(hub, "CREATE USER ann PASSWORD 'sesame'")
    with (
        serving(made.databases[0]) as service,
        psycopg.connect(f"postgresql://ann:sesame@{service.address}/{service.database.name}") as con,
    ):
        assert held(con) == []
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            con.execute("QUARANTINE DISCARD line")
        con.rollback()
        run(hub, "GRANT ALL ON line TO ann")
        for sale in (1, 0):
            assert con.execute("QUARANTINE DISCARD line WHERE sale = %s", [sale]).fetchall() == [("line", 1 - sale, 0)]
    run(hub, "QUARANTINE DISCARD ALL")
    run(site, f"{SEND}; GATHER ALL FROM 0")
    assert run(hub, "SELECT rule FROM exdb_conflicts") == [("discard",)] * 3
    assert held(hub) == held(site) == []
    assert run(site, "SELECT id FROM customer ORDER BY 1") == [(1,), (2,)]


def test_the_delete_of_a_referenced_row_waits_for_its_children(chain):
    _, hub, site = chain
    run(site, f"INSERT INTO customer VALUES (4, 'd'); {SEND}; DELETE FROM customer WHERE id = 4")
    run(hub, "INSERT INTO sale VALUES (40, 4); GATHER ALL FROM 1")
    assert run(hub, "SELECT row_data ->> 'email' FROM exdb_quarantine WHERE action = 'delete'") == [("d",)]
    assert run(hub, "DELETE FROM sale WHERE id = 40; QUARANTINE RETRY customer") == [("customer", 1, 1)]
    assert run(hub, "SELECT id FROM customer ORDER BY 1") == [(1,), (2,)]


def test_an_exchange_renews_the_entries_of_an_altered_table(chain):
    _, hub, _ = chain
    run(hub, "ALTER TABLE customer ADD note text DEFAULT 'x'")
    assert run(hub, "QUARANTINE RETRY customer") == [("customer", 0, 1)]
    assert run(hub, "GATHER ALL FROM 1; SELECT max(row_data ->> 'note') FROM exdb_quarantine") == [("x",)]
    assert run(hub, "ALTER TABLE customer DROP note; QUARANTINE DISCARD customer") == [("customer", 1, 0)]
    assert held(hub) == HELD[1:]


@pytest.mark.parametrize(
    ("change", "sqlstate"),
    [
        ("INSERT INTO sale SELECT -generate_series(1, 1000), 3", "54000"),
        ("ALTER TABLE customer RESET (on_error)", "23505"),
    ],
)
@pytest.mark.parametrize("chain", ["small"], indirect=True)
def test_without_room_in_a_quarantine_the_exchange_fails(chain, change, sqlstate, monkeypatch):
    monkeypatch.setattr(quotas, "SENDER_ROWS", 1000)
    _, hub, site = chain
    with pytest.raises(exdbsql.Error) as caught:
        run(site, f"{change}; INSERT INTO sale VALUES (30, 1); {SEND}")
    assert (caught.value.sqlstate, sales(hub), held(hub)) == (sqlstate, 29, HELD)
    assert run(hub, "SELECT exdb_status()::jsonb #>> '{tables,0,quarantined,1}'") == [("1",)]


def test_only_distributed_tables_have_the_parameter_and_partitions_inherit_it(database):
    with database.connect() as con:
        con.autocommit = True
        for kind, value in (("LOCAL", "quarantine"), ("DISTRIBUTED", "skip")):
            with pytest.raises(exdbsql.Error, match="on_error"):
                con.execute(f"CREATE {kind} TABLE q (n int) WITH (on_error = {value})")
        run(
            con,
            "CREATE DISTRIBUTED TABLE q (n int) PARTITION BY LIST (n); CREATE TABLE q1 PARTITION OF q FOR VALUES IN (1)",
        )
        run(con, "ALTER TABLE q SET (on_error = quarantine); CREATE TABLE q2 PARTITION OF q DEFAULT")
        run(con, "CREATE DISTRIBUTED TABLE r WITH (on_error = quarantine) AS SELECT 1")
    assert database.engine.dictionary.to_sql().count("on_error = 'quarantine'") == 4


def test_dependents_stay_aside_without_their_parent(chain):
    _, hub, site = chain
    run(site, "INSERT INTO sale VALUES (30, 1); SCATTER sale TO 0")
    run(hub, "QUARANTINE DISCARD customer; GATHER ALL FROM 1")
    assert (sales(hub), held(hub)) == (30, HELD[1:])


def test_a_node_that_has_evicted_a_row_does_not_delete_it_by_discarding(chain):
    _, hub, site = chain
    run(site, "EVICT customer WHERE id = 1 RECEIVED BY 0 CASCADE; INSERT INTO customer VALUES (5, 'e')")
    run(hub, "UPDATE customer SET email = 'e' WHERE id = 1; SCATTER customer TO 1")
    assert run(site, "QUARANTINE DISCARD customer WHERE id = 1") == [("customer", 1, 0)]
    assert run(hub, "GATHER ALL FROM 1; SELECT count(*) FROM exdb_quarantine WHERE action = 'delete'") == [(0,)]


def test_a_chain_of_dependents_takes_one_further_attempt(chain, monkeypatch):
    (_, hub, site), attempts, repeat = chain, [], Rejections.for_next_attempt
    monkeypatch.setattr(Rejections, "for_next_attempt", lambda self: attempts.append(1) or repeat(self))
    run(
        site,
        "CREATE DISTRIBUTED TABLE r (id int PRIMARY KEY, up int REFERENCES r, u int UNIQUE) WITH (on_error = quarantine)",
    )
    run(
        site, "INSERT INTO r SELECT n, nullif(n - 1, 0), n FROM generate_series(1, 20) n; SCATTER r TO 0; DELETE FROM r"
    )
    run(site, "INSERT INTO r SELECT -n, nullif(1 - n, 0), -n FROM generate_series(1, 20) n")
    run(hub, "INSERT INTO r VALUES (99, 20, -1); GATHER r FROM 1")
    assert (len(held(hub)) - len(HELD), len(attempts)) == (40, 1)


@pytest.mark.slow
def test_a_rejected_row_takes_no_unique_value_from_another_sender(tmp_path):
    schema = "CREATE DISTRIBUTED TABLE r (id int PRIMARY KEY, a int UNIQUE, b int UNIQUE) WITH (on_error = quarantine)"
    with nodes(tmp_path, (1, 0, 0), schema) as made:
        for node, row in enumerate([(0, 0, 0), (1, 1, 0), (2, 1, 2)]):
            run(made.connect(node), f"INSERT INTO r VALUES {row}")
        assert run(made.connect(0), "GATHER r FROM 1, 2; SELECT id FROM r ORDER BY 1") == [(0,), (2,)]


def test_a_statement_is_repeated_while_an_exchange_holds_its_rows(chain, monkeypatch):
    _, hub, _ = chain
    holds = [True, True]

    def reserve(target, keys, reserve=MergeTarget.reserve):
        if holds and holds.pop():
            target._conflicts.reserved = pending_conflict(target._store, "a row")
        reserve(target, keys)

    monkeypatch.setattr(MergeTarget, "reserve", reserve)
    assert [kept for _, _, kept in run(hub, "QUARANTINE RETRY ALL")] == [1, 1, 1]
    assert not holds


@pytest.mark.slow
@pytest.mark.parametrize("has_checkpoints", [False, True])
def test_the_delete_of_a_moved_row_waits_across_restarts(tmp_path, has_checkpoints):
    def restart(node):
        if has_checkpoints:
            run(made.connect(node), "CHECKPOINT")
        made.crash(node)
        made.start(node)
        made.ready()
        return made.connect(node)

    schema = f"{SCHEMA} CREATE DISTRIBUTED TABLE guest (email text); CREATE TABLE moves (n int);"
    with nodes(tmp_path, (1, 0), schema, is_disk=True) as made:
        run(made.connect(1), f"INSERT INTO guest VALUES ('b'); INSERT INTO customer VALUES (1, 'a'); {SEND}")
        run(made.connect(0), "INSERT INTO customer VALUES (2, 'b'), (4, 'd')")
        run(made.connect(1), "UPDATE customer SET id = 5, email = 'd'")
        move = "DELETE FROM guest; INSERT INTO customer VALUES (3, 'b'); INSERT INTO moves VALUES (1)"
        run(made.connect(1), f"BEGIN; {move}; COMMIT")
        restart(1)
        run(restart(1), SEND)
        hub = restart(0)
        assert run(hub, "QUARANTINE RETRY ALL")[:2] == [("customer", 0, 3), ("guest", 0, 1)]
        assert run(hub, "QUARANTINE DISCARD customer WHERE id > 1") == [("customer", 3, 0), ("guest", 1, 0)]
        site = made.connect(1)
        assert run(site, f"{SEND}; GATHER ALL FROM 0; SELECT id FROM customer ORDER BY 1") == [(1,), (2,), (4,)]
        assert run(site, "TABLE guest") == run(hub, "TABLE guest") == [("b",)]
