"""Three copies of a web service are their own cluster: examples/orders, and its counterpart in Django.

Each copy is gunicorn with two workers beside a job runner. The test is their load balancer, which never repeats a
request, and their supervisor, which restarts a process that has ended.
"""

# The tests name imported fixtures as arguments.
# ruff: noqa: F811

import http.client
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from long_runs import soak

import exdbsql
import loopback
from waiting import eventually

from ..exdbsql.sharing.conftest import sockets  # noqa: F401  fixtures
from ..exdbsql.sharing.test_shared_folders import owner_pid

pytest.importorskip("gunicorn")

ROOT = Path(__file__).parents[2]
SERVICES = {"fastapi": ROOT / "examples/orders", "django": Path(__file__).with_name("django_orders")}
GUNICORN = ["-m", "gunicorn", "app:app", "--preload", "--workers=2", "--max-requests=25", "--no-control-socket"]
WORKER_CLASSES = {"fastapi": "asgi", "django": "sync"}
"""uvicorn's worker would drop the connections that it has accepted just before its replacement."""
MIGRATIONS = {
    "fastapi": (
        "migrations/versions/0002_note.py",
        """
import sqlalchemy as sa
from alembic import op
revision, down_revision = "0002", "0001"
def upgrade():
    op.add_column("orders", sa.Column("note", sa.Text, server_default="none"))
    op.create_index("by_item", "orders", ["item"])
""",
    ),
    "django": (
        "orders/migrations/0002_note.py",
        """
from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = [("orders", "0001_initial")]
    operations = [
        migrations.AddField("Order", "note", models.TextField(db_default="none")),
        migrations.AddIndex("Order", models.Index(fields=["item"], name="by_item")),
    ]
""",
    ),
}
DEADLINE_S = 90
FAILURES = (OSError, http.client.HTTPException)


def send(pid, number):
    if pid is not None:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


class Copy:
    """The service on one machine."""

    def __init__(self, framework, home, port, url):
        self.home, self.port, self.processes = home, port, {}
        shutil.copytree(SERVICES[framework], home)
        self.environment = os.environ | {"DATABASE_URL": url, "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path])}
        web = [*GUNICORN, f"--worker-class={WORKER_CLASSES[framework]}", f"--bind=127.0.0.1:{port}"]
        self.commands = {"web": web, "runner": ["runner.py"]}

    def start(self, names=("web", "runner")):
        """Start the processes that are not running."""
        for name in names:
            command = [sys.executable, *self.commands[name]]
            if name not in self.processes or self.processes[name].poll() is not None:
                with (self.home / f"{name}.log").open("a") as log:
                    self.processes[name] = subprocess.Popen(
                        command, cwd=self.home, env=self.environment, stdout=log, stderr=log, process_group=0
                    )

    def stop(self):
        """Stop the node too. A successor would otherwise outlast a quick restart."""
        for process in self.processes.values():
            process.terminate()
        assert self.processes["web"].wait(DEADLINE_S) == 0
        assert self.processes["runner"].wait(DEADLINE_S) in (0, -signal.SIGTERM)  # It may have no handler.
        send(self.owner(), signal.SIGTERM)
        eventually(lambda: self.owner() is None, deadline_s=DEADLINE_S)

    def owner(self):
        """The process that owns the database, or None. The lock file can name one that has ended."""
        with suppress(OSError, ValueError):
            if Path(f"/proc/{(pid := owner_pid(self.home / 'data'))}/cwd").samefile(self.home):
                return pid
        return None

    def workers(self):
        pid = self.processes["web"].pid
        return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]

    def kill(self, role):
        pids = {"owner": [self.owner()], "worker": self.workers(), "runner": [self.processes["runner"].pid]}
        send(random.choice(pids[role] or [None]), signal.SIGKILL)

    def request(self, method, path):
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE_S)) as connection:
            connection.request(method, path)
            response = connection.getresponse()
            return response.status, json.load(response) if response.status == 200 else None

    def is_ready(self):
        with suppress(*FAILURES):
            return self.request("GET", "/ready")[0] == 200

    def query(self, sql):
        with exdbsql.connect(self.home / "data") as con:
            return con.execute(sql).fetchall()

    def log(self, name):
        return (self.home / f"{name}.log").read_text()


class Load:
    """Each client places an order through one copy, and reads it through another."""

    def __init__(self, copies, pause_s):
        self.pause_s = pause_s
        self.copies, self.in_service, self.running = copies, list(copies), []
        self.acknowledged, self.failed, self.lost = {}, [], []
        self.lock, self.numbers, self.is_over = threading.Lock(), itertools.count(), threading.Event()

    def request(self, method, path):
        with self.lock:
            self.running.append(copy := random.choice(self.in_service))
        try:
            status, answer = copy.request(method, path)
        except FAILURES as error:
            status, answer = error, None
        self.running.remove(copy)
        if status != 200:
            (self.lost if status == 404 else self.failed).append((time.strftime("%X"), copy.home.name, path, status))
        return answer

    def client(self):
        while not self.is_over.wait(self.pause_s):
            item = f"item-{next(self.numbers)}"
            if order := self.request("POST", f"/orders?item={item}"):
                self.acknowledged[item] = order["id"]
                if shown := self.request("GET", f"/orders/{order['id']}"):
                    assert shown["item"] == item

    def proceed(self, orders):
        goal = len(self.acknowledged) + orders
        supervised(self.copies, lambda: len(self.acknowledged) >= goal)

    @contextmanager
    def without(self, copy):
        with self.lock:
            self.in_service.remove(copy)
        eventually(lambda: copy not in self.running, deadline_s=DEADLINE_S)
        yield
        eventually(copy.is_ready, deadline_s=DEADLINE_S)
        self.in_service.append(copy)

    @contextmanager
    def clients(self):
        self.is_over.clear()
        with ThreadPoolExecutor() as pool:
            clients = [pool.submit(self.client) for _ in range(4)]
            try:
                yield
            finally:
                self.is_over.set()
        for client in clients:
            client.result()

    def check_data(self):
        """Every copy has each acknowledged order once, and one invoice for each order."""
        supervised(self.copies, lambda: all(copy.is_ready() for copy in self.copies))
        supervised(self.copies, lambda: not self.copies[0].query("SELECT * FROM jobs"))
        assert self.lost == []
        for copy in self.copies:
            rows = copy.query("SELECT item, o.id, order_id FROM orders o LEFT JOIN invoices ON order_id = o.id")
            assert [item for item, count in Counter(row[0] for row in rows).items() if count > 1] == []
            assert [row for row in rows if row[2] is None] == []
            assert self.acknowledged.items() - {row[:2] for row in rows} == set()


def supervised(copies, condition):
    """Wait for the condition, and restart the processes that end meanwhile."""

    def holds():
        for copy in copies:
            copy.start()
        time.sleep(0.05)
        return condition()

    eventually(holds, deadline_s=DEADLINE_S)


@pytest.fixture(params=SERVICES)
def framework(request):
    return request.param


@pytest.fixture
def copies(framework, tmp_path, sockets):
    ports = loopback.free_ports(6)
    nodes = [f"127.0.0.1:{port}" for port in ports[3:]]
    urls = [f"exdbsql:///data?join={','.join(nodes)}&advertise={node}" for node in nodes]
    made = [Copy(framework, tmp_path / name, port, url) for name, port, url in zip("abc", ports[:3], urls, strict=True)]
    yield made
    for copy in made:
        for name, process in copy.processes.items():
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            print(f"--- {copy.home.name}, {name}\n{copy.log(name)}")


@pytest.mark.slow
@pytest.mark.parametrize("kills_s", [0, soak(600)])
@pytest.mark.timeout(900)
def test_replacements_a_migration_a_rolling_restart_and_kills(framework, copies, kills_s):
    load = Load(copies, pause_s=0.02 if kills_s else 0.3)
    for copy in copies:
        copy.start(["web"])  # The runner would otherwise own the database.
    eventually(lambda: all(copy.is_ready() and len(copy.workers()) == 2 for copy in copies), deadline_s=DEADLINE_S)
    first_workers = {pid for copy in copies for pid in copy.workers()}
    for copy in copies:
        copy.start()
    with load.clients():
        eventually(lambda: all(first_workers.isdisjoint(copy.workers()) for copy in copies), deadline_s=DEADLINE_S)
        assert all(copy.is_ready() for copy in copies)
        for copy in copies:
            with load.without(copy):
                copy.stop()
                path, text = MIGRATIONS[framework]
                (copy.home / path).write_text(text)
                copy.start()
        load.proceed(10)
    assert load.failed == []
    load.check_data()
    assert not any("Traceback" in copy.log(name) for copy in copies for name in copy.commands)
    assert copies[0].query("SELECT note, count(*) FROM orders GROUP BY note") == [("none", len(load.acknowledged))]

    end = time.monotonic() + kills_s
    with load.clients():
        while True:
            for role in ("owner", "worker", "runner"):
                random.choice(copies).kill(role)
                load.proceed(random.randrange(1, 30 if kills_s else 5))
            if time.monotonic() > end:
                break
    load.check_data()
    print(f"{len(load.acknowledged)} orders were acknowledged, and {len(load.failed)} requests failed")
