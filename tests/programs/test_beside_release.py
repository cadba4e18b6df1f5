"""A node of the latest release runs generated programs, and an upgraded member keeps the same rows.

The release's results may differ from PostgreSQL's, which only tells the generator the definitions.
"""

from contextlib import closing

import pytest
import released

from .generator import Generator
from .servers import LOGGED_ERROR, ROLES
from .sessions import Session
from .upgrades import TABLES

REPLICATED = f"{TABLES} AND relpersistence = 'p'"


def contents(cluster, node):
    with closing(Session(cluster.url(node))) as session:
        return {name: session.require(f"TABLE {name.decode()}") for (name,) in session.require(REPLICATED)}


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(1, 5))
def test_an_upgraded_node_applies_and_recovers_a_program_of_the_release(postgresql, tmp_path, seed):
    postgresql.empty()
    with (
        released.running(tmp_path, "", is_disk=True, upgraded={1}) as cluster,
        closing(Session(cluster.url(0))) as session,
        closing(Session(postgresql.url(0))) as reference,
    ):
        for role in ROLES:
            session.require(f"CREATE ROLE {role}")
        rows = 0
        for number, step in enumerate(Generator(seed).steps(300, lambda: reference)):
            if step.startswith("\\"):
                continue
            outcome = session.run(step)
            if not outcome.sqlstate:
                reference.run(step)
            else:
                reference.run("ROLLBACK" if session.is_idle else "SELECT 1 / 0")
            if session.is_idle and number % 10 == 0:
                expected = contents(cluster, 0)
                assert contents(cluster, 1) == expected, step
                rows += sum(map(len, expected.values()))
        expected = contents(cluster, 0)
        for node in (0, 1):
            cluster.change_version(node)
            assert contents(cluster, node) == expected
        assert rows and not any(LOGGED_ERROR.search(cluster.log(node, 100_000)) for node in (1, 2))
