"""Clients that all lock the first row of an order, and then move it in that order, get no error."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import pytest

CLIENTS, ROUNDS, WORKERS = 6, 25, 4


@pytest.mark.parametrize("name", ["standalone", "cluster", "postgresql"])
def test_six_clients_pick_the_least_loaded_row(request, name):
    target, start = request.getfixturevalue(name), Barrier(CLIENTS, timeout=60)

    def pick(number):
        picked = []
        with target.connect(number) as connection:
            connection.execute("RESET synchronous_commit")
            start.wait()
            for _ in range(ROUNDS):
                with connection.transaction():
                    query = "SELECT id, load FROM worker ORDER BY load, id LIMIT 1 FOR UPDATE"
                    worker, load = connection.execute(query).fetchone()
                    connection.execute("UPDATE worker SET load = %s WHERE id = %s", [load + 1, worker])
                picked.append(worker)
        return picked

    with target.empty_schema(), target.connect(0) as admin, ThreadPoolExecutor(CLIENTS) as pool:
        admin.execute("CREATE TABLE worker (id int PRIMARY KEY, load int NOT NULL)")
        admin.execute(f"INSERT INTO worker SELECT n, 0 FROM generate_series(1, {WORKERS}) AS n")
        picks = Counter(worker for picked in pool.map(pick, range(CLIENTS)) for worker in picked)
        # A locking read is current on any node.
        loads = Counter(dict(admin.execute("SELECT id, load FROM worker FOR UPDATE").fetchall()))
    assert loads == picks
    assert loads.total() == CLIENTS * ROUNDS
