"""Django's stock PostgreSQL backend, with the application in examples/django_guestbook."""

import subprocess

import pytest
from guestbook_visitors import MANAGE, connect, visitors

import local_cluster
import loopback

pytest.importorskip("django")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A separate cluster, because a test kills its nodes."""
    folder, first = tmp_path_factory.mktemp("django") / "cluster", loopback.free_ports(6)[0]
    local_cluster.init(folder, 3, first, first + 3)
    with local_cluster.running(folder) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setenv("GUESTBOOK_NODES", ",".join(map(cluster.address, range(3))))
        subprocess.run([*MANAGE, "migrate"], check=True)
        yield cluster


def test_inspectdb_reads_the_migrated_tables(cluster, run):
    models = run(*MANAGE, "inspectdb", "guestbook_entry", "auth_permission")
    assert "slug = models.CharField(primary_key=True, max_length=50)" in models
    assert "created = models.DateTimeField()" in models
    assert "content_type = models.ForeignKey('DjangoContentType', models.DO_NOTHING)" in models
    assert "unique_together = (('content_type', 'codename'),)" in models


def test_the_test_runner_and_the_admin_site(cluster, run):
    assert "Found 3 test(s)" in run(*MANAGE, "test", "guestbook", "--noinput")
    with cluster.connect(0) as connection:
        assert connection.execute("SELECT * FROM pg_database WHERE datname = 'test_exdb'").fetchall() == []


@pytest.mark.slow
def test_no_request_fails_and_no_write_is_lost_while_each_node_is_killed(cluster):
    with visitors() as visits:
        for node in range(3):
            visits.wait_for_more()
            cluster.kill(node)
            visits.wait_for_more()
            cluster.start(node)
            cluster.wait_ready(node)
    for node in range(3):
        with connect(cluster, node) as connection:
            assert dict(connection.execute("SELECT slug, text FROM guestbook_entry").fetchall()) == visits.acknowledged
