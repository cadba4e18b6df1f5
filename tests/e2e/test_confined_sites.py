"""Chains from `exdbsql init --sites` and `exdbsql confine`, with a process for each node and passwords required."""

import os
import shutil
import subprocess

import pytest

import exdbsql
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


class Chain(DeployedCluster):
    """The administrator's files are in `source`. The nodes run on copies of their folders."""

    def __init__(self, folder, *options):
        logins = {"EXDBSQL_SQL_AUTH": "password", "EXDBSQL_SQL_ADMIN_PASSWORD_FILE": "admin.password"}
        super().__init__(folder / "machines", environment=os.environ | logins)
        self.source, self.passwords, ports = folder / "source", {}, free_ports(10)
        self.write("init", *options, f"--sql-port={ports[0]}", f"--cluster-port={ports[5]}")
        shutil.copytree(self.source, self.folder)

    def write(self, command, *options):
        subprocess.run([EXDBSQL, command, self.source, *options], check=True)

    def deploy(self, node):
        self.terminate(node)
        shutil.copytree(self.source / self.node_folders[node].name, self.node_folders[node], dirs_exist_ok=True)
        self.start(node)
        self.wait_ready(node)

    def admin(self, node):
        return "exdb:" + self.passwords.get(node, (self.node_folders[node] / "admin.password").read_text()).strip()

    def connect(self, node, login=None):
        connection = exdbsql.connect(f"exdb://{login or self.admin(node)}@{self.address(node)}/")
        connection.autocommit = True
        return connection

    def run(self, node, sql, login=None):
        with self.connect(node, login) as connection:
            cursor = connection.execute(sql)
            return cursor.description and cursor.fetchall()

    def run_script(self, name):
        url = f"exdb://{self.admin(0)}@{self.address(0)}/"
        subprocess.run([EXDBSQL, "shell", url, "-f", self.source / name], check=True)

    def refuses(self, node, login):
        with pytest.raises(exdbsql.OperationalError, match="password authentication failed"):
            self.connect(node, login)


def test_the_owner_of_a_site_controls_only_that_site(tmp_path):
    with Chain(tmp_path, "--sites=north") as chain:
        chain.run(0, "INSERT INTO price VALUES (1, 'tea', 250), (2, 'tea', 270)")
        chain.run(0, "INSERT INTO reading (site, value) VALUES (2, 20)")
        chain.run(0, "ALTER ROLE site_1 PASSWORD 'till'")
        chain.wait_for(1, lambda: chain.run(1, "SELECT count(rolpassword) FROM pg_authid") == [(1,)])
        chain.run(1, "INSERT INTO reading (site, value) VALUES (1, 10)", "site_1:till")
        for node, login in ((0, chain.admin(1)), (0, "site_1:till"), (1, chain.admin(0))):
            chain.refuses(node, login)

        chain.run(1, "SCATTER reading TO 0")
        chain.run(1, "GATHER reading, price FROM 0")
        assert chain.run(1, "SELECT site FROM reading UNION ALL SELECT site FROM price") == [(1,), (1,)]
        chain.run(1, "UPDATE price SET cents = 1")
        chain.run(1, "INSERT INTO reading (site, value) VALUES (2, 0)")
        chain.run(1, "SCATTER reading TO 0")
        assert chain.run(0, "SELECT node, sqlstate FROM exdb_quarantine") == [(1, "42501")]
        for sql in ("SCATTER price TO 0", "CREATE USER mine SUPERUSER", "DROP TABLE price"):
            with pytest.raises(exdbsql.Error) as refused:
                chain.run(1, sql)
            assert refused.value.sqlstate == "42501", sql
        stored = chain.run(0, "SELECT value FROM reading UNION ALL SELECT cents FROM price ORDER BY 1")
        assert stored == [(10,), (20,), (250,), (270,)]


@pytest.mark.soak
def test_a_running_chain_confines_its_sites(tmp_path):
    voters, sites, commits = range(3), range(3, 5), []

    def deploy(node):
        chain.deploy(node)
        chain.wait_for(0, lambda: not chain.run(0, f"INSERT INTO beat VALUES ({len(commits)}) ON CONFLICT DO NOTHING"))
        commits.append(node)
        for site in sites:
            chain.run(site, f"INSERT INTO reading (site, value) VALUES ({site}, {len(commits)})")
            chain.wait_for(site, lambda site=site: chain.run(site, "SCATTER reading TO 0, 1, 2") or True)
            chain.wait_for(site, lambda site=site: len(chain.run(site, "TABLE beat")) == len(commits))

    def step(number):
        chain.write("confine", f"--step={number}")
        for voter in voters:
            deploy(voter)

    with Chain(tmp_path, "--nodes=3", "--sites=north,south", "--trusted") as chain:
        chain.run(0, "CREATE TABLE beat (id integer PRIMARY KEY)")
        chain.run(0, "CREATE USER office PASSWORD 'office'")
        former, former_login = shutil.copytree(chain.source / "north", tmp_path / "former"), chain.admin(3)
        discover = [EXDBSQL, "discover", chain.config(0)["cluster"]["listen"], "-c", former / "node.toml"]
        subprocess.run(discover, check=True)

        step(1)
        chain.run_script("roles.sql")
        for site in sites:
            chain.run(site, "SELECT 1", "office:office")
            chain.run_script(f"{chain.node_folders[site].name}/admit.sql")
            deploy(site)
        step(2)
        chain.run_script("next/password.sql")
        chain.passwords = dict.fromkeys(voters, (chain.source / "next/admin.password").read_text())
        step(3)
        deploy(3)

        for voter in voters:
            assert chain.run(voter, "SELECT count(*) FROM reading") == [(2 * len(commits),)]
            assert chain.run(voter, "SELECT current_user", "office:office") == [("office",)]
        for node in chain.nodes:
            chain.refuses(node, former_login)
        for outdated in ([], ["cluster.secret"], ["node.crt", "node.key"]):
            mixed = shutil.copytree(chain.source / "hub0", tmp_path / f"mixed{len(outdated)}")
            for name in outdated:
                shutil.copy(former / name, mixed)
            assert bool(subprocess.run([*discover[:-1], mixed / "node.toml"], check=False).returncode) == bool(outdated)


@pytest.mark.soak
def test_the_start_up_schema_of_a_restored_hub_admits_no_site(tmp_path):
    with Chain(tmp_path, "--sites=north") as chain:
        hub, site = chain.node_folders[0], chain.node_folders[1]
        subprocess.run([EXDBSQL, "backup", f"exdb://{chain.admin(0)}@{chain.address(0)}/", tmp_path / "b"], check=True)
        chain.run(0, "ALTER CLUSTER REMOVE NODE 1")
        chain.wait_for(1, lambda: "site 1 has been removed" in chain.log(1))
        for node, folder in enumerate((hub, site)):
            chain.terminate(node)
            shutil.rmtree(folder / "state")
        subprocess.run([EXDBSQL, "restore", tmp_path / "b", "-c", hub / "node.toml"], check=True)
        chain.start(0)
        chain.wait_ready(0)
        chain.start(1)
        chain.wait_for(1, lambda: "site 1 is suspended" in chain.log(1))
