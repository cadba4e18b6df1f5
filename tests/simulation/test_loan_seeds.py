"""Lock loans in the simulator (R22), and faults that its checks must detect."""

import pytest

from exdbsim.checks import Violation
from exdbsim.loan_world import LaggingBorrowerWorld, LoanWorld
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.loans import BorrowedLoans
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import LockRequest, LockTable

UNSAFE = "held it too|both hold"


@pytest.mark.parametrize(
    "seeds", [range(8), pytest.param(range(8, 400), marks=[pytest.mark.soak, pytest.mark.timeout(3600)])], ids=len
)
def test_seeds(seeds):
    for seed in seeds:
        world = LoanWorld(seed)
        world.run()
        assert seed >= 8 or (world.counts["borrowed"] and world.counts["asked"])


@pytest.mark.parametrize("seed", [0, 1, 43])
def test_seeds_with_a_lagging_borrower(seed):
    LaggingBorrowerWorld(seed).run()


def lends_beside_others(modes_in):
    return lambda table, space: (lock for lock in modes_in(table, space) if lock[0][1] < 0)


def ignores_the_position(add):
    return lambda loans, serial, space, mode, position: add(loans, serial, space, mode, 0)


def ignores_own_holders(_):
    return lambda *_, **__: []


def ignores_own_waiters(keys_of_rivals):
    return lambda client, request, awaited: keys_of_rivals(client, request, awaited=False)


def reports_nothing(report):
    return lambda client, serial, granted=(): report(client, serial, granted) if serial else client._remember(granted)


def does_not_await_the_recall(_):
    return lambda request, loan: request.space[0] == "row"


def keeps_loans(connect):
    def broken(client, epoch):
        loans = dict(client._loans.by_space)
        connect(client, epoch)
        client._loans.by_space = loans

    return broken


def forgets_loans(disconnect):
    def broken(server, node_id):
        disconnect(server, node_id)
        for loan in [loan for loan in server.loans._unrecalled if loan[0] == node_id]:
            server.table.release(loan)

    return broken


@pytest.mark.parametrize(
    ("target", "method", "breaker", "first"),
    [
        (LockTable, "modes_in", lends_beside_others, 3),
        (BorrowedLoans, "add", ignores_the_position, 43),
        (LockClient, "_keys_of_rivals", ignores_own_holders, 1),
        (LockClient, "_keys_of_rivals", ignores_own_waiters, 3),
        (LockClient, "_report", reports_nothing, 1),
        (LockRequest, "passes", does_not_await_the_recall, 1),
        (LockClient, "connect", keeps_loans, 7),
        (LockServer, "disconnect", forgets_loans, 81),
    ],
)
def test_a_broken_rule_is_detected(monkeypatch, target, method, breaker, first):
    monkeypatch.setattr(target, method, breaker(getattr(target, method)))
    world = LaggingBorrowerWorld if breaker is ignores_the_position else LoanWorld
    with pytest.raises(Violation, match=UNSAFE):
        [world(seed).run() for seed in range(first, first + 400, 2)]
