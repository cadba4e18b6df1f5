"""Schedules that list no tables."""

import pytest

from exdbsql.daemon.config import ExchangeSection
from exdbsql.database.exchange_schedule import ExchangeSchedule

from ..confined_chain import confined_chain
from ..real_nodes import nodes

SCHEMA = """
CREATE DISTRIBUTED TABLE hidden (id int PRIMARY KEY);
CREATE DISTRIBUTED TABLE price (id int PRIMARY KEY);
CREATE DISTRIBUTED TABLE child (id int PRIMARY KEY, parent int);
CREATE DISTRIBUTED TABLE parent (id int PRIMARY KEY);
ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent;
"""


def run(made, node, command, **options):
    """Run a schedule once, and return its errors."""
    ExchangeSchedule(made.databases[node], "s", command, interval_s=60, **options).run_once()
    statuses = made.databases[node].statistics.exchanges["s"]
    assert all(one.successes or one.failures for one in statuses)
    return "".join(one.last_error or "" for one in statuses)


def ids(made, node, table, database=None):
    with made.databases[node].connect(database) as con:
        return [one for (one,) in con.execute(f"SELECT id FROM {table} ORDER BY id")]


@pytest.mark.slow
@pytest.mark.parametrize(("node", "sending", "fetching"), [(1, "scatter", "gather"), (0, "gather", "scatter")])
def test_a_confined_site_exchanges_what_its_role_allows(tmp_path, node, sending, fetching):
    setup = ["GRANT SELECT ON price TO sites", "GRANT INSERT ON child, parent TO sites"]
    with confined_chain(tmp_path, SCHEMA, setup=setup) as chain:
        made = chain.made
        chain.everywhere(
            "CREATE SCHEMA app",
            "CREATE DISTRIBUTED TABLE app.later (id int PRIMARY KEY) PARTITION BY LIST (id)",
            "CREATE TABLE app.part PARTITION OF app.later DEFAULT",
            "GRANT USAGE ON SCHEMA app TO sites",
            "GRANT ALL ON app.later TO sites",
        )
        for at in (0, 1):
            chain.run(
                at, *(f"INSERT INTO {table} VALUES ({at})" for table in ("hidden", "price", "parent", "app.later"))
            )
        chain.run(1, "INSERT INTO child VALUES (1, 1)")
        assert run(made, node, sending) == run(made, node, fetching, where={"hidden": "id > 0"}) == ""
        tables = "hidden", "price", "parent", "child", "app.later"
        assert [ids(made, 0, table) for table in tables] == [[0], [0], [0, 1], [1], [0, 1]]
        assert [ids(made, 1, table) for table in tables] == [[1], [0, 1], [1], [1], [0, 1]]
        assert "permission denied for table hidden" in run(made, node, sending, tables=["hidden"])


def test_a_role_and_all_databases_choose_the_tables(tmp_path):
    with nodes(tmp_path, (1, 1), SCHEMA) as made:
        con = made.connect(0)
        for sql in ("SET synchronous_commit = 'all'", "CREATE DATABASE shop", "CREATE DATABASE empty"):
            con.execute(sql)
        assert 'role "app" does not exist' in run(made, 0, "scatter", role="app")
        con.execute("CREATE ROLE app")
        assert run(made, 0, "scatter", role="app", all_databases=True) == ""
        con.execute("GRANT UPDATE (id) ON price TO app")
        con.execute("GRANT SELECT ON hidden TO app")
        for table in ("price", "hidden"):
            con.execute(f"INSERT INTO {table} VALUES (1)")
        with made.databases[0].connect("shop") as shop:
            shop.execute("SET synchronous_commit = 'all'")
            shop.execute("CREATE DISTRIBUTED TABLE sale (id int PRIMARY KEY, v int)")
            shop.execute("CREATE DISTRIBUTED TABLE price (id int PRIMARY KEY)")
            shop.execute("GRANT INSERT ON sale TO app")
            shop.execute("INSERT INTO sale VALUES (1, 0)")
            shop.execute("INSERT INTO price VALUES (2)")
            shop.commit()

        def received():
            tables = ("price", None), ("hidden", None), ("sale", "shop"), ("price", "shop")
            return [ids(made, 1, *one) for one in tables]

        assert run(made, 0, "scatter", role="app", all_databases=True) == ""
        assert received() == [[1], [], [1], []]
        assert run(made, 1, "gather", role="app", all_databases=True) == ""
        assert received() == [[1], [1], [1], []]
        for node in (0, 1):
            made.connect(node).execute("INSERT INTO child VALUES (1, NULL)")
        con.execute("INSERT INTO parent VALUES (5)")
        con.execute("UPDATE child SET parent = 5")
        assert run(made, 1, "gather", all_databases=True).startswith('database "node1": ')
        assert received() == [[1], [1], [1], [2]], "a conflict holds back only its own database"


@pytest.mark.parametrize(
    "keys",
    [
        {"role": "app", "tables": ["t"]},
        {"all_databases": True, "tables": ["t"]},
        {"all_databases": True, "database": "shop"},
        {"all_databases": True, "where": {"t": "id = 1"}},
    ],
)
def test_keys_that_contradict_each_other_are_refused(keys):
    with pytest.raises(ValueError, match=next(iter(keys)) + " c"):
        ExchangeSection(**keys)
