"""A current node runs generated programs, and a member of the latest release keeps the same rows.

Below the newest feature level, results may differ from PostgreSQL's. It only tells the generator the definitions.
"""

import re
from contextlib import closing

import pytest
import released

from .generator import Generator
from .servers import LOGGED_ERROR, ROLES
from .sessions import Session
from .upgrades import TABLES

REPLICATED = f"{TABLES} AND relpersistence = 'p'"
NEWER = re.compile(
    r"pg_logical_emit_message|\[-?\d+:-?\d+\]=|\[(0|-\d+)(:-?\d+)?\] :?=|^INSERT INTO \S+ \([^)]*\[-\d+:-\d+\]"
    r"|\ntext search configuration \w+ requires"
)
"""What the release refuses, in a statement or its error. Nothing else may need a later feature level."""


def contents(cluster, node):
    with closing(Session(cluster.url(node))) as session:
        return {name: session.require(f"TABLE {name.decode()}") for (name,) in session.require(REPLICATED)}


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(1, 5))
def test_the_release_applies_and_recovers_a_program(postgresql, tmp_path, seed):
    postgresql.empty()
    with (
        released.running(tmp_path, "", is_disk=True, upgraded={0}) as cluster,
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
            told = f"{step}\n{outcome.message}"
            assert outcome.sqlstate != "XX000", told
            assert "feature level" not in outcome.message or NEWER.search(told), told
            if not outcome.sqlstate:
                reference.run(step)
            else:
                reference.run("ROLLBACK" if session.is_idle else "SELECT 1 / 0")
            if session.is_idle and number % 10 == 0:
                expected = contents(cluster, 0)
                assert contents(cluster, 1) == expected, step
                rows += sum(map(len, expected.values()))
        expected = contents(cluster, 0)
        cluster.kill(0)
        cluster.upgraded = frozenset()
        cluster.start(0)
        cluster.wait_ready(0)
        assert contents(cluster, 0) == contents(cluster, 1) == expected
        assert rows and not any(LOGGED_ERROR.search(cluster.log(node, 100_000)) for node in cluster.nodes)
