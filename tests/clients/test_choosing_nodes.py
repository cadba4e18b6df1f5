"""Clients that ask for a primary skip a node without a quorum."""

import asyncio
import os
from pathlib import Path

import asyncpg
import pytest

import local_cluster
import loopback

NODE = "SELECT exdb_status() -> 'cluster' ->> 'node_id'"


@pytest.fixture(scope="module")
def hosts(tmp_path_factory, ports):
    """Node 0 of a cluster whose other nodes are dead, and then node 1 of a sound one."""
    folder, first = tmp_path_factory.mktemp("minority") / "cluster", loopback.free_ports(6)[0]
    local_cluster.init(folder, 3, first, first + 3)
    with local_cluster.running(folder) as cluster:
        cluster.kill(1)
        cluster.kill(2)
        cluster.wait_for(0, lambda: not cluster.is_ready(0))
        yield f"{cluster.address(0)},127.0.0.1:{ports[1]}"


@pytest.mark.parametrize(("wanted", "node"), [("any", "0"), ("read-write", "1"), ("primary", "1"), ("standby", "0")])
def test_psql_and_asyncpg(run, hosts, wanted, node):
    url = f"postgresql://exdb@{hosts}/exdb?target_session_attrs={wanted}"

    async def chosen():
        connection = await asyncpg.connect(url)
        try:
            return await connection.fetchval(NODE)
        finally:
            await connection.close()

    assert run("psql", "-XAt", url, "-c", NODE).strip() == asyncio.run(chosen()) == node


def test_jdbc(run, hosts):
    jar = os.environ.get("EXDBSQL_JDBC_JAR", "/usr/share/java/postgresql.jar")
    kinds = ("any", "primary", "secondary")
    urls = [f"jdbc:postgresql://{hosts}/exdb?user=exdb&targetServerType={kind}" for kind in kinds]
    program = Path(__file__).with_name("JdbcPrimary.java")
    assert run("java", "-XX:TieredStopAtLevel=1", "-cp", jar, program, *urls).split() == ["0", "1", "0"]
