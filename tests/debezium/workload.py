"""Writers whose final rows imply all their changes, even if the outcome of some commits was unknown.

A row begins with version 0, and each update adds 1. Each purchase also has an outbox row and two messages.
"""

import subprocess
import threading
from base64 import b64decode
from contextlib import contextmanager

BULK_ROWS = 3000
"""More than one of Debezium's batches."""
TABLES = ("account", "teller", "history", "purchase", "bulk", "marker")
SCHEMA = f"""
CREATE TABLE account (id int PRIMARY KEY, version int DEFAULT 0, balance int DEFAULT 0);
CREATE TABLE teller (LIKE account INCLUDING ALL);
CREATE TABLE history (id serial, version int DEFAULT 0, delta int);
CREATE TABLE purchase (id serial PRIMARY KEY, version int DEFAULT 0);
CREATE TABLE outbox (id int PRIMARY KEY, version int DEFAULT 0);
CREATE TABLE bulk (id text PRIMARY KEY, version int DEFAULT 0, place int UNIQUE DEFERRABLE);
CREATE TABLE marker (id serial PRIMARY KEY, version int DEFAULT 0);
INSERT INTO account SELECT generate_series(1, 1000);
INSERT INTO teller SELECT generate_series(1, 10);
INSERT INTO bulk SELECT md5(g::text), 0, g FROM generate_series(1, {BULK_ROWS}) g;
"""
TRANSFER = r"""
\set account random(1, 1000)
\set teller random(1, 10)
\set delta random(-5000, 5000)
BEGIN;
UPDATE account SET version = version + 1, balance = balance + :delta WHERE id = :account;
UPDATE teller SET version = version + 1, balance = balance + :delta WHERE id = :teller;
INSERT INTO history (delta) VALUES (:delta);
END;
"""
PURCHASE = r"""
SELECT nextval('purchase_id_seq') AS id \gset
SELECT pg_logical_emit_message(false, 'attempt', CAST(:id AS text));
BEGIN;
INSERT INTO purchase VALUES (:id);
INSERT INTO outbox VALUES (:id);
DELETE FROM outbox WHERE id = :id;
SELECT pg_logical_emit_message(true, 'receipt', CAST(:id AS text));
END;
"""
BULK_UPDATES = (
    "UPDATE bulk SET version = version + 1",
    f"UPDATE bulk SET version = version + 1, place = {BULK_ROWS + 1} - place",  # The rows exchange unique values.
)


@contextmanager
def pgbench(cluster, script):
    """Run a script on each node in turn. The loss of a node ends only one run."""
    is_done = threading.Event()

    def repeat():
        with (cluster.folder / "pgbench.log").open("a") as log:
            while not is_done.wait(0.1):
                for url in cluster.urls:
                    command = ["pgbench", "--no-vacuum", "--client=2", "--rate=20", "--time=2", "--file=-", url]
                    subprocess.run(command, input=script, text=True, stdout=log, stderr=log, check=False)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()


def change_of(event):
    """The table or a message's prefix, the ID, and the new version or the kind of event."""
    if event["op"] == "m":
        return event["message"]["prefix"], int(b64decode(event["message"]["content"])), "message"
    if event["op"] == "d":
        return event["source"]["table"], event["before"]["id"], "delete"
    return event["source"]["table"], event["after"]["id"], event["after"]["version"]


def committed_changes(connection):
    changes = set()
    for table in TABLES:
        for key, last in connection.execute(f"SELECT id, version FROM {table}"):
            changes.update((table, key, version) for version in range(last + 1))
            if table == "purchase":
                changes.update(("outbox", key, kind) for kind in (0, "delete"))
                changes.update((prefix, key, "message") for prefix in ("attempt", "receipt"))
    return changes
