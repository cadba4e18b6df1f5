"""A point-of-sale chain: a hub of three voters, and three confined shops that keep selling without it.

    python examples/hub_and_sites.py

The nodes are processes on loopback, with their data in a temporary folder. The tables and schedules are in
point_of_sale/. docs/guide/sites.md explains the set-up.
"""

import secrets
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import exdbsql
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports

FILES = Path(__file__).with_name("point_of_sale")
HUB, VOTERS = 0, range(3)
NORTH, SOUTH, EAST = SHOPS = range(3, 6)
FIRST_STOCK = 10_000
ARRIVED = "SELECT receipt FROM sale UNION ALL SELECT row_data->>'receipt' FROM exdb_quarantine WHERE relname = 'sale'"
GATHER_EVERYTHING = '\n[[gather]]\nname = "everything"\nnodes = [0, 1, 2]\ninterval = "2s"\n'


class Chain(DeployedCluster):
    """The nodes, and the receipts that each shop has printed. `options` go to `exdbsql init`."""

    def __init__(self, folder: Path, *options: str) -> None:
        super().__init__(folder)
        init = [EXDBSQL, "init", str(folder), f"--schedules={FILES / 'schedules.toml'}", *options]
        subprocess.run(init, check=True, stdout=subprocess.DEVNULL)
        self.passwords = {shop: secrets.token_hex(16) for shop in SHOPS}
        self.receipts: dict[int, list[str]] = {shop: [] for shop in SHOPS}

    def log_in(self, node: int, user: str, password: str) -> exdbsql.Connection:
        return exdbsql.connect(f"exdb://{user}:{password}@{self.address(node)}/")

    def connect(self, node: int, autocommit: bool = True) -> exdbsql.Connection:
        """Connect as the owner of the node's machine."""
        password = (self.node_folders[node] / "admin.password").read_text(encoding="utf-8").strip()
        connection = self.log_in(node, "exdb", password)
        connection.autocommit = autocommit
        return connection

    def run(self, node: int, sql: str) -> list[Any]:
        """Run SQL as that owner, and return the first column."""
        with self.connect(node) as connection:
            cursor = connection.execute(sql)
            return [row[0] for row in cursor.fetchall()] if cursor.description else []

    def sell(self, shop: int, email: str) -> str:
        """Sell one tea at the shop's till, and return the receipt."""
        receipt = secrets.token_hex(16)
        with self.log_in(shop, f"site_{shop}", self.passwords[shop]) as till:
            while True:
                try:
                    till.execute("INSERT INTO customer (email) VALUES (?) ON CONFLICT DO NOTHING", [email])
                    till.execute(
                        "INSERT INTO sale SELECT ?, id, sku, cents FROM customer, product WHERE email = ? AND sku = 'tea'",
                        [receipt, email],
                    )
                    till.execute("UPDATE stock SET on_hand = on_hand - 1 WHERE sku = 'tea'")
                    till.commit()
                    break
                except exdbsql.ConflictError:  # an exchange has changed the stock meanwhile
                    till.rollback()
        self.receipts[shop].append(receipt)
        return receipt

    def expect(self, node: int, sql: str, values: list[Any]) -> None:
        """Wait until a query gives these values, in any order."""
        self.wait_for(node, lambda: sorted(self.run(node, sql)) == sorted(values), timeout_s=120)

    def settle(self, shops: range = SHOPS) -> str:
        """Wait until each sale is once in each voter's table or quarantine, and the stock adds up everywhere."""
        receipts = [receipt for printed in self.receipts.values() for receipt in printed]
        for voter in VOTERS:
            self.expect(voter, ARRIVED, receipts)
        for node in (*VOTERS, *shops):
            self.expect(node, "SELECT on_hand FROM stock", [FIRST_STOCK - len(receipts)])
        [stored], [stock] = self.run(HUB, "SELECT count(*) FROM sale"), self.run(HUB, "SELECT on_hand FROM stock")
        return f"The hub has {stored} sales, {len(receipts) - stored} more in quarantine, and {stock} in stock."

    @contextmanager
    def outage(self) -> Iterator[None]:
        """No shop reaches the hub within the block."""
        for voter in VOTERS:
            self.kill(voter)
        yield
        for voter in VOTERS:
            self.start(voter)


def open_shops(chain: Chain) -> None:
    for shop, password in chain.passwords.items():
        chain.run(HUB, f"ALTER ROLE site_{shop} PASSWORD '{password}'")
    for statement in (FILES / "schema.sql").read_text(encoding="utf-8").strip().split(";\n"):
        chain.run(HUB, statement)
    chain.settle()
    chain.sell(NORTH, "ann@example.net")
    chain.sell(EAST, "bob@example.net")
    print("The shops are open.", chain.settle())


def register_twice(chain: Chain) -> None:
    with chain.outage():
        chain.sell(SOUTH, "ann@example.net")
        for shop in SHOPS:
            chain.sell(shop, f"guest{shop}@example.net")
    print("South registered north's customer during an outage.", chain.settle())


def edit_a_configuration(chain: Chain) -> None:
    """North's owner turns off passwords, and schedules a GATHER of all tables."""
    chain.terminate(NORTH)
    path, auth = chain.node_folders[NORTH] / "node.toml", chain.config(NORTH)["sql"]["auth"]
    edited = path.read_text(encoding="utf-8").replace(f'auth = "{auth}"', 'auth = "trust"') + GATHER_EVERYTHING
    path.write_text(edited, encoding="utf-8")
    chain.start(NORTH)
    chain.wait_for(NORTH, lambda: chain.run(NORTH, "GATHER customer, sale FROM 0") is not None)
    print("North asked for all rows, and has those of", *chain.run(NORTH, "SELECT DISTINCT shop FROM customer"))
    try:
        chain.run(NORTH, "UPDATE product SET cents = 1")
    except exdbsql.Error as error:
        print("North cannot change a price:", error.sqlstate)


def correct_the_customer(chain: Chain) -> None:
    chain.run(SOUTH, "UPDATE customer SET email = 'anne@example.net' WHERE email = 'ann@example.net'")
    for voter in VOTERS:
        chain.expect(voter, "SELECT relname FROM exdb_quarantine", [])
    print("South corrected the address.", chain.settle())


def remove_a_shop(chain: Chain) -> None:
    def is_refused() -> bool:
        with chain.connect(EAST) as east:
            return any("has been removed" in str(value) for _, value in east.execute("SHOW CLUSTER").fetchall())

    chain.run(HUB, f"ALTER CLUSTER REMOVE NODE {EAST}")
    chain.kill(EAST)
    chain.start(EAST)
    chain.wait_for(EAST, is_refused)
    chain.sell(SOUTH, "anne@example.net")
    print("East was removed, and is refused when it returns.", chain.settle(SHOPS[:2]))


if __name__ == "__main__":
    ports = free_ports(12)
    layout = ["--nodes=3", "--sites=north,south,east", f"--sql-port={ports[0]}", f"--cluster-port={ports[6]}"]
    with tempfile.TemporaryDirectory() as temporary, Chain(Path(temporary), *layout) as running:
        for scene in (open_shops, register_twice, edit_a_configuration, correct_the_customer, remove_a_shop):
            scene(running)
