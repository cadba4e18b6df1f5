"""One transaction changes a whole table on three nodes of 512 MB, beside pgbench, pg_dump and the death of a node.

TABLE_MB sets the size of the table.
"""

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest

from exdbsql.daemon.local_cluster import LocalCluster

ROW_BYTES = 2048
ROWS = (int(os.environ.get("TABLE_MB", "2048")) << 20) // ROW_BYTES
TIMEOUT_S = 3600

pytestmark = [
    pytest.mark.soak,
    pytest.mark.rocksdb,
    pytest.mark.timeout(2 * TIMEOUT_S),
    pytest.mark.skipif(sys.platform != "linux" or not shutil.which("pgbench"), reason="needs Linux and pgbench"),
]

MIGRATION = "ALTER TABLE big ADD doubled int; UPDATE big SET doubled = 2 * id; DELETE FROM big WHERE id % 3 = 0"


def peak_mb(process):
    return int(Path(f"/proc/{process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10


def query(url, text):
    with psycopg.connect(url) as con:
        cursor = con.execute(text)
        return cursor.description and cursor.fetchall()


def load(url):
    query(url, "CREATE TABLE big (id int PRIMARY KEY, kind int, body text); CREATE INDEX ON big (kind)")
    with psycopg.connect(url) as con, con.cursor().copy("COPY big FROM STDIN") as copy:
        for key in range(1, ROWS + 1):
            copy.write(f"{key}\t{key % 1000}\t{os.urandom(ROW_BYTES // 2).hex()}\n")


def pay_until(url, migration):
    """Return the number of transactions. None may fail."""
    count = 0
    while not migration.done():
        assert "processed: 100/100" in subprocess.check_output(["pgbench", "-n", "-c2", "-t50", url], text=True)
        count += 100
    return count


def test_a_backfill_and_a_purge_in_one_transaction(tmp_path):
    cluster = LocalCluster.create(tmp_path / "cluster")
    cluster.environment["EXDBSQL_DATABASE_MEMORY"] = "512MB"
    with ThreadPoolExecutor() as threads, cluster:
        urls = [f"postgresql://exdb@{cluster.address(node)}/exdb" for node in cluster.nodes]
        subprocess.run(["pgbench", "-iq", urls[0]], check=True)
        load(urls[0])
        # A new leader would end the migration's locks, and a dump of its table would make it wait, as in PostgreSQL.
        leader = next(node for node, row in enumerate(query(urls[0], "SHOW NODES")) if "leader" in row)
        origin, victim = sorted({*cluster.nodes} - {leader})
        with subprocess.Popen(["pg_dump", "-T", "big", urls[origin]], stdout=subprocess.PIPE, text=True) as dump:
            assert any(line.startswith("COPY public.pgbench_accounts") for line in dump.stdout)
            migration = threads.submit(query, urls[origin], MIGRATION)
            payments = threads.submit(pay_until, urls[leader], migration)
            is_sending = "SELECT FROM exdb_ddl_progress() WHERE phase = 'sending rows' AND rows_done > rows_total / 4"
            with psycopg.connect(urls[origin], autocommit=True) as con:
                while not (migration.done() or con.execute(is_sending).rowcount):
                    con.execute("SELECT pg_sleep(0.5)")
            peaks = [peak_mb(cluster.processes[victim])]
            cluster.kill(victim)
            cluster.start(victim)
            migration.result()
            assert (
                "COPY public.pgbench_history (tid, bid, aid, delta, mtime, filler) FROM stdin;\n\\.\n"
                in dump.stdout.read()
            )
        assert dump.returncode == 0
        count, kept = payments.result(), ROWS - ROWS // 3
        cluster.wait_ready(victim, TIMEOUT_S)
        text = """SELECT count(*), count(*) FILTER (WHERE doubled = 2 * id), (SELECT count(*) FROM pgbench_history),
            table_digest('big'), table_digest('pgbench_accounts') FROM big"""
        (result,) = set(threads.map(lambda url: query(url, text)[0], urls))
        assert result[:3] == (kept, kept, count)
        peaks += map(peak_mb, cluster.processes.values())
        print(f"{count} payments; peak memory in MB: {peaks}")
        assert max(peaks) <= 512
