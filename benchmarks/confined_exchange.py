"""Compares the exchanges of a confined site under a policy with those of a trusted site under a row filter.

The hub and both sites are durable servers on loopback, with TLS between them. It needs Linux.
"""

import argparse
import secrets
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

from cpu_time import used_ms
from report import comparison, report
from servers import child, until

import exdbsql
from exdbsql.daemon.certificates import Authority, new_key, public_key_of
from exdbsql.daemon.ports import reserve_ports

HUB, TRUSTED, CONFINED = NODES = range(3)
TABLE = """(shop text, no bigint, cents integer, note text, PRIMARY KEY (shop, no))
    WITH (on_error = 'quarantine', on_conflict = 'newest')"""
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
    """The three servers. Each site has its own two tables."""

    def __init__(self, stack: ExitStack) -> None:
        folder, ports = Path(stack.enter_context(tempfile.TemporaryDirectory())), reserve_ports(6, stack)
        authority, keys, secret = Authority.create(), [new_key() for _ in NODES], f'secret = "{secrets.token_hex()}"'
        tables = [f"{name}{site}" for name in ("sale", "price") for site in (TRUSTED, CONFINED)]
        schema = "".join(f"CREATE DISTRIBUTED TABLE {table} {TABLE};" for table in tables)
        self._pids: list[int] = []
        self._connections: list[exdbsql.Connection] = []
        self._last = 0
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
        for table in (f"sale{CONFINED}", f"price{CONFINED}"):
            run(f"GRANT ALL ON {table} TO north")
            run(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
            run(f"CREATE POLICY own ON {table} USING (shop = current_user)")

    def exchange_ms(self, site: int, command: str, rows: int) -> float:
        """Return the CPU time of both ends for one exchange of new rows."""
        ships, first, self._last = command == "SCATTER", self._last + 1, self._last + rows
        table, source, target = (f"sale{site}", site, HUB) if ships else (f"price{site}", HUB, site)
        for shop in ("north",) if ships else ("north", "south"):
            values = f"SELECT '{shop}', n, n % 999, 'note ' || n FROM generate_series({first}, {self._last}) n"
            self._connections[source].execute(f"INSERT INTO {table} {values}")
        rest = "TO 0" if ships else "FROM 0" if site == CONFINED else "WHERE (shop = 'north') FROM 0"
        before = used_ms(self._pids[HUB]) + used_ms(self._pids[site])
        self._connections[site].execute(f"{command} {table} {rest}")
        took = used_ms(self._pids[HUB]) + used_ms(self._pids[site]) - before
        if self._connections[target].execute(f"SELECT count(*) FROM {table} WHERE no >= {first}").fetchone() != (rows,):
            raise SystemExit(f"{command} of site {site} did not move exactly its rows")
        return took


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100, 20_000])
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    times = {}
    with ExitStack() as stack:
        chain = Chain(stack)
        for rows in options.rows:
            for command in ("SCATTER", "GATHER"):
                rounds = [[chain.exchange_ms(site, command, rows) for site in NODES[1:]] for _ in range(options.rounds)]
                times[f"{command} of {rows:,} new rows"] = [*map(median, zip(*rounds, strict=True))]
    report(
        "The nodes are durable servers with TLS. The policy is `shop = current_user`, on a part of the primary key.\n"
        "The trusted site gathers the same half of the rows with a row filter. Times are medians.",
        comparison("CPU time of hub and site, ms", ["Trusted", "Confined"], times, is_rate=False),
    )


if __name__ == "__main__":
    main()
