"""A hub shows which sites lack a migration."""

import json
import subprocess

import pytest

import forked
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports
from waiting import eventually

SCHEDULES = '[[scatter]]\nnodes = [0]\ninterval = "1s"\n'


@pytest.mark.slow
def test_the_lag_of_an_offline_site_survives_a_restart_of_the_hub(tmp_path):
    (tmp_path / "own.toml").write_text(SCHEDULES, encoding="utf-8")
    port, options = free_ports(6)[0], ["--sites", "north,south", "--schedules", tmp_path / "own.toml"]
    ports = ["--sql-port", str(port), "--cluster-port", str(port + 3)]
    subprocess.run([EXDBSQL, "init", tmp_path / "chain", *options, *ports], check=True)
    chain = DeployedCluster(tmp_path / "chain", popen=forked.Popen)

    def run(*statements):
        with chain.connect(0) as con:
            con.autocommit = True
            return [con.execute(sql) for sql in statements][-1].fetchone()[0]

    def lags():
        return [one["schema_lag"] for one in json.loads(run("SELECT exdb_status()::text"))["sites"]]

    def restart_hub():
        chain.kill(0)
        chain.start(0)
        chain.wait_ready(0)

    try:
        for node in range(3):
            chain.start(node)
        chain.wait_ready(0)
        eventually(lambda: lags() == [0, 0], "both sites have reported")
        chain.kill(2)
        run("CREATE DISTRIBUTED TABLE t (id int)", "ALTER TABLE t ADD v int", "SELECT 1")
        eventually(lambda: lags() == [0, 2], "only the offline site lags")
        saved = chain.node_folders[0] / "state" / "node-0.sites.json"
        eventually(lambda: saved.exists() and '"2"' in saved.read_text(), "the versions are saved")
        restart_hub()
        eventually(lambda: lags() == [0, 2], "the hub remembers the lag")
        saved.write_text("[1")
        restart_hub()
        eventually(lambda: lags() == [0, None], "a damaged file loses only the figure")
        chain.start(2)
        eventually(lambda: lags() == [0, 0], "the site has caught up")
    finally:
        for node in list(chain.processes):
            chain.kill(node)
