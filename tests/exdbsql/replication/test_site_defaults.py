"""With the defaults of any client, work on node-local tables does not make a site wait for its hub."""

import psycopg
import pytest
import sqlalchemy

from exdbsql.cluster.core.messages import ReadRequest
from exdbsql.database.login_roles import needs_refresh
from exdbsql.replication.ranges.sizes import LARGEST_RANGE

from ..auth.test_login_in_cluster import native, serving
from ..real_nodes import nodes

HUB, SITE = 0, 1
SCHEMA = """
CREATE TABLE stock (id integer PRIMARY KEY, n integer);
CREATE DISTRIBUTED TABLE sale (id bigserial PRIMARY KEY, n integer UNIQUE);
CREATE LOCAL TABLE job (id serial PRIMARY KEY);
"""
SHOW = "SHOW read_consistency"


@pytest.fixture
def cluster(tmp_path):
    with nodes(tmp_path, (1, 0), SCHEMA, start=False) as made:
        made.start(HUB)
        made.start(SITE, hub_only=True)
        made.ready()
        yield made


@pytest.fixture
def service(cluster):
    cluster.connect(SITE).execute("CREATE USER ann PASSWORD 'sesame'")
    cluster.connect(SITE).execute("GRANT ALL ON stock, sale, job, sale_id_seq, job_id_seq TO ann")
    with serving(cluster.databases[SITE]) as made:
        yield made


def connect(service, **more):
    return psycopg.connect(f"postgresql://ann:sesame@{service.address}/{service.database.name}", **more)


def shown(service, **more):
    """The setting as psycopg and the SQLAlchemy dialect see it."""
    url = sqlalchemy.make_url(f"exdbsql://ann:sesame@{service.address}").update_query_dict(more)
    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    with connect(service, **more) as con, engine.connect() as other:
        con.execute("RESET ALL")
        return {con.execute(SHOW).fetchone()[0], other.exec_driver_sql(SHOW).scalar()}


def test_the_default_is_local_and_explicit_settings_win(cluster, service):
    assert shown(service) == {"local"}
    assert shown(service, options="-c read_consistency=current") == {"current"}
    with serving(cluster.databases[HUB]) as hub:
        assert shown(hub) == {"current"}
    cluster.connect(SITE).execute("ALTER ROLE ann SET read_consistency = linearizable")
    assert shown(service) == {"linearizable"}


def record_requests(cluster, monkeypatch):
    """Return a list that gets each request for a lock or a current read that reaches the hub."""
    runtime, requests = cluster.node(HUB)._runtime, []
    step, receive = runtime.replica.step, runtime.locks.service.receive

    def record_read(sender, message):
        if isinstance(message, ReadRequest):
            requests.append(message)
        step(sender, message)

    def record_lock(sender, fields):
        requests.append(fields)
        receive(sender, fields)

    monkeypatch.setattr(runtime.replica, "step", record_read)
    monkeypatch.setattr(runtime.locks.service, "receive", record_lock)
    return requests


def test_logins_and_node_local_transactions_ask_the_hub_nothing(cluster, service, monkeypatch):
    cluster.connect(SITE).execute("SELECT nextval('sale_id_seq'), nextval('job_id_seq')")
    requests = record_requests(cluster, monkeypatch)
    assert native(service, "ann") == "ann"
    with connect(service) as con:
        con.execute("INSERT INTO sale (n) VALUES (%s)", [1])
        con.execute("INSERT INTO job DEFAULT VALUES")
        con.commit()
        con.execute("SELECT nextval('sale_id_seq') FROM sale FOR UPDATE")
        con.execute("UPDATE sale SET n = (SELECT count(*) FROM stock)")
        con.execute("LOCK sale, job")
        con.execute("DELETE FROM job")
        con.commit()
        assert not requests
        con.execute("SET read_consistency = current; TABLE sale; RESET read_consistency")
        assert requests
        requests.clear()
        con.execute("LOCK stock")
        assert requests


def test_locking_writes_use_the_latest_replicated_row(cluster, service):
    hub = cluster.connect(HUB)
    hub.execute("SET read_consistency = current")  # The site's commit can return before the hub has applied it.
    with connect(service) as con:
        con.execute("INSERT INTO stock VALUES (1, 0)")
        con.commit()
        for sql, expected in [
            ("UPDATE stock SET n = n + 1 RETURNING n", 11),
            ("SELECT n FROM stock FOR UPDATE", 21),
            ("INSERT INTO stock VALUES (1) ON CONFLICT (id) DO UPDATE SET n = stock.n + 1 RETURNING n", 32),
        ]:
            hub.execute("UPDATE stock SET n = n + 10")
            assert con.execute(sql).fetchall() == [(expected,)]
            con.commit()
        hub.execute("INSERT INTO stock VALUES (2, 0)")
        assert con.execute("INSERT INTO stock VALUES (2, 1) ON CONFLICT DO NOTHING").rowcount == 0
        hub.execute("INSERT INTO stock VALUES (3, 0)")
        with pytest.raises(psycopg.errors.UniqueViolation):
            con.execute("INSERT INTO stock VALUES (3, 1)")


@pytest.mark.parametrize("autocommit", [False, True])
def test_locking_writes_find_a_row_that_the_hub_has_just_inserted(cluster, service, autocommit):
    hub = cluster.connect(HUB)
    with connect(service, autocommit=autocommit) as con:
        for key, sql in enumerate(
            ["UPDATE stock SET n = 1 {}", "SELECT FROM stock {} FOR UPDATE", "DELETE FROM stock {}"]
        ):
            hub.execute("INSERT INTO stock VALUES (?, 0)", [key])
            assert con.execute(sql.format("WHERE id = %s"), [key]).rowcount == 1, sql
        hub.execute("INSERT INTO stock VALUES (9, 0)")
        con.execute("DO $$ BEGIN DELETE FROM stock WHERE id = 9; ASSERT FOUND; END $$")


def test_a_series_of_replicated_inserts_does_not_catch_up_for_each_row(cluster, service, monkeypatch):
    requests = record_requests(cluster, monkeypatch)
    with connect(service) as con:
        con.execute("DO $$ BEGIN FOR n IN 1..100 LOOP INSERT INTO stock VALUES (n); END LOOP; END $$")
    assert requests and not any(isinstance(one, ReadRequest) for one in requests)


def test_copy_finds_a_parent_that_the_hub_has_just_inserted(cluster, service):
    cluster.connect(SITE).execute("ALTER TABLE stock ADD FOREIGN KEY (n) REFERENCES stock")
    with connect(service, autocommit=True) as con:
        for parent in (1, 2):
            cluster.connect(HUB).execute("INSERT INTO stock VALUES (?)", [parent])
            with con.cursor().copy("COPY stock FROM STDIN") as copy:
                copy.write_row((-parent, parent))
        assert con.execute("SELECT count(*) FROM stock").fetchone() == (4,)


def test_a_lock_shows_the_changes_of_its_last_holder(cluster, service):
    hub = cluster.connect(HUB)
    with connect(service) as con:
        for count, lock in enumerate(["SELECT pg_advisory_xact_lock(1)", "LOCK stock"], 1):
            for sql in ("BEGIN", lock, f"INSERT INTO stock VALUES ({count})", "COMMIT"):
                hub.execute(sql)
            con.execute(lock)
            assert con.execute("SELECT count(*) FROM stock").fetchone() == (count,)
            con.commit()


def test_a_site_without_roles_asks_before_it_takes_a_name_for_the_superuser(cluster):
    assert [needs_refresh(cluster.databases[SITE], user) for user in ("ann", "exdb", None)] == [True, False, False]


def test_the_first_bigint_range_of_a_site_is_full(cluster):
    engine = cluster.databases[SITE].engine
    sequence = engine.dictionary.sequences["sale_id_seq"]
    first = cluster.connect(SITE).execute("SELECT nextval('sale_id_seq')").fetchone()[0]
    assert engine.sequences.ledgers[sequence.id].holdings[SITE].intervals == ((first, first + LARGEST_RANGE - 1),)
