"""The pytest plugin: fixtures that provide temporary databases (docs/reference/pytest.md).

pytest loads this module in every run. It therefore imports the rest of the package only when a run uses a fixture or
sets the option.
"""

from __future__ import annotations  # pytest before version 7 lacks some of the classes

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from exdbsql.daemon.local_cluster import LocalCluster
    from exdbsql.testing.server import Server


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Declare the option. This is also the first hook that pytest calls."""
    parser.addini("exdbsql_django", "run pytest-django's tests on a temporary exdbsql server", "bool", False)
    _exempt_from_rewriting(pluginmanager)


def _exempt_from_rewriting(pluginmanager: pytest.PytestPluginManager) -> None:
    """pytest rewrites the assertions in all packages of a plugin's distribution, which slows ``import exdbsql``.

    pytest has no public call that removes the mark. If the attribute disappears, only the import becomes slower.
    """
    getattr(pluginmanager.rewrite_hook, "_must_rewrite", set()).discard("exdbsql")
    pluginmanager.rewrite_hook.mark_rewrite()  # clears the cached decisions


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Redirect Django's databases before collection, where conditions such as ``connection.vendor`` are evaluated."""
    config = session.config
    if not config.getini("exdbsql_django"):
        return
    _require_django(config)
    if config.pluginmanager.has_plugin("dsession"):  # the controller of pytest-xdist runs no tests
        return
    from exdbsql.testing.django_databases import DEFAULT_NAME, redirect_databases
    from exdbsql.testing.server import Server

    server = Server()
    config.add_cleanup(server.close)
    redirect_databases(server.open_database(DEFAULT_NAME))


def _require_django(config: pytest.Config) -> None:
    if not any(config.pluginmanager.has_plugin(name) for name in ("django", "pytest_django.plugin")):
        raise pytest.UsageError("exdbsql_django needs the plugin pytest-django: pip install pytest-django")
    from django.conf import settings

    if not settings.configured:
        raise pytest.UsageError(
            "exdbsql_django needs Django's settings before collection: "
            "set DJANGO_SETTINGS_MODULE, or call settings.configure() in pytest_configure"
        )


@pytest.fixture(scope="session")
def exdbsql_server() -> Iterator[Server]:
    """The server process of this session. ``with exdbsql_server.database() as url`` opens an empty database."""
    from exdbsql.testing.server import Server

    server = Server()
    yield server
    server.close()


@pytest.fixture
def exdbsql_url(exdbsql_server: Server) -> Iterator[str]:
    """The postgresql:// URL of an empty in-memory database that only this test uses."""
    with exdbsql_server.database() as url:
        yield url


@pytest.fixture
def exdbsql_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """Three running nodes with an empty durable database. The test may kill and start them."""
    from exdbsql.daemon.local_cluster import LocalCluster

    with LocalCluster.create(tmp_path_factory.mktemp("exdbsql") / "cluster") as cluster:
        yield cluster
        for node in list(cluster.processes):  # faster than an orderly shutdown
            cluster.kill(node)
