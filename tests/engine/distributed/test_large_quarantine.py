"""A quarantine with more entries than a version vector has gaps: its causes, quotas, traffic and stored forms."""

from contextlib import closing

import pytest
from confined_network import ConfinedNetwork

import exdbsql
from exdbsql.engine.distributed import parking, quotas
from exdbsql.engine.durability import image
from exdbsql.engine.mvcc.dots.quarantine import Quarantine
from exdbsql.schema.distribution.knowledge import MAX_RANGES
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.types.codec import pack, unpack

ROWS = MAX_RANGES + 100
CAUSE = "(id)=(3) of table customer"
OPTIONS = "WITH (on_conflict = newest, on_error = quarantine)"


@pytest.fixture
def net():
    """Customer 3 of site 1 clashes with customer 2 of the hub."""
    net = ConfinedNetwork(
        f"CREATE DISTRIBUTED TABLE customer (id int PRIMARY KEY, email text UNIQUE) {OPTIONS}",
        f"CREATE DISTRIBUTED TABLE sale (id int PRIMARY KEY, customer int REFERENCES customer, n int) {OPTIONS}",
        f"CREATE DISTRIBUTED TABLE line (sale int REFERENCES sale) {OPTIONS}",
        "GRANT ALL ON customer, sale, line TO sites",
    )
    net.run(0, "INSERT INTO customer VALUES (2, 'b')")
    net.run(1, "INSERT INTO customer VALUES (1, 'a'), (3, 'b')")
    yield net
    net.close()


def sell(net, rows=ROWS):
    """The odd sales depend on the clash."""
    net.run(1, f"INSERT INTO sale SELECT i, 1 + i % 2 * 2 FROM generate_series(1, {2 * rows}) i")


def sent(net):
    return net.scatter(1, 0).travelled.get(("sale", 1, 0), 0)


def count(net, source, node=0):
    return net.run(node, f"SELECT count(*) FROM {source}")[0][0]


def resolve(net, keep):
    return net.hosts[0].do("resolve_quarantined", dict.fromkeys(("customer", "sale", "line")), None, keep=keep)


@pytest.mark.slow
def test_entries_name_their_cause_and_wait_until_it_is_corrected(net, caplog):
    sell(net)
    net.run(1, "INSERT INTO line VALUES (1)")
    assert [sent(net), sent(net)] == [2 * ROWS, 0]
    assert f"{ROWS} of them depend on {CAUSE}" in caplog.text
    net.run(1, "INSERT INTO sale VALUES (0, 3)", "INSERT INTO line VALUES (3)", "UPDATE sale SET n = 1 WHERE id = 5")
    net.run(1, "UPDATE sale SET customer = 1 WHERE id = 7")
    assert sent(net) == 3
    causes = net.run(
        0, "SELECT relname, substring(reason, 'waits for (.*)'), count(*) FROM exdb_quarantine GROUP BY 1, 2"
    )
    assert causes == [("customer", None, 1), ("line", CAUSE, 2), ("sale", CAUSE, ROWS)]
    assert net.evict(1, 0).kept["sale"] >= ROWS
    net.hosts[0].engine.clock_us = lambda now=net.hosts[0].engine.clock_us: now() + parking.FIRST_DELAY_US
    assert [bool(sent(net)), sent(net)] == [True, 0]
    net.run(1, "UPDATE customer SET email = 'c' WHERE id = 3")
    assert [bool(sent(net)) for _ in range(3)] == [False, True, False]
    assert [count(net, one) for one in ("sale", "line", "exdb_quarantine")] == [2 * ROWS + 1, 2, 0]
    assert not net.hosts[0].engine.tables["sale"].distributed.knowledge.is_partial


@pytest.mark.slow
def test_a_repeat_does_not_merge_a_received_row_again(net):
    sell(net)
    sent(net)
    net.run(0, "UPDATE sale SET n = 7")
    net.everywhere("ALTER TABLE sale ADD note text")
    assert sent(net) > ROWS
    assert (count(net, "sale WHERE n = 7"), count(net, "exdb_conflicts")) == (ROWS, 0)
    assert count(net, "exdb_quarantine WHERE row_data ? 'note'") == ROWS


@pytest.mark.slow
@pytest.mark.parametrize("keep", [None, "accept", "discard"])
def test_a_statement_resolves_all_entries_for_good(net, keep):
    sell(net)
    sent(net)
    net.run(0, "DELETE FROM customer WHERE id = 2")
    assert resolve(net, keep).resolved == {"customer": 1, "sale": ROWS, "line": 0}
    assert not net.scatter(1, 0).travelled
    net.gather(1, 0)
    assert count(net, "sale") == count(net, "sale", 1) == ROWS * (1 if keep == "discard" else 2)


@pytest.mark.parametrize(
    ("limits", "words"),
    [
        ({"SENDER_ROWS": 50}, "more than 50 rows or .. MB of node 1"),
        ({"SENDER_ROWS": 50, "MOST_TOTAL_BYTES": 1}, "one exchange cannot quarantine more than 50 rows"),
        ({"MOST_SENDER_BYTES": 2000}, "MB of node 1"),
    ],
)
def test_an_exchange_beyond_a_quota_fails_and_names_the_cause(net, monkeypatch, caplog, limits, words):
    for name, value in limits.items():
        monkeypatch.setattr(quotas, name, value)
    sell(net, 100)
    with pytest.raises(OperationalError, match=words) as caught:
        sent(net)
    assert (caught.value.sqlstate, caught.value.detail, count(net, "exdb_quarantine")) == ("54000", None, 0)
    assert caught.value.message.endswith(CAUSE)
    assert f"{CAUSE}: duplicate key" in caplog.text


def test_the_quota_of_a_site_covers_all_tables_and_spares_other_sites(net, monkeypatch):
    monkeypatch.setattr(quotas, "SENDER_ROWS", 50)
    sell(net, 30)
    sent(net)
    net.run(1, "INSERT INTO line SELECT 1 FROM generate_series(1, 30)")
    with pytest.raises(OperationalError, match="of node 1"):
        net.hosts[1].do("scatter", ["line"], [0])
    net.run(2, "INSERT INTO customer VALUES (4, 'b')")
    assert net.scatter(2, 0).quarantined == {("customer", 0): 1}


def test_all_senders_share_a_quota(net, monkeypatch):
    net.open(10)
    net.run(10, f"CREATE DISTRIBUTED TABLE customer (id int PRIMARY KEY, email text UNIQUE) {OPTIONS}")
    sent(net)
    (usage,) = net.hosts[0].engine.tables["customer"].distributed.conflicts.quarantine.usage.values()
    monkeypatch.setattr(quotas, "MOST_TOTAL_BYTES", usage.stored_bytes * 5 // 2)
    for node in (2, 10):
        net.run(node, f"INSERT INTO customer VALUES ({node + 2}, 'b')")
    net.scatter(2, 0)
    with pytest.raises(OperationalError, match=r"MB of all nodes; the first rejected row is \(id\)=\(12\)"):
        net.scatter(10, 0)


def test_single_entries_are_joined_into_blocks(net):
    for key in range(20):
        net.run(1, f"INSERT INTO sale VALUES ({key}, 3)")
        sent(net)
    stored = net.hosts[0].engine.tables["sale"].distributed.conflicts.quarantine
    assert len(stored.blocks) < 8
    assert sorted(one.key for one in Quarantine(unpack(pack(stored.to_wire())))) == list(range(20))


@pytest.mark.parametrize("is_damaged", [False, True])
def test_an_image_has_the_entries_and_a_lost_one_is_not_received(net, is_damaged):
    sell(net, 3)
    sent(net)
    with (hub := net.hosts[0].engine).commit_lock:
        chunks = image.image(hub)
    with closing(exdbsql.connect()) as con:
        image.load(con.session.engine, (one for one in chunks if not (is_damaged and unpack(one)[0] == "quarantine")))
        dots = con.session.engine.tables["sale"].distributed
        assert (len(list(dots.conflicts.quarantine)), bool(dots.knowledge.judged)) == (
            (0, False) if is_damaged else (3, True)
        )


def test_the_form_before_level_5_is_read_and_takes_more_entries(net):
    sell(net, 5)
    sent(net)
    conflicts = net.hosts[0].engine.tables["sale"].distributed.conflicts
    pairs = [(one.dot[:2], one[:-2]) for one in conflicts.quarantine]
    conflicts.quarantine = Quarantine(pack(pairs))
    assert [one[:-2] for one in conflicts.quarantine] == [entry for _, entry in pairs]
    net.run(1, "INSERT INTO sale VALUES (0, 3)")
    sent(net)
    held = net.hosts[0].engine.tables["sale"].distributed.conflicts.quarantine
    assert held.is_packed and sorted(one.row[0] for one in held) == [0, 1, 3, 5, 7, 9]
