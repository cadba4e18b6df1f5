"""The part of the recorder that a release executes, on the Python of that release.

With arguments, this is the `exdbsql` command. Without, it calls a method of `Sessions` for each line of JSON on its
standard input, and prints the result.
"""

import importlib
import json
import os
import sys
from pathlib import Path

import probes

import exdbsql

CHECKPOINT_REQUEST = Path("checkpoint-request")


def obey_checkpoint_requests():
    """Before 0.4.0, there is no CHECKPOINT. A checkpoint is then due exactly while the request file exists."""
    for name in ("exdbsql.engine.durability.checkpoints", "exdbsql.engine.checkpoints"):
        try:
            checkpoints = importlib.import_module(name).Checkpoints
        except ModuleNotFoundError:
            continue
        checkpoints.is_due = property(lambda self: CHECKPOINT_REQUEST.exists() and not self.is_under_way)
        return


class Sessions:
    """Connections in autocommit mode, which the recorder names by number."""

    def __init__(self):
        self.connections = []

    def _add(self, connection):
        connection.autocommit = True
        self.connections.append(connection)
        return len(self.connections) - 1

    def connect(self, target):
        return self._add(exdbsql.connect(target))

    def open(self, folder, schema, options):
        exdbsql.init_runtime(is_disk=True)
        self.database = exdbsql.open_database(
            "exdb", exdbsql.load_dictionary(schema), is_disk=True, state_dir=folder, **options
        )
        return self._add(self.database.connect())

    def close(self, number):
        self.connections[number].close()

    def execute(self, number, statement):
        cursor = self.connections[number].execute(statement)
        return cursor.fetchall() if cursor.description else None

    def answers(self, number, scripts):
        return probes.answers(self.connections[number], scripts)

    def backup(self, number, path, options):
        self.connections[number].backup(path, **options)


def answer_requests():
    sessions = Sessions()
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        try:
            reply = {"result": getattr(sessions, method)(*arguments)}
        except exdbsql.Error as error:
            reply = {"sqlstate": error.sqlstate, "message": str(error)}
        print(json.dumps(reply, default=str), flush=True)
    os._exit(0)


if __name__ == "__main__":
    if os.environ.pop("REQUESTED_CHECKPOINTS", None):
        obey_checkpoint_requests()
    if sys.argv[1:]:
        importlib.import_module("exdbsql.shell.cli").main()
    else:
        answer_requests()
