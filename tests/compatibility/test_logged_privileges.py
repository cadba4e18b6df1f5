"""DDL that was logged as text needs the privileges that it needed then."""

from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.model.objects.access import ObjectKey
from logged_ddl import replay_text


def test_alter_table_needed_ownership_but_no_create_privilege():
    database, add = Database(Dictionary()), "AS ROLE ann ALTER TABLE t ADD s serial UNIQUE"
    assert replay_text(database, "AS ROLE exdb CREATE ROLE ann") is None
    assert replay_text(database, "CREATE TABLE t (id int)") is None
    assert replay_text(database, add).sqlstate == "42501"
    assert replay_text(database, "AS ROLE exdb ALTER TABLE t OWNER TO ann") is None
    assert replay_text(database, add) is None
    assert database.dictionary.access.acl(ObjectKey("sequence", "t_s_seq")).owner == "ann"


def test_columns_and_predefined_roles_were_skipped():
    database, key = Database(Dictionary()), ObjectKey("table", "t")
    for text in (
        "CREATE ROLE ann",
        "CREATE TABLE t (id int)",
        "GRANT pg_read_all_data TO ann",
        "GRANT DELETE, SELECT (id, absent) ON t TO ann",
    ):
        assert replay_text(database, f"AS ROLE exdb {text}") is None
    access = database.dictionary.access
    assert access.allows("ann", key, "DELETE") and not access.allows("ann", key, "SELECT", columns=())


def test_unknown_roles_were_skipped_and_a_recreated_public_was_open():
    database = Database(Dictionary())
    for text in (
        "CREATE ROLE ann",
        "DROP SCHEMA public",
        "CREATE SCHEMA public",
        "CREATE TABLE t (id int)",
        "GRANT SELECT ON t TO absent, ann",
        "GRANT absent TO ann GRANTED BY absent",
        "ALTER TABLE t OWNER TO absent",
        "REVOKE USAGE ON TYPE absent FROM PUBLIC",
    ):
        assert replay_text(database, f"AS ROLE exdb {text}") is None
    access = database.dictionary.access
    assert access.allows("ann", ObjectKey("table", "t"), "SELECT")
    assert access.allows("ann", ObjectKey("schema", "public"), "USAGE")
