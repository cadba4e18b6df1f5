"""The database time of a Django application's requests, beside PostgreSQL.

    python benchmarks/django_requests.py                      # PostgreSQL, one node and three nodes
    python benchmarks/django_requests.py --nodes 1 --only delete report
    python benchmarks/django_requests.py --dsn URL --dsn URL  # empty databases; the first is the reference

The application is in `shop/`. Django has its default database settings, and the time zone is Europe/Berlin. One client
keeps a connection to each node, and its requests go to the nodes in turn. Database time is the time in `execute` and
`commit`. Every server gets the same requests, and must give the same answers.
"""

import argparse
import gc
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import cycle
from random import Random
from statistics import median
from typing import Any

import psycopg
from psycopg.conninfo import conninfo_to_dict
from report import cluster_name, comparison, report, skip
from servers import exdbsql_nodes, postgresql, version_of

try:
    import django
    from django.conf import settings
    from django.core.management import call_command
    from django.db import connections
    from django.db.backends.postgresql.base import DatabaseWrapper
except ModuleNotFoundError:
    skip("Django is not installed: pip install -e '.[bench]'")

FIRST_REQUESTS = 9
"""The first round is short, so that it shows the cost of new statements."""
LATER_REQUESTS = 60


class TimedDatabase(DatabaseWrapper):
    """Django's PostgreSQL backend, with a sum of the time that it waits for the server."""

    def __init__(self, dsn: str) -> None:
        options = conninfo_to_dict(dsn)
        super().__init__(connections.settings["default"] | {"NAME": options.pop("dbname"), "OPTIONS": options})
        self.seconds = 0.0
        self.execute_wrappers.append(self._timed)

    def _timed(self, call: Callable[..., Any], *arguments: Any) -> Any:
        start = time.perf_counter()
        try:
            return call(*arguments)
        finally:
            self.seconds += time.perf_counter() - start

    def _commit(self) -> None:
        self._timed(super()._commit)


def install(dsns: Sequence[str], stack: ExitStack) -> Iterator[TimedDatabase]:
    """Create and fill the tables. Return the connections to the nodes, in an endless rotation."""
    from shop.data import load

    nodes = [TimedDatabase(dsn) for dsn in dsns]
    for node in nodes:
        node.ensure_connection()
        stack.callback(node.close)
    connections["default"] = nodes[-1]
    call_command("migrate", run_syncdb=True, verbosity=0)
    load()
    for node in nodes:  # Each node has applied the load when this read returns.
        node.cursor().execute("SELECT count(*) FROM shop_review")
    return cycle(nodes)


def serve(
    view: Callable[[Random], object], nodes: Iterator[TimedDatabase], seed: str, count: int
) -> tuple[float, list[object]]:
    """Run one round of one kind of request. Return the mean milliseconds and the answers."""
    random, seconds, answers = Random(seed), 0.0, []
    for _ in range(count):
        node = connections["default"] = next(nodes)
        node.seconds = 0.0
        answers.append(view(random))
        seconds += node.seconds
    return 1000 * seconds / count, answers


def measure(servers: Sequence[Sequence[str]], rounds: int, only: Sequence[str] = ()) -> dict[str, list[list[float]]]:
    """Return the milliseconds of each kind of request, by server and round."""
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql"}},
        INSTALLED_APPS=["django.contrib.sessions", "shop"],
        DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
        TIME_ZONE="Europe/Berlin",
        SECRET_KEY="benchmark",
    )
    django.setup()
    from shop.views import REQUESTS

    names = [name for name in REQUESTS if not only or any(word.lower() in name.lower() for word in only)]
    times: dict[str, list[list[float]]] = {name: [[] for _ in servers] for name in names}
    with ExitStack() as stack:
        rotations = [install(dsns, stack) for dsns in servers]
        gc.freeze()  # Otherwise a collection of Django's own objects can count as database time.
        for number in range(rounds):
            count = LATER_REQUESTS if number else FIRST_REQUESTS
            for name in names:
                results = [serve(REQUESTS[name], nodes, f"{name} {number}", count) for nodes in rotations]
                for series, (milliseconds, answers) in zip(times[name], results, strict=True):
                    series.append(milliseconds)
                    if answers != results[0][1]:
                        raise SystemExit(f"{name}: the answers differ\n{results[0][1]}\n{answers}")
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3], help="sizes of the clusters to start")
    parser.add_argument("--dsn", action="append", help="use this server and start none; separate nodes by commas")
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--only", nargs="+", default=[], metavar="WORD", help="requests whose name has such a word")
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error("--rounds must be at least 2")
    with ExitStack() as stack:
        if options.dsn:
            servers = [dsn.split(",") for dsn in options.dsn]
            names = [f"Server {number + 1}" for number in range(len(servers))]
        else:
            servers = [stack.enter_context(one) for one in (postgresql(), *map(exdbsql_nodes, options.nodes))]
            names = ["PostgreSQL", *map(cluster_name, options.nodes)]
        method = (
            f"Django {django.__version__} with psycopg {psycopg.__version__}, beside {version_of(servers[0][0])}. "
            f"A first round of {FIRST_REQUESTS} requests of each kind, then {options.rounds - 1} interleaved rounds of "
            f"{LATER_REQUESTS}."
        )
        times = measure(servers, options.rounds, options.only)
    if not times:
        parser.error("--only matches no request")
    later = {name: [median(rounds[1:]) for rounds in series] for name, series in times.items()}
    first = {name: [rounds[0] for rounds in series] for name, series in times.items()}
    report(
        method,
        comparison("Median of the later rounds, ms per request", names, later, is_rate=False),
        comparison("First round, ms per request", names, first, is_rate=False),
    )


if __name__ == "__main__":
    main()
