"""A program for both versions that transfers money until its input ends, and prints the id of each acknowledged commit."""

import itertools
import random
import select
import sys
from functools import partial

import exdbsql


def transfer(request, connection):
    source, target = random.sample(range(50), 2)
    connection.execute("UPDATE account SET balance = balance - 1 WHERE id = ?", (source,))
    connection.execute("UPDATE account SET balance = balance + 1 WHERE id = ?", (target,))
    sql = "INSERT INTO transfer (request, source, target) VALUES (?, ?, ?) RETURNING id"
    return connection.execute(sql, (request, source, target)).fetchone()[0]


def main(url, name):
    with exdbsql.connect(url) as connection:
        for number in itertools.count():
            print(connection.run_transaction(partial(transfer, f"{name}-{number}"), retries=60), flush=True)
            if select.select([sys.stdin], [], [], 0.01)[0]:
                return


if __name__ == "__main__":
    main(*sys.argv[1:])
