"""Transaction IDs and sequence values on a site that cannot reach its hub."""

from dataclasses import replace

import pytest

import exdbsql
from exdbsql.cluster.host import current_reads, proposal_timeout
from exdbsql.replication.ranges.sizes import RangedSequences
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.objects.admissions import Admission
from waiting import eventually

from ..confined_chain import confined_chain
from ..real_nodes import nodes

SCHEMA = """
CREATE TABLE item (id serial PRIMARY KEY, writer bigint);
CREATE SEQUENCE audit_no; CREATE SEQUENCE invoice_no;
CREATE DISTRIBUTED TABLE invoice (
    no text PRIMARY KEY DEFAULT 'INV-' || nextval('invoice_no'), audit integer, writer bigint
);
"""
SELL = "INSERT INTO invoice (audit, writer) SELECT nextval('audit_no'), txid_current() FROM generate_series(1, 2500)"
HUB, SITE = 0, 1


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(current_reads, "NO_QUORUM_MS", 50)
    monkeypatch.setattr(proposal_timeout, "GRACE_S", 0.05)


@pytest.fixture(params=["confined", "trusted"])
def offline(request, tmp_path):
    """Yields the nodes, after the hub has sold and stopped, and a function that restarts the site."""
    if request.param == "confined":
        with confined_chain(tmp_path, SCHEMA) as chain:
            chain.everywhere("GRANT USAGE ON SEQUENCE audit_no, invoice_no TO sites")
            await_ranges(chain.made)
            chain.stop(HUB)
            yield chain.made, lambda: chain.restart(SITE)
    else:
        with nodes(tmp_path, (1, 0), SCHEMA, start=False, is_disk=True) as made:
            start_trusted(made)
            made.crash(HUB)
            yield made, lambda: (made.crash(SITE), made.start(SITE, hub_only=True))


def start_trusted(made):
    made.start(HUB), made.start(SITE, hub_only=True)
    made.ready()


def await_ranges(made):
    engine = made.databases[SITE].engine
    wanted = [engine.dictionary.sequences[name].id for name in ("audit_no", "invoice_no")]
    ledgers = engine.sequences.ledgers
    eventually(lambda: all(one in ledgers and SITE in ledgers[one].holdings for one in wanted), "the site has ranges")


def one(con, query):
    return con.execute(query).fetchone()[0]


@pytest.mark.slow
@pytest.mark.parametrize("offline", ["confined"], indirect=True)
def test_an_offline_site_numbers_its_rows_and_transactions(offline):
    made, restart = offline
    for _ in range(2):
        with made.connect(SITE) as con:
            con.execute(SELL), con.execute(SELL)
            assert one(con, "SELECT nextval('audit_no')") > one(con, "SELECT max(audit) FROM invoice")
        restart()
    counts = "SELECT count(*), count(DISTINCT audit), count(DISTINCT writer) FROM invoice"
    assert made.connect(SITE).execute(counts).fetchone() == (10_000, 10_000, 4)


@pytest.mark.slow
def test_a_site_id_lasts_for_its_transaction_and_has_no_outcome(offline):
    con = offline[0].connect(SITE)
    con.execute("BEGIN")
    first, _ = one(con, "SELECT txid_current()"), con.execute("SAVEPOINT s")
    con.execute("ROLLBACK TO s")
    assert one(con, "SELECT pg_current_xact_id()::text") == str(first)
    assert one(con, f"SELECT txid_status({first})") == "in progress"
    con.execute("COMMIT")
    assert len({first, one(con, "SELECT txid_current()"), one(con, "SELECT txid_current()")}) == 3
    for call in (f"txid_status({first})", "txid_current_snapshot()", f"txid_visible_in_snapshot({first}, '5:5:')"):
        with pytest.raises(exdbsql.NotSupportedError, match="site"):
            con.execute(f"SELECT {call}")


@pytest.mark.slow
def test_a_trusted_site_writes_replicated_rows_only_with_an_id_of_the_cluster(tmp_path):
    with nodes(tmp_path, (1, 0), SCHEMA, start=False, is_disk=True) as made:
        start_trusted(made)
        site = made.connect(SITE)
        made.crash(HUB)
        site.execute("BEGIN"), site.execute("SELECT txid_current()")
        made.start(HUB)
        eventually(made.databases[SITE].replication.can_commit)
        site.execute("INSERT INTO item VALUES (0, txid_current())")
        with pytest.raises(exdbsql.OperationalError, match="aborted") as error:
            site.execute("COMMIT")
        assert error.value.sqlstate == "40001"
        assert max(one(made.connect(node), "SELECT nextval('audit_no')") for node in (SITE, HUB)) < 100, "no grant"
        insert = "INSERT INTO item (writer) VALUES (txid_current()) RETURNING id"
        assert max(one(made.connect(node), insert) for node in (SITE, HUB, SITE)) < 100, "its keys need no ranges"
        assert one(site, "SELECT bool_and(txid_status(writer) = 'committed') FROM item")


@pytest.mark.slow
def test_only_a_granted_sequence_loses_its_order(tmp_path):
    with confined_chain(tmp_path, SCHEMA, voters=2, setup=["GRANT USAGE ON invoice_no TO sites"]) as chain:
        assert [one(chain.connect(node), "SELECT nextval('audit_no')") for node in (0, 1, 0)] == [1, 2, 3]
        with pytest.raises(exdbsql.Error, match="confined site"):
            chain.run(2, "SELECT nextval('audit_no')")
        chain.everywhere("GRANT USAGE ON audit_no, item_id_seq TO PUBLIC")
        for name in ("audit_no", "item_id_seq"):
            values = [one(chain.connect(node), f"SELECT nextval('{name}')") for node in (0, 1, 2, 0, 1, 2)]
            assert len(set(values)) == 6
        assert values[0] < values[1] < values[3] < values[4], "it fills a replicated table"


@pytest.mark.parametrize(
    ("column", "size"),
    [
        ("text DEFAULT 'INV-' || nextval('s')", 1_000_000),
        ("text DEFAULT format('INV-%s', nextval('s'))", 1_000_000),
        ("text DEFAULT 'INV-' || lpad(nextval('s')::text, 6, '0')", 7000),
        ("text DEFAULT lpad('A' || nextval('s'), 3)", 1000),
        ("text DEFAULT right('0000000' || nextval('s'), 7)", 70_000),
        ("text DEFAULT to_char(now(), 'YYYY') || to_char(nextval('s'), 'FM00000000')", 700_000),
        ("varchar(11) DEFAULT 'INV-' || nextval('s')", 70_000),
        ("numeric(6) DEFAULT nextval('s')", 7000),
        ("integer DEFAULT nextval('s')", 10_000_000),
    ],
)
def test_a_range_suits_the_digits_of_its_column(column, size):
    plain = exdbsql.load_dictionary(f"CREATE SEQUENCE s; CREATE LOCAL TABLE t (a {column})")
    granted = plain.with_all(parse_ddl(f"AS ROLE exdb {one}")[0] for one in ("CREATE ROLE r", "GRANT USAGE ON s TO r"))
    granted = granted.changed(access=replace(granted.access, admissions={SITE: Admission(SITE, "", "r")}))
    (for_site,), (elsewhere,) = (RangedSequences().of(one).values() for one in (granted, plain))
    assert for_site.size(1, is_durable=True) == size
    assert elsewhere.size(1, is_durable=True) == (size if column.startswith("integer") else 1000)
    assert list(RangedSequences().of(granted, has_level_6=False).values()) == [elsewhere]
    if size == 7000:
        assert for_site.size(990_000, is_durable=True) < 1000, "the ranges shrink before the digits run out"
