"""Django's stock PostgreSQL backend, with the application in examples/django_guestbook."""

import json
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from itertools import count
from pathlib import Path

import pytest

import local_cluster
import loopback

pytest.importorskip("django")

MANAGE = (sys.executable, str(Path(local_cluster.__file__).parent / "django_guestbook" / "manage.py"))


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


@contextmanager
def web_server(cluster):
    """Yield a function that sends one request, which must succeed."""
    (port,) = loopback.free_ports(1)

    def request(method, path, body=None):
        with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            assert response.status in (200, 201)
            return json.load(response)

    def is_listening():
        try:
            return request("GET", "/") == {}
        except ConnectionRefusedError:
            return False

    with subprocess.Popen([*MANAGE, "runserver", "--noreload", f"127.0.0.1:{port}"]) as process:
        try:
            cluster.wait_for(0, is_listening)
            yield request
        finally:
            process.kill()


def test_no_request_fails_and_no_write_is_lost_while_each_node_is_killed(cluster):
    acknowledged, numbers, stop = {}, count(), threading.Event()

    def write():
        while not stop.is_set():
            number = next(numbers)
            request("PUT", f"/entries/{number}", f"text {number}")
            acknowledged[str(number)] = f"text {number}"

    def check_progress():
        goal = len(acknowledged) + 10
        cluster.wait_for(0, lambda: len(acknowledged) >= goal or any(writer.done() for writer in writers))
        assert acknowledged.copy().items() <= request("GET", "/").items()

    with web_server(cluster) as request, ThreadPoolExecutor() as pool:
        writers = [pool.submit(write) for _ in range(2)]
        try:
            for node in range(3):
                check_progress()
                cluster.kill(node)
                check_progress()
                cluster.start(node)
                cluster.wait_ready(node)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
    for node in range(3):
        with cluster.connect(node) as connection:
            connection.execute("SET read_consistency = linearizable")
            assert dict(connection.execute("SELECT slug, text FROM guestbook_entry").fetchall()) == acknowledged
