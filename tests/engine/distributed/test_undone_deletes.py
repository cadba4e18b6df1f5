"""The hub deletes rows and inserts them again, as docs/guide/undo.md says, while the sites sell and exchange in any order."""

import random
from contextlib import closing, suppress

import pytest
from confined_network import ConfinedNetwork

import exdbsql

SITES, KEYS = (1, 2), (1, 2, 3)
TABLE = "CREATE DISTRIBUTED TABLE stock (sku int PRIMARY KEY, name text, n int NOT NULL) WITH (counters = 'n')"
CORRECTED = """
    SELECT sku, n + (SELECT coalesce(sum((losing_row->>'n')::int), 0) FROM exdb_conflicts
                     WHERE rule = 'amount' AND (key->>'sku')::int = sku) FROM stock"""


def undo(seed, rights, voters):
    """Sites without `rights` are trusted."""
    rng, expected = random.Random(seed), dict.fromkeys(KEYS, 100)
    nodes = {"voters": voters, "sites": SITES} if rights else {"voters": voters + SITES, "sites": ()}
    links = [(a, b) for a in voters + SITES for b in voters + SITES if a != b and (a in voters or b in voters)]
    table = TABLE[:-1] + ", on_error = 'quarantine', on_conflict = 'newest'" * (seed % 2) + ")"
    with closing(ConfinedNetwork(table, f"GRANT {rights or 'ALL'} ON stock TO sites", **nodes)) as net:

        def gather(target, source):
            net.gather(target, source, where=(None, "sku > 0", "name = 'tea'")[seed % 3] if target in SITES else None)

        def exchange(source, target):
            # A voter that lags refuses what it cannot judge yet.
            with suppress(exdbsql.Error if len(voters) > 1 and rights and source in SITES else ()):
                gather(target, source)

        def work():
            for _ in range(rng.randrange(10 * len(voters))):
                if (choice := rng.random()) < 0.35:
                    key, sold = rng.choice(KEYS), rng.randint(1, 9)
                    sql = f"UPDATE stock SET n = n - {sold} WHERE sku = {key} RETURNING 1"
                    expected[key] -= sold * len(net.run(rng.choice(SITES), sql))
                elif choice < 0.85:
                    exchange(*rng.choice(links))
                else:
                    net.sweep()

        net.run(0, "INSERT INTO stock SELECT generate_series(1, 3), 'tea', 100")
        for link in links:
            exchange(*link)
        work()
        copy = net.run(0, "DELETE FROM stock RETURNING *")
        work()
        net.run(0, f"INSERT INTO stock VALUES {', '.join(map(str, copy))}")
        work()
        for link in links * 2:
            exchange(*link)
        for source, target in links:
            gather(target, source)
        assert all(net.run(node, "TABLE stock") == net.run(0, "TABLE stock") for node in net.hosts)
        assert dict(net.run(0, CORRECTED)) == expected


@pytest.mark.parametrize("voters", [(0,), (0, 10, 11)], ids=len)
@pytest.mark.parametrize("rights", [None, "SELECT, UPDATE", "SELECT, INSERT, UPDATE", "ALL"])
@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(4), marks=pytest.mark.slow), pytest.param(range(4, 150), marks=pytest.mark.soak)],
    ids=str,
)
def test_the_rows_return_and_the_hub_lists_each_dropped_amount_once(seeds, rights, voters):
    for seed in seeds:
        print("seed", seed)
        undo(seed, rights, voters)


def test_the_tombstone_waits_for_an_amount_that_a_site_has_dropped():
    with closing(ConfinedNetwork(TABLE, voters=(0, 1), sites=())) as net:
        net.run(0, INSERT := "INSERT INTO stock VALUES (1, 'tea', 100)")
        net.gather(1, 0)
        net.run(1, "UPDATE stock SET n = n - 3")
        net.run(0, "DELETE FROM stock")
        for link in ((1, 0), (0, 1), (1, 0)):
            net.gather(*link)
            net.sweep()
        assert net.hosts[0].engine.tables["stock"].distributed.get(1) is None
        assert net.run(0, INSERT, CORRECTED) == [(1, 97)]
        assert net.run(1, "SELECT losing_row FROM exdb_conflicts WHERE rule = 'amount'") == []
