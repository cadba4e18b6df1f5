"""Migrations that mix DDL and rows give every node the same tables, and notice concurrent writes."""

import pytest

import exdbsql

from ..real_nodes import nodes


def run(connection, script):
    for statement in script.split(";"):
        cursor = connection.execute(statement)
    return cursor.fetchall() if cursor.description else None


@pytest.fixture
def sessions(tmp_path):
    with nodes(tmp_path, (1, 1)) as cluster:
        made = [cluster.databases[node].connect() for node in range(2)]
        for connection in made:
            connection.autocommit = True
            connection.execute("SET read_consistency = linearizable")
        yield made


def test_a_new_foreign_key_may_reference_rows_of_its_transaction(sessions):
    one, other = sessions
    run(one, "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (up int); INSERT INTO child VALUES (1)")
    run(one, "BEGIN; INSERT INTO parent VALUES (1); ALTER TABLE child ADD FOREIGN KEY (up) REFERENCES parent; COMMIT")
    with pytest.raises(exdbsql.IntegrityError):
        run(other, "DELETE FROM parent")
    with pytest.raises(exdbsql.IntegrityError):
        run(other, "ALTER TABLE parent ALTER id TYPE bigint USING id + 1")


def test_a_new_key_loses_no_concurrent_write(sessions):
    one, other = sessions
    run(one, "CREATE TABLE note (body text); INSERT INTO note VALUES ('a')")
    run(one, "BEGIN; ALTER TABLE note ADD id serial PRIMARY KEY")
    run(other, "INSERT INTO note VALUES ('b')")
    with pytest.raises(exdbsql.ConflictError):
        run(one, "COMMIT")
    run(other, "BEGIN; UPDATE note SET body = 'lost'")
    run(one, "ALTER TABLE note ADD id serial PRIMARY KEY")
    with pytest.raises(exdbsql.ConflictError):
        run(other, "COMMIT")
    assert run(other, "INSERT INTO note VALUES ('c'); TABLE note ORDER BY id") == [("a", 1), ("b", 2), ("c", 3)]


def test_the_key_of_a_local_table_cannot_change(sessions):
    one, _ = sessions
    run(one, "CREATE LOCAL TABLE cache (a int); INSERT INTO cache VALUES (1)")
    with pytest.raises(exdbsql.Error, match="each node has different rows"):
        run(one, "ALTER TABLE cache ADD id serial PRIMARY KEY")
    assert run(one, "TABLE cache") == [(1,)]


def test_a_sequence_continues_from_its_last_value(sessions):
    one, other = sessions
    for session in sessions:
        run(session, "SET sequence_allocation = blocks")
    run(one, "CREATE SEQUENCE s; SELECT nextval('s'); ALTER SEQUENCE s INCREMENT 10")
    assert run(one, "SELECT nextval('s'); SELECT last_value FROM s") == [(11,)]
    assert run(one, "SELECT nextval('s') FROM generate_series(1, 2)") == [(21,), (31,)]
    assert run(other, "SELECT nextval('s')") == [(42,)]  # the first block ended at 32
    run(one, "ALTER SEQUENCE s RESTART 1000; ALTER SEQUENCE s INCREMENT 50")
    assert run(other, "SELECT nextval('s'); ALTER SEQUENCE s INCREMENT 2; SELECT nextval('s')") == [(1002,)]
