"""If a row wins against its delete, the rows that went with it are listed. Node 0 is the hub, and node 1 the site."""

from contextlib import closing

import pytest
from confined_network import ConfinedNetwork

POLICIES = ["error", "newest", "'greatest(paid)'", "newest, counters = n", "newest_column, counters = n"]
DELETES = {
    "CASCADE": ["DELETE FROM orders WHERE id < 3"],
    "NO ACTION": ["DELETE FROM note", "DELETE FROM line WHERE id < 30", "DELETE FROM orders WHERE id < 3"],
    "SET NULL": ["DELETE FROM orders WHERE id < 3"],
}
LINES = [("line", 10, "tea"), ("line", 11, "jam")]


@pytest.fixture(params=["trusted", "confined"])
def chain(request):
    made = []

    def make(policy="newest_column", action="CASCADE"):
        made.append(
            net := ConfinedNetwork(
                f"CREATE DISTRIBUTED TABLE orders (id int PRIMARY KEY, paid int, n int NOT NULL) WITH (on_conflict = {policy})",
                f"CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, up int REFERENCES orders ON DELETE {action}, item text)",
                f"CREATE DISTRIBUTED TABLE note (id int PRIMARY KEY, up int REFERENCES line ON DELETE {action}, item text)",
                "GRANT ALL ON orders, line, note TO sites",
                voters=(0, 10, 1) if request.param == "trusted" else (0, 10),
                sites=() if request.param == "trusted" else (1,),
            )
        )
        net.run(
            0,
            "INSERT INTO orders VALUES (1, 0, 0), (2, 0, 0), (3, 0, 0)",
            "INSERT INTO line VALUES (10, 1, 'tea'), (11, 1, 'jam'), (20, 2, 'oil'), (30, 3, 'rye'), (31, 3, 'ham')",
            "INSERT INTO note VALUES (100, 10, 'hot')",
        )
        net.scatter(0, 1, 10)
        return net

    yield make
    for net in made:
        net.close()


def overruled(net, node):
    return list(net.hosts[node].engine.tables["orders"].distributed.conflicts.deletes.overruled)


def listed(net, node):
    columns = "relname, (key ->> 'id')::int, losing_row ->> 'item'"
    return net.run(node, f"SELECT {columns} FROM exdb_conflicts WHERE rule = 'cascade'")


@pytest.mark.parametrize(
    ("policy", "action"),
    [
        *(("newest_column", one) for one in DELETES),
        *(pytest.param(one, "CASCADE", marks=pytest.mark.slow) for one in POLICIES),
    ],
)
@pytest.mark.parametrize("is_delete_sent_first", [False, True])
@pytest.mark.parametrize("deleter", [0, 1])
def test_the_node_that_had_the_lines_lists_them(chain, policy, action, is_delete_sent_first, deleter):
    net, payer = chain(policy, action), 1 - deleter
    net.run(deleter, "BEGIN", *DELETES[action], "DELETE FROM line WHERE id = 31", "COMMIT")
    net.run(payer, "UPDATE orders SET paid = 1 WHERE id = 1")
    warned = {}
    for sender in [deleter, payer, deleter] if is_delete_sent_first else [payer, deleter]:
        keep = None if policy != "error" else "source" if sender == payer else "target"
        warned |= net.scatter(sender, 1 - sender, keep=keep).overruled
    assert net.run(0, "SELECT id, paid FROM orders") == net.run(1, "SELECT id, paid FROM orders") == [(1, 1), (3, 0)]
    expected = LINES if action == "SET NULL" else [*LINES, ("note", 100, "hot")]
    assert (listed(net, payer), listed(net, deleter), warned["line", payer]) == (expected, [], 2)
    net.run(payer, "INSERT INTO line VALUES (12, 1, 'nut')")
    net.scatter(payer, deleter)
    net.run(deleter, "DELETE FROM line WHERE id = 12", "UPDATE orders SET paid = 2 WHERE id = 1")
    net.scatter(deleter, payer)
    assert listed(net, payer) == expected


def test_a_delete_that_wins_and_a_key_that_is_used_again_list_no_lines(chain):
    net = chain()
    net.run(1, "UPDATE orders SET paid = 1 WHERE id = 1")
    net.run(0, *DELETES["CASCADE"], "INSERT INTO orders VALUES (2, 0, 0)")
    net.scatter(1, 0)
    net.gather(1, 0)
    assert (net.run(1, "SELECT id FROM orders"), listed(net, 0), listed(net, 1)) == ([(2,), (3,)], [], [])


def test_a_voter_passes_on_what_another_has_resolved(chain):
    net = chain()
    net.run(0, *DELETES["CASCADE"])
    net.scatter(0, 10)
    net.run(1, "UPDATE orders SET paid = 1 WHERE id = 1")
    net.scatter(1, 10)
    net.scatter(10, 0)
    net.gather(1, 0)
    assert listed(net, 1)[:2] == LINES
    for _ in range(3):
        net.scatter(0, 1, 10)
        net.sweep()
    assert overruled(net, 0) == overruled(net, 10) == []


@pytest.mark.parametrize("chain", ["confined"], indirect=True)
def test_a_site_is_not_told_of_a_hidden_row(chain):
    net = chain()
    net.everywhere("ALTER TABLE orders ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON orders USING (paid = 0)")
    net.run(0, *DELETES["CASCADE"])
    net.run(10, "UPDATE orders SET paid = 1 WHERE id = 1")
    net.gather(0, 10)
    net.gather(1, 0)
    assert (overruled(net, 0), overruled(net, 1)) == ([1], [])


def test_the_refused_delete_of_another_site_is_no_lost_line():
    options = "WITH (on_conflict = newest, on_error = quarantine)"
    net = ConfinedNetwork(
        f"CREATE DISTRIBUTED TABLE orders (id int PRIMARY KEY, paid int) {options}",
        f"CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, up int REFERENCES orders ON DELETE CASCADE) {options}",
        "GRANT ALL ON orders, line TO site1",
        "GRANT SELECT ON orders, line TO site2",
    )
    with closing(net):
        net.run(0, "INSERT INTO orders VALUES (1, 0)", "INSERT INTO line VALUES (10, 1)")
        net.scatter(0, 1)
        net.run(0, "INSERT INTO line VALUES (11, 1)")
        net.scatter(0, 2)
        net.run(2, "DELETE FROM line WHERE id = 11")
        net.scatter(2, 0)
        net.run(1, "DELETE FROM orders")
        net.run(0, "UPDATE orders SET paid = 1")
        net.scatter(1, 0)
        assert listed(net, 0) == [("line", 10, None)]


@pytest.mark.sampled
@pytest.mark.parametrize("deleter", [0, 1])
def test_lines_whose_deletes_wait_are_listed_too(chain, deleter):
    net, payer = chain(), 1 - deleter
    net.everywhere(
        "CREATE DISTRIBUTED TABLE slot (id int PRIMARY KEY, day int UNIQUE) WITH (on_error = quarantine)",
        "GRANT ALL ON slot TO sites",
    )
    net.run(payer, "INSERT INTO slot VALUES (1, 5)")
    net.run(deleter, "BEGIN", "DELETE FROM orders WHERE id = 1", "INSERT INTO slot VALUES (2, 5)", "COMMIT")
    net.run(payer, "UPDATE orders SET paid = 1 WHERE id = 1")
    for correction, lines in (("SELECT 1", 5), ("UPDATE slot SET day = 6 WHERE id = 2", 3)):
        net.run(deleter, correction)
        for sender in (deleter, payer, deleter):
            net.scatter(sender, 1 - sender)
        assert net.run(payer, "SELECT count(*) FROM line") == [(lines,)]
    assert net.run(payer, "SELECT paid FROM orders WHERE id = 1") == [(1,)]
    assert listed(net, payer) == [*LINES, ("note", 100, "hot")]
