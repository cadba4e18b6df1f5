"""Runs statements through the driver of whichever exdbsql is imported. Each line of input and output is JSON."""

import json
import sys

import exdbsql


def answer(connection, statement):
    """The SQLSTATE or None, and the sorted rows or the message."""
    try:
        cursor = connection.cursor()
        cursor.execute(statement)
        return [None, sorted(repr(tuple(row)) for row in cursor.fetchall()) if cursor.description else []]
    except exdbsql.Error as error:
        return [error.sqlstate or "XX000", str(error)]


if __name__ == "__main__":
    opened = exdbsql.connect(sys.argv[1])
    opened.autocommit = True
    for line in sys.stdin:
        print(json.dumps(answer(opened, json.loads(line))), flush=True)
    opened.close()
