"""Replays the scripts on roles, whose results come from PostgreSQL.

``python tests/differential/test_privileges.py CONNINFO SCRIPT`` records one again. It needs a superuser, an empty
database and trust authentication.
"""

import sys
from functools import cache
from pathlib import Path

import pytest

from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.errors import Error

SCRIPTS = [
    Path(__file__).with_name(name)
    for name in (
        *("privileges.txt", "other_roles.txt", "row_security.txt", "implied_privileges.txt", "publications.txt"),
        *("predefined_roles.txt", "column_privileges.txt", "built_in_privileges.txt"),
    )
]


def replay(script, connect, error_type):
    connect = cache(connect)
    for line in script.read_text().splitlines():
        if line.startswith("#"):
            yield line
            continue
        role, _, sql = line.partition(" => ")[0].partition("> ")
        try:
            cursor = connect(role).execute(sql)
            result = "ok" if cursor.description is None else cursor.fetchall()
        except error_type as error:
            result = error.sqlstate
        yield f"{role}> {sql} => {result}"


@pytest.mark.sampled
@pytest.mark.parametrize("isolation", ["repeatable read", "read committed"])
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.stem)
def test_privileges_match_postgresql(script, isolation):
    with Database("test", Engine(Dictionary(), debug=True)) as database:

        def connect(role):
            session = database.open_session()
            session.settings.set_defaults({"default_transaction_isolation": isolation})
            session.log_in("exdb" if role == "su" else role)
            session.autocommit = True
            return Connection(session)

        pairs = zip(replay(script, connect, Error), script.read_text().splitlines(), strict=True)
        assert [(found, expected) for found, expected in pairs if found != expected] == []


if __name__ == "__main__":
    import psycopg

    def connect_postgresql(role):
        return psycopg.connect(sys.argv[1], autocommit=True, user=None if role == "su" else role)

    script = Path(sys.argv[2])
    script.write_text("\n".join(replay(script, connect_postgresql, psycopg.Error)) + "\n")
