"""A stock Django application on a hub and three confined sites, through ten migrations while one site is offline.

    pip install django 'psycopg[binary]'
    python examples/offline_django.py

The nodes are processes on loopback, with their data in a temporary folder. field_inspections/README.md describes the
application and its set-up. The program fails if the nodes disagree at the end, or if a written value is lost.
"""

import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any

import psycopg
from field_inspections.story.application import Application
from field_inspections.story.ledger import Ledger, differences
from field_inspections.story.network import DEPOTS, EAST, HUB, NORTH, PROJECT, SITES, SOUTH, VOTERS, Network

INSTRUMENT, JOB, STEP, VISIT, DEFECT = (
    f"inspections/{name}" for name in ("instrument", "job", "step", "visit", "defect")
)
INSPECTORS = {NORTH: "nora", SOUTH: "sam", EAST: "eve"}
PASSWORD, NEW_PASSWORD = "first password", "second password"
MIGRATIONS = sorted(path.stem for path in (PROJECT / "inspections" / "migrations").glob("0*.py"))
TIMEOUT_S = 300


def wait_until_none(find: Callable[[], Any]) -> None:
    """Wait until `find` returns nothing. A site refuses queries until it has the database and its tables."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            found = find()
        except (psycopg.OperationalError, psycopg.ProgrammingError) as error:
            found = error
        if not found:
            return
        if time.monotonic() > deadline:
            raise TimeoutError(f"after {TIMEOUT_S} s: {found}")
        time.sleep(1)


class Story:
    def __init__(self, network: Network) -> None:
        self.network, self.ledger = network, Ledger()
        self.apps = {node: Application(network, self.ledger, node, "first_release") for node in (HUB, *SITES)}
        self.reports = (f"R{number}" for number in count(1))

    def close(self) -> None:
        for app in self.apps.values():
            app.close()

    def column(self, node: int, sql: str) -> list[Any]:
        return [row[0] for row in self.network.sql(node, sql)]

    def settle(self, sites: Iterable[int]) -> None:
        wait_until_none(lambda: differences(self.network, [*VOTERS[1:], *sites]))

    def update(self, node: int, username: str) -> None:
        """Replace the node's application with the current release."""
        self.apps[node].close()
        self.apps[node] = Application(self.network, self.ledger, node, "inspections")
        self.log_in(node, username)

    def log_in(self, node: int, username: str) -> None:
        if not self.apps[node].log_in(username, PASSWORD):
            raise PermissionError(f"{username} cannot log in on node {node}")

    def add_visit(self, node: int, job: int, **fields: Any) -> int:
        return self.apps[node].add(VISIT, **{"job": job, "report": next(self.reports), "contact": "owner"} | fields)

    def account(self) -> str:
        fates = self.ledger.account(self.network)
        return f"Of {fates.total()} written values, " + ", ".join(f"{n} are {fate}" for fate, n in fates.items()) + "."

    # ---- the scenes ----

    def install(self) -> None:
        office = self.apps[HUB]
        self.network.run_file("database.sql", "exdb", "exdb")
        office.manage("migrate", "auth")
        office.manage("migrate", "admin")
        office.manage("migrate", "sessions", PGOPTIONS="-c exdbsql.default_table_kind=local")
        office.manage("migrate", "inspections", MIGRATIONS[0])
        self.network.run_file("rights.sql", "office", "inspections")
        office.manage("createsuperuser", "--noinput", "--username=boss", "--email=", DJANGO_SUPERUSER_PASSWORD=PASSWORD)
        print("The first release is installed.")

    def plan(self) -> None:
        office = self.apps[HUB]
        self.log_in(HUB, "boss")
        rights = self.column(HUB, "SELECT id FROM auth_permission WHERE codename ~ '^(add|change)_(step|visit)$'")
        self.groups = {site: office.add("auth/group", name=DEPOTS[site], permissions=rights) for site in SITES}
        self.users = {}
        for site, name in (*INSPECTORS.items(), (EAST, "ed")):
            self.users[name] = office.add("auth/user", username=name, password1=PASSWORD, password2=PASSWORD)
            office.edit("auth/user", self.users[name], is_staff=True, groups=[self.groups[site]])
        self.gauge = office.add(INSTRUMENT, name="old gauge")
        self.jobs = {site: office.add(JOB, title=f"{DEPOTS[site]} bridge", depot=DEPOTS[site]) for site in SITES}
        self.planned = [self.add_visit(HUB, self.jobs[EAST]) for _ in range(5)]
        self.tower = office.add(JOB, title="water tower", depot="east")
        self.steps = [office.add(STEP, job=self.tower, task=f"check leg {leg}") for leg in range(1, 5)]
        self.settle(SITES)
        for site, name in INSPECTORS.items():
            self.log_in(site, name)
        self.settle(SITES)
        print("East has the users", *self.column(EAST, "SELECT username FROM auth_user ORDER BY 1"))

    def work_offline(self) -> None:
        office, east = self.apps[HUB], self.apps[EAST]
        self.network.set_online(EAST, False)
        office.edit("auth/user", self.users["ed"], is_active=False)
        office.edit("auth/user", self.users["ed"], "password", password1=NEW_PASSWORD, password2=NEW_PASSWORD)
        office.edit(INSTRUMENT, self.gauge, "delete")
        office.edit(JOB, self.tower, depot="north")
        office.edit(VISIT, self.planned[0], summary="Cancelled by the office.")
        self.add_visit(HUB, self.jobs[NORTH], report="taken")

        self.log_in(EAST, "ed")
        for visit in self.planned:
            east.edit(VISIT, visit, finished=True, minutes=45, summary=f"Visit {visit} found no damage.")
        east.edit(STEP, self.steps[0], remark="The leg is rusty.")
        self.add_visit(EAST, self.tower, summary="Climbed the tower.")
        self.log_in(EAST, "eve")
        self.corrections = {
            self.add_visit(EAST, self.jobs[EAST], contact=""): {"contact": "caretaker"},
            self.add_visit(EAST, self.jobs[EAST], report="taken"): {"report": next(self.reports)},
            self.add_visit(EAST, self.jobs[EAST], minutes=-30): {"minutes": 30},
            self.add_visit(EAST, self.jobs[EAST], instrument=self.gauge): {"instrument": ""},
        }
        print("East is offline. Ed has logged in there after the office disabled him.")

    def keep_working(self, site: int, ends: threading.Event) -> None:
        while not ends.is_set():
            visit = self.add_visit(site, self.jobs[site])
            ends.wait(3)
            self.apps[site].edit(VISIT, visit, finished=True, summary=f"Visit {visit} is done.")

    def migrate(self) -> None:
        ends = threading.Event()
        with ThreadPoolExecutor() as pool:
            inspectors = [pool.submit(self.keep_working, site, ends) for site in SITES]
            try:
                for name in MIGRATIONS[1:]:
                    self.apps[HUB].manage("migrate", "inspections", name)
            finally:
                ends.set()
        for inspector in inspectors:
            inspector.result()
        for key, reference in self.network.sql(HUB, "SELECT id, reference FROM inspections_visit"):
            self.ledger.note("inspections_visit", key, "reference", None, reference)
        self.network.run_file("defects.sql", "office", "inspections")
        known = "SELECT count(*) FROM django_migrations WHERE app = 'inspections'"
        print(f"The hub has {self.column(HUB, known)[0]} migrations, and east has {self.column(EAST, known)[0]}.")

    def update_the_online_nodes(self) -> None:
        self.update(HUB, "boss")
        rights = self.column(
            HUB, "SELECT id FROM auth_permission WHERE codename ~ '^(add|change)_(step|visit|defect)$'"
        )
        for group in self.groups.values():
            self.apps[HUB].edit("auth/group", group, permissions=rights)
        self.settle([NORTH, SOUTH])
        for site in (NORTH, SOUTH):
            self.update(site, INSPECTORS[site])
            self.apps[site].add(DEFECT, visit=self.add_visit(site, self.jobs[site]), description="A bolt is loose.")
        self.apps[NORTH].edit(STEP, self.steps[1], finding="The leg is sound.")
        print(f"North has got the water tower with its {len(self.column(NORTH, 'TABLE inspections_step'))} steps.")

    def reconnect(self) -> None:
        def unexplained() -> set[tuple[int, str, int]]:
            query = f"SELECT {EAST}, relname, (key->>'id')::bigint FROM exdb_quarantine"
            entries = self.network.sql(HUB, query) + self.network.sql(EAST, query)
            return differences(self.network, self.network.nodes[1:]) - set(entries)

        self.network.set_online(EAST, True)
        wait_until_none(unexplained)
        print("East is back.", self.account())
        print("East's rows violate", *self.column(EAST, "SELECT sqlstate FROM exdb_violations ORDER BY 1"))
        print("The hub has quarantined", *self.column(HUB, "SELECT sqlstate FROM exdb_quarantine ORDER BY 1"))
        print("East keeps the referenced rows of", *self.column(EAST, "SELECT relname FROM exdb_quarantine ORDER BY 1"))
        both = f"SELECT id FROM inspections_visit WHERE finished AND reference > '' AND id = ANY(ARRAY{self.planned})"
        print(f"{len(self.column(HUB, both))} of {len(self.planned)} planned visits are finished and backfilled.")
        [ed] = self.network.sql(HUB, "SELECT is_active, last_login IS NOT NULL FROM auth_user WHERE username = 'ed'")
        print("Ed is active: {}. The hub has his login: {}.".format(*ed))

    def resolve(self) -> None:
        self.update(EAST, "eve")
        for visit, correction in self.corrections.items():
            self.apps[EAST].edit(VISIT, visit, **correction)
        tower = f"WHERE (job_id = {self.tower})"
        self.network.sql(HUB, f"QUARANTINE ACCEPT inspections_step {tower}, inspections_visit {tower}", "office")
        self.settle(SITES)
        for node in self.network.nodes:
            wait_until_none(lambda node=node: self.column(node, "SELECT reason FROM exdb_quarantine"))
        print(
            "North has east's finding:",
            *self.column(NORTH, f"SELECT finding FROM inspections_step WHERE id = {self.steps[0]}"),
        )
        print("All nodes agree, and no quarantine has an entry.", self.account())
        print(
            f"The links of north and south were reset {sum(link.resets for site in (NORTH, SOUTH) for link in self.network.links[site])} times."
        )


def tell(folder: Path) -> None:
    with Network(folder) as network, closing(Story(network)) as story:
        story.install()
        story.plan()
        story.work_offline()
        story.migrate()
        story.update_the_online_nodes()
        story.reconnect()
        story.resolve()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        tell(Path(temporary))
