"""A rolling upgrade from the latest release with a site, replication slots and an archive loses nothing.

Each transaction of the clients takes the next ticket from one counter. The tickets thus give the order of the commits,
which the change stream and each restore must follow.
"""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import accumulate, count
from threading import Event

import psycopg
import pytest
import released
from flapping_link import relay
from test_upgrade_guide import ACTIVATE, BACK_UP, command
from test_upgrade_under_load import TIMEOUT_S, Client, leads, value, with_psycopg

import exdbsql
from benchmarks.postgres_server import find_binaries
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports
from waiting import eventually

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.parametrize("is_disk", [True, False], ids=["disk", "memory"]),
]

VOTERS, SITE = range(3), 3
SCHEMA = """
CREATE TABLE counter (id integer PRIMARY KEY, ticket integer);
CREATE TABLE in_memory (ticket integer PRIMARY KEY, request text UNIQUE, at timestamptz) WITH (storage = memory);
CREATE TABLE on_disk (ticket integer PRIMARY KEY, request text UNIQUE) WITH (storage = disk);
INSERT INTO counter VALUES (0, 0);
"""
QUERIES = {
    "counter": "SELECT id, ticket FROM counter",
    "in_memory": "SELECT ticket, request FROM in_memory",
    "on_disk": "SELECT ticket, request FROM on_disk",
    "reading": "SELECT id, value FROM reading",
    "price": "SELECT product, cents FROM price",
}
"""`exdbsql init` defines the DISTRIBUTED tables and their schedules. The site ships readings and fetches prices."""
SKIP = "ALTER CLUSTER UPGRADE SKIP ABSENT SITES"
REFUSAL = "the cluster uses feature level 6"


class Chain(DeployedCluster, released.MixedCluster):
    """Three voters with an archive, and a site that reaches them only through relays. A durable site is confined."""

    is_settled = False  # A busy machine can cause an election at any time, so `Client` always repeats its work.

    def begin(self, stack, is_disk):
        sql, peers, relayed, closed = free_ports(4), free_ports(4), free_ports(3), free_ports(3)
        options = f"--nodes=3 --sites=shop --sql-port={sql[0]} --cluster-port={peers[0]}"
        released.run(released.CLI, "init", self.folder, *options.split(), *["--confined"] * is_disk)
        self.archive = self.folder / "archive"
        self.links = [stack.enter_context(relay(relayed[voter], peers[voter])) for voter in VOTERS]
        stack.callback(self.stop)
        for node in self.nodes:
            self.edit(node, 'interval = "10s"', 'interval = "1s"')
            self.edit(node, "admin_password_file", "# admin_password_file")  # as the changelog advises
            self.edit(node, "is_disk = true", f"is_disk = {json.dumps(is_disk)}")
        self.start_all()
        for voter in VOTERS:  # A site also dials the advertised address, which can change only after the founding.
            self.shut_down(voter)
            self.edit(voter, f':{peers[voter]}" }}', f':{closed[voter]}" }}')
            self.edit(voter, "[[gather]]", f"[archive]\nurl = '{self.archive}'\n\n[[gather]]")
            self.edit(SITE, f':{peers[voter]}" }}', f':{relayed[voter]}" }}')
            self.start(voter)
            self.wait_active(VOTERS)
        self.start(SITE)
        self.wait_active(self.nodes)
        self.until(0, lambda: len(list(self.archive.glob("backups/*/*.backup"))) >= len(VOTERS))

    def command(self, node):
        program = [EXDBSQL] if node in self.upgraded else released.python(released.CLI)
        return [*program, "serve", "-c", str(self._file(node, "toml"))]

    def until(self, node, condition):
        self.wait_for(node, condition, TIMEOUT_S)

    def run(self, node, sql):
        with with_psycopg(self, node) as connection:
            cursor = connection.execute(sql)
            return cursor.description and cursor.fetchall()

    def shut_down(self, node):
        """Send SIGTERM, as the guide does."""
        self.processes[node].terminate()
        assert self.processes[node].wait(TIMEOUT_S) == 0, self.log(node)

    def start_upgraded(self, node):
        self.upgraded |= {node}
        self.start(node)

    def replace(self, node, meanwhile=lambda: None):
        """Upgrade a connected node. One in memory hands its DISTRIBUTED rows to a voter, and fetches them again."""
        keeper, is_disk = (node + 1) % len(VOTERS), self.config(node)["database"]["is_disk"]
        if not is_disk:
            self.run(node, f"SCATTER reading, price TO {keeper}")
        self.shut_down(node)
        meanwhile()
        self.start_upgraded(node)
        self.wait_active({node, *VOTERS})
        if not is_disk:
            self.run(node, f"GATHER reading, price FROM {keeper}")

    def wait_active(self, members):
        """Wait until each of these nodes is ready, and sees the others as active."""

        def sees_all(node):
            return {row[0] for row in self.run(node, "SHOW NODES") if row[3].startswith("active")} >= set(members)

        for node in members:
            self.wait_ready(node, TIMEOUT_S)
            self.until(node, partial(sees_all, node))

    def set_online(self, is_online):
        for link in self.links:
            link.limit = None if is_online else 0


class Ledger:
    """The acknowledged writes: the request of each ticket, and the rows of the DISTRIBUTED tables."""

    def __init__(self):
        self.requests, self.readings, self.prices = {}, {}, {}

    def tables(self, last_ticket):
        requests = {ticket: self.requests[ticket] for ticket in range(1, last_ticket + 1)}
        replicated = {"counter": {0: last_ticket}, "in_memory": requests, "on_disk": requests}
        return replicated | {"reading": self.readings, "price": self.prices}


def tables(connection, names=QUERIES):
    return {name: dict(connection.execute(QUERIES[name]).fetchall()) for name in names}


def take_ticket(request, connection):
    connection.execute("BEGIN")
    ticket = value(connection, "UPDATE counter SET ticket = ticket + 1 RETURNING ticket")
    if earlier := value(connection, f"SELECT ticket FROM in_memory WHERE request = '{request}'"):
        connection.execute("ROLLBACK")  # An attempt has committed, and its answer was lost.
        return earlier
    connection.execute("INSERT INTO in_memory VALUES (%s, %s, clock_timestamp())", [ticket, request])
    connection.execute("INSERT INTO on_disk VALUES (%s, %s)", [ticket, request])
    connection.execute("COMMIT")
    return ticket


class Consumer:
    """Runs pg_recvlogical, and continues on the next voter when it ends. Each connection has its own output file."""

    def __init__(self, chain, slot, node, *, names_position):
        self.chain, self.slot, self.node, self.names_position = chain, slot, node, names_position
        self.outputs, self.confirmed, self.process = [], [], None
        chain.run(node, f"SELECT pg_create_logical_replication_slot('{slot}', 'wal2json')")

    def connections(self):
        """The transactions that each connection has brought. A line is a whole transaction."""
        return [[json.loads(line) for line in path.read_text().split("\n")[:-1]] for path in self.outputs]

    def has_reached(self, ticket):
        has_ended = self.process is None or self.process.poll() is not None
        received = [one for transactions in self.connections() for one in transactions]
        if has_ended:
            self.connect(received[-1]["nextlsn"] if received and self.names_position else "0/0")
        return any(changes(one)["counter"][1] >= ticket for one in received)

    def connect(self, position):
        node = (self.node + len(self.outputs)) % len(VOTERS)
        confirmed = f"SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = '{self.slot}'"
        with closing(Client(self.chain, with_psycopg)) as client:
            self.confirmed.append(lsn(client.run(node, partial(value, sql=confirmed))))
        options = f"--slot={self.slot} --start --startpos={position} --no-loop -s 1 -F 1 -o include-lsn -f -"
        self.outputs.append(self.chain.folder / f"{self.slot}.{len(self.outputs)}.json")
        with self.outputs[-1].open("w") as output:
            self.process = subprocess.Popen(
                [find_binaries() / "pg_recvlogical", "-d", self.chain.url(node), *options.split()], stdout=output
            )

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def check(self, requests):
        """Only a new connection without a start position may repeat transactions, and only unconfirmed ones."""
        last = 0
        for received, confirmed in zip(self.connections(), accumulate(self.confirmed, max), strict=True):
            if not received:
                continue
            assert lsn(received[0]["nextlsn"]) > confirmed
            first = changes(received[0])["counter"][1]
            assert first == last + 1 if self.names_position else first <= last + 1
            for ticket, transaction in enumerate(received, first):
                row = [ticket, requests[ticket]]
                assert changes(transaction) == {"counter": [0, ticket], "in_memory": row, "on_disk": row}
                last = max(last, ticket)
        assert last == len(requests)


def lsn(text):
    high, low = text.split("/")
    return int(high, 16) << 32 | int(low, 16)


def changes(transaction):
    found = {change["table"]: change["columnvalues"][:2] for change in transaction["change"]}
    assert len(found) == len(transaction["change"])
    return found


@contextmanager
def load(chain, ledger, consumers):
    """Each voter has a client. Yield a function that waits for new commits of each, and returns the last ticket."""
    commits, stop = [0 for _ in VOTERS], Event()

    def write(voter):
        with closing(Client(chain, with_psycopg)) as client:
            for number in count():
                ticket = client.run(voter, partial(take_ticket, request := f"{voter}-{number}"))
                assert ledger.requests.setdefault(ticket, request) == request
                commits[voter] += 1
                if stop.wait(0.1):
                    return

    def have_committed(goals):
        for writer in writers:
            assert not writer.done(), writer.result()
        return all(done >= goal for done, goal in zip(commits, goals, strict=True))

    def write_on():
        eventually(partial(have_committed, [done + 3 for done in commits]), "commits of all clients", TIMEOUT_S)
        ticket = max(ledger.requests.copy())
        for consumer in consumers:
            eventually(partial(consumer.has_reached, ticket), f"slot {consumer.slot}", TIMEOUT_S)
        return ticket

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, voter) for voter in VOTERS]
        try:
            yield write_on
        finally:
            stop.set()
        for writer in writers:
            writer.result()


def collect(chain, ledger):
    """The site inserts readings, and updates and deletes earlier ones. The hub adds a price."""
    insert = f"INSERT INTO reading (site, value) SELECT {SITE}, generate_series(1, 20) RETURNING id, value"
    for key, number in chain.run(SITE, insert):
        assert key not in ledger.readings
        ledger.readings[key] = number
    deleted, updated, *_ = ledger.readings
    chain.run(SITE, f"DELETE FROM reading WHERE id = {deleted}; UPDATE reading SET value = -value WHERE id = {updated}")
    del ledger.readings[deleted]
    ledger.readings[updated] *= -1
    cents = len(ledger.prices)
    chain.run(0, f"INSERT INTO price VALUES ({SITE}, 'product {cents}', {cents})")
    ledger.prices[f"product {cents}"] = cents


def wait_for_rows(chain, node, expected):
    def has_rows():
        with chain.connect(node) as connection:
            found.update(tables(connection, expected))
        return found == expected

    found = {}
    try:
        chain.until(node, has_rows)
    finally:
        assert found == expected, chain.log(node)


def wait_for_exchanges(chain, ledger):
    for node in chain.nodes:
        wait_for_rows(chain, node, {"reading": ledger.readings, "price": ledger.prices})


def restored(chain, folder, time=None):
    exdbsql.restore(chain.archive, folder, to=time, allow_partial=True)
    with exdbsql.connect(folder) as connection:
        return tables(connection)


def withhold_and_grant(chain):
    """The site keeps `counter`, and gives up the other tables until they are granted."""

    def lacks(table):
        with suppress(psycopg.errors.InsufficientPrivilege):
            return chain.run(SITE, f"TABLE {table}") is None
        return True

    lost = r"Site 3 would lose exdb\.public\.in_memory, exdb\.public\.on_disk\."
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=lost):
        chain.run(0, "ALTER CLUSTER UPGRADE")
    assert not lacks("in_memory")
    chain.run(0, "ALTER CLUSTER UPGRADE WITHHOLD TABLES")
    chain.until(SITE, lambda: lacks("in_memory") and lacks("on_disk") and not lacks("counter"))
    chain.run(0, "GRANT SELECT ON in_memory, on_disk TO sites")
    chain.until(SITE, lambda: not lacks("on_disk"))


def test_nodes_consumers_and_restores_have_every_acknowledged_write(tmp_path, is_disk):
    chain, ledger, moments = Chain(tmp_path / "chain"), Ledger(), []

    def exchange_and_note_the_moment():
        """The time in a ticket's row lies after the commit of the previous ticket, and before its own."""
        collect(chain, ledger)
        wait_for_exchanges(chain, ledger)
        ticket = write_on()
        [(time,)] = chain.run(0, f"SELECT at FROM in_memory WHERE ticket = {ticket}")
        moments.append((time, ticket - 1, ledger.readings.copy(), ledger.prices.copy()))

    def replace_voter():
        chain.replace(min(set(VOTERS) - chain.upgraded, key=partial(leads, chain)), write_on)
        write_on()

    def replace_site_with_unshipped_rows():
        chain.set_online(False)
        shipped = ledger.readings.copy()
        collect(chain, ledger)
        chain.shut_down(SITE)
        chain.start_upgraded(SITE)
        wait_for_rows(chain, SITE, {"reading": ledger.readings})
        collect(chain, ledger)
        write_on()
        assert [dict(chain.run(voter, QUERIES["reading"])) for voter in VOTERS] == [shipped] * len(VOTERS)
        chain.set_online(True)

    with ExitStack() as stack:
        chain.begin(stack, is_disk)
        chain.run(0, SCHEMA + "GRANT SELECT ON counter TO sites" * is_disk)
        consumers = [
            stack.enter_context(closing(Consumer(chain, "resuming", 0, names_position=True))),
            stack.enter_context(closing(Consumer(chain, "plain", 1, names_position=False))),
        ]
        with load(chain, ledger, consumers) as write_on:
            exchange_and_note_the_moment()
            command(chain, 0, BACK_UP)
            replace_voter()
            exchange_and_note_the_moment()

            chain.set_online(False)
            for _ in range(2):
                collect(chain, ledger)
                replace_voter()
            chain.set_online(True)
            exchange_and_note_the_moment()

            with pytest.raises(psycopg.NotSupportedError, match=r"Node 3 runs 0\.5\.0"):
                chain.run(0, "ALTER CLUSTER UPGRADE")
            if is_disk:
                replace_site_with_unshipped_rows()
            else:
                chain.replace(SITE, write_on)
            chain.wait_active(chain.nodes)
            if is_disk:
                withhold_and_grant(chain)
            command(chain, 0, ACTIVATE)
            chain.run(1, "ALTER TABLE in_memory ADD note text DEFAULT 'added'; CREATE INDEX ON reading (value)")
            exchange_and_note_the_moment()

        final = ledger.tables(len(ledger.requests))
        for node in chain.nodes:
            wait_for_rows(chain, node, final)
            assert chain.status(node)["cluster"]["feature_level"] == 6
            assert chain.run(node, "SELECT DISTINCT note FROM in_memory") == [("added",)]
        for consumer in consumers:
            eventually(partial(consumer.has_reached, len(ledger.requests)), f"slot {consumer.slot}", TIMEOUT_S)
            consumer.check(ledger.requests)
        for node in chain.nodes:
            chain.shut_down(node)

    assert restored(chain, tmp_path / "final") == final
    for time, ticket, readings, prices in moments:
        expected = ledger.tables(ticket) | {"reading": readings, "price": prices}
        assert restored(chain, tmp_path / f"ticket{ticket}", time) == expected


def check_logins(chain, *logins):
    """Each login is a node, a role, and the password that it must have there."""

    def accepts(node, role, password):
        url = f"exdb://{role}:{password}@{chain.address(node)}/"  # On loopback, 0.5.0 checks only native clients.
        with suppress(exdbsql.OperationalError), exdbsql.connect(url):
            return True

    def has_password(node, role, password):
        return not accepts(node, role, "wrong") and accepts(node, role, password)

    for node, role, password in logins:
        chain.until(node, partial(has_password, node, role, password))


def test_a_skipped_site_works_offline_until_its_upgrade(tmp_path, is_disk):
    chain, ledger = Chain(tmp_path / "chain"), Ledger()

    def collect_while_refused():
        """A voter logs a refusal only once, and the site never does."""
        carried = [link.carried for link in chain.links]
        chain.set_online(True)
        chain.until(SITE, lambda: all(chain.links[voter].carried > carried[voter] for voter in VOTERS))
        chain.until(SITE, lambda: all(REFUSAL in chain.log(voter, 0) for voter in VOTERS))
        collect(chain, ledger)
        wait_for_rows(chain, SITE, {"reading": ledger.readings})
        assert [dict(chain.run(voter, QUERIES["reading"])) for voter in VOTERS] == [shipped] * len(VOTERS)

    with ExitStack() as stack:
        chain.begin(stack, is_disk)
        chain.run(0, "CREATE ROLE ann LOGIN; CREATE ROLE clerk LOGIN")
        chain.replace(0)
        if is_disk:  # The passwords of a hub with a confined site are sealed.
            chain.run(0, f"ALTER CLUSTER ADMIT SITE {SITE} AS site_{SITE} LOGINS (site_{SITE}, clerk)")
        chain.run(0, "ALTER ROLE ann PASSWORD 'hub'; ALTER ROLE clerk PASSWORD 'shop'")
        check_logins(chain, (1, "ann", "hub"), (SITE, "clerk", "shop"))
        for voter in VOTERS[1:]:
            chain.replace(voter)
        collect(chain, ledger)
        wait_for_exchanges(chain, ledger)
        with pytest.raises(psycopg.NotSupportedError, match=r"Node 3 runs 0\.5\.0"):
            chain.run(0, SKIP)

        chain.set_online(False)
        shipped = ledger.readings.copy()
        collect(chain, ledger)
        chain.until(0, lambda: chain.run(0, "SHOW NODES")[SITE][3].startswith("offline"))
        with pytest.raises(psycopg.NotSupportedError, match="SKIP ABSENT SITES"):
            chain.run(0, "ALTER CLUSTER UPGRADE")
        if not is_disk:
            with pytest.raises(psycopg.NotSupportedError, match="site 3 cannot be skipped"):
                chain.run(0, SKIP)
            chain.set_online(True)
            wait_for_exchanges(chain, ledger)
            return
        chain.run(0, SKIP)
        chain.run(1, "CREATE TABLE notice AS SELECT 'missed' AS body; GRANT SELECT ON notice TO sites")
        collect_while_refused()
        chain.set_online(False)
        chain.shut_down(SITE)
        chain.start(SITE)
        wait_for_rows(chain, SITE, {"reading": ledger.readings})
        collect_while_refused()

        chain.shut_down(SITE)
        chain.start_upgraded(SITE)
        chain.wait_active(chain.nodes)
        collect(chain, ledger)
        wait_for_exchanges(chain, ledger)
        assert chain.query(SITE, "TABLE notice") == [("missed",)]
