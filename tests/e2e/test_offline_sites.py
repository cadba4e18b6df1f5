"""A hub and three sites from `exdbsql init` collect readings over links with delay and cuts.

Only the schedules move rows. The application uses psycopg's defaults and a restricted role, and repeats no statement.
"""

import hashlib
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import psycopg
import pytest

from exdbsql.daemon.config import load_config
from exdbsql.daemon.node import open_configured
from exdbsql.daemon.site_schedules import sample_schedules
from local_cluster import EXDBSQL, DeployedCluster

from ..histories.namespaces import address_of, within
from . import site_network

HUB = 0
DELAY_S = 0.04
MEGABYTE = 1 << 20
FOLDER_LIMIT = 48 * MEGABYTE
"""The log reaches 32 MiB before a checkpoint replaces it."""

SCHEMA = """
CREATE DISTRIBUTED TABLE reading (
    id bigserial PRIMARY KEY, site integer NOT NULL, taken timestamptz NOT NULL DEFAULT now(), value integer, raw bytea
);
CREATE DISTRIBUTED TABLE price (product integer PRIMARY KEY, site integer NOT NULL, cents integer NOT NULL);
CREATE USER till PASSWORD 'till-password';
GRANT SELECT, INSERT ON reading TO till;
GRANT USAGE ON SEQUENCE reading_id_seq TO till;
GRANT SELECT ON price TO till;
"""
MIGRATION = """
ALTER TABLE reading ADD COLUMN unit text NOT NULL DEFAULT 'C';
ALTER TABLE reading ALTER COLUMN value TYPE bigint;
ALTER TABLE price ADD COLUMN note text;
CREATE INDEX ON reading (site, taken);
"""


class Chain(DeployedCluster):
    """The nodes, and the readings whose commits the sites have confirmed."""

    def __init__(self, folder, voters):
        super().__init__(folder)
        self.voters, self.sites = range(voters), range(voters, voters + 3)
        self.readings = []

    def init(self, *options):
        subprocess.run([EXDBSQL, "init", self.folder, *options], check=True)

    def command(self, node):
        place = "disk" if node in self.voters else "auto"
        settings = ["env", f"EXDBSQL_DATABASE_STORAGE={place}"]
        return ["ip", "netns", "exec", site_network.namespace_of(node), *settings, *super().command(node)]

    def login(self, node, user="till"):
        """Connect from the node's own machine."""
        password = "till-password" if user == "till" else (self.folder / "admin.password").read_text().strip()
        with within(site_network.namespace_of(node)):
            return psycopg.connect(host=address_of(node), port=5500, dbname="exdb", user=user, password=password)

    def run(self, node, sql, user="till"):
        with self.login(node, user) as connection:
            cursor = connection.execute(sql)
            return cursor.description and cursor.fetchall()

    def wait(self, node, sql, condition, user="till"):
        """Wait until the node answers with rows that satisfy the condition."""
        deadline = time.monotonic() + 120
        while True:
            try:
                if condition(answer := self.run(node, sql, user)):
                    return
            except psycopg.OperationalError as error:
                answer = error
            assert self.is_running(node) and time.monotonic() < deadline, f"{sql}: {answer}\n{self.log(node)}"
            time.sleep(0.3)

    def wait_ready(self, node):
        self.wait(node, "SHOW CLUSTER", lambda rows: ("can write to replicated tables", "yes") in rows, "exdb")

    def count(self, site):
        return sum(reading[1] == site for reading in self.readings)

    def collect(self, connection, site, rows, size=16):
        values, raws = random.sample(range(2**31), rows), [random.randbytes(size) for _ in range(rows)]
        insert = "INSERT INTO reading (site, value, raw) SELECT %s, * FROM unnest(%s, %s) RETURNING value::int, id"
        keys = dict(connection.execute(insert, [site, values, raws]).fetchall())
        connection.commit()
        for value, raw in zip(values, raws, strict=True):
            self.readings.append((keys[value], site, value, hashlib.md5(raw).hexdigest()))

    @contextmanager
    def collecting(self, sites):
        """Each site commits readings throughout the block."""
        stop = threading.Event()

        def write(site):
            with self.login(site) as connection:
                while not stop.wait(0.1):
                    self.collect(connection, site, 5)

        with ThreadPoolExecutor(len(sites)) as pool:
            writers = [pool.submit(write, site) for site in sites]
            try:
                yield
            finally:
                stop.set()
                for writer in writers:
                    writer.result()

    def wait_for_readings(self, sites, voter=HUB):
        """Wait until a voter has as many readings as each site has collected so far."""
        sql, wanted = "SELECT site, count(*) FROM reading GROUP BY site", {site: self.count(site) for site in sites}
        self.wait(voter, sql, lambda rows: all(dict(rows).get(site, 0) >= max(wanted[site], 1) for site in sites))

    def wait_for_prices(self, sites):
        sql = "SELECT product, site, cents FROM price ORDER BY product"
        for site in sites:
            own = [row for row in self.run(HUB, sql) if row[1] == site]
            assert own
            self.wait(site, sql, own.__eq__)

    def wait_for_eviction(self, site):
        self.wait(site, "SELECT count(*) FROM reading", [(0,)].__eq__)

    def folder_bytes(self, site):
        sizes = {}
        for path in self.node_folders[site].rglob("*"):
            with suppress(FileNotFoundError):
                sizes[path.stat().st_ino] = path.stat().st_size
        return sum(sizes.values())


def set_up(chain):
    """The hub starts without its sites. The last site is written while the others run."""
    schedules = sample_schedules(list(chain.voters))
    for sample, faster in {"10s": "1s", "1min": "1s", "1 day": "1 second"}.items():
        schedules = schedules.replace(sample, faster)
    (chain.folder / "fast.toml").write_text(schedules)
    hosts, sites = (",".join(map(address_of, nodes)) for nodes in (chain.voters, chain.sites[:2]))
    chain.init("--hosts", hosts, "--sites", sites, "--trusted", "--schedules", chain.folder / "fast.toml")
    for voter in chain.voters:
        chain.start(voter)
    chain.wait_ready(HUB)
    chain.run(HUB, SCHEMA, "exdb")
    chain.run(HUB, f"INSERT INTO price SELECT n, {chain.sites[0]} + n % 3, 100 FROM generate_series(1, 300) n", "exdb")
    for site in chain.sites[:2]:
        chain.start(site)
    chain.init("--add-site", address_of(chain.sites[2]), "--trusted")
    chain.start(chain.sites[2])
    for site in chain.sites:
        chain.wait_ready(site)
    chain.wait_for_prices(chain.sites)


def change_prices(chain):
    """Rows move between the sites' filters, change within them, and are deleted."""
    chain.run(
        HUB,
        f"""UPDATE price SET site = {chain.sites[0]} + (site - {chain.sites[0]} + 1) % 3 WHERE product % 5 = 0;
            UPDATE price SET cents = cents + 1 WHERE product % 2 = 0;
            DELETE FROM price WHERE product IN (SELECT min(product) FROM price GROUP BY site)""",
        "exdb",
    )


def miss_a_migration(chain, router):
    absent, *others = chain.sites
    with chain.collecting(others):
        with chain.collecting([absent]):
            chain.wait_for_readings(chain.sites)
            router.offline.add(absent)
        with chain.login(absent) as connection:
            chain.collect(connection, absent, 300)
        with closing(chain.login(absent)) as connection:
            connection.execute("INSERT INTO reading (site) VALUES (-1)")  # never committed
            chain.kill(absent)
        chain.start(absent)
        chain.run(HUB, MIGRATION, "exdb")
        chain.wait_for_prices([absent])
        change_prices(chain)
        with chain.login(absent) as connection:
            chain.collect(connection, absent, 300)
        chain.wait_for_prices(others)
        chain.wait_for_readings(others)
        assert chain.run(absent, "SELECT count(*) >= 600 FROM reading") == [(True,)]
        with pytest.raises(psycopg.errors.UndefinedColumn):
            chain.run(absent, "SELECT unit FROM reading")
        with chain.collecting([absent]):
            router.offline.clear()
            chain.wait_for_readings(chain.sites)
            chain.wait_for_prices(chain.sites)


def cut_links(chain, router, cuts_s):
    """TCP bridges a short cut. After 10 s, the nodes close their connections."""
    with chain.collecting(chain.sites):
        for number, cut_s in enumerate(cuts_s):
            change_prices(chain)
            router.offline.add(chain.sites[(number + 1) % 3])
            time.sleep(cut_s)
            router.offline.clear()
            chain.wait_for_readings(chain.sites)


def kill_voters(chain, voters):
    with chain.collecting(chain.sites):
        for voter in voters:
            chain.wait_for_readings(chain.sites, voter)
            chain.kill(voter)
            chain.start(voter)
            chain.wait_ready(voter)


def outgrow_the_folder(chain, site, megabytes):
    """The site collects more incompressible data than its folder may hold."""
    assert megabytes * MEGABYTE > FOLDER_LIMIT
    with chain.login(site) as connection:
        for _ in range(megabytes // 10):
            chain.wait_for_eviction(site)
            chain.collect(connection, site, 320, MEGABYTE // 32)


def check_the_hub(chain):
    for voter in chain.voters:
        chain.wait_for_readings(chain.sites, voter)
        stored = chain.run(voter, "SELECT id, site, value, md5(raw) FROM reading ORDER BY id")
        assert stored == sorted(chain.readings)
        assert chain.run(voter, "SELECT DISTINCT unit, pg_typeof(value)::text FROM reading") == [("C", "bigint")]
        [(status,)] = chain.run(voter, "SELECT exdb_status()::jsonb")
        assert {table["storage"] for table in status["tables"]} == {"disk"}


def stored_dots(chain, site):
    """Stop a site, and count its row versions and tombstones."""
    assert chain.terminate(site) == 0
    config = load_config(chain.node_folders[site] / "node.toml")
    with within(site_network.namespace_of(site)), closing(open_configured(config)) as database:
        return {name: len(database.engine.exchange._dots(name)[1].items()) for name in ("reading", "price")}


def check_dots(chain, site):
    """The site has one dot for each of its rows. It runs again if the periodic sweep of tombstones was still due."""
    [(prices,)] = chain.run(HUB, f"SELECT count(*) FROM price WHERE site = {site}")
    deadline = time.monotonic() + 60
    while (dots := stored_dots(chain, site)) != {"reading": 0, "price": prices}:
        assert time.monotonic() < deadline, dots
        chain.start(site)
        chain.wait_ready(site)
        time.sleep(15)


@pytest.mark.parametrize(
    ("voters", "cuts_s", "killed", "megabytes"),
    [
        pytest.param(1, [2, 1], [HUB], 60, id="short", marks=[pytest.mark.slow, pytest.mark.timeout(400)]),
        pytest.param(
            3, [1, 12, 4, 25] * 6, [0, 1, 2] * 2, 200, id="long", marks=[pytest.mark.soak, pytest.mark.timeout(3600)]
        ),
    ],
)
def test_the_hub_gets_every_reading_once_and_the_sites_stay_small(tmp_path, voters, cuts_s, killed, megabytes):
    if not site_network.available():
        pytest.skip("the network needs root, iproute2 and /dev/net/tun")
    chain = Chain(tmp_path, voters)
    with site_network.site_network(voters + 3, chain.voters, DELAY_S) as router:
        try:
            set_up(chain)
            miss_a_migration(chain, router)
            cut_links(chain, router, cuts_s)
            kill_voters(chain, killed)
            outgrow_the_folder(chain, chain.sites[0], megabytes)
            chain.wait_for_prices(chain.sites)
            for site in chain.sites:
                chain.wait_for_eviction(site)
                chain.wait_for(site, lambda site=site: chain.folder_bytes(site) < FOLDER_LIMIT)
            check_the_hub(chain)
            for site in chain.sites:
                check_dots(chain, site)
        finally:
            chain.stop()
    assert not router.between_sites
    assert not [log for node in chain.nodes if "Traceback" in (log := chain.log(node, 100_000))]
