"""Measures what confined sites cost a hub while they follow its log. The memory figures need Linux.

The hub is a durable node in its own process. The sites are simulated in this one: each has its certificate and its three
TLS connections on loopback, and acknowledges the log without storing it.
"""

import argparse
import asyncio
import logging
import multiprocessing
import resource
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from report import header, report, row
from sites import Node, call

from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.entries import Append, AppendReply
from exdbsql.cluster.core.follower import TAKEN
from exdbsql.cluster.core.message_codec import from_wire, to_wire
from exdbsql.cluster.features import SUPPORTED_LEVEL, VERSION
from exdbsql.cluster.parameters import TcpParameters
from exdbsql.cluster.transport.frames import CONSENSUS, PROGRESS, SITE_CHANNELS
from exdbsql.cluster.transport.handshake import Hello
from exdbsql.cluster.transport.tcp import TcpTransport
from exdbsql.daemon.certificates import Authority, new_key, public_key_of
from exdbsql.daemon.ports import reserve_ports

COMMITS_PER_S = 10
JOIN_S = 300


class Site:
    """The owner and the admission policy of a transport. Its log is only a position."""

    def __init__(self, node_id: int, hub: str, nwparams: dict[str, Any]) -> None:
        self._me, self.commit, self._last = Member(node_id, f"site{node_id}.invalid:5600", 0), 0, 0
        self.losses = self.links = 0
        self.transport = TcpTransport(node_id, "", TcpParameters.from_mapping(nwparams), self, self, hub_only=True)
        self.transport.connect_to(0, hub)

    def own_hello(self, channel: str) -> Hello:
        modes = (("disk", True),)
        return Hello(self._me.node_id, 1, "", 0, 0, False, channel, modes, "", (), level=SUPPORTED_LEVEL, hub_only=True)

    def peer_down(self, node_id: int) -> None:
        self.losses, self.links = self.losses + 1, 0

    def admitted(self, hello: Hello) -> None:
        self.links += 1

    def _ignore(self, *arguments: object) -> None:
        pass

    check_hello = refused = peer_up = _ignore

    def received(self, node_id: int, frame: list[Any]) -> None:
        if frame[0] == CONSENSUS and (reply := self._reply(from_wire(frame[1]))) is not None:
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
                self.commit = min(m.commit, self._last)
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
        arguments = 0, self._ports, self._folder / "hub", self._tls(None, new_key())
        self._hub = stack.enter_context(ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), Node, arguments))

    def _tls(self, site: int | None, key: str) -> dict[str, Any]:
        path = self._folder / f"{site}.pem"
        path.write_text(key + self._authority.issue(["127.0.0.1"], key, 1, site=site), encoding="ascii")
        return {"ssl_params": {"cert_file_pem": str(path), "ca_file": str(self._folder / "ca.crt")}}

    async def ask(self, *arguments: Any) -> Any:
        return await asyncio.wrap_future(self._hub.submit(call, *arguments))

    async def admit(self, count: int) -> None:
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
                await self.ask("execute", f"INSERT INTO setting VALUES ({self._rows})")
            await asyncio.sleep(began + step / COMMITS_PER_S - time.monotonic())
        after, took_s = await self.ask("counters"), time.monotonic() - began
        if sum(site.losses for site in self.sites) > losses:
            raise SystemExit("a site lost its connection")
        if commits:
            self.commit_rate = int(seconds * COMMITS_PER_S) / took_s
        return [1000 * (after[0] - cpu_s) / took_s, (after[1] - traffic) / took_s]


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
    figures = []
    await chain.admit(counts[-1])
    for count in (0, *counts):
        await chain.grow(count)
        idle, busy = await chain.rates(seconds, commits=False), await chain.rates(seconds, commits=True)
        figures.append([(await chain.ask("sizes"))[0] / 1e6, idle[0], idle[1] / 1000, busy[0], busy[1] / 1000])
        lines.append(row(count, *(f"{one:,.0f}" for one in figures[-1]), f"{chain.commit_rate:.1f}"))
    await asyncio.gather(*(site.transport.close() for site in chain.sites))
    shares = ((last - first) / counts[-1] for first, last in zip(figures[0], figures[-1], strict=True))
    return [*lines, row(f"Each of {counts[-1]}", *(f"{one:.2f}" for one in shares), "")]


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
    with ExitStack() as stack:
        report(
            "The figures are those of one durable voter. Its simulated sites connect with TLS and acknowledge the log,\n"
            f"but exchange no rows. The hub is idle, or commits up to {COMMITS_PER_S} replicated rows a second.",
            asyncio.run(measure(Chain(stack), sorted(options.sites), options.seconds)),
        )


if __name__ == "__main__":
    main()
