"""Kubernetes' control plane, with stand-ins for the kubelet and kube-proxy."""

import base64
import json
import os
import re
import secrets
import select
import socket
import socketserver
import ssl
import subprocess
import threading
import time
import traceback
import urllib.error
import urllib.request
from collections import deque
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path

import trustme

from tests.containers.engine import Container, Image, volume
from tests.containers.network import IPV6_GATEWAY, Network, run
from waiting import eventually

SERVER = "https://127.0.0.1:6443"
CORE = "/api/v1/namespaces/default"
CONTROLLERS = "statefulset,endpointslice,serviceaccount,disruption,pvc-protection"
LAG_S = 2.0
"""The time until a Service and the name server follow a change of the endpoints."""


class Kubernetes:
    """An IPv6 cluster with one machine. Its namespace "default" enforces the restricted Pod Security level.

    Attributes:
        containers: the running ones, by the name of their pod.
        ended: the pod's name and the exit status of each container that has ended.
    """

    def __init__(self, image: Image, network: Network, folder: Path, stack: ExitStack) -> None:
        self.image, self.network, self.folder = image, network, folder
        self.containers: dict[str, Container] = {}
        self.ended: list[tuple[str, int]] = []
        self.pods: dict[str, dict] = {}
        self.environment = os.environ | {"KUBECONFIG": str(folder / "kubeconfig"), "HOME": str(folder)}
        self._stack, self._failures, self._threads = stack, [], []
        self._endpoints: dict[tuple[str, int], list[tuple[str, int]]] = {}
        self._is_closed = False
        self._start_control_plane()
        stack.callback(self._close)
        self._in_thread(self._follow)

    def _start_control_plane(self) -> None:
        authority, self._token = trustme.CA(), secrets.token_hex()
        certificate, key, tokens = self.folder / "api.crt", self.folder / "api.key", self.folder / "tokens"
        issued = authority.issue_cert("127.0.0.1")
        issued.cert_chain_pems[0].write_to_path(certificate)
        issued.private_key_pem.write_to_path(key)
        tokens.write_text(f"{self._token},admin,admin,system:masters\n")
        context = ssl.create_default_context(cadata=authority.cert_pem.bytes().decode())
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        cluster = {
            "server": SERVER,
            "certificate-authority-data": base64.b64encode(authority.cert_pem.bytes()).decode(),
        }
        configuration = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.folder / "kubeconfig").write_text(json.dumps(configuration))
        self._start("etcd", f"--data-dir={self.folder}/etcd", "--unsafe-no-fsync")
        self._start(
            *("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1"),
            *(f"--advertise-address={IPV6_GATEWAY}", "--service-cluster-ip-range=fd00:96::/112"),
            *(f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={tokens}"),
            *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"),
            f"--service-account-issuer={SERVER}",
        )
        eventually(self._is_up, "the API server starts", 120)
        self._start(
            *("kube-controller-manager", f"--kubeconfig={self.folder}/kubeconfig", f"--controllers={CONTROLLERS}"),
            *("--leader-elect=false", "--secure-port=0"),
        )
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("PATCH", CORE, {"metadata": {"labels": labels}})
        self.call("POST", "/api/v1/nodes", {"metadata": {"name": "machine"}})

    def _start(self, *command: str) -> None:
        with (self.folder / f"{command[0]}.log").open("w") as log:
            process = self._stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, env=self.environment))
        self._stack.callback(process.kill)

    def _is_up(self) -> bool:
        time.sleep(0.2)
        with suppress(OSError):
            return self.call("GET", CORE) is not None
        return False

    def call(self, method: str, path: str, body: dict | None = None) -> dict | None:
        """The API server's answer, or None if the object does not exist."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        request = urllib.request.Request(SERVER + path, body and json.dumps(body).encode(), headers, method=method)
        try:
            with self._opener.open(request, timeout=60) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code != 404:
                error.add_note(error.read().decode())
                raise
        return None

    def _in_thread(self, work, *arguments) -> None:
        def guarded() -> None:
            try:
                work(*arguments)
            except Exception:  # noqa: BLE001 - `_close` reports it
                self._failures.append(traceback.format_exc())

        self._threads.append(threading.Thread(target=guarded, daemon=True))
        self._threads[-1].start()

    def _close(self) -> None:
        self._is_closed = True
        for thread in self._threads:
            thread.join(60)
        assert not self._failures, "\n".join(self._failures)

    def _follow(self) -> None:
        history = deque()
        while not self._is_closed:
            known, self.pods = self.pods, {pod["metadata"]["uid"]: pod for pod in self._list(f"{CORE}/pods")}
            for uid in self.pods.keys() - known.keys():
                self._in_thread(Pod(self, self.pods[uid]).run)
            history.append((time.monotonic(), self._list("/apis/discovery.k8s.io/v1/endpointslices")))
            while history[0][0] < time.monotonic() - LAG_S and len(history) > 1:
                self._route(history.popleft()[1])
            time.sleep(0.25)

    def _list(self, path: str) -> list[dict]:
        return self.call("GET", path)["items"]

    def _route(self, slices: list[dict]) -> None:
        names, endpoints = {}, {key: [] for key in self._endpoints}
        for one in slices:
            service = one["metadata"]["labels"]["kubernetes.io/service-name"]
            ready = [endpoint for endpoint in one["endpoints"] or () if endpoint["conditions"]["ready"]]
            if "service.kubernetes.io/headless" in one["metadata"]["labels"]:
                names |= {f"{e['hostname']}.{service}.default.svc.cluster.local": e["addresses"][0] for e in ready}
            elif service != "kubernetes":
                for port in one["ports"] or ():
                    key = service, port["name"]
                    if key not in endpoints:
                        self._serve(*key)
                    endpoints.setdefault(key, []).extend((e["addresses"][0], port["port"]) for e in ready)
        self.network.names, self._endpoints = names, endpoints

    def address_of(self, service: str, port_name: str) -> tuple[str, int]:
        spec = self.call("GET", f"{CORE}/services/{service}")["spec"]
        return spec["clusterIP"], next(port["port"] for port in spec["ports"] if port["name"] == port_name)

    def _serve(self, *key: str) -> None:
        """Like kube-proxy, the Service tries one endpoint for each connection."""

        def forward(client: socket.socket, *_) -> None:
            if endpoints := self._endpoints.get(key):
                with suppress(OSError), socket.create_connection(secrets.choice(endpoints), timeout=5) as server:
                    _relay(client, server)

        address = self.address_of(*key)
        run("ip", "address", "replace", address[0], "dev", "lo", "nodad")
        server = self._stack.enter_context(_Proxy(address, forward))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self._stack.callback(server.shutdown)

    def endpoints_of(self, *key: str) -> set[str]:
        return {address for address, _ in self._endpoints.get(key, ())}


class _Proxy(socketserver.ThreadingTCPServer):
    address_family, daemon_threads, request_queue_size = socket.AF_INET6, True, 128


def _relay(first: socket.socket, second: socket.socket) -> None:
    for side in (first, second):
        side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while True:
        for side in select.select([first, second], [], [])[0]:
            if not (data := side.recv(65536)):
                return
            (second if side is first else first).sendall(data)


class Pod:
    """What the kubelet does for one pod."""

    def __init__(self, cluster: Kubernetes, pod: dict) -> None:
        self._cluster, self._spec = cluster, pod["spec"]
        self._name, self._uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        (self._settings,) = self._spec["containers"]
        self._path, self._folder = f"{CORE}/pods/{self._name}", cluster.folder / f"{self._name}-{self._uid}"
        self._user = "{runAsUser}:{runAsGroup}".format_map(self._spec["securityContext"])

    def run(self) -> None:
        cluster = self._cluster
        while None in (volumes := {one["name"]: self._volume(one) for one in self._spec["volumes"]}).values():
            if self._wait(0.25):
                return
        cluster.call("POST", f"{self._path}/binding", {"metadata": {"name": self._name}, "target": {"name": "machine"}})
        hostname = "{hostname}.{subdomain}.default.svc.cluster.local".format_map(self._spec)
        container = Container(cluster.image, cluster.network, self._folder, hostname, self._user, ipv6=True)
        self._container = container
        try:
            container.environment = self._environment()
            for mount in self._settings["volumeMounts"]:
                mounts = container.read_only if mount.get("readOnly") else container.writable
                mounts[mount["mountPath"]] = volumes[mount["name"]]
            cluster.containers[self._name] = container
            while True:
                container.start(cluster.image.entrypoint + self._settings.get("args", cluster.image.command))
                self._probe()
                cluster.ended.append((self._name, container.stop(self._grace_s())))
                if self._wait(1):
                    break
        finally:
            cluster.containers.pop(self._name, None)
            container.remove()
        cluster.call("DELETE", self._path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self._uid}})

    @property
    def _metadata(self) -> dict:
        return self._cluster.pods[self._uid]["metadata"]

    def _grace_s(self) -> float:
        default = self._spec["terminationGracePeriodSeconds"]
        return 0 if self._cluster._is_closed else self._metadata.get("deletionGracePeriodSeconds", default)

    def _wait(self, seconds: float) -> bool:
        """Whether the pod is to end."""
        end = time.monotonic() + seconds
        while not (self._cluster._is_closed or "deletionTimestamp" in self._metadata):
            if time.monotonic() >= end:
                return False
            time.sleep(0.05)
        return True

    def _probe(self) -> None:
        """Return when the container has ended or is to be stopped."""
        self._report(is_ready := False)
        due, failures = {"startupProbe": 0.0}, {}
        while not self._wait(0.1) and self._container.is_running:
            for kind in [kind for kind, at in due.items() if at <= time.monotonic()]:
                probe = self._settings[kind]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                (port,) = (p["containerPort"] for p in self._settings["ports"] if p["name"] == probe["httpGet"]["port"])
                passed = self._container.answers(probe["httpGet"]["path"], port, probe["timeoutSeconds"])
                failures[kind] = 0 if passed else failures.get(kind, 0) + 1
                has_failed = failures[kind] >= probe["failureThreshold"]
                if kind == "readinessProbe":
                    if has_failed if is_ready else passed:
                        self._report(is_ready := passed)
                elif has_failed:
                    return
                elif kind == "startupProbe" and passed:
                    due = {"livenessProbe": 0.0, "readinessProbe": 0.0}
        self._report(False)

    def _report(self, is_ready: bool) -> None:
        now, address = f"{datetime.now(UTC):%FT%TZ}", self._container.address
        conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": conditions}
        self._cluster.call("PATCH", f"{self._path}/status", {"status": status})

    def _environment(self) -> dict[str, str]:
        values: dict[str, str] = {}
        for variable in self._settings["env"]:
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": "metadata.name"}}:
                    value = self._name
                case {"secretKeyRef": {"name": name, "key": key}}:
                    value = self._files("secrets", name)[key].decode()
                case source:
                    assert source is None
                    value = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], variable.get("value", ""))
            values[variable["name"]] = value
        return values

    def _files(self, kind: str, name: str) -> dict[str, bytes]:
        data = self._cluster.call("GET", f"{CORE}/{kind}/{name}")["data"]
        return {key: base64.b64decode(text) if kind == "secrets" else text.encode() for key, text in data.items()}

    def _volume(self, source: dict) -> Path | None:
        """The volume's folder, or None while its claim is missing."""
        folder = self._cluster.folder / "volumes" / f"{self._uid}-{source['name']}"
        if "emptyDir" in source:
            return volume(folder, self._user)
        if claim := source.get("persistentVolumeClaim"):
            found = self._cluster.call("GET", f"{CORE}/persistentvolumeclaims/{claim['claimName']}")
            if found is None or "deletionTimestamp" in found["metadata"]:
                return None
            return volume(folder.with_name(found["metadata"]["uid"]), self._user)
        settings = source.get("secret") or source["configMap"]
        kind, name = ("secrets", settings["secretName"]) if "secret" in source else ("configmaps", settings["name"])
        (folder / "..data").mkdir(parents=True, exist_ok=True)
        for key, content in self._files(kind, name).items():
            path = folder / "..data" / key
            path.write_bytes(content)
            path.chmod(settings["defaultMode"])
            os.chown(path, 0, self._spec["securityContext"]["fsGroup"])
            if not (folder / key).exists():
                (folder / key).symlink_to(f"..data/{key}")
        return folder
