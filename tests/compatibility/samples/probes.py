"""Gives the outcome of a script in a form that JSON can store. The releases and the tests both run this module."""

import exdbsql


def rows_of(cursor):
    return sorted(map(repr, cursor.fetchall())) if cursor.description else []


def probe(connection, script):
    """The sorted rows of the script's last statement, or the SQLSTATE of its error. Its changes are rolled back."""
    connection.execute("BEGIN")
    try:
        *_, cursor = map(connection.execute, script.split(";"))
        return rows_of(cursor)
    except exdbsql.Error as error:
        return error.sqlstate
    finally:
        connection.execute("ROLLBACK")


def answers(connection, scripts):
    connection.autocommit = True
    return {script: probe(connection, script) for script in scripts}
