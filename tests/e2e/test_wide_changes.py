"""Statements on rows that together exceed `work_mem`, on a served node of 512 MB."""

import platform
import subprocess
import sys

import psycopg
import pytest

from exdbsql.daemon.local_cluster import LocalCluster

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="measures the memory of a process")

SETUP = """CREATE TABLE wide (id int PRIMARY KEY, body text) WITH (storage = disk);
INSERT INTO wide SELECT g, repeat(md5(g::text), 8000) FROM generate_series(1, 600) g;
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE CONSTRAINT TRIGGER t AFTER UPDATE ON wide INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nothing()"""

THREADS = """
from threading import Barrier, Thread
from exdbsql.schema.memory.allocator import release_free_memory, use_one_arena
from exdbsql.session.limits.process_memory import resident_bytes

def work():
    held = [b"x" * size for size in [4 << 20] * 5]
    together.wait()

use_one_arena()
together, before = Barrier(6), resident_bytes()
bytearray(20 << 20)  # After this, glibc keeps such blocks in its arenas.
threads = [Thread(target=work) for _ in range(6)]
for step in Thread.start, Thread.join:
    list(map(step, threads))
release_free_memory()
print((resident_bytes() - before) >> 20)
"""


@pytest.mark.slow
@pytest.mark.rocksdb
def test_deferred_events_and_locked_rows_stay_within_the_limit(tmp_path):
    cluster = LocalCluster.create(tmp_path / "cluster", 1)
    cluster.environment["EXDBSQL_DATABASE_MEMORY"] = "512MB"
    with cluster, psycopg.connect(f"postgresql://exdb@{cluster.address(0)}/exdb", autocommit=True) as con:
        con.execute(SETUP)
        assert con.execute("UPDATE wide SET body = body || 'x'").rowcount == 600
        assert con.execute("SELECT count(*) FROM (TABLE wide FOR UPDATE) s").fetchone() == (600,)


def test_the_free_memory_of_other_threads_is_returned():
    assert int(subprocess.check_output([sys.executable, "-c", THREADS])) < 20
