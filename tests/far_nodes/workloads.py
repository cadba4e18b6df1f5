"""The tables and transactions of the clients that use psycopg with its defaults.

A workload is a function that runs one operation for a `Client`. A counter is a row that is only ever incremented.
"""

import time
from contextlib import nullcontext

from psycopg.errors import ForeignKeyViolation, UniqueViolation

SCHEMAS = [f"copy_{number}" for number in range(8)]
"""Each has all tables. They take turns, because the leader hardly lends a table whose loans it has often recalled."""
ROWS = 6
COUNTER_TABLES = "account", "probe", "rare", "parted"
"""`account` is contended. Each row of the others has one writer, and `rare` is seldom written."""
RACES_PER_S = 4
"""The clients of all nodes derive a key from the time, so that they race for the same one."""


def definitions(duration_s):
    for table in COUNTER_TABLES:
        is_parted = table == "parted"
        yield f"CREATE TABLE {table} (id int PRIMARY KEY, v int NOT NULL) {'PARTITION BY RANGE (id)' * is_parted}"
        if is_parted:
            yield "CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (0) TO (3)"
            yield "CREATE TABLE parted_high PARTITION OF parted DEFAULT"
        yield f"""
            INSERT INTO {table} SELECT generate_series(0, {ROWS - 1}), 0;
            CREATE VIEW {table}_view AS SELECT id, v FROM {table};
            CREATE FUNCTION {table}_sql(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT v FROM {table} WHERE id = $1';
            CREATE FUNCTION {table}_plpgsql(int) RETURNS int LANGUAGE plpgsql AS
                'BEGIN RETURN (SELECT v FROM {table}_view WHERE id = $1); END'"""
    yield f"""
        CREATE FUNCTION dynamic(name text, id int) RETURNS int LANGUAGE plpgsql AS $$
            DECLARE v int; BEGIN EXECUTE format('SELECT v FROM %I WHERE id = %s', name, id) INTO v; RETURN v; END $$;
        CREATE FUNCTION add_one(wanted int) RETURNS int LANGUAGE plpgsql AS $$
            DECLARE seen int;
            BEGIN
                SELECT v INTO seen FROM account WHERE id = wanted FOR UPDATE;
                UPDATE account SET v = seen + 1 WHERE id = wanted;
                RETURN seen + 1;
            END $$;
        CREATE TABLE constant (id int PRIMARY KEY);
        CREATE TABLE guard (id int PRIMARY KEY);
        CREATE TABLE turn (token text, guard int, number int);
        CREATE INDEX ON turn (guard, number);
        CREATE TABLE keyed_claim (race int PRIMARY KEY, token text);
        CREATE TABLE unique_claim (id serial PRIMARY KEY, race int UNIQUE, token text);
        CREATE TABLE parent (id int PRIMARY KEY);
        CREATE TABLE child (token text PRIMARY KEY, parent int REFERENCES parent);
        CREATE INDEX ON child (parent);
        CREATE TABLE job (id serial PRIMARY KEY, token text);
        CREATE TABLE result (token text);
        INSERT INTO constant SELECT generate_series(0, {ROWS - 1});
        INSERT INTO guard VALUES (0), (1);
        INSERT INTO parent SELECT generate_series(0, {int((duration_s + 300) * RACES_PER_S)})"""


TOKEN_TABLES = "turn", "keyed_claim", "unique_claim", "child", "result"
"""The token of a job is in `result` once for each time that the job was done."""
INVARIANTS = {
    "two holders of a lock took the same turn": "SELECT guard, number FROM turn GROUP BY 1, 2 HAVING count(*) > 1",
    "a primary key is repeated": "SELECT race + 0 FROM keyed_claim GROUP BY 1 HAVING count(*) > 1",
    "a unique value is repeated": "SELECT race + 0 FROM unique_claim GROUP BY 1 HAVING count(*) > 1",
    "a child has no parent": "SELECT parent FROM child EXCEPT SELECT id FROM parent",
    "a job is not done": "SELECT * FROM job",
}
"""Each query returns the rows that violate an invariant."""

READS = {
    "primary key": "SELECT v FROM {table} WHERE id = %s",
    "scan": "SELECT max(v) FROM {table} WHERE id + 0 = %s",
    "view": "SELECT v FROM {table}_view WHERE id = %s",
    "join": "SELECT v FROM constant JOIN {table} USING (id) WHERE constant.id = %s",
    "subquery": "SELECT (SELECT v FROM {table} WHERE id = constant.id) FROM constant WHERE id = %s",
    "SQL function": "SELECT {table}_sql(%s)",
    "PL/pgSQL function": "SELECT {table}_plpgsql(id) FROM constant WHERE id = %s",
    "EXECUTE": "SELECT dynamic('{table}', %s)",
}
UNRELATED_READ = "SELECT id FROM constant WHERE id = 0"


def counter_name(schema, table, row):
    return f"{schema}.{table} {row}"


def _read(client, node, table, row, context="alone"):
    way = client.random.choice(list(READS))
    connection = client.connection(node)
    with client.event("read", node, way=f"{way}, {context}") as event:
        if context == "REPEATABLE READ":
            connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        with connection.pipeline() if context == "pipeline" else nullcontext():
            if context in ("REPEATABLE READ", "pipeline"):
                connection.execute(UNRELATED_READ)
            cursor = connection.execute(READS[way].format(table=table), [row])
        event.counters[counter_name(client.schema, table, row)] = cursor.fetchone()[0]


def read_any_counter(client):
    table, row = client.random.choice(COUNTER_TABLES), client.random.randrange(ROWS)
    _read(client, client.node, table, row, client.random.choice(["alone", "pipeline"]))
    client.connection().commit()


def read_after_commit(distance, client):
    """Commit on the client's node, and read that row on another node at once."""
    node, row = (client.node + distance) % 3, 2 * client.node + distance - 1
    (table,) = client.random.choices(["probe", "parted", "rare"], [10, 5, 1])
    context = client.random.choice(["alone", "pipeline", "REPEATABLE READ", "open transaction", "open pipeline"])
    reader = client.connection(node)
    with reader.pipeline() if context == "open pipeline" else nullcontext():
        if context.startswith("open"):
            reader.execute(UNRELATED_READ)
        _increment(client, table, [row])
        _read(client, node, table, row, context)
    reader.commit()


def _increment(client, table, rows):
    connection, names = client.connection(), [counter_name(client.schema, table, row) for row in rows]
    with client.event("increment", way="v = v + 1", counters=dict.fromkeys(names)) as event:
        cursor, update = connection.cursor(), f"UPDATE {table} SET v = v + 1 WHERE id = %s RETURNING v"
        cursor.executemany(update, [[row] for row in rows], returning=True)
        for name in names:
            (event.counters[name],) = cursor.fetchone()
            cursor.nextset()
        connection.commit()


def increment_in_pipeline(client):
    _increment(client, "account", sorted(client.random.sample(range(ROWS), client.random.randint(1, 3))))


def increment_with_autocommit(client):
    connection, row = client.connection(), client.random.randrange(ROWS)
    sql = client.random.choice(["UPDATE account SET v = v + 1 WHERE id = %s RETURNING v", "SELECT add_one(%s)"])
    name, connection.autocommit = counter_name(client.schema, "account", row), True
    with client.event("increment", way=sql, counters={name: None}) as event:
        (event.counters[name],) = connection.execute(sql, [row]).fetchone()
    connection.autocommit = False


def read_modify_write(client):
    connection, row = client.connection(), client.random.randrange(ROWS)
    name = counter_name(client.schema, "account", row)
    with client.event("increment", way="FOR UPDATE", counters={name: None}, lock=name) as event:
        (value,) = connection.execute("SELECT v FROM account WHERE id = %s FOR UPDATE", [row]).fetchone()
        granted = time.monotonic()
        client.think()
        connection.execute("UPDATE account SET v = %s WHERE id = %s", [value + 1, row])
        event.counters[name], event.held = value + 1, (granted, time.monotonic())
        connection.commit()


def write_under_lock(client):
    """Take the next turn. No common row or constraint keeps two transactions from the same one, only the lock."""
    connection, row = client.connection(), client.random.randrange(2)
    with client.event("guarded write", token=client.new_token(), lock=f"{client.schema}.guard {row}") as event:
        connection.execute("SELECT id FROM guard WHERE id = %s FOR UPDATE", [row])
        granted = time.monotonic()
        (last,) = connection.execute("SELECT coalesce(max(number), 0) FROM turn WHERE guard = %s", [row]).fetchone()
        connection.execute("INSERT INTO turn VALUES (%s, %s, %s)", [event.token, row, last + 1])
        client.think()
        event.held = granted, time.monotonic()
        connection.commit()


def _race(client):
    return int(client.elapsed_s() * RACES_PER_S)


def claim_key(client):
    connection, table = client.connection(), client.random.choice(["keyed_claim", "unique_claim"])
    with client.event("unique insert", token=client.new_token(), expected=UniqueViolation) as event:
        connection.execute(f"INSERT INTO {table} (race, token) VALUES (%s, %s)", [_race(client), event.token])
        connection.commit()


def add_child(client):
    connection = client.connection()
    with client.event("child insert", token=client.new_token(), expected=ForeignKeyViolation) as event:
        connection.execute("INSERT INTO child VALUES (%s, %s)", [event.token, _race(client)])
        connection.commit()


def delete_parent(client):
    connection = client.connection()
    with client.event("parent delete", expected=ForeignKeyViolation):
        connection.execute("DELETE FROM parent WHERE id = %s", [_race(client)])
        connection.commit()


def enqueue(client):
    connection = client.connection()
    with client.event("enqueue", token=client.new_token()) as event:
        connection.execute("INSERT INTO job (token) VALUES (%s)", [event.token])
        connection.commit()


def do_job(client):
    connection = client.connection()
    with client.event("job") as event:
        jobs = connection.execute("SELECT id, token FROM job ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED").fetchall()
        granted = time.monotonic()
        for number, token in jobs:
            connection.execute("INSERT INTO result VALUES (%s)", [token])
            connection.execute("DELETE FROM job WHERE id = %s", [number])
        if jobs:
            client.think()
            event.lock, event.held = f"job {jobs[0][1]}", (granted, time.monotonic())
        else:
            event.kind = "empty poll"
        connection.commit()
