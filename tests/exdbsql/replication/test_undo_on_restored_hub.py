"""The last paragraph of docs/guide/undo.md: the hub is restored from before a DELETE that its site has fetched."""

import pytest

from ..confined_chain import confined_chain
from .test_site_disasters import chain  # noqa: F401 - a fixture

TABLES = (
    "CREATE DISTRIBUTED TABLE a (id int PRIMARY KEY, n int NOT NULL)",
    "CREATE DISTRIBUTED TABLE b (id int PRIMARY KEY, n int NOT NULL) WITH (counters = 'n')",
)
INSERT, DELETE = ([sql.format(table) for table in "ab"] for sql in ("INSERT INTO {} VALUES (1, 10)", "DELETE FROM {}"))
SHIP, FETCH, ROWS = "SCATTER a, b TO 0", "GATHER a, b FROM 0", "SELECT n FROM a UNION ALL SELECT n FROM b"


def undo(run, back_up, recover):
    run(0, *INSERT)
    run(1, FETCH)
    back_up()
    run(0, *DELETE)
    assert run(1, FETCH, ROWS) == []
    recover()
    run(1, SHIP, FETCH)
    run(0, *DELETE, *INSERT)
    return run(1, SHIP, FETCH, SHIP, ROWS) + run(0, ROWS)


def test_a_trusted_site(chain):  # noqa: F811 - the imported fixture
    chain.everywhere(*TABLES)
    assert undo(chain.run, lambda: chain.back_up(0), lambda: (chain.restore(0), chain.join())) == [10] * 4


@pytest.mark.parametrize("option", ["", "RELAY"])
def test_a_confined_site(tmp_path, option):
    with confined_chain(tmp_path, setup=(*TABLES, "GRANT ALL ON a, b TO sites")) as hub:

        def recover():
            join = hub.restore_hub()
            hub.admit(1, option)
            hub.await_refusal(1, "cluster")
            hub.run(1, join)

        assert undo(hub.run, hub.back_up_hub, recover) == [(10,)] * 4
