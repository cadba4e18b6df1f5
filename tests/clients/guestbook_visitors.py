"""Runs the Django example, and visitors who check every page that it serves."""

import json
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from itertools import count
from pathlib import Path

import psycopg

import local_cluster
import loopback
from waiting import eventually

MANAGE = (sys.executable, str(Path(local_cluster.__file__).parent / "django_guestbook" / "manage.py"))
PAGE_SIZE = 100
TIMEOUT_S = 600


def connect(cluster, node):
    return psycopg.connect(f"postgresql://exdb@{cluster.address(node)}/exdb", autocommit=True)


class Visits:
    """Django opens a new database connection for each request."""

    def __init__(self, port):
        self.port, self.acknowledged, self.stop = port, {}, threading.Event()
        self.running = []
        self._numbers = count()

    def request(self, method, path, body=None, statuses=(200,)):
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            assert response.status in statuses, f"{method} {path}: {response.status}"
            return json.load(response)

    def is_served(self):
        try:
            return self.request("GET", "/") is not None
        except ConnectionRefusedError:
            return False

    def visit(self):
        while not self.stop.is_set():
            slug = f"visit-{next(self._numbers)}"
            path = f"/entries/{slug}"
            self.request("PUT", path, "draft", statuses=(200, 201))  # 200 if the view was repeated
            assert self.request("GET", path) == {slug: "draft"}
            self.request("PUT", path, f"text of {slug}")
            page = self.request("GET", "/")
            if slug in page:
                assert page[slug] == f"text of {slug}"
            else:  # other visitors have filled the page meanwhile
                assert sum(other.startswith("visit-") for other in page) == PAGE_SIZE
                assert self.request("GET", path) == {slug: f"text of {slug}"}
            self.acknowledged[slug] = f"text of {slug}"

    def check(self):
        for visitor in self.running:
            if visitor.done():
                visitor.result()

    def wait_for_more(self):
        goal = len(self.acknowledged) + 6
        eventually(lambda: self.check() or len(self.acknowledged) >= goal, "more visits", TIMEOUT_S)


@contextmanager
def visitors():
    """Start the web server and two visitors."""
    visits = Visits(*loopback.free_ports(1))
    command = [*MANAGE, "runserver", "--noreload", f"127.0.0.1:{visits.port}"]
    with ThreadPoolExecutor() as pool, subprocess.Popen(command) as server:
        try:
            eventually(visits.is_served, "the web server answers", TIMEOUT_S)
            visits.running = [pool.submit(visits.visit) for _ in range(2)]
            yield visits
            visits.stop.set()
            for visitor in visits.running:
                visitor.result()
        finally:
            visits.stop.set()
            server.kill()
