"""The responses of the HTTP port."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import asdict, replace
from functools import partial
from http import HTTPStatus
from importlib.resources import files
from typing import Final

from aiohttp import web

from exdbsql.auth.peer import Peer
from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.database.database import Database
from exdbsql.metrics import prometheus
from exdbsql.metrics.access import AccessRules, check_connect
from exdbsql.metrics.history import History
from exdbsql.metrics.statements import statements_report
from exdbsql.monitoring.readiness import INITIALIZING, NOT_HOME, STOPPING
from exdbsql.monitoring.statements import BOUNDS_S
from exdbsql.monitoring.status import database_status
from exdbsql.monitoring.status_types import Status
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.threads.workers import Workers

PAGE_FILES: Final = {
    "/": ("index.html", "text/html"),
    "/page.css": ("page.css", "text/css"),
    "/page.js": ("page.js", "text/javascript"),
    "/charts.js": ("charts.js", "text/javascript"),
    "/elements.js": ("elements.js", "text/javascript"),
    "/sections.js": ("sections.js", "text/javascript"),
    "/statements.js": ("statements.js", "text/javascript"),
    "/icon.svg": ("icon.svg", "image/svg+xml"),
}

_HEADERS: Final = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "Server": "exdbsql",
    "X-Content-Type-Options": "nosniff",
}


class Routes:
    """Answers requests. Probes run in the event loop, so they never queue behind password checks.

    Only ``/statements.json`` waits for other nodes. It does so in `gatherers`, so that it delays no other path.
    """

    def __init__(
        self, database: Database, rules: AccessRules, history: History, workers: Workers, gatherers: Workers
    ) -> None:
        self._database = database
        self._rules, self._history = rules, history
        self._workers, self._gatherers = workers, gatherers
        # Read now, because an upgrade replaces the files under a running node.
        folder = files("exdbsql.metrics") / "page"
        self._files = {path: ((folder / name).read_bytes(), kind) for path, (name, kind) in PAGE_FILES.items()}

    async def handle(self, request: web.BaseRequest) -> web.Response:
        """Answer a request, and close its connection afterwards."""
        try:
            response = await self._route(request)
        except web.HTTPException as refusal:
            response = web.Response(status=refusal.status, headers=refusal.headers, text=refusal.text)
        if response.status == HTTPStatus.UNAUTHORIZED and "X-Requested-With" in request.headers:
            # A challenge would suspend the page's poll behind a login dialog.
            response = web.Response(status=HTTPStatus.FORBIDDEN, text=response.text)
        response.headers.update(_HEADERS)
        response.force_close()
        return response

    async def _route(self, request: web.BaseRequest) -> web.Response:
        path, is_own_host = request.path, self._rules.is_own_host(request.headers.get("Host"))
        # A load balancer's probe may carry any name. It learns only whether the node is ready.
        if not is_own_host and path not in ("/health", "/ready"):
            raise web.HTTPForbidden(
                text="the Host header does not name this node\nAdd the name to allowed_hosts under [http].\n"
            )
        if request.method not in ("GET", "HEAD"):
            raise web.HTTPMethodNotAllowed(request.method, ("GET", "HEAD"), text="the HTTP port is read-only\n")
        if path == "/health":
            return web.Response(text="ok\n")
        if path == "/ready":
            if reason := self._why_not_ready(request.query.get("database")):
                raise web.HTTPServiceUnavailable(text=f"not ready: {reason}\n" if is_own_host else "not ready\n")
            return web.Response(text="ready\n")
        if path not in ("/metrics", "/status.json", "/statements.json", *self._files):
            raise web.HTTPNotFound(
                text="not found: the paths are /, /status.json, /statements.json, /metrics, /health and /ready\n"
            )
        peer, is_encrypted = Peer.at(request), isinstance(request.transport, TlsTransport)
        role = await _run_in(self._workers, partial(self._log_in, request, peer, is_encrypted))
        workers = self._gatherers if path == "/statements.json" else self._workers
        return await _run_in(workers, partial(self._content, path, role))

    def _why_not_ready(self, database: str | None) -> str:
        """A home stays ready for its database while it drains, because no other voter serves that until then.

        A database that does not exist has no home either, so a client without a login cannot tell the two apart.
        """
        status = self._status(SUPERUSER, tables=False)
        if database is None:
            return status.why_not_ready
        if database != status.database and not self._database.dictionary.has_database(database):
            return status.why_not_ready or NOT_HOME
        home = next((one for one in status.homes if one.database == database), None)
        if home is not None and (home.node_id, home.state) == (self._database.node_id, "open"):
            return "" if status.why_not_ready == STOPPING else status.why_not_ready
        replication = self._database.replication
        is_closed = replication is not None and replication.homes.is_closed(
            "" if database == status.database else database
        )
        return status.why_not_ready or (NOT_HOME if is_closed else "")

    def _log_in(self, request: web.BaseRequest, peer: Peer, is_encrypted: bool) -> str:
        role = self._rules.log_in(peer, request.headers.get("Authorization"), is_encrypted=is_encrypted)
        check_connect(self._database.dictionary, role)
        return role

    def _content(self, path: str, role: str) -> web.Response:
        statements = self._database.statistics.statements
        if path == "/metrics":
            body = prometheus.exposition(self._status(role), statements.histogram())
            return web.Response(body=body, headers={"Content-Type": prometheus.CONTENT_TYPE})
        if path == "/status.json":
            histogram = statements.histogram()
            durations = {"bounds_s": BOUNDS_S, "counts": histogram.published_counts(), "sum_s": histogram.sum_s}
            further = {"statement_durations": durations, "history": self._history.report()}
            return web.json_response(asdict(self._status(role)) | further)
        if path == "/statements.json":
            return web.json_response(statements_report(self._database, role))
        body, kind = self._files[path]
        return web.Response(body=body, content_type=kind, charset="utf-8")

    def _status(self, role: str, *, tables: bool = True) -> Status:
        status = database_status(self._database, role, tables=tables)
        if self._rules.is_initializing and status.ready:
            return replace(status, ready=False, why_not_ready=INITIALIZING)
        return status


async def _run_in[T](workers: Workers, function: Callable[[], T]) -> T:
    """Unlike asyncio's executor, the workers keep running after an application's main thread has ended."""
    result: Future[T] = Future()

    def work() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(function())
            except Exception as error:  # noqa: BLE001 - the waiting task raises it
                result.set_exception(error)

    workers.submit(work)
    return await asyncio.wrap_future(result)
