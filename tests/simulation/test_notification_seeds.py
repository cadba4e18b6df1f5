"""Under crashes and partitions, a listener gets every committed notification in order, or is told of the gap."""

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.common.notifications import NotificationBroker, NotificationQueue, Sent
from exdbsql.replication.state_machine import ReplicatedStateMachine, with_notifications
from exdbsql.schema.errors import OperationalError


class Notifying(EngineMachine):
    """Each transaction takes the next number and announces it. Concurrent ones conflict."""

    schema = SCHEMA + "CREATE TABLE number (n int PRIMARY KEY);"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.heard = 0
        self.queue = NotificationQueue(lambda: None)
        self.replication.log.broker.subscribe(self.queue, [("", "a")])

    def _commit(self, transaction):
        number = len(self._rows(transaction, "SELECT n FROM number")) + 1
        self._run(transaction, f"INSERT INTO number VALUES ({number})")
        command = super()._commit(transaction)
        return command and with_notifications(Sent("", 1, (("b", "0"), ("a", str(number)))), command)

    def _look(self):
        super()._look()
        committed = self.engine.tables["number"].count()
        try:
            numbers = [int(one.payload) for one in self.queue.take()]
        except OperationalError:
            pass
        else:
            assert numbers == [*range(self.heard + 1, committed + 1)], "notifications differ from the commits"
        self.heard = committed


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=Notifying, disks=seed % 2 == 1)


def delivers_uncertified(self, index, origin, command, sent):
    self.broker.deliver(sent)
    return self.apply(index, origin, command)


@pytest.mark.parametrize(
    "fault",
    [
        (ReplicatedStateMachine, "_apply_notifying", delivers_uncertified),
        (NotificationBroker, "mark_gap", lambda *_: None),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, fault):
    monkeypatch.setattr(*fault)
    assert first_failure(range(30), lambda replica: None, Notifying, says="notifications differ") is not None
