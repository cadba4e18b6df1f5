"""A saved script makes exactly the saved changes. Triggers and foreign key actions do not run again."""

from pathlib import Path

import pytest

import exdbsql as exdb
from exdbsql.replication.detached.discarded_rows import save_replicated

from ..real_nodes import nodes

SCHEMA = """
CREATE TABLE account (id integer PRIMARY KEY, code integer UNIQUE, balance integer);
CREATE TABLE card (code integer REFERENCES account (code) ON UPDATE CASCADE ON DELETE CASCADE);
CREATE TABLE audit (what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO audit VALUES (TG_NAME || TG_OP); NEW.balance := NEW.balance - 1; RETURN NEW; END $$;
CREATE TRIGGER fee BEFORE INSERT OR UPDATE ON account FOR EACH ROW EXECUTE FUNCTION note();
CREATE TRIGGER "it's always" AFTER INSERT OR UPDATE OR DELETE ON account FOR EACH ROW EXECUTE FUNCTION note();
CREATE TRIGGER replica AFTER INSERT ON account FOR EACH ROW EXECUTE FUNCTION note();
ALTER TABLE account ENABLE ALWAYS TRIGGER "it's always", ENABLE REPLICA TRIGGER replica;
INSERT INTO account VALUES (1, 10, 100), (2, 20, 200), (3, 30, 300);
INSERT INTO card VALUES (10), (20), (30), (30)
"""


def run(con, script):
    for statement in filter(str.strip, script.split(";\n")):
        con.execute(statement)


def state(con):
    queries = "TABLE account", "TABLE card", "TABLE audit", "SELECT tgname, tgenabled FROM pg_trigger"
    return [sorted(con.execute(query).fetchall()) for query in (*queries, "SHOW session_replication_role")]


@pytest.fixture
def pair(tmp_path):
    """A member and a detached node, with the tables in a second schema."""
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        b.execute("CREATE SCHEMA bank")
        for con in (a, b):
            con.execute("SET search_path = bank")
        run(b, SCHEMA)
        b.detach()
        yield a, b


def test_discarded_changes_are_made_once(pair):
    a, b = pair
    b.execute("INSERT INTO account VALUES (4, 40, 400)")
    b.execute("UPDATE account SET id = 5 WHERE id = 1")  # saved as DELETE and INSERT, which must not cascade
    b.execute("UPDATE account SET code = 21 WHERE id = 2")
    b.execute("DELETE FROM card WHERE ctid = (SELECT min(ctid) FROM card WHERE code = 30)")
    wanted = state(b)
    (saved,) = b.attach(on_local_changes="discard")
    run(a, Path(saved).read_text())
    assert state(a) == wanted


def test_a_script_leaves_no_orphans(pair):
    a, b = pair
    b.execute("DELETE FROM account WHERE id = 1")
    a.execute("INSERT INTO card VALUES (10)")
    before = state(a)
    (saved,) = b.attach(on_local_changes="discard")
    with pytest.raises(exdb.IntegrityError, match="card_code_fkey"):
        run(a, Path(saved).read_text())
    a.execute("ROLLBACK")
    assert state(a) == before


def test_saved_rows_are_inserted_as_they_were(database, tmp_path):
    with database.connect() as con:
        run(con, SCHEMA)
        con.commit()
        wanted, saved = state(con), save_replicated(database.engine, tmp_path)
        con.execute("TRUNCATE account, card, audit")
        run(con, saved.read_text())
        assert state(con) == wanted
