"""An application and a site use a hub of three processes, whose home voter is restarted and then killed."""

import subprocess

import psycopg
import pytest

from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

VOTERS, SITE = (0, 1, 2), 3
SCHEDULES = "".join(
    f'[[{command}]]\nall_databases = true\nnodes = [0, 1, 2]\ninterval = "1s"\n' for command in ("scatter", "gather")
)


def connect(hub, nodes, user="shop", database="app"):
    """libpq itself goes through the hosts, whereas `psycopg.connect` would try each alone."""
    url = f"postgresql://{user}@{','.join(map(hub.address, nodes))}/{database}"
    raw = psycopg.pq.PGconn.connect(url.encode())
    if raw.status != psycopg.pq.ConnStatus.OK:
        raise psycopg.OperationalError(raw.error_message.decode())
    connection = psycopg.Connection(raw)
    connection.autocommit = True
    return connection


def run(hub, nodes, *statements, **login):
    with connect(hub, nodes, **login) as connection:
        cursor = [connection.execute(sql) for sql in statements][-1]
        return cursor.description and cursor.fetchall()


def test_a_planned_stop_loses_nothing_and_one_statement_follows_a_crash(tmp_path):
    ports, folder = free_ports(8), tmp_path / "chain"
    (tmp_path / "schedules.toml").write_text(SCHEDULES)
    options = f"--nodes=3 --sites=north --confined --sql-port={ports[0]} --cluster-port={ports[4]}".split()
    subprocess.run([EXDBSQL, "init", folder, *options, "--schedules", tmp_path / "schedules.toml"], check=True)
    admin = {"user": "exdb", "database": "exdb"}

    def sold(nodes, **login):
        return [row[0] for row in run(hub, nodes, "SELECT id FROM sale ORDER BY id", **login)]

    def site_has_no_errors():
        (exchanges,) = run(hub, [SITE], "SELECT exdb_status()::jsonb -> 'exchanges'", **admin)[0]
        return exchanges and all(one["successes"] and not one["is_failing"] for one in exchanges)

    with DeployedCluster(folder) as hub:
        run(hub, [0], "CREATE USER shop", "CREATE DISTRIBUTED DATABASE app OWNER shop", **admin)
        run(hub, (2, 1, 0), "CREATE TABLE sale (id integer PRIMARY KEY)", "GRANT ALL ON sale TO sites")
        with pytest.raises(psycopg.OperationalError, match="its home is node 0"):
            connect(hub, (1, 2))

        run(hub, VOTERS, "INSERT INTO sale VALUES (1)")
        hub.processes[0].terminate()
        assert hub.processes[0].wait(60) == 0
        assert run(hub, [2], "SHOW HOMES", **admin) == [("app", 1, "open")]
        assert sold((2, 0, 1)) == [1]
        hub.wait_for(SITE, lambda: run(hub, [SITE], "SHOW HOMES", **admin) == [("app", 1, "open")])
        run(hub, [SITE], "INSERT INTO sale VALUES (2)", user="exdb")
        hub.wait_for(1, lambda: sold(VOTERS) == [1, 2])
        hub.wait_for(SITE, site_has_no_errors)
        hub.start(0)
        hub.wait_ready(0)

        run(hub, VOTERS, "INSERT INTO sale VALUES (3)")
        hub.kill(1)
        run(hub, [SITE], "INSERT INTO sale VALUES (4)", user="exdb")
        hub.wait_for(0, lambda: run(hub, [0], "SHOW HOMES", **admin) == [("app", 1, "offline")])
        hub.wait_ready(0)
        run(hub, [0], "ALTER CLUSTER MOVE HOME OF app TO NODE 2 FORCE", **admin)
        run(hub, VOTERS, "INSERT INTO sale VALUES (5)")
        hub.start(1)
        hub.wait_for(2, lambda: sold((0, 2)) == sold([SITE], user="exdb") == [1, 2, 3, 4, 5])
