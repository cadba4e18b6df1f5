"""Measures the exchanges of a confined and a trusted site: policies, column merging, and the changes of other sites.

The hub and both sites are durable servers on loopback, with TLS between them. It needs Linux.
"""

import argparse
import secrets
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import product
from operator import truediv
from pathlib import Path
from statistics import median

from cpu_time import used_ms
from report import comparison, header, ratio, report, row
from servers import child, until
from sites import JOB_POLICIES, JOBS, wire_bytes

import exdbsql
from exdbsql.daemon.certificates import Authority, new_key, public_key_of
from exdbsql.daemon.ports import reserve_ports

HUB, TRUSTED, CONFINED = NODES = range(3)
COLUMNS = "(shop text, no bigint, cents integer, note text, PRIMARY KEY (shop, no))"
RULES = "newest", "newest_column"
COMMANDS = "SCATTER", "GATHER"
EDITS = {"Updated rows": None, "Both change other columns": "note = note || '.'", "Both change one column": "cents = 0"}
"""The receiver's change in each case. The sender then changes `cents`."""
OWN_JOBS, STEPS = 300, 4
CONFIG = """
[database]
name = "bench"
schema = "schema.sql"
is_disk = true
state_dir = "state{node}"
memory = "2GB"
[sql]
listen = "127.0.0.1:{port}"
[cluster]
nodeId = {node}
nodes = [{members}]
{identity}
[cluster.nwparams.ssl_params]
cert_file_pem = "{node}.pem"
ca_file = "ca.crt"
"""


class Chain:
    """The three servers. Each site has its own table for each command and rule."""

    def __init__(self, stack: ExitStack) -> None:
        folder, ports = Path(stack.enter_context(tempfile.TemporaryDirectory())), reserve_ports(6, stack)
        authority, keys, secret = Authority.create(), [new_key() for _ in NODES], f'secret = "{secrets.token_hex()}"'
        schema = JOBS + "".join(
            f"CREATE DISTRIBUTED TABLE {command}_{rule}{site} {COLUMNS} WITH (on_error = quarantine, on_conflict = {rule});"
            for command, rule, site in product(COMMANDS, RULES, (TRUSTED, CONFINED))
        )
        self._pids: list[int] = []
        self._connections: list[exdbsql.Connection] = []
        self._hub_port, self._last, self._jobs = ports[HUB], 0, 0
        for node, identity in enumerate((secret, f"{secret}\nhub_only = true", "hub_only = true\nconfined = true")):
            members = ", ".join(f'{{addr = "127.0.0.1:{ports[i]}", qrank = {int(i == HUB)}}}' for i in range(node + 1))
            certificate = authority.issue(["127.0.0.1"], keys[node], 1, site=node if node == CONFINED else None)
            config = CONFIG.format(node=node, port=ports[3 + node], members=members, identity=identity)
            files = {"ca.crt": authority.certificate, "schema.sql": schema, f"{node}.pem": keys[node] + certificate}
            for name, text in (*files.items(), (f"{node}.toml", config)):
                (folder / name).write_text(text, encoding="ascii")
            server = child([sys.executable, "-m", "exdbsql", "serve", "-c", f"{node}.toml"], folder / f"{node}.log")
            stack.callback(server.wait)
            stack.callback(server.terminate)
            self._pids.append(server.pid)
            until(partial(self._connect, ports[3 + node]), server.poll)
            if node == HUB:
                self._confine(public_key_of(keys[CONFINED]))

    def _connect(self, port: int) -> None:
        connection = exdbsql.connect(f"exdb://127.0.0.1:{port}/")
        connection.autocommit = True
        self._connections.append(connection)

    def _confine(self, key: str) -> None:
        run = self._connections[HUB].execute
        run("CREATE ROLE north")
        run(f"ALTER CLUSTER ADMIT SITE {CONFINED} AS north KEY '{key}'")
        for sql in JOB_POLICIES:
            run(sql)
        for table in (f"{command}_{rule}{CONFINED}" for command, rule in product(COMMANDS, RULES)):
            run(f"GRANT ALL ON {table} TO north")
            run(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
            run(f"CREATE POLICY own ON {table} USING (shop = current_user)")

    def cpu_ms(self, node: int, sql: str, *others: int) -> float:
        """Run a statement, and return the CPU time of its node and of the `others`."""
        pids = [self._pids[one] for one in (node, *others)]
        before = sum(map(used_ms, pids))
        self._connections[node].execute(sql)
        return sum(map(used_ms, pids)) - before

    def exchanges_ms(self, site: int, command: str, rule: str, rows: int) -> Iterator[float]:
        """Yield the CPU time of both ends for new rows and for each of the `EDITS`, and then that of the last UPDATE."""
        ships, first, self._last = command == "SCATTER", self._last + 1, self._last + rows
        table, (source, target) = f"{command}_{rule}{site}", (site, HUB) if ships else (HUB, site)
        fetch = f"GATHER {table} {'' if site == CONFINED else 'WHERE (shop = $$north$$)'} FROM 0"
        directions = [f"SCATTER {table} TO 0", fetch][:: 1 if ships else -1]
        chosen = f"WHERE shop = 'north' AND no >= {first}"

        def exchange_ms(cents: int) -> float:
            took = self.cpu_ms(site, directions[0], HUB)
            count = f"SELECT count(*) FROM {table} WHERE no >= {first} AND cents = {cents}"
            if self._connections[target].execute(count).fetchone() != (rows,):
                raise SystemExit(f"{command} of site {site} did not move exactly its rows")
            return took

        for shop in ("north",) if ships else ("north", "south"):
            values = f"SELECT '{shop}', n, 1, 'note ' || n FROM generate_series({first}, {self._last}) n"
            self._connections[source].execute(f"INSERT INTO {table} {values}")
        yield exchange_ms(1)
        for cents, edit in enumerate(EDITS.values(), 2):
            if edit:
                self._connections[target].execute(f"UPDATE {table} SET {edit} {chosen}")
            update_ms = self.cpu_ms(source, f"UPDATE {table} SET cents = {cents} {chosen}")
            yield exchange_ms(cents)
            self._connections[site].execute(directions[1])
        yield update_ms

    def add_jobs(self, total: int) -> None:
        """Fill the hub up to so many jobs. The first ones belong to the confined site."""
        run, series = self._connections[HUB].execute, f"generate_series({self._jobs + 1}, {total}) n"
        run(f"INSERT INTO job SELECT n, CASE WHEN n <= {OWN_JOBS} THEN 'north' ELSE 'south' END, 0, 0 FROM {series}")
        run(f"INSERT INTO step SELECT n * {STEPS} + s, n, '' FROM {series}, generate_series(1, {STEPS}) s")
        self._jobs = total
        time.sleep(2)  # A checkpoint may follow.

    def quiet_gather(self, tables: str) -> tuple[float, float]:
        """Change a job of another site. Return the kilobytes and the hub's CPU time for the confined site's GATHER."""
        self._connections[HUB].execute(f"UPDATE job SET due = due + 1 WHERE id = {OWN_JOBS + 1}")
        traffic = partial(wire_bytes, self._pids[CONFINED], f"dport = :{self._hub_port}")
        before, start_ms = traffic(), used_ms(self._pids[HUB])
        self._connections[CONFINED].execute(f"GATHER {tables} FROM 0")
        took = used_ms(self._pids[HUB]) - start_ms
        if self._connections[CONFINED].execute("SELECT count(*) FROM job").fetchone() != (OWN_JOBS,):
            raise SystemExit("the confined site does not have exactly its jobs")
        return (traffic() - before) / 1000, took


def medians(rounds: Iterable[Iterable[float]]) -> list[float]:
    return [*map(median, zip(*rounds, strict=True))]


def policy_costs(chain: Chain, sizes: list[int], rounds: int) -> Iterator[str]:
    times = {
        f"{command} of {rows:,} new rows": medians(
            [next(chain.exchanges_ms(site, command, "newest", rows)) for site in NODES[1:]] for _ in range(rounds)
        )
        for rows, command in product(sizes, COMMANDS)
    }
    yield from comparison("CPU time of hub and site, ms", ["Trusted", "Confined"], times, is_rate=False)


def column_rates(chain: Chain, rows: int, rounds: int) -> Iterator[str]:
    titles = (f"{site} {command}" for site, command in product(("Trusted", "Confined"), COMMANDS))
    yield header(f"Rate of `newest_column` over that of `newest`, {rows:,} rows", *titles)
    columns = []
    for site, command in product(NODES[1:], COMMANDS):
        pairs = ([[*chain.exchanges_ms(site, command, rule, rows)] for rule in RULES] for _ in range(rounds))
        columns.append(medians(map(truediv, *pair) for pair in pairs))
    for name, *cells in zip(("New rows", *EDITS, "The sender's UPDATE"), *columns, strict=True):
        yield row(name, *map(ratio, cells))


def quiet_costs(chain: Chain, jobs: int) -> Iterator[str]:
    sizes, cells = (jobs, 10 * jobs), {"job": list[str](), "job, step": [], "step": []}
    titles = (title for one in sizes for title in (f"Among {one * (1 + STEPS):,} rows: kB", "Hub's CPU, ms"))
    yield header(f"After a change of another site's job, on a site with {OWN_JOBS * (1 + STEPS):,} rows", *titles)
    for size in sizes:
        chain.add_jobs(size)
        for tables, found in cells.items():
            found += (f"{one:,.1f}" for one in medians(chain.quiet_gather(tables) for _ in range(7)))
    yield from (row(f"`GATHER {tables}`", *found) for tables, found in cells.items())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100, 20_000])
    parser.add_argument("--merged", type=int, default=5000, help="the rows of an exchange that merges columns")
    parser.add_argument("--jobs", type=int, default=9000, help=f"the smaller number of jobs, above {OWN_JOBS}")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with ExitStack() as stack:
        chain = Chain(stack)
        report(
            "The nodes are durable servers with TLS. The policy is `shop = current_user`, on a part of the primary key.\n"
            "The trusted site gathers the same half of the rows with a row filter. Rates count the CPU time of both\n"
            "nodes. A job has the policy `owner = current_user`, and its steps have `job IN (SELECT id FROM job)`.\n"
            "The hub has written all of them. Bytes include TLS and the headers of packets. Figures are medians.",
            policy_costs(chain, options.rows, options.rounds),
            column_rates(chain, options.merged, options.rounds),
            quiet_costs(chain, options.jobs),
        )


if __name__ == "__main__":
    main()
