"""The commands of replication slots under crashes and partitions, while nodes act on outdated rows.

A slot never moves back, a lost one stays lost, and a late command changes neither a newer slot nor one that has advanced.
A node retains history exactly while it has a usable slot.
"""

from zlib import crc32

import pytest

from exdbsim.engine_machine import EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.history.recorder import History
from exdbsql.engine.replication import snapshot_import
from exdbsql.engine.txn.system import commands
from exdbsql.engine.txn.system.slots import Slot, all_slots, changing
from exdbsql.schema.model.objects.system_tables import SLOTS
from exdbsql.schema.types.codec import pack, unpack

pytestmark = pytest.mark.slow


class SlotMachine(EngineMachine):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.seen = []

    def command(self, rng):
        self.seen = self.seen[-4:] + all_slots(self.engine)
        action = rng.choice(("create", "confirm", "confirm", "lose", "drop")) if self.seen else "create"
        if action == "create":
            slot = Slot(rng.choice("ab"), rng.randbytes(8), "pgoutput", "", "1", self.node_id, "", False, 0, False)
            return pack([commands.SLOT, [action, *slot]])
        slot = rng.choice(self.seen)
        position = self.engine.applied_position if action == "confirm" else slot.confirmed
        return pack([commands.SLOT, [action, slot.token, position]])

    def _is_transaction(self, command):
        return False

    def apply(self, index, origin, command):
        before, result = all_slots(self.engine), super().apply(index, origin, command)
        (_, (action, token, position, *_)), after = unpack(command), {one.token: one for one in all_slots(self.engine)}
        for old in before:
            new = after.pop(old.token, None)
            if old.token != token or (action == "lose" and position < old.confirmed):
                assert new == old, "a late command has changed a slot"
            elif action != "drop":
                assert new.confirmed >= old.confirmed and new.is_lost >= old.is_lost, "a slot has moved back"
        assert all(one.confirmed == index for one in after.values()), "a slot begins outside its entry"
        return result

    def restore(self, chunks):
        super().restore(chunks)
        self._look()

    def _look(self):
        is_needed = any(not one.is_lost for one in all_slots(self.engine))
        assert (SLOTS.name in self.engine.history._readers) == is_needed, "the retention differs from the slots"

    def digest(self):
        return crc32(repr(all_slots(self.engine)).encode(), super().digest())


@pytest.fixture(autouse=True)
def without_files(monkeypatch):
    monkeypatch.setattr(History, "review", lambda _: None)


def ignoring_progress(engine, command, index):
    current = {one.token: one.confirmed for one in all_slots(engine)}
    return changing(engine, [*command[:2], current.get(command[1], 0)] if command[0] == "lose" else command, index)


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 30), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=SlotMachine)


@pytest.mark.parametrize(
    ("says", "bug"),
    [
        ("late command", (commands, "changing", ignoring_progress)),
        ("retention", (snapshot_import, "follow_slots", bool)),
    ],
)
def test_a_planted_bug_is_found(monkeypatch, says, bug):
    monkeypatch.setattr(*bug)
    assert first_failure(range(30), lambda replica: None, SlotMachine, says=says) is not None
