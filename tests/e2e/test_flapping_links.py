"""A served hub and site, whose link is reset after each 600 kB. Every transfer is larger than that."""

import os
import re
import subprocess
import threading
import time
from contextlib import contextmanager
from itertools import count

import pytest
from flapping_link import relay

import exdbsql
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

HUB, SITE, LIMIT = 0, 1, 600_000
NOISE = "(SELECT string_agg(md5(random()::text || g || h), '') FROM generate_series(1, {}) h)"
SCHEDULES = "".join(f'[[{kind}]]\ntables = ["photo"]\nnodes = [0]\ninterval = "1s"\n' for kind in ("scatter", "gather"))


class Chain(DeployedCluster):
    def run(self, node, *statements):
        with self.connect(node) as connection:
            for sql in statements:
                cursor = connection.execute(sql)
            return cursor.description and cursor.fetchall()

    def until(self, node, sql, rows):
        self.wait_for(node, lambda: self.run(node, sql) == rows, 300)

    def repeat(self, node, sql):
        self.wait_for(node, lambda: self.run(node, sql, "SELECT 1"), 300)

    def define(self, *statements):
        self.run(HUB, *statements, f"COMMENT ON SCHEMA public IS '{(mark := os.urandom(4).hex())}'")
        self.until(SITE, "SELECT obj_description('public'::regnamespace, 'pg_namespace')", [(mark,)])

    def fill(self, node, table, rows, width=32):
        body = NOISE.format(width)
        self.run(node, f"INSERT INTO {table} SELECT g, 'site_1', {body} FROM generate_series(1, {rows}) g")

    def checksum(self, node, table):
        return self.run(node, f"SELECT count(*), md5(string_agg(body, '' ORDER BY id)) FROM {table}")

    @contextmanager
    def writing(self, node, sql):
        """Repeat a statement, in which {n} is a new number."""
        ends = threading.Event()

        def write():
            for number in count(1):
                try:
                    self.run(node, sql.format(n=number))
                except exdbsql.Error as error:
                    errors.append(error.sqlstate)
                if ends.wait(0.2):
                    return

        errors, thread = [], threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            ends.set()
            thread.join()
        assert set(errors) <= {"40001"}


@pytest.fixture(scope="module", params=["confined", pytest.param("trusted", marks=pytest.mark.soak)])
def chain(request, tmp_path_factory):
    folder, (sql_port, _, peer_port, _, hidden_port) = tmp_path_factory.mktemp("chain"), free_ports(5)
    (folder / "schedules.toml").write_text(SCHEDULES)
    options = ["--sites=north", f"--schedules={folder}/schedules.toml", f"--{request.param}"]
    ports = [f"--sql-port={sql_port}", f"--cluster-port={peer_port}"]
    subprocess.run([EXDBSQL, "init", folder / "chain", *options, *ports], check=True)
    chain = Chain(folder / "chain")
    config = chain.node_folders[HUB] / "node.toml"
    config.write_text(
        re.sub(f'(?m)^listen = ".*:{peer_port}"', f'listen = "127.0.0.1:{hidden_port}"', config.read_text())
    )
    with relay(peer_port, hidden_port) as chain.link, chain:
        chain.run(HUB, "DO $$ BEGIN CREATE ROLE sites; EXCEPTION WHEN duplicate_object THEN END $$")
        for table in ("photo", "job", "scan"):
            chain.define(
                f"CREATE DISTRIBUTED TABLE {table} (id int PRIMARY KEY, owner text, body text)"
                " WITH (on_error = 'quarantine', on_conflict = 'newest')",
                f"GRANT ALL ON {table} TO sites",
                f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY",
                f"CREATE POLICY own ON {table} USING (owner = current_user)",
            )
        chain.is_confined, chain.link.limit = request.param == "confined", LIMIT
        yield chain


def test_idle_schedules_send_nothing_until_a_row_changes(chain):
    def is_quiet():
        before = chain.link.carried
        time.sleep(2.5)
        return chain.link.carried - before < 400  # One run of both schedules takes more.

    for writer, reader, key in ((HUB, SITE, -1_000_001), (SITE, HUB, -1_000_002)):
        chain.wait_for(SITE, is_quiet, 300)
        chain.run(writer, f"INSERT INTO photo VALUES ({key}, 'site_1', '')")
        chain.until(reader, f"SELECT id FROM photo WHERE id = {key}", [(key,)])


def test_a_schedule_ships_a_backlog_while_both_sides_write(chain):
    with chain.writing(HUB, "INSERT INTO photo VALUES (-{n}, 'hub', 'new')"):
        chain.fill(SITE, "photo", 1500)
        with chain.writing(SITE, "UPDATE photo SET body = 'changed' WHERE id = {n} * 37 % 1500"):
            chain.until(HUB, "SELECT count(*) FROM photo WHERE id > 0", [(1500,)])
    own = "photo WHERE id > 0"
    chain.wait_for(HUB, lambda: chain.checksum(HUB, own) == chain.checksum(SITE, own))


def test_a_repeated_gather_has_the_rights_and_definitions_of_its_last_attempt(chain):
    chain.fill(HUB, "job", 1500)
    for _ in range(2):
        chain.until(SITE, "SELECT count(*) FROM job", [(0,)])
        resets = chain.link.resets
        while chain.link.resets == resets:
            with pytest.raises(exdbsql.OperationalError):
                chain.run(SITE, "GATHER job FROM 0")
    chain.run(HUB, "UPDATE job SET owner = 'another' WHERE id <= 10", "DELETE FROM job WHERE id = 11")
    chain.define("ALTER TABLE job ADD COLUMN priority int DEFAULT 7")
    chain.repeat(SITE, "GATHER job FROM 0")
    visible = "job WHERE owner = 'site_1'" if chain.is_confined else "job"
    assert chain.checksum(SITE, "job") == chain.checksum(HUB, visible)
    assert chain.run(SITE, "SELECT DISTINCT priority FROM job") == [(7,)]


def test_a_row_that_is_larger_than_a_connection_arrives(chain):
    chain.fill(SITE, "scan", 1, width=25_000)
    chain.repeat(HUB, "GATHER scan FROM 1")
    assert chain.checksum(HUB, "scan") == chain.checksum(SITE, "scan")


def test_a_large_entry_arrives_while_the_leader_commits(chain):
    chain.define("CREATE TABLE manual (id int PRIMARY KEY, owner text, body text)", "CREATE TABLE beat (n int)")
    chain.define("GRANT SELECT ON manual, beat TO sites")
    with chain.writing(HUB, "INSERT INTO beat VALUES ({n})"):
        chain.fill(HUB, "manual", 1, width=40_000)
        chain.wait_for(SITE, lambda: chain.checksum(SITE, "manual") == chain.checksum(HUB, "manual"), 300)


def test_a_snapshot_arrives_while_the_leader_commits(chain):
    chain.define("CREATE TABLE part (id int PRIMARY KEY, owner text, body text)", "CREATE TABLE junk (body text)")
    chain.define("GRANT SELECT ON part, junk TO sites")
    chain.link.limit = 0
    chain.fill(HUB, "part", 1500)
    chain.run(HUB, *["INSERT INTO junk VALUES (repeat('x', 3000000))"] * 12, "TRUNCATE junk")  # This compacts the log.
    chain.link.limit, resets = LIMIT, chain.link.resets
    with chain.writing(HUB, "INSERT INTO junk VALUES ('{n}')"):
        chain.wait_for(SITE, lambda: chain.checksum(SITE, "part") == chain.checksum(HUB, "part"), 300)
        chain.until(SITE, "SELECT count(*) > 0 FROM junk", [(True,)])
    assert chain.link.resets > resets + 1
