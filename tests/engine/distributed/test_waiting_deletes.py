"""The deletes of a commit wait while another of its changes is quarantined. Node 0 is the hub, and node 1 the site."""

from dataclasses import replace

import pytest
from confined_network import ConfinedNetwork

from exdbsql.engine.distributed import pieces
from exdbsql.engine.distributed.rejections import Rejections
from exdbsql.engine.mvcc.dots import delete_notes
from exdbsql.engine.mvcc.dots.delete_notes import Outline, Outlines
from exdbsql.engine.mvcc.tables import commit_outlines
from exdbsql.engine.placement import settings
from exdbsql.schema.errors import Error

MOVE = "DELETE FROM booking WHERE id = 1", "INSERT INTO booking VALUES (3, 'ann', 2, 1)"
POLICIES = [
    "newest_column, counters = n",
    *(pytest.param(one, marks=pytest.mark.slow) for one in ("newest", "newest_column", "error", "'greatest(day)'")),
]


@pytest.fixture(params=["trusted", "confined"])
def chain(request):
    """Ann has day 1. The hub has given day 2 to Bob, which the site does not know. Node 10 is another voter."""
    made = []

    def make(policy="newest_column"):
        options = f"WITH (on_error = quarantine, on_conflict = {policy})"
        columns = "(id int PRIMARY KEY, guest text, day int UNIQUE, n int NOT NULL)"
        made.append(
            net := ConfinedNetwork(
                f"CREATE DISTRIBUTED TABLE booking {columns} {options}",
                f"CREATE DISTRIBUTED TABLE wish {columns}",
                "GRANT ALL ON booking, wish TO sites",
                voters=(0, 10, 1) if request.param == "trusted" else (0, 10),
                sites=() if request.param == "trusted" else (1,),
            )
        )
        net.run(0, "INSERT INTO booking VALUES (1, 'ann', 1, 1), (7, 'cy', 7, 1)")
        net.run(0, "INSERT INTO wish VALUES (1, 'di', 1, 1)")
        net.scatter(0, 1, 10)
        net.run(0, "INSERT INTO booking VALUES (2, 'bob', 2, 1)")
        return net

    yield make
    for net in made:
        net.close()


def commit(net, *statements, node=1):
    net.run(node, "BEGIN", *statements, "COMMIT")


def ids(net, node, table="booking"):
    return [one for (one,) in net.run(node, f"SELECT id FROM {table}")]


def held(net, node=0):
    return net.run(node, "SELECT relname, action, (key ->> 'id')::int FROM exdb_quarantine")


def resolve(net, keep, node=0, **conditions):
    conditions = conditions or {"booking": None, "wish": None}
    return net.hosts[node].do("resolve_quarantined", conditions, None, keep=keep).resolved


def agree(net):
    for _ in range(2):
        net.scatter(1, 0)
        net.scatter(0, 1, 10)
    for table in ("booking", "wish"):
        assert net.run(0, f"TABLE {table}") == net.run(1, f"TABLE {table}") == net.run(10, f"TABLE {table}")
    assert held(net) == held(net, 1) == held(net, 10) == []
    return ids(net, 0)


@pytest.mark.sampled
@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize("move", [MOVE, ["UPDATE booking SET id = 3, day = 2 WHERE id = 1"]])
def test_a_discard_of_the_insert_brings_the_row_back(chain, policy, move):
    net = chain(policy)
    commit(net, *move)
    for _ in range(2):
        net.scatter(1, 0)
        assert (ids(net, 0), held(net)) == ([1, 2, 7], [("booking", "delete", 1), ("booking", "write", 3)])
    assert net.run(0, "SELECT sqlstate, reason FROM exdb_quarantine WHERE action = 'delete'") == [
        ("55000", "another change of the same commit is quarantined; it waits for (id)=(3) of table booking")
    ]
    assert resolve(net, "discard", booking=lambda row: row[0] == 3) == {"booking": 2}
    assert agree(net) == [1, 2, 7]
    assert net.run(1, "SELECT * FROM booking WHERE id = 1") == [(1, "ann", 1, 1)]


def test_other_changes_and_other_commits_apply(chain):
    net = chain()
    commit(net, "DELETE FROM wish", "INSERT INTO booking VALUES (4, 'di', 4, 1)")
    commit(net, *MOVE, "INSERT INTO booking VALUES (5, 'ed', 5, 1)")
    commit(net, "UPDATE booking SET id = 8 WHERE id = 7")
    net.scatter(1, 0)
    assert (ids(net, 0), ids(net, 0, "wish")) == ([1, 2, 4, 5, 8], [])


@pytest.mark.sampled
@pytest.mark.parametrize("policy", POLICIES[:2])
@pytest.mark.parametrize("way", ["site", "hub", None, "accept"])
def test_a_correction_applies_the_whole_commit(chain, way, policy):
    net = chain(policy)
    commit(net, *MOVE, "DELETE FROM wish")
    net.scatter(1, 0)
    for keep in (None, "accept"):
        assert resolve(net, keep) == {"booking": 0, "wish": 0}
        assert resolve(net, keep, wish=None) == {"wish": 0}
        assert resolve(net, keep, booking=lambda row: row[0] == 1) == {"booking": 0}
    net.run(int(way == "site"), "UPDATE booking SET day = 9 WHERE day = 2")
    net.scatter(1, 0) if way in ("site", "hub") else resolve(net, way)
    assert (ids(net, 0), ids(net, 0, "wish"), held(net)) == ([2, 3, 7], [], [])
    assert agree(net) == [2, 3, 7]


@pytest.mark.sampled
@pytest.mark.parametrize("statements", [[["booking", "wish"]], [["booking"], ["wish"]]])
def test_a_delete_waits_for_another_table(chain, statements):
    net = chain()
    commit(net, "DELETE FROM wish", "INSERT INTO booking VALUES (3, 'di', 2, 1)")
    for tables in [*statements, ["wish"]]:
        net.hosts[1].do("scatter", tables, [0])
    assert held(net) == [("booking", "write", 3), ("wish", "delete", 1)]
    assert resolve(net, "discard", booking=None) == {"booking": 1, "wish": 1}
    assert (agree(net), ids(net, 1, "wish")) == ([1, 2, 7], [1])


def test_a_delete_does_not_wait_for_a_table_that_is_never_shipped(chain):
    net = chain()
    commit(net, "DELETE FROM wish", "INSERT INTO booking VALUES (3, 'di', 3, 1)")
    net.hosts[1].do("scatter", ["wish"], [0])
    assert ids(net, 0, "wish") == held(net) == []


def test_a_row_stays_in_its_former_partition(chain):
    net = chain()
    net.everywhere(
        "CREATE DISTRIBUTED TABLE p (id int, at int, u int, PRIMARY KEY (id, at), UNIQUE (u, at)) PARTITION BY LIST (at)",
        "ALTER TABLE p SET (on_error = quarantine)",
        *(f"CREATE TABLE p{at} PARTITION OF p FOR VALUES IN ({at})" for at in (1, 2)),
        "GRANT ALL ON p, p1, p2 TO sites",
    )
    net.run(1, "INSERT INTO p VALUES (1, 1, 0)")
    net.scatter(1, 0)
    net.run(0, "INSERT INTO p VALUES (2, 2, 0)")
    net.run(1, "UPDATE p SET at = 2")
    net.scatter(1, 0)
    assert resolve(net, "discard", p2=None) == {"p1": 1, "p2": 1}
    agree(net)
    assert net.run(1, "TABLE p") == [(1, 1, 0), (2, 2, 0)]


@pytest.mark.sampled
@pytest.mark.parametrize("checksums", [0, 100])
def test_a_row_that_was_changed_again_still_belongs_to_its_commit(chain, monkeypatch, checksums):
    monkeypatch.setattr(commit_outlines, "MAX_CHECKSUMS", checksums)
    net = chain()
    net.run(1, "UPDATE booking SET id = 3 WHERE id = 1", "UPDATE booking SET day = 2 WHERE id = 3")
    net.scatter(1, 0)
    resolve(net, "discard", booking=lambda row: row[0] == 3)
    assert agree(net) == [1, 2, 7]


def test_a_later_change_of_an_applied_row_does_not_count(chain):
    net = chain()
    commit(net, "DELETE FROM wish", "INSERT INTO booking VALUES (3, 'di', 3, 1)")
    net.hosts[1].do("scatter", ["booking"], [0])
    net.run(1, "UPDATE booking SET day = 2 WHERE id = 3")
    net.scatter(1, 0)
    assert held(net) == [("booking", "write", 3)]


def test_many_moves_of_a_row_take_one_further_attempt(chain, monkeypatch):
    net, attempts, repeat = chain(), [], Rejections.for_next_attempt
    monkeypatch.setattr(Rejections, "for_next_attempt", lambda self: attempts.append(1) or repeat(self))
    net.run(1, *["UPDATE booking SET id = id + 10 WHERE guest = 'ann'"] * 20)
    net.run(1, "UPDATE booking SET day = 2 WHERE guest = 'ann'")
    net.scatter(1, 0)
    assert (ids(net, 0), len(attempts)) == ([1, 2, 7], 2)
    assert resolve(net, "discard", booking=lambda row: row[0] == 201) == {"booking": 21}
    assert agree(net) == [1, 2, 7]


@pytest.mark.sampled
@pytest.mark.parametrize(("keep", "expected"), [(None, [3, 4, 7]), ("discard", [1, 7])])
def test_a_unique_value_that_moves_to_a_new_key_waits_with_the_delete(chain, keep, expected):
    net = chain()
    commit(net, "UPDATE booking SET id = 4 WHERE id = 1", "INSERT INTO booking VALUES (3, 'ed', 2, 1)")
    net.scatter(1, 0)
    assert held(net) == [("booking", "delete", 1), ("booking", "write", 3), ("booking", "write", 4)]
    net.run(0, "DELETE FROM booking WHERE id = 2")
    resolve(net, keep)
    assert agree(net) == expected


@pytest.mark.parametrize("policy", POLICIES)
def test_a_relayed_commit_stays_together(chain, policy):
    net = chain(policy)
    commit(net, *MOVE)
    net.scatter(1, 10)
    net.gather(0, 10)
    assert (ids(net, 10), ids(net, 0)) == ([3, 7], [1, 2, 7])
    resolve(net, "discard", booking=lambda row: row[0] == 3)
    assert agree(net) == [1, 2, 7]


def test_a_site_keeps_the_keys_of_its_commit_when_a_voter_returns_the_delete(chain):
    net = chain()
    net.run(1, "UPDATE booking SET id = 3 WHERE id = 1")
    before = outlines(net, 1)
    net.scatter(1, 10)
    net.gather(1, 10)
    assert outlines(net, 1) == before


def test_deletes_wait_for_a_delete(chain):
    net = chain()
    net.everywhere("CREATE DISTRIBUTED TABLE bill (booking int REFERENCES booking)", "GRANT ALL ON bill TO sites")
    net.run(0, "INSERT INTO bill VALUES (1)")
    commit(net, "DELETE FROM wish", "DELETE FROM booking")
    for tables in (None, ["wish"]):
        net.hosts[1].do("scatter", tables, [0])
        assert (ids(net, 0), ids(net, 0, "wish")) == ([1, 2, 7], [1])
    net.run(0, "DELETE FROM bill")
    net.scatter(1, 0)
    assert (ids(net, 0), ids(net, 0, "wish")) == ([2], [])


def test_the_entry_of_another_node_keeps_no_delete_waiting(chain):
    net = chain()
    net.run(10, "INSERT INTO booking VALUES (3, 'ed', 2, 1)")
    net.scatter(10, 0)
    commit(net, "DELETE FROM wish", "INSERT INTO booking VALUES (3, 'di', 3, 1)")
    net.hosts[1].do("scatter", ["wish"], [0])
    assert held(net) == [("booking", "write", 3)]


def test_the_deletes_of_the_hub_wait_on_a_site_that_learns_no_keys(chain):
    net = chain()
    net.run(1, "INSERT INTO booking VALUES (4, 'ed', 4, 1)")
    net.run(0, "UPDATE booking SET id = 3, day = 4 WHERE id = 1")
    net.gather(1, 0)
    assert held(net, 1) == [("booking", "delete", 1), ("booking", "write", 3)]
    ((*_, packed),) = outlines(net, 1)
    assert [bool(part.checksums) for part in Outline.of(packed).parts.values()] == [not net.sites]
    net.run(1, "DELETE FROM booking WHERE id = 4")
    assert agree(net) == [2, 3, 7]


@pytest.mark.slow
@pytest.mark.rocksdb
def test_a_spilled_commit_stays_together(chain, monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_ROWS", 20)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=1000))
    net = chain()
    net.run(1, "INSERT INTO booking SELECT n, 'ed', n, 1 FROM generate_series(10, 299) n")
    net.scatter(1, 0)
    net.run(1, "UPDATE booking SET id = id + 1000, day = day + 1000", "UPDATE booking SET day = 2 WHERE id = 1001")
    assert all(part.is_open for *_, packed in outlines(net, 1) for part in Outline.of(packed).parts.values())
    net.scatter(1, 0)
    assert resolve(net, "discard", booking=lambda row: row[0] == 1001) == {"booking": 293}
    assert agree(net)[:3] == [1, 2, 7]


def outlines(net, node):
    return list(net.hosts[node].engine.tables["booking"].distributed.conflicts.deletes.outlines)


def test_only_a_commit_with_a_delete_and_another_change_has_an_outline_until_the_sweep(chain):
    net = chain()
    net.run(1, "UPDATE booking SET n = 2", "DELETE FROM booking WHERE id = 7")
    assert outlines(net, 1) == []
    net.run(1, "UPDATE booking SET id = 3")
    agree(net)
    assert outlines(net, 0) == outlines(net, 10) != []
    for _ in range(3):
        net.sweep()
    assert outlines(net, 0) == outlines(net, 1) == outlines(net, 10) == []


def test_no_outline_exists_below_level_6(chain):
    net = chain()
    net.hosts[1].engine.features.has_level_6 = lambda: False
    commit(net, *MOVE)
    assert net.hosts[1].engine.tables["booking"].distributed.conflicts.to_wire() == []


def test_the_node_with_the_most_outlines_loses_its_oldest(monkeypatch):
    monkeypatch.setattr(delete_notes, "MAX_OUTLINE_BYTES", 3500)
    kept = Outlines()
    for origin, first in [(1, 1), (2, 1), (2, 3), (2, 5)]:
        kept.add(origin, first, first + 1, bytes(800))
    kept.limit()
    assert [one[:2] for one in kept] == [(1, 1), (2, 3), (2, 5)]


@pytest.mark.parametrize(
    "change", [(9, b"\x01", 1, 1), (9, b"\x92\x01\x91\x93\x01\x01\xa1a", 1, 1), (None, ((1, ("a", 1)),), -2, 0)]
)
def test_a_malformed_note_fails_the_exchange(chain, change):
    net = chain()
    commit(net, *MOVE)
    exchange = net.hosts[1].engine.exchange
    read = exchange.read_changes
    exchange.read_changes = lambda *arguments: (replace(one, changes=[change]) for one in read(*arguments))
    with pytest.raises(Error, match="malformed"):
        net.scatter(1, 0)
    assert ids(net, 0) == [1, 2, 7]
