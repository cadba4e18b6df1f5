"""Measures what confined sites cost a hub while they follow its log and exchange rows. The memory figures need Linux.

The hub is a durable node in its own process. The sites are simulated in this one: each has its certificate and its three
TLS connections on loopback, and acknowledges the log without storing it. Its tables and exchanges are real, in memory.
"""

import argparse
import asyncio
import logging
import multiprocessing
import resource
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from itertools import starmap
from pathlib import Path
from statistics import mean, median
from typing import Any

import msgpack
from report import header, report, row
from sites import JOB_POLICIES, JOBS, Node, call

import exdbsql
from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.entries import FENCE, VERDICT, Append, AppendReply, Proposal, Propose
from exdbsql.cluster.core.follower import TAKEN
from exdbsql.cluster.core.message_codec import from_wire, to_wire
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.features import SUPPORTED_LEVEL, VERSION
from exdbsql.cluster.parameters import TcpParameters
from exdbsql.cluster.transport.frames import CONSENSUS, EXCHANGE, PROGRESS, SITE_CHANNELS
from exdbsql.cluster.transport.handshake import Hello
from exdbsql.cluster.transport.tcp import TcpTransport
from exdbsql.daemon.certificates import Authority, new_key, public_key_of
from exdbsql.daemon.ports import reserve_ports
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.statements.ddl_statements import AccessChange

COMMITS_PER_S = 10
JOIN_S = 300
OWN_JOBS = 20
ROUNDS_AT_ONCE = 20
"""Without a limit, the rounds of an overloaded hub would time out."""
SCHEMA = f"{JOBS} CREATE TABLE ticket (id integer PRIMARY KEY);"
"""The names are sorted, so that a cluster and a standalone database give the tables the same IDs."""


class Site:
    """The owner and the admission policy of a transport, and the host of exchanges. Its log is only a position."""

    def __init__(self, node_id: int, hub: str, nwparams: dict[str, Any]) -> None:
        self._me, self.commit, self._last = Member(node_id, f"site{node_id}.invalid:5600", 0), 0, 0
        self.losses = self.links = 0
        self.transport = TcpTransport(node_id, "", TcpParameters.from_mapping(nwparams), self, self, hub_only=True)
        self.transport.connect_to(0, hub)
        self._cluster = self._proposals = 0
        self._decided: Callable[[object], None] | None = None
        self._verdict_at: int | None = None
        self.con = exdbsql.open_database(f"site{node_id}", exdbsql.load_dictionary(SCHEMA)).connect()
        self.con.autocommit, engine = True, self.con.session.engine
        self.con.execute(f"CREATE ROLE site{node_id}")
        admission = AccessChange("ALTER CLUSTER", Admission(node_id, "unused", f"site{node_id}"))
        self.con.session.perform(lambda transaction: transaction.execute_ddl(admission))
        engine.origin = 1 << 16 | node_id
        self._exchanges = ExchangeCoordinator(node_id, 1, EngineTables(engine.exchange, None), self)

    async def exchange(self, command: str) -> int:
        """Return the number of rows that the receiver has taken."""
        result = asyncio.get_running_loop().create_future()
        getattr(self._exchanges, command)(None, [0], result.set_result)
        if isinstance(outcome := await result, Exception) or outcome.quarantined:
            raise SystemExit(f"{command} of site {self._me.node_id} has failed: {outcome}")
        return sum(outcome.taken.values())

    def send_bulk(self, node_id: int, frame: list[Any]) -> bool:
        return self.transport.send(node_id, frame, 1)

    def run_tasks(self) -> None:
        if self._exchanges.tasks:
            asyncio.get_running_loop().call_soon(lambda: (self._exchanges.tasks.work(), self.run_tasks()))

    def connected(self) -> list[int]:
        return [0]

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        fence = () if self._proposals else (Proposal(FENCE, 0, 0, msgpack.packb(0)),)
        self._proposals, self._decided = self._proposals + 1, done
        verdict = Proposal(VERDICT, self._proposals, self._proposals - 1, msgpack.packb([operation, commit]))
        self.transport.send(0, [CONSENSUS, to_wire(Propose(self._cluster, 1, (*fence, verdict)))])

    def _await_verdict(self, m: Append) -> None:
        for index, entry in enumerate(m.entries, m.prev_index + 1):
            if (entry.node_id, entry.number) == (self._me.node_id, self._proposals):
                self._verdict_at = index
        if self._decided and self._verdict_at and self._verdict_at <= self.commit:
            decided, self._decided, self._verdict_at = self._decided, None, None
            decided(True)

    def own_hello(self, channel: str) -> Hello:
        modes = (("disk", True),)
        return Hello(self._me.node_id, 1, "", 0, 0, False, channel, modes, "", (), level=SUPPORTED_LEVEL, hub_only=True)

    def peer_down(self, node_id: int) -> None:
        self.losses, self.links = self.losses + 1, 0

    def admitted(self, hello: Hello) -> None:
        self.links += 1

    def _ignore(self, *arguments: object) -> None:
        pass

    check_hello = refused = peer_up = is_congested = waits_for = _ignore

    def received(self, node_id: int, frame: list[Any]) -> None:
        if frame[0] == EXCHANGE:
            self._exchanges.received(node_id, frame)
        elif frame[0] == CONSENSUS and (reply := self._reply(from_wire(frame[1]))) is not None:
            self.transport.send(node_id, [CONSENSUS, to_wire(reply)])

    def _reply(self, m: msg.Message) -> msg.Message | None:
        match m:
            case msg.Hello():
                return msg.Join(m.cluster, 1, self._me)
            case msg.Heartbeat():
                return msg.HeartbeatReply(m.cluster, m.term, 1, False, self._last)
            case msg.SnapshotChunk():
                self._last = m.log_index if m.last else self._last
                return msg.SnapshotReply(m.cluster, m.term, 1, m.log_index, TAKEN if m.last else m.number + 1)
            case Append() if m.prev_index > self._last:
                return AppendReply(m.cluster, m.term, 1, False, False, self._last, self.commit)
            case Append():
                if m.commit > self.commit:
                    self.transport.send(0, [PROGRESS, VERSION, m.commit, m.commit])
                self._last = m.prev_index + len(m.entries)
                self.commit, self._cluster = min(m.commit, self._last), m.cluster
                if self._decided:
                    self._await_verdict(m)
                return AppendReply(m.cluster, m.term, 1, False, True, self._last, self.commit)
        return None


class Chain:
    """The hub's process and the sites."""

    def __init__(self, stack: ExitStack) -> None:
        self.sites: list[Site] = []
        self.commit_rate = 0.0
        self._folder, self._ports = Path(stack.enter_context(tempfile.TemporaryDirectory())), reserve_ports(1, stack)
        self._authority, self._rows = Authority.create(), 0
        (self._folder / "ca.crt").write_text(self._authority.certificate, encoding="ascii")
        arguments = 0, self._ports, self._folder / "hub", self._tls(None, new_key()), SCHEMA
        self._hub = stack.enter_context(ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), Node, arguments))

    def _tls(self, site: int | None, key: str) -> dict[str, Any]:
        path = self._folder / f"{site}.pem"
        path.write_text(key + self._authority.issue(["127.0.0.1"], key, 1, site=site), encoding="ascii")
        return {"ssl_params": {"cert_file_pem": str(path), "ca_file": str(self._folder / "ca.crt")}}

    async def ask(self, *arguments: Any) -> Any:
        return await asyncio.wrap_future(self._hub.submit(call, *arguments))

    async def admit(self, count: int) -> None:
        for sql in JOB_POLICIES:
            await self.ask("execute", sql)
        series = f"generate_series(0, {count * OWN_JOBS - 1}) n"
        await self.ask("execute", f"INSERT INTO job SELECT n, 'site' || n / {OWN_JOBS} + 1, 0, 0 FROM {series}")
        self._keys = {node_id: new_key() for node_id in range(1, count + 1)}
        for node_id, key in self._keys.items():
            await self.ask("execute", f"CREATE ROLE site{node_id}")
            await self.ask("execute", f"ALTER CLUSTER ADMIT SITE {node_id} AS site{node_id} KEY '{public_key_of(key)}'")

    async def grow(self, count: int) -> None:
        for node_id in range(len(self.sites) + 1, count + 1):
            self.sites.append(Site(node_id, f"127.0.0.1:{self._ports[0]}", self._tls(node_id, self._keys[node_id])))
        async with asyncio.timeout(JOIN_S):
            while not await self._has_settled():
                await asyncio.sleep(1)

    async def _has_settled(self) -> bool:
        if any(site.links < 1 + len(SITE_CHANNELS) for site in self.sites):
            return False
        facts = dict((await self.ask("execute", "SHOW CLUSTER"))[1])
        is_current = all(site.commit == int(facts["log: newest entry"]) for site in self.sites)
        return is_current and int(facts["active nodes"]) > len(self.sites)

    async def rates(self, seconds: float, *, commits: bool) -> list[float]:
        """Return the hub's CPU time in ms and its payload bytes, for each second."""
        await asyncio.sleep(min(seconds, 3))
        losses = sum(site.losses for site in self.sites)
        (cpu_s, traffic), began = await self.ask("counters"), time.monotonic()
        for step in range(1, int(seconds * COMMITS_PER_S) + 1):
            if commits:
                self._rows += 1
                await self.ask("execute", f"INSERT INTO ticket VALUES ({self._rows})")
            await asyncio.sleep(began + step / COMMITS_PER_S - time.monotonic())
        after, took_s = await self.ask("counters"), time.monotonic() - began
        if sum(site.losses for site in self.sites) > losses:
            raise SystemExit("a site lost its connection")
        if commits:
            self.commit_rate = int(seconds * COMMITS_PER_S) / took_s
        return [1000 * (after[0] - cpu_s) / took_s, (after[1] - traffic) / took_s]

    async def scheduled(self, interval_s: float, rounds: int) -> list[str]:
        """Return the cells of a row. The first two rounds do not count, because the version vectors still grow."""
        for site in self.sites:
            await site.exchange("gather")
        await self._rounds(interval_s, 2)
        (cpu_s, traffic), began = await self.ask("counters"), time.monotonic()
        taken = await self._rounds(interval_s, rounds)
        after, took_s = await self.ask("counters"), time.monotonic() - began
        return [
            f"{(await self.ask('sizes'))[0] / 1e6:,.0f}",
            f"{1000 * (after[0] - cpu_s) / len(taken):,.0f}",
            f"{(after[1] - traffic) / len(taken) / 1000:,.1f}",
            f"{mean(taken):.1f}",
            f"{took_s / rounds:.1f}",
            f"{median([await self._quiet_bytes(self.sites[0]) for _ in range(5)]) / 1000:.1f}",
        ]

    async def _quiet_bytes(self, site: Site) -> int:
        """Return the payload of a GATHER after a change of the last job, which belongs to another site."""
        await self.ask("execute", "UPDATE job SET due = due + 1 WHERE id = (SELECT max(id) FROM job)")
        traffic = site.transport.traffic
        before = traffic.sent + traffic.received
        await site.exchange("gather")
        return traffic.sent + traffic.received - before

    async def _rounds(self, interval_s: float, rounds: int) -> list[int]:
        """Return the number of rows that each round has moved. The sites are spread over the interval."""
        began, results, turns = time.monotonic(), [], asyncio.Semaphore(ROUNDS_AT_ONCE)

        async def run(at: int, site: Site) -> None:
            for number in range(rounds):
                await asyncio.sleep(began + (number + at / len(self.sites)) * interval_s - time.monotonic())
                async with turns:
                    self._rows += 1
                    site.con.execute("INSERT INTO step VALUES (?, ?, 'a note')", (self._rows, job := at * OWN_JOBS))
                    site.con.execute("UPDATE job SET done = done + 1 WHERE id = ?", (job,))
                    await self.ask("execute", f"UPDATE job SET due = due + 1 WHERE id = {job + 1}")
                    results.append(await site.exchange("scatter") + await site.exchange("gather"))

        await asyncio.gather(asyncio.sleep(rounds * interval_s), *starmap(run, enumerate(self.sites)))
        return results


async def measure(chain: Chain, counts: list[int], seconds: float) -> list[str]:
    lines = [
        header(
            "Sites",
            "Memory, MB",
            "Idle: CPU, ms/s",
            "Payload, kB/s",
            "With commits: CPU, ms/s",
            "Payload, kB/s",
            "Commits/s",
        )
    ]
    titles = "Memory, MB", "A round: CPU, ms", "Payload, kB", "Rows", "Interval reached, s", "A quiet GATHER, kB"
    figures, exchanging = [], [header(f"Sites with a round every {seconds:g} s", *titles)]
    await chain.admit(counts[-1])
    for count in (0, *counts):
        await chain.grow(count)
        idle, busy = await chain.rates(seconds, commits=False), await chain.rates(seconds, commits=True)
        figures.append([(await chain.ask("sizes"))[0] / 1e6, idle[0], idle[1] / 1000, busy[0], busy[1] / 1000])
        lines.append(row(count, *(f"{one:,.0f}" for one in figures[-1]), f"{chain.commit_rate:.1f}"))
        if count:
            exchanging.append(row(count, *await chain.scheduled(seconds, 2)))
    await asyncio.gather(*(site.transport.close() for site in chain.sites))
    shares = ((last - first) / counts[-1] for first, last in zip(figures[0], figures[-1], strict=True))
    return [*lines, row(f"Each of {counts[-1]}", *(f"{one:.2f}" for one in shares), ""), *exchanging]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sites", type=int, nargs="+", default=[100, 500])
    parser.add_argument("--seconds", type=float, default=10)
    options = parser.parse_args()
    if not all(0 < count < msg.MAX_MEMBERS for count in options.sites):
        parser.error(f"a hub of one voter has 1 to {msg.MAX_MEMBERS - 1} sites")
    logging.getLogger("exdbsql").setLevel(logging.ERROR)  # The hub drops handshakes while all sites dial at once.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 4 * max(options.sites) + 256), hard))
    exdbsql.init_runtime(cluster=False)
    with ExitStack() as stack:
        report(
            "The figures are those of one durable voter. Its simulated sites connect with TLS and acknowledge the log.\n"
            f"At first the hub is idle, or commits up to {COMMITS_PER_S} replicated rows a second. Then the sites exchange rows.\n"
            f"Each has {OWN_JOBS} jobs under `owner = current_user`, and their steps under `job IN (SELECT id FROM job)`.\n"
            "In a round, a site changes a job and adds a step, the hub changes another of its jobs, and the site runs\n"
            f"SCATTER and GATHER. The sites share one process and run at most {ROUNDS_AT_ONCE} rounds at once, which can\n"
            "prolong the interval. A quiet GATHER follows one change of another site's job, after all sites have written.",
            asyncio.run(measure(Chain(stack), sorted(options.sites), options.seconds)),
        )


if __name__ == "__main__":
    main()
