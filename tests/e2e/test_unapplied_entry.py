"""Follows "Salvage the data" of docs/reference/operations.md, with nodes whose defect makes one entry fail."""

import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest

import exdbsql
import forked
from exdbsql.daemon.local_cluster import LocalCluster

DEFECTIVE = """
from exdbsql.engine.ddl import ddl_commits
from exdbsql.shell.cli import main

def check_references(database, change, *others):
    assert "fatal" not in change.made.tables, "a defect"

ddl_commits.check_references = check_references
main()
"""
COMMAND = [sys.executable, "-c", DEFECTIVE]
GUIDE = (Path(__file__).parents[2] / "docs/reference/operations.md").read_text(encoding="utf-8")


class DefectiveCluster(LocalCluster):
    def command(self, node):
        return [*COMMAND, "serve", "-c", str(self.folder / f"node{node}.toml")]


def follow_guide(folder, start):
    line = re.search(rf"^exdbsql ({start} .*)", GUIDE.partition("## Salvage the data")[2], re.MULTILINE)[1]
    done = forked.run([*COMMAND, *shlex.split(line)], cwd=folder)
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [True, False], ids=["durable", "in memory"])
def test_a_new_cluster_gets_all_earlier_commits(tmp_path, is_disk):
    cluster = DefectiveCluster.create(tmp_path / "mycluster", is_disk=is_disk)
    cluster.popen = forked.Popen
    with cluster:
        con = cluster.connect(0)
        con.execute("CREATE TABLE t (id serial PRIMARY KEY) WITH (storage = disk)")
        con.execute("CREATE LOCAL TABLE own (n int)")
        for _ in range(3):
            con.execute("INSERT INTO t DEFAULT VALUES")
            con.execute("INSERT INTO own VALUES (1)")
        with pytest.raises(exdbsql.Error):
            con.execute("CREATE TABLE fatal ()")
        assert cluster.processes[0].wait(60) != 0
        (message,) = {*re.findall(r"cannot apply log entry \d+ from node 0: .*a defect", cluster.log(0, 200))}
        cluster.stop()
        if is_disk:
            assert cluster.start(0).wait(60) != 0
            assert message in cluster.log(0, 3)
            assert message in follow_guide(tmp_path, "salvage")
        else:
            shutil.move(re.search(r"are saved in (.*)\.", cluster.log(0))[1], tmp_path / "salvaged.backup")
        for node in cluster.nodes:
            (cluster.folder / f"state{node}").rename(tmp_path / f"old{node}")
        assert exdbsql.verify(tmp_path / "salvaged.backup").backup.missing_nodes == (1, 2)
        follow_guide(tmp_path, "restore")
        for node in cluster.nodes:
            cluster.start(node)
        cluster.wait_ready(0)
        with cluster.connect(0) as con:
            con.execute("INSERT INTO t DEFAULT VALUES")
            counts = "SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM own), to_regclass('fatal')"
            assert con.execute(counts).fetchall() == [(4, 3, None)]
