"""Oscar migrates on the hub. Then two sites sell offline, while the home voter is restarted and later killed."""

import json
import os
import signal
import subprocess
from pathlib import Path

from chain import SITES, VOTERS, Chain, wait_until_none

PRODUCTS, IN_STOCK = ("tea", "rice"), 100
COUNTERS = ("num_in_stock", "num_allocated")
MARKER = "a5f1c0de-only-for-the-hub"
DEFAULTS = {"table_kind": "distributed", "on_conflict": "newest_column", "on_error": "quarantine"}
TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'public' AND tablename <> 'secret'"
LISTED = """
    SELECT relname, losing_row FROM exdb_conflicts UNION ALL SELECT relname, row_data FROM exdb_quarantine
"""
SOLD = """
    SELECT upc, num_in_stock - num_allocated, (SELECT sum(quantity) FROM order_line l WHERE l.product_id = p.id)
    FROM catalogue_product p JOIN partner_stockrecord ON product_id = p.id ORDER BY p.id
"""


def values_of(rows):
    """The values of rows, without the counters. A row is named by its id, or else by all its values."""
    return {
        (table, row.get("id") or json.dumps(row), column, json.dumps(value))
        for table, row in rows
        for column, value in (row or {}).items()
        if value is not None and column not in COUNTERS
    }


class Journey:
    def __init__(self, chain, shop):
        self.chain, self.shop = chain, shop
        self.written, self.superseded = set(), set()
        self.sold = dict.fromkeys(PRODUCTS, 0)
        self.orders = 0

    def run(self):
        self.install()
        self.make_the_stock_a_counter()
        self.chain.set_online(False)
        self.trade("before")
        self.restart_the_home()
        self.trade("after the restart")
        lost = self.kill_the_home()
        self.trade("after the kill")
        self.chain.start(lost)
        self.chain.set_online(True)
        wait_until_none(self.wrong_stock)
        wait_until_none(self.lost_values)
        print(f"{self.orders} orders, and {len(self.written)} values, of which none is lost")
        self.check_the_marker()

    def install(self):
        chain = self.chain
        chain.sql(0, "CREATE USER shop", "exdb")
        chain.sql(0, "CREATE DATABASE shop OWNER shop", "exdb")
        for name, value in DEFAULTS.items():
            chain.sql(0, f"ALTER DATABASE shop SET exdbsql.default_{name} = {value}", "exdb")
        subprocess.run(["django-admin", "migrate", "--skip-checks"], env=oscar_environment(chain.login(0)), check=True)
        home = self.home()
        for title in PRODUCTS:
            self.call(home, "add_product", title, IN_STOCK)
        chain.sql(home, "GRANT ALL ON ALL TABLES IN SCHEMA public TO sites")
        chain.sql(home, "GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO sites")
        chain.sql(home, f"CREATE REPLICATED TABLE secret (note text); INSERT INTO secret VALUES ('{MARKER}')")
        expected = self.values(home)
        for node in chain.nodes:
            wait_until_none(lambda node=node: expected ^ self.values(node))

    def call(self, node, *arguments):
        print(json.dumps([self.chain.login(node), *arguments]), file=self.shop.stdin, flush=True)
        assert self.shop.stdout.readline() == "done\n", arguments

    def values(self, node):
        rows = (f"SELECT '{table}', to_jsonb(t) FROM {table} t" for (table,) in self.chain.sql(node, TABLES))
        return values_of(self.chain.sql(node, " UNION ALL ".join(rows)))

    def trade(self, phase):
        """Each node sells both products and edits the same description. No row reaches it meanwhile."""
        for node in (*SITES, self.home()):
            before = self.values(node)
            for title in PRODUCTS:
                self.orders += 1
                self.sold[title] += (quantity := self.orders % 3 + 1)
                self.call(node, "sell", title, quantity, f"{self.orders}@example.org", title == "tea")
            self.call(node, "describe", "tea", f"node {node}, {phase}")
            after = self.values(node)
            self.written |= after - before
            self.superseded |= before - after

    def wrong_stock(self):
        expected = [(title, IN_STOCK - sold, sold) for title, sold in self.sold.items()]
        found = {node: self.chain.sql(node, SOLD) for node in self.chain.nodes}
        return {node: (rows, expected) for node, rows in found.items() if rows != expected}

    def lost_values(self):
        """A value is superseded if a user has replaced it on a node that had it."""
        listed = values_of(row for node in self.chain.nodes for row in self.chain.sql(node, LISTED))
        return self.written - self.values(self.home()) - self.superseded - listed

    def make_the_stock_a_counter(self):
        self.chain.sql(self.home(), f"ALTER TABLE partner_stockrecord SET (counters = '{', '.join(COUNTERS)}')")
        self.chain.sql(self.home(), "COMMENT ON TABLE partner_stockrecord IS 'counts'")
        mark = "SELECT 1 WHERE obj_description('partner_stockrecord'::regclass, 'pg_class') IS NULL"
        wait_until_none(lambda: [site for site in SITES if self.chain.sql(site, mark)])

    def homes(self):
        return {
            row[1:]
            for node in VOTERS
            if self.chain.is_running(node)
            for row in self.chain.sql(node, "SHOW HOMES", "exdb")
        }

    def home(self):
        """Wait until the running voters agree on an open home, and return it."""
        wait_until_none(lambda: (homes := self.homes()) and [state for _, state in homes] != ["open"] and homes)
        return self.homes().pop()[0]

    def restart_the_home(self):
        home = self.home()
        before = self.values(home)
        self.chain.processes[home].send_signal(signal.SIGTERM)
        self.chain.processes[home].wait()
        assert self.values(self.home()) == before, "a planned stop loses nothing"
        self.chain.start(home)
        self.chain.wait_ready(home)

    def kill_the_home(self):
        lost = self.home()
        self.chain.kill(lost)
        successor = (lost + 1) % len(VOTERS)
        move = f"ALTER CLUSTER MOVE HOME OF shop TO NODE {successor} FORCE"
        wait_until_none(lambda: self.chain.sql(successor, move, "exdb"))
        return lost

    def check_the_marker(self):
        self.chain.stop()
        assert [node for node in self.chain.nodes if self.chain.has_file_with(node, MARKER.encode())] == [*VOTERS]


def oscar_environment(variables):
    return os.environ | variables | {"PYTHONPATH": os.getcwd()}


def main():
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": oscar_environment({})}
    with Chain(Path("chain").absolute()) as chain, subprocess.Popen(["python", "shop.py"], **pipes) as shop:
        Journey(chain, shop).run()


if __name__ == "__main__":
    main()
