"""The chain of examples/hub_and_sites.py in network namespaces, while links are cut and nodes crash."""

import random
import secrets
import time
from contextlib import contextmanager

import hub_and_sites as example
import pytest
from hub_and_sites import EAST, HUB, SHOPS, SOUTH, VOTERS

from ..histories.namespaces import address_of, within
from . import site_network

DELAY_S = 0.04
CUTS_S = (1, 12, 4, 2, 15, 3)
"""TCP bridges a short cut. After 10 s, the nodes close their connections."""


class Chain(example.Chain):
    def __init__(self, folder, router):
        hosts, sites = (",".join(map(address_of, nodes)) for nodes in (VOTERS, SHOPS))
        super().__init__(folder, "--hosts", hosts, "--sites", sites)
        self.router, self.emails = router, {shop: [] for shop in SHOPS}

    def command(self, node):
        return ["ip", "netns", "exec", site_network.namespace_of(node), *super().command(node)]

    def log_in(self, node, user, password):
        with within(site_network.namespace_of(node)):
            return super().log_in(node, user, password)

    @contextmanager
    def outage(self, nodes=SHOPS):
        self.router.offline.update(nodes)
        yield
        self.router.offline.clear()

    def trade(self, seconds):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for shop in SHOPS:
                self.emails[shop].append(secrets.token_hex(16))
                self.sell(shop, self.emails[shop][-1])
            time.sleep(0.2)


def trade_under_faults(chain):
    """Each node is cut off once, and crashes once."""
    shuffle = random.Random(1).sample
    for cut_s, cut, crashed in zip(CUTS_S, shuffle(chain.nodes, 6), shuffle(chain.nodes, 6), strict=True):
        with chain.outage([cut]):
            chain.sell(SOUTH, "ann@example.net")
            chain.trade(cut_s)
        chain.trade(3)
        chain.kill(crashed)
        chain.start(crashed)
        chain.wait_ready(crashed)


def check_disk(chain, shop):
    """The shop's own values show that the search can find rows in its files."""
    data = b"".join(path.read_bytes() for path in chain.node_folders[shop].rglob("*") if path.is_file())
    for values in (chain.receipts, chain.emails):
        assert [other for other in SHOPS if any(value.encode() in data for value in values[other])] == [shop]
    hub_secrets = [(chain.folder / name).read_bytes().strip() for name in ("cluster.secret", "admin.password")]
    assert not [secret for secret in (b"SCRAM-SHA-256$", *hub_secrets) if secret in data]


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_each_sale_arrives_once_and_no_shop_has_the_rows_of_another(tmp_path):
    if not site_network.available():
        pytest.skip("the network needs root, iproute2 and /dev/net/tun")
    with site_network.site_network(6, VOTERS, DELAY_S) as router, Chain(tmp_path, router) as chain:
        example.open_shops(chain)
        example.register_twice(chain)
        example.edit_a_configuration(chain)
        trade_under_faults(chain)
        assert f", {1 + len(CUTS_S)} more in quarantine" in chain.settle()
        example.correct_the_customer(chain)
        example.remove_a_shop(chain)
        assert EAST not in chain.run(HUB, "SHOW NODES")
        assert chain.run(HUB, "SELECT cents FROM product") == [250]
        for shop in SHOPS[:2]:
            assert sorted(chain.run(shop, "SELECT receipt FROM sale")) == sorted(chain.receipts[shop])
    for shop in SHOPS:
        check_disk(chain, shop)
    assert not router.between_sites
    assert not [log for node in chain.nodes if "Traceback" in (log := chain.log(node, 100_000))]
