"""On three nodes, a trigger runs once, on the node of its statement."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

KINDS = {"shared": "", "spread": "DISTRIBUTED", "own": "LOCAL"}
SCHEMA = "CREATE TABLE audit (old integer, new integer); CREATE TABLE c (id integer PRIMARY KEY, n integer);" + "".join(
    f"CREATE {kind} TABLE {name} (id integer PRIMARY KEY CHECK (id <> 13));" for name, kind in KINDS.items()
)


@pytest.fixture
def cluster(tmp_path):
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        yield made


def connect(cluster, node, *statements):
    con = cluster.connect(node)
    for sql in ("SET synchronous_commit = 'all'", *statements):
        con.execute(sql)
    return con


def trigger(con, name, head, body):
    con.execute(f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NEW; END $$")
    con.execute(f"CREATE {head.format(name)} FOR EACH ROW EXECUTE FUNCTION {name}()")


def test_a_trigger_writes_other_kinds_of_tables_atomically(cluster):
    cons = [connect(cluster, node) for node in range(3)]
    for source, target, value in (("own", "spread", "NEW.id"), ("spread", "shared", "NEW.id + 10")):
        trigger(
            cons[0], f"to_{target}", f"TRIGGER {{}} AFTER INSERT ON {source}", f"INSERT INTO {target} SELECT {value}"
        )
    trigger(cons[0], "to_audit", "TRIGGER {} BEFORE INSERT ON shared", "INSERT INTO audit VALUES (NULL, NEW.id)")
    cons[1].execute("INSERT INTO own VALUES (1)")
    with pytest.raises(exdbsql.IntegrityError):
        cons[1].execute("INSERT INTO own VALUES (2), (3)")
    cons[1].execute("SCATTER spread TO NODE 2")
    cons[0].execute("GATHER spread FROM NODE 2")
    for node, con in enumerate(cons):
        seen = [con.execute(f"SELECT * FROM {name}").fetchall() for name in ("own", "spread", "shared", "audit")]
        assert seen == [[(1,)] * (node == 1), [(1,)], [(11,)], [(None, 11)]]


@pytest.mark.parametrize("level", ["read committed", "repeatable read"])
@pytest.mark.parametrize(
    "head",
    ["TRIGGER {} BEFORE UPDATE ON c", "CONSTRAINT TRIGGER {} AFTER UPDATE ON c INITIALLY DEFERRED"],
    ids=["before", "deferred"],
)
def test_concurrent_writers_fire_once_for_each_change(cluster, level, head):
    cons = [connect(cluster, node, f"SET default_transaction_isolation = '{level}'") for node in range(3)]
    cons[0].execute("INSERT INTO c VALUES (1, 0)")
    trigger(cons[0], "audited", head, "INSERT INTO audit VALUES (OLD.n, NEW.n)")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda con: [con.execute("UPDATE c SET n = n + 1") for _ in range(8)], cons))
    for con in cons:
        assert con.execute("SELECT * FROM audit ORDER BY old").fetchall() == [(n, n + 1) for n in range(24)]
