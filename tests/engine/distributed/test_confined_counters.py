"""The counters of confined site 1, which exchanges with the voters 0 and 3. Random schedules rarely reach these cases."""

from contextlib import closing

import pytest
from confined_network import ConfinedNetwork

TABLE = (
    "CREATE DISTRIBUTED TABLE stock (id int PRIMARY KEY, n int NOT NULL)"
    " WITH (counters = n, on_error = quarantine, on_conflict = newest)"
)


@pytest.fixture
def net():
    with closing(ConfinedNetwork(TABLE, "GRANT SELECT ON stock TO sites", voters=(0, 3), sites=(1,))) as net:
        net.run(0, "INSERT INTO stock VALUES (1, 10)")
        net.scatter(0, 1, 3)
        yield net


def test_a_site_gets_a_delete_again_that_has_beaten_its_merged_row(net):
    net.everywhere("GRANT ALL ON stock TO sites")
    for node in (0, 1):
        net.run(node, "UPDATE stock SET n = n - 1")
    net.gather(3, 0, 1)
    net.gather(1, 0)
    net.run(3, "DELETE FROM stock")
    net.gather(1, 3)
    assert net.run(1, "TABLE stock") == [(1, 8)]  # The site keeps its merge until it has sent it.
    net.gather(3, 1)
    net.gather(1, 3)
    assert net.run(1, "TABLE stock") == net.run(3, "TABLE stock") == []


def test_the_discards_of_two_voters_let_no_refused_amount_in(net):
    def discard(voter):
        net.gather(voter, 1)
        net.hosts[voter].do("resolve_quarantined", {"stock": None}, None, keep="discard")

    net.run(1, "UPDATE stock SET n = n - 1")
    discard(0)
    net.run(1, "UPDATE stock SET n = n - 2", "DELETE FROM stock")
    discard(3)
    for link in ((0, 3), (3, 0), (1, 0), (1, 3), (0, 1), (3, 1)):
        net.gather(*link)
    assert [net.run(node, "TABLE stock") for node in net.hosts] == [[(1, 10)]] * 3
