"""The Helm chart, installed and operated with the commands of the guide."""

import os
import shlex
import subprocess
import sys
import threading
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.containers import guide
from tests.containers.clients import no_failed_request, query
from tests.containers.engine import ROOT
from tests.containers.kubernetes import Kubernetes
from tests.containers.network import run
from waiting import eventually

CHART = ROOT / "examples/helm"
VALUES = "image=exdbsql:1,password=secret,clusterSecret=sixteen-characters,tls.enabled=false"
LOGIN = "user=postgres dbname=postgres password=choose-your-own"


def render(values: str) -> str:
    return run("helm", "template", "db", CHART, "--set", values)


def test_the_chart_is_well_formed_and_has_nothing_random():
    run("helm", "lint", "--strict", CHART, "--set", VALUES)
    assert render(f"{VALUES},replicas=5") == render(VALUES).replace("replicas: 3", "replicas: 5")
    assert "terminationGracePeriodSeconds: 71\n" in render(f"{VALUES},shutdown.delay=0.5,shutdown.timeout=60")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("image=", "set image"),
        ("password=", "password is empty"),
        ("clusterSecret=1234567890123456", "must be a string"),
        ("tls.enabled=true", "set tls.existingSecret"),
        ("replicas=2", "at least 3"),
    ],
)
def test_a_wrong_value_is_named(value, message):
    command = ["helm", "template", "db", CHART, "--set", f"{VALUES},{value}"]
    assert message in subprocess.run(command, capture_output=True, text=True, check=False).stderr


def follow(cluster: Kubernetes, heading: str) -> None:
    for command in guide.commands(heading):
        shell(cluster, command)


def shell(cluster: Kubernetes, command: str) -> str:
    """`kubectl exec` needs a kubelet, so its command runs in the container directly."""
    match shlex.split(command):
        case ["kubectl", "exec", pod, "--", *words]:
            done = cluster.containers[pod].execute(*words)
            assert done.returncode == 0, f"{command}: {done.stderr}"
            return done.stdout
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return run("bash", "-c", command, cwd=cluster.folder, env=cluster.environment | {"PATH": path})


def wait_for_endpoints(cluster: Kubernetes, count: int) -> None:
    def are_current() -> bool:
        addresses = {container.address for container in list(cluster.containers.values())}
        return len(addresses) == count and cluster.endpoints_of("db", "sql") == addresses

    eventually(are_current, f"the Service has {count} pods", 120)


@contextmanager
def never_empty(cluster: Kubernetes):
    """Read from every pod during the block. A pod may refuse, but must not answer without the table or its first row."""
    answers, end = [], threading.Event()

    def watch(user: str) -> None:
        while not end.wait(0.3):
            for container in list(cluster.containers.values()):
                target = f"host={container.address} port=5500 {LOGIN} user={user}"
                try:
                    answers.append(query(target, "SELECT text FROM greetings WHERE id = 1", timeout_s=2))
                except psycopg.ProgrammingError as error:
                    answers.append(error)
                except psycopg.Error:
                    continue

    threads = [threading.Thread(target=watch, args=(user,)) for user in ("postgres", "exdb")]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        end.set()
        for thread in threads:
            thread.join()
    print(f"{len(answers)} direct reads")
    assert answers
    assert [answer for answer in answers if answer != [("hello",)]] == []


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("restarts", [0, pytest.param(10, marks=pytest.mark.soak)])
def test_restarts_scaling_and_lost_volumes(image, network, tmp_path, stack, restarts):
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    cluster = Kubernetes(image, network, tmp_path, stack)
    shell(cluster, f"helm install other {CHART} --set {VALUES} --dry-run=server")
    follow(cluster, "Kubernetes")
    wait_for_endpoints(cluster, 3)
    assert sum("running /docker-entrypoint-initdb.d" in node.log for node in cluster.containers.values()) == 1
    budget = "/apis/policy/v1/namespaces/default/poddisruptionbudgets/db"
    eventually(lambda: cluster.call("GET", budget)["status"]["disruptionsAllowed"] == 1)
    address, port = cluster.address_of("db", "sql")
    target = f"host=db hostaddr={address} port={port} {LOGIN} sslmode=verify-full sslrootcert={tmp_path}/certs/ca.crt"
    assert query(target, "TABLE greetings") == [(1, "hello")]

    if restarts:
        with no_failed_request(target):
            for _ in range(restarts):
                follow(cluster, "Restart without failed requests")
    assert cluster.ended == [("db-2", 0), ("db-1", 0), ("db-0", 0)] * restarts

    cluster.ended.clear()
    with never_empty(cluster):
        with no_failed_request(target):
            follow(cluster, "Add nodes")
            wait_for_endpoints(cluster, 5)
            assert len(query(target, "SHOW NODES")) == 5
            follow(cluster, "Remove nodes")
            assert sorted(cluster.ended) == [("db-3", 0), ("db-4", 0)]
        assert len(query(target, "SHOW NODES")) == 3
        rows = query(f"host={cluster.containers['db-0'].address} port=5500 {LOGIN}", "TABLE greetings ORDER BY id")

        lost = [cluster.containers[name] for name in ("db-1", "db-2")]
        shell(cluster, "kubectl delete pvc data-db-1 data-db-2 --wait=false")
        shell(cluster, "kubectl delete pod db-1 db-2 --grace-period=1")
        for name in ("db-1", "db-2"):
            eventually(
                lambda name=name: "FORCE RECOVERY" in getattr(cluster.containers.get(name), "log", ""), name, 120
            )
        assert not set(lost) & set(cluster.containers.values())
        eventually(lambda: not cluster.endpoints_of("db", "sql"), "no pod is ready")
        follow(cluster, "Recover from lost volumes")
        wait_for_endpoints(cluster, 3)
    for container in cluster.containers.values():
        direct = f"host={container.address} port=5500 {LOGIN}"
        assert query(direct, "TABLE greetings ORDER BY id") == rows
    query(target, "INSERT INTO greetings (text) VALUES ('recovered')")
    assert len(query(target, "SHOW NODES")) == 3
    print(f"{len(rows)} rows recovered")
