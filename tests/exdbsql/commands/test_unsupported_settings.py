"""A setting that would mislead if it were ignored is refused, wherever it is set."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.dbapi.connection import Connection
from logged_ddl import replay_text

REFUSED = {
    "log_statement": "all",
    "log_duration": "on",
    "log_lock_waits": "on",
    "log_min_duration_sample": "0",
    "log_min_error_statement": "error",
    "log_min_messages": "debug1",
    "log_transaction_sample_rate": "1",
    "pg_stat_statements.track": "none",
    "temp_file_limit": "1GB",
    "track_functions": "all",
    "xmlbinary": "hex",
}


@pytest.mark.parametrize(
    "template",
    [
        "SET {} = '{}'",
        "SELECT set_config('{}', '{}', false)",
        "ALTER ROLE exdb SET {} = '{}'",
        "ALTER DATABASE test SET {} = '{}'",
        "CREATE FUNCTION f() RETURNS int SET {} = '{}' RETURN 1",
    ],
)
def test_statements(database, template):
    with closing(database.connect()) as con:
        con.autocommit = True
        for name, value in REFUSED.items():
            with pytest.raises(exdbsql.NotSupportedError, match=name):
                con.execute(template.format(name, value))
        con.execute(template.format("log_statement", "none"))


def test_the_options_of_a_connection(service):
    with pytest.raises(exdbsql.Error, match="log_min_duration_statement") as caught:
        exdbsql.connect(f"exdb://{service.address}/?options=-c%20log_statement%3Dall")
    assert caught.value.sqlstate == "0A000"


def test_stored_values_prevent_neither_a_login_nor_a_call(database, monkeypatch):
    assert replay_text(database.engine, "AS ROLE exdb ALTER ROLE exdb SET log_statement = 'all'") is None
    with monkeypatch.context() as earlier, closing(database.connect()) as con:
        earlier.setattr("exdbsql.commands.definitions.routine_ddl._checked", lambda session, change: change)
        con.execute(
            "CREATE FUNCTION f() RETURNS text SET log_statement = 'all' RETURN current_setting('log_statement')"
        )
        con.commit()
    session = database.open_session()
    session.log_in("exdb")
    with closing(Connection(session)) as con:
        assert con.execute("SELECT f()").fetchall() == [("none",)]
