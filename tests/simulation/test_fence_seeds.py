"""Lock epochs in the simulator (R16), and faults that its checks must detect."""

import pytest

from exdbsim.checks import Violation
from exdbsim.fence_world import FenceWorld

HOST = "exdbsql.cluster.host.lock_host"
SERVER = "exdbsql.cluster.locks.server"
CLIENT = "exdbsql.cluster.locks.client.LockClient"


@pytest.mark.parametrize(
    "seeds", [[*range(5), 97, 104], pytest.param(range(6, 200), marks=pytest.mark.soak)], ids=["few", "many"]
)
def test_seeds(seeds):
    for seed in seeds:
        FenceWorld(seed).run()


BROKEN = {
    "commit without its epoch": (f"{HOST}.with_epoch", lambda epoch, command: command, "held it too"),
    "grant before the revocation": (f"{HOST}.NodeLockHost.appended", lambda self: 0, "held it too"),
    "locks released in doubt": (f"{CLIENT}.keep_in_doubt", lambda *_: None, "held it too"),
    "locks in doubt for ever": (f"{HOST}.NodeLockHost.settle", lambda *_: False, "wait for ever|locks remain"),
    "no time to reconnect": (f"{SERVER}.RECONNECT_S", 0, "without need|both hold"),
}


@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_rule_is_detected(monkeypatch, name):
    target, replacement, symptom = BROKEN[name]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(Violation, match=symptom):
        [FenceWorld(seed).run() for seed in range(21, 100, 2)]
