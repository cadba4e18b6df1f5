"""A hub whose confined sites run schedules. Site 1 works, site 2 has a quarantined row, and site 3 has a conflict."""

from contextlib import ExitStack, contextmanager

from exdbsql.common.schedule import running
from exdbsql.database.exchange_schedule import ExchangeSchedule
from exdbsql.monitoring.status import database_status
from waiting import eventually

from .confined_chain import confined_chain

SCHEMA = """
CREATE DISTRIBUTED TABLE customer (name text PRIMARY KEY, email text UNIQUE)
    WITH (on_error = quarantine, strict_conflicts = false);
CREATE DISTRIBUTED TABLE price (sku int PRIMARY KEY);
"""


@contextmanager
def troubled_sites(folder, name):
    """The error of site 3 contains `name`."""
    setup = (
        "GRANT ALL ON customer, price TO sites",
        "INSERT INTO customer VALUES ('ann', 'a')",
        "INSERT INTO price VALUES (1)",
    )
    with confined_chain(folder, SCHEMA, sites=3, setup=setup) as chain, ExitStack() as stack:
        for site, rows in enumerate(("('bo', 'b')", "('cy', 'a'), ('di', 'd')", "('ann', 'e'), ('fay', 'f')"), 1):
            chain.run(site, f"INSERT INTO customer VALUES {rows}")
            for called, command, table in ((name, "scatter", "customer"), ("fetch", "gather", "price")):
                schedule = ExchangeSchedule(chain.made.databases[site], called, command, interval_s=1, tables=[table])
                stack.enter_context(running(schedule))
        wanted = [(True, 0, False, 0), (True, 1, False, 1), (False, 2, True, 0)]
        eventually(lambda: summary(chain) == wanted, "the sites have reported")
        yield chain


def summary(chain):
    sites = database_status(chain.made.databases[0]).sites
    return [(bool(one.last_success), one.backlog, one.is_failing, one.quarantined) for one in sites]
