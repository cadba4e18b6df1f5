"""The Django example serves correct pages through HAProxy while its table is migrated and each node is killed."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from balancer import balanced_cluster
from guestbook_visitors import MANAGE, TIMEOUT_S, connect, visitors
from long_runs import soak

from waiting import eventually

pytest.importorskip("django")

SETTINGS = 'from guestbook.settings import *\nMIGRATION_MODULES = {"guestbook": "later_migrations"}\n'
MIGRATION = """
from django.db import migrations, models

class Migration(migrations.Migration):
    atomic = {atomic}
    dependencies = [("guestbook", "{previous}")]
    operations = [migrations.{operation}]
"""
# An interrupted migration is run again. The one that is not atomic must therefore be idempotent.
OPERATIONS = {
    "0002_column": 'AddField("entry", "likes", models.IntegerField(db_default=7))',
    "0003_concurrently": 'RunSQL("CREATE INDEX CONCURRENTLY IF NOT EXISTS by_likes ON guestbook_entry (likes, slug)")',
    "0004_index": 'AddIndex("entry", models.Index(fields=["text"], name="by_text"))',
}
FILL = """INSERT INTO guestbook_entry
SELECT 'old-' || n, 'text ' || n, timestamptz '2000-01-01Z' + n * interval '1 second' FROM generate_series(%s::int, %s::int) n"""
RUNS_DDL = "SELECT FROM pg_stat_activity WHERE state = 'active' AND query ~ '^(ALTER TABLE|CREATE INDEX)'"
BATCH_ROWS = 20_000
# A node that restarts before the proxy marks it as down receives connections, and is a standby until it has caught up.
CONNECTION_ERRORS = ("server closed the connection", "connection is closed", "session is read-only")
MIGRATION_TIMEOUT_S = 600


def write_migrations(folder):
    package = folder / "later_migrations"
    package.mkdir()
    (folder / "later_settings.py").write_text(SETTINGS)
    (package / "__init__.py").touch()
    previous = "0001_initial"
    (package / f"{previous}.py").write_text(
        f'import importlib\nMigration = importlib.import_module("guestbook.migrations.{previous}").Migration\n'
    )
    for name, operation in OPERATIONS.items():
        text = MIGRATION.format(atomic="CONCURRENTLY" not in operation, previous=previous, operation=operation)
        (package / f"{name}.py").write_text(text)
        previous = name


def migrate(folder, name):
    """Run a migration, and repeat it while its connection is lost or refused."""
    command = [*MANAGE, "migrate", "guestbook", name, "--settings", "later_settings", "--pythonpath", folder]

    def succeeds():
        attempt = subprocess.run(command, capture_output=True, text=True, check=False)
        assert not attempt.returncode or any(text in attempt.stderr for text in CONNECTION_ERRORS), attempt.stderr
        return not attempt.returncode

    eventually(succeeds, f"migration {name}", MIGRATION_TIMEOUT_S)


def wait_for_ddl(cluster, migration):
    """Wait until a node runs the migration's statement. On a small table it can end unseen."""
    with connect(cluster, 0) as a, connect(cluster, 1) as b, connect(cluster, 2) as c:
        eventually(
            lambda: migration.done() or any(one.execute(RUNS_DDL).rowcount for one in (a, b, c)), "DDL", TIMEOUT_S
        )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "is_disk"),
    [
        soak(20_000, False),
        (20_000, True),
        pytest.param(1_000_000, False, marks=pytest.mark.soak),
        pytest.param(1_000_000, True, marks=pytest.mark.soak),
    ],
    ids=["small-memory", "small-disk", "million-memory", "million-disk"],
)
@pytest.mark.timeout(1800)
def test_pages_are_correct_during_migrations_and_kills(tmp_path, monkeypatch, rows, is_disk):
    write_migrations(tmp_path)
    with balanced_cluster(tmp_path / "cluster", is_disk=is_disk) as (cluster, proxy), ThreadPoolExecutor() as pool:
        monkeypatch.setenv("GUESTBOOK_NODES", proxy)
        subprocess.run([*MANAGE, "migrate", "guestbook"], check=True)
        with connect(cluster, 0) as connection:
            for first in range(0, rows, BATCH_ROWS):
                connection.execute(FILL, (first + 1, first + BATCH_ROWS))
        with visitors() as visits:
            for node, name in enumerate(OPERATIONS):
                visits.wait_for_more()
                migration = pool.submit(migrate, tmp_path, name)
                wait_for_ddl(cluster, migration)
                cluster.kill(node)
                visits.wait_for_more()
                cluster.start(node)
                migration.result()
                cluster.wait_ready(node, TIMEOUT_S)
                assert visits.request("GET", f"/entries/old-{rows}") == {f"old-{rows}": f"text {rows}"}
            visits.wait_for_more()
        assert len({check_node(cluster, node, rows, visits.acknowledged) for node in range(3)}) == 1


def check_node(cluster, node, rows, acknowledged):
    """Check the rows through the new indexes, and return the table's digest."""
    with connect(cluster, node) as connection:
        for index, condition, expected in [
            ("by_likes", "likes = 7 AND slug >= 'visit-'", acknowledged),
            ("by_text", "text = 'text 5'", {"old-5": "text 5"}),
        ]:
            assert connection.execute("SELECT FROM pg_indexes WHERE indexname = %s", (index,)).rowcount == 1
            found = connection.execute(f"SELECT slug, text FROM guestbook_entry WHERE {condition}").fetchall()
            assert dict(found) == expected
        total = rows + len(acknowledged)
        assert connection.execute("SELECT count(*), sum(likes) FROM guestbook_entry").fetchone() == (total, 7 * total)
        return connection.execute("SELECT table_digest('guestbook_entry')").fetchone()
