"""Commits a few rows to a folder, and prints the key of each that is acknowledged.

python worker.py FOLDER OPTIONS COUNT
"""

import json
import os
import secrets
import sys

import exdbsql

SCHEMA = "CREATE TABLE done (key text); CREATE TABLE total (n int); INSERT INTO total VALUES (0)"


def work(con, key):
    con.execute("INSERT INTO done VALUES (?)", [key])
    con.execute("UPDATE total SET n = n + 1")


if __name__ == "__main__":
    folder, options, count = sys.argv[1:]
    con = exdbsql.open(folder, schema=SCHEMA, **json.loads(options)).connect()
    for key in (secrets.token_hex(8) for _ in range(int(count))):
        con.run_transaction(lambda con, key=key: work(con, key), retries=1000, longest_pause_s=0.2)
        os.write(1, f"{key}\n".encode())
