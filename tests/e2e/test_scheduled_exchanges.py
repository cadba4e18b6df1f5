"""Node processes that ship their DISTRIBUTED rows on a schedule."""

import pytest
from http_client import metric

from exdbsql.daemon.initialize import InitPlan, write_cluster
from forked import Popen
from local_cluster import running
from loopback import free_ports
from waiting import eventually

SCHEDULES = '\n[[scatter]]\nname = "out"\ninterval = "1s"\n[[gather]]\nnodes = [2]\ninterval = "1s"\n'


@pytest.mark.slow
def test_rows_travel_despite_a_kill_and_a_conflict(tmp_path):
    ports = free_ports(9)
    first, *_ = write_cluster(tmp_path, InitPlan(3, ports[0], ports[3], http_port=ports[6], is_disk=False))
    first.write_text(first.read_text(encoding="utf-8") + SCHEDULES, encoding="utf-8")

    def run(node, statement):
        with cluster.connect(node) as connection:
            cursor = connection.execute(statement)
            return cursor.description and cursor.fetchall()

    def arrives(node, *keys):
        cluster.wait_for(node, lambda: run(node, "SELECT id FROM note ORDER BY id") == [(key,) for key in keys])

    def out(name, member):
        return sum(metric(cluster.status_page(0), f"exchange_{name}", schedule="out", member=str(member)))

    with running(tmp_path, popen=Popen) as cluster:
        run(2, "CREATE DISTRIBUTED TABLE note (id integer PRIMARY KEY, body text)")
        run(2, "INSERT INTO note VALUES (1, 'two')")
        arrives(1, 1)

        cluster.kill(1)
        failures = out("failures_total", 1)
        run(0, "INSERT INTO note VALUES (2, 'zero')")
        arrives(2, 1, 2)
        eventually(lambda: out("failures_total", 1) >= failures + 3)
        lines = cluster.log(0, 1000).count("out: scheduled SCATTER to node 1 failed: ")
        assert 1 <= lines < out("failures_total", 1)
        cluster.start(1)
        arrives(1, 1, 2)

        with cluster.connect(0, autocommit=False) as zero:
            zero.execute("INSERT INTO note VALUES (3, 'zero')")
            run(1, "INSERT INTO note VALUES (3, 'one')")
        arrives(2, 1, 2, 3)
        eventually(lambda: out("conflicts_total", 1) and "was changed both" in cluster.log(0, 1000))
        assert out("failing", 1) == 1
        run(0, "SCATTER note TO 1 ON CONFLICT KEEP TARGET")
        eventually(lambda: not out("failing", 1))

        cluster.pause(2)
        assert cluster.terminate(0) == 0
        cluster.kill(2)
        assert "Traceback" not in cluster.log(0, 1000)
